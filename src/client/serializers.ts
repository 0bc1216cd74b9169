/** Typed topics: serializers bound to a topic name, for use with every way of sending and receiving. */

import { decode, encode } from '@msgpack/msgpack';
import { retryTopicOf } from '../model/queues/named-queue.ts';
import { DEAD_LETTER } from '../records/properties.ts';
import { CallboardError, invalidOption, toError } from './errors.ts';
import type { Interceptor } from './interceptors.ts';
import type { Message, OutgoingMessage } from './message.ts';

/** Null keys and values (tombstones) bypass the serializer. */
export interface Serializer<T> {
  serialize(value: T): Uint8Array | string;
  deserialize(bytes: Buffer): T;
}

/** Returns the value or throws, like a Zod schema's `parse`. It runs in both directions. */
type Validate<T> = (value: unknown) => T;
const unchecked = <T>(value: unknown): T => value as T;

/** Serializers for {@link typedTopic}. `json` and `msgpack` take a function that returns a valid value or throws. */
export const serializers = {
  text: (): Serializer<string> => ({ serialize: (value) => value, deserialize: (bytes) => bytes.toString() }),
  bytes: (): Serializer<Uint8Array> => ({ serialize: (value) => value, deserialize: (bytes) => bytes }),
  json: <T>(validate: Validate<T> = unchecked): Serializer<T> => ({
    serialize: (value) => JSON.stringify(validate(value)),
    deserialize: (bytes) => validate(JSON.parse(bytes.toString())),
  }),
  msgpack: <T>(validate: Validate<T> = unchecked): Serializer<T> => ({
    serialize: (value) => encode(validate(value)),
    deserialize: (bytes) => validate(decode(bytes)),
  }),
};

/** A topic with the serializers of its keys and values. {@link typedTopic} creates one. */
export interface TypedTopic<Value, Key = string> {
  readonly name: string;
  /** @throws CallboardError LOCAL_FAILURE if a serializer throws. */
  encode(
    message: Omit<OutgoingMessage, 'topic' | 'key' | 'value'> & {
      readonly key?: Key | null;
      readonly value: Value | null;
    },
  ): OutgoingMessage;
  /** @throws CallboardError LOCAL_FAILURE, naming the partition and offset, if a serializer throws. */
  decode(message: Message): { readonly key: Key | null; readonly value: Value | null };
  /** Decodes only the value. @throws CallboardError LOCAL_FAILURE like `decode`, and for a tombstone. */
  value(message: Message): Value;
}

/** A message of a typed topic. Reading `data` decodes its value, and throws like {@link TypedTopic.value}. */
export interface Typed<Value> {
  readonly data: Value;
}

/** What consuming needs of a typed topic. */
export type TypedSource<Value> = Pick<TypedTopic<Value>, 'name' | 'value'>;

const isTyped = (topic: unknown): topic is TypedSource<unknown> => typeof Object(topic).value === 'function';

/** Returns the names of the topics, and the interceptor that adds `data`; or null if none is typed. */
export function splitTyped(topics: unknown): { names: string[]; interceptor: Interceptor } | null {
  const all = [topics].flat();
  const byName = new Map(all.filter(isTyped).map((topic) => [topic.name, topic]));
  if (byName.size === 0) return null;
  const beforeConsume: Interceptor['beforeConsume'] = (message) => {
    // A retried message arrives from another topic.
    const origin = message.topic.endsWith(retryTopicOf('')) && message.header(DEAD_LETTER.topic);
    const topic = byName.get(message.topic) ?? byName.get(origin || '');
    let decoded: Typed<unknown> | undefined;
    const get = (): unknown => {
      decoded ??= { data: topic?.value(message) };
      return decoded.data;
    };
    Object.defineProperty(message, 'data', { get, configurable: true });
  };
  return {
    names: all.map((topic) => (isTyped(topic) ? topic.name : (topic as string))),
    interceptor: { beforeConsume },
  };
}

/**
 * Pairs a topic with the serializers of its messages. Keys are text unless `key` is given.
 * @example
 * const orders = typedTopic('orders', { value: serializers.json<Order>() });
 * await producer.send(orders.encode({ key: 'customer-7', value: { total: 12 } }));
 */
export function typedTopic<Value, Key = string>(
  name: string,
  formats: { readonly value: Serializer<Value>; readonly key?: Serializer<Key> },
): TypedTopic<Value, Key> {
  if (typeof formats?.value?.serialize !== 'function')
    throw invalidOption('typedTopic() takes a name and { value: serializer, key?: serializer }');
  const keys = formats.key ?? (serializers.text() as unknown as Serializer<Key>);
  return {
    name,
    encode({ key = null, value, ...rest }) {
      try {
        return { ...rest, topic: name, key: serialize(keys, key), value: serialize(formats.value, value) };
      } catch (cause) {
        throw failure(`a message for ${name} cannot be encoded`, cause);
      }
    },
    decode({ topic, partition, offset, key, value }) {
      try {
        return { key: key && keys.deserialize(key), value: value && formats.value.deserialize(value) };
      } catch (cause) {
        throw failure(`${topic}/${partition} offset ${offset} cannot be decoded`, cause);
      }
    },
    value({ topic, partition, offset, value }) {
      try {
        if (value === null) throw new TypeError('it is a tombstone');
        return formats.value.deserialize(value);
      } catch (cause) {
        throw failure(`${topic}/${partition} offset ${offset} cannot be decoded`, cause);
      }
    },
  };
}

function serialize<T>(serializer: Serializer<T>, value: T | null): Uint8Array | string | null {
  const payload = value === null ? null : serializer.serialize(value);
  // Sending undefined would write a tombstone by accident.
  if (payload === undefined) throw new TypeError('the serializer returned undefined; use null for a tombstone');
  return payload;
}

const failure = (what: string, cause: unknown): CallboardError =>
  new CallboardError('LOCAL_FAILURE', `${what}: ${toError(cause).message}`, { cause });
