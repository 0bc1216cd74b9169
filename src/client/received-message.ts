/** The message object that readers and consumers deliver, with helpers for decoding its value and headers. */
import { CallboardError, toError } from './errors.ts';
import type { Message } from './message.ts';

/** A {@link Message} with methods that decode its value and headers. */
export class ReceivedMessage implements Message {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Message['key'];
  readonly value: Message['value'];
  readonly headers: Message['headers'];

  constructor(fields: Message) {
    this.topic = fields.topic;
    this.partition = fields.partition;
    this.offset = fields.offset;
    this.timestamp = fields.timestamp;
    this.key = fields.key;
    this.value = fields.value;
    this.headers = fields.headers;
  }

  /** Returns the last header called `name` as UTF-8 text: undefined if there is none, null if its value is null. */
  header(name: string): string | null | undefined {
    const value = this.headers.findLast((header) => header.key === name)?.value;
    return value === null ? null : value?.toString();
  }

  /** Returns the value as UTF-8 text, or null for a tombstone. */
  text(): string | null {
    return this.value?.toString() ?? null;
  }

  /**
   * Parses the value as JSON, or returns null for a tombstone. The result is not checked against `T`.
   * @throws CallboardError LOCAL_FAILURE, naming the partition and offset, if the value is not valid JSON.
   */
  json<T = unknown>(): T | null {
    try {
      return JSON.parse(this.text()?.replace(/^\uFEFF/, '') ?? 'null');
    } catch (cause) {
      const where = `${this.topic}/${this.partition} offset ${this.offset}`;
      throw new CallboardError('LOCAL_FAILURE', `${where} is not valid JSON: ${toError(cause).message}`, { cause });
    }
  }
}

/** Unlike a value, a shared accessor takes no space in each message. Assigning to it creates an ordinary property. */
const helper = (name: 'text' | 'json' | 'header'): PropertyDescriptor => ({
  configurable: true,
  get: () => ReceivedMessage.prototype[name],
  set(value) {
    Object.defineProperty(this, name, { value, writable: true, enumerable: true });
  },
});

const TEXT = helper('text');
const JSON_VALUE = helper('json');
const HEADER = helper('header');

/**
 * Adds the helpers to a plain object as non-enumerable properties. Unlike a class instance, the result is deep-equal to an
 * object literal. Three calls with shared descriptors take about a third of the time of one `Object.defineProperties`.
 */
export function withHelpers(message: Message): ReceivedMessage {
  Object.defineProperty(message, 'text', TEXT);
  Object.defineProperty(message, 'json', JSON_VALUE);
  Object.defineProperty(message, 'header', HEADER);
  return message as ReceivedMessage;
}
