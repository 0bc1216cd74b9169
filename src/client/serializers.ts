/** Typed topics: serializers bound to a topic name, for use with every way of sending and receiving. */
import { decode, encode } from '@msgpack/msgpack';
import { CallboardError, toError } from './errors.ts';
import type { Message, OutgoingMessage } from './message.ts';

/** Null keys and values (tombstones) bypass the serializer. */
export interface Serializer<T> {
  serialize(value: T): Uint8Array | string;
  deserialize(bytes: Buffer): T;
}

/** Returns the value or throws, like a Zod schema's `parse`. It runs in both directions. */
type Validate<T> = (value: unknown) => T;
const unchecked = <T>(value: unknown): T => value as T;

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
}

/**
 * Keys are text unless `key` is given.
 * @example
 * const orders = typedTopic('orders', { value: serializers.json<Order>() });
 * await producer.send(orders.encode({ key: 'customer-7', value: { total: 12 } }));
 */
export function typedTopic<Value, Key = string>(
  name: string,
  formats: { readonly value: Serializer<Value>; readonly key?: Serializer<Key> },
): TypedTopic<Value, Key> {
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
