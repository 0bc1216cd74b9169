/** The records that a rule makes of messages. */
import { isUtf8 } from 'node:buffer';
import { ReceivedMessage } from '../client/received-message.ts';
import { ownHeadersOf } from '../model/topics/derived-topics.ts';
import type { ValueDecoder, ValueSchema } from '../plugins/index.ts';
import { isRetained } from '../protocols/mqtt/records.ts';
import { DEAD_LETTER } from '../records/properties.ts';
import { Cursor } from '../records/values/cursor.ts';
import { memberTexts } from '../records/values/json-value.ts';
import { type Layout, schemaIdOf } from '../records/values/layout.ts';
import { type ConnectorRecord, Refusal } from './kind.ts';
import type { Expression, MapInput } from './map/expression.ts';

const UNREAD = Symbol('unread');
const SHOWN_KEY_BYTES = 32;

/** A dead letter that was sent back: the message as it first was, at its place in the retry topic. */
export class RedrivenMessage extends ReceivedMessage {
  readonly letter: ReceivedMessage;
  readonly origin: ConnectorRecord['origin'];

  constructor(letter: ReceivedMessage) {
    const own = (field: 'partition' | 'offset' | 'timestamp'): number => {
      const text = letter.header(DEAD_LETTER[field]) ?? '';
      return /^-?\d{1,16}$/.test(text) ? Number(text) : letter[field];
    };
    super({ ...letter, timestamp: own('timestamp'), headers: ownHeadersOf(letter.headers) });
    this.letter = letter;
    this.origin = { partition: own('partition'), offset: own('offset') };
  }
}

/** Kafka Connect's JSON converter wraps a key in `{ schema, payload }`. Text that is not JSON becomes a string. */
function jsonOfKeyText(text: string): string {
  if (!/^\s*["{]/.test(text)) return JSON.stringify(text);
  try {
    if (Object.keys(JSON.parse(text)).sort().join() !== 'payload,schema') return text.trim();
    return memberTexts(new Cursor(Buffer.from(text), 0, new Map())).get('payload') as string;
  } catch {
    return JSON.stringify(text);
  }
}

export class UnchangedRecord implements ConnectorRecord, MapInput {
  readonly message: ReceivedMessage;
  readonly topic: string;
  readonly index = 0;
  readonly isDeletion: boolean;
  readonly isRetraction = false;
  readonly #decoder: ValueDecoder;
  #json = 'null';
  #data: unknown = UNREAD;

  constructor(message: ReceivedMessage, topic: string, decoder: ValueDecoder) {
    const { value, headers } = message;
    this.message = message;
    this.topic = topic;
    this.isDeletion = value === null || (value.length === 0 && isRetained(headers));
    this.#decoder = decoder;
  }

  get source(): ConnectorRecord {
    return this;
  }

  get origin(): ConnectorRecord['origin'] {
    return this.message instanceof RedrivenMessage ? this.message.origin : this.message;
  }

  get value(): Buffer | null {
    return this.message.value;
  }

  get schema(): ValueSchema | undefined {
    return this.isDeletion ? undefined : this.#decoder.schemaOf(this.value as Buffer);
  }

  get layout(): Layout | undefined {
    return this.isDeletion ? undefined : this.#decoder.layoutOf(this.value as Buffer);
  }

  get keyLayout(): Layout | undefined {
    return this.message.key === null ? undefined : this.#decoder.keys.layoutOf(this.message.key);
  }

  data(): unknown {
    if (this.#data !== UNREAD) return this.#data;
    try {
      if (!this.isDeletion) this.#json = this.#decoder.json(this.value as Buffer);
      this.#data = JSON.parse(this.#json);
      return this.#data;
    } catch (error) {
      const { message } = error as Error;
      throw new Refusal(error instanceof SyntaxError ? `the value is not JSON: ${message}` : message);
    }
  }

  json(): string {
    this.data();
    return this.#json;
  }

  keyJson(): string | undefined {
    const { key } = this.message;
    if (key === null) return undefined;
    const { keys } = this.#decoder;
    try {
      if (keys.layoutOf(key) !== undefined) return keys.json(key);
      if (keys.schemaOf(key)?.id === schemaIdOf(key) || (isUtf8(key) && !key.includes(0)))
        return jsonOfKeyText(keys.json(key));
      throw new Error('the key is not text and has no registered schema; $keyInteger and $keyBase64 can read it');
    } catch (error) {
      throw new Refusal(`key 0x${key.toString('hex', 0, SHOWN_KEY_BYTES)}: ${(error as Error).message}`);
    }
  }

  release(): void {
    this.#json = 'null';
    this.#data = UNREAD;
  }
}

export class MappedRecord implements ConnectorRecord {
  readonly source: ConnectorRecord;
  readonly message: ReceivedMessage;
  readonly topic: string;
  readonly index: number;
  readonly schema = undefined;
  isRetraction = false;
  /** What `tombstoneKey` has made of the key. */
  mappedKey: { readonly json: string; readonly layout: Layout | undefined } | undefined;
  readonly #json: string;
  readonly #map: Expression | undefined;

  /** Without `json`, it is a deletion. */
  constructor(source: ConnectorRecord, index = 0, json = 'null', map?: Expression) {
    this.source = source;
    this.message = source.message;
    this.topic = source.topic;
    this.index = index;
    this.#json = json;
    this.#map = map;
  }

  get isDeletion(): boolean {
    return this.#json === 'null';
  }

  get origin(): ConnectorRecord['origin'] {
    return this.source.origin;
  }

  get value(): Buffer | null {
    const json = this.#json;
    return json === 'null' ? null : Buffer.from(json[0] === '"' ? (JSON.parse(json) as string) : json);
  }

  get layout(): Layout | undefined {
    return this.#map?.layoutOf(this.source.layout);
  }

  get keyLayout(): Layout | undefined {
    return this.mappedKey ? this.mappedKey.layout : this.source.keyLayout;
  }

  data(): unknown {
    return JSON.parse(this.#json);
  }

  json(): string {
    return this.#json;
  }

  keyJson(): string | undefined {
    return this.mappedKey?.json ?? this.source.keyJson();
  }
}

export const retractionOf = (source: ConnectorRecord): ConnectorRecord =>
  Object.assign(new MappedRecord(source), { isRetraction: true });

/** The input of an expression that is evaluated for a record: its message, and the record as `$result`. */
export function inputOf(record: ConnectorRecord): MapInput {
  const { source, message, topic, origin } = record;
  return {
    ...{ message, topic, origin, isDeletion: source.isDeletion, result: record },
    ...{ json: () => source.json(), data: () => source.data(), keyJson: () => source.keyJson() },
  };
}

/** The input of `tombstoneKey`, in which the key takes the place of the value. */
export function keyInputOf(record: ConnectorRecord): MapInput {
  const json = (): string => record.source.keyJson() ?? 'null';
  return { ...inputOf(record), isDeletion: false, json, data: () => JSON.parse(json()) };
}
