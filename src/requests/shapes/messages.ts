/**
 * Encodes single messages for the queue calls. Keys, values and headers travel as one record batch in the raw bytes. Its
 * checksum is 0, because it is never stored. The numbers of a delivery travel as a row of integers.
 */

import { contentBytes, type MessageContent } from '../../model/message.ts';
import { QUEUE_BATCH_MAX } from '../../model/queues/named-queue.ts';
import type { Delivery } from '../../model/queues/queue.ts';
import { BATCH_HEADER_BYTES } from '../../records/batch.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import { copyOf, mayKeep } from '../../records/payload.ts';
import { Records } from '../../records/record.ts';
import type { Direction } from './direction.ts';
import { type Fields, integer, list, type Shape, structOf, type ValidationContext, type ValueOf } from './shape.ts';

export function packContents(messages: readonly MessageContent[]): Uint8Array {
  if (messages.length === 0) return new Uint8Array(0);
  const builder = new BatchBuilder();
  for (const { key, value, headers } of messages) builder.add(0, key, value, headers);
  return builder.finish(() => 0);
}

/** Like {@link packContents}, in pieces, for values that never change. The large ones are not copied. */
export function contentViews(messages: readonly MessageContent[]): Uint8Array[] {
  if (!messages.some(({ value }) => value !== null && mayKeep(value))) return [packContents(messages)];
  const builder = new BatchBuilder(0);
  for (const { key, value, headers } of messages)
    if (value !== null && mayKeep(value)) builder.addKept(key, value, headers);
    else builder.add(0, key, value, headers);
  return builder.finishViews();
}

/** Returns views of `raw`, which must hold exactly `count` records. */
export function unpackContents(
  raw: Uint8Array,
  count: number,
  context: ValidationContext,
): MessageContent[] | undefined {
  if (count === 0 && raw.length === 0) return [];
  if (raw.length < BATCH_HEADER_BYTES) return context.refuse('the raw bytes are not a record batch');
  const contents: MessageContent[] = [];
  const records = new Records(raw, raw.subarray(BATCH_HEADER_BYTES));
  while (contents.length <= count && records.next())
    contents.push({ key: records.key, value: records.value, headers: records.headers });
  return contents.length === count && !records.damaged
    ? contents
    : context.refuse(`the raw bytes must hold ${count} records`);
}

const withoutContent = <T extends MessageContent>({ key: _key, value: _value, headers: _headers, ...fields }: T) =>
  fields;

/** A frame with a list of messages in the field `key`. `messages` validates all but their contents, which are the raw bytes. */
export function withMessages<Key extends string, Item, F extends Fields>(
  key: Key,
  messages: Shape<readonly Item[]>,
  others: F,
): Direction<ValueOf<F> & Readonly<Record<Key, readonly (Item & MessageContent)[]>>> {
  const shape = structOf({ ...others, [key]: messages }) as Shape<Record<string, readonly Item[]>>;
  return {
    write: ({ call: _, [key]: listed, ...rest }) => ({
      fields: { ...rest, [key]: listed.map(withoutContent) },
      raw: [packContents(listed)],
    }),
    read(fields, raw, context) {
      const value = shape.read(fields, context);
      const listed = value?.[key];
      const joined =
        listed &&
        unpackContents(raw, listed.length, context)?.map((content, index) => ({ ...listed[index], ...content }));
      return joined && ({ ...value, [key]: joined } as never);
    },
  };
}

/** For a message that is acted on after its frame is gone. */
export const copied = <T>({ write, read }: Direction<T>): Direction<T> => ({
  write,
  read: (fields, raw, context) => read(fields, copyOf(raw), context),
});

/** The sizes by which quotas count. */
export const sumOf = <T>(items: readonly T[], bytesOf: (item: T) => number): number =>
  items.reduce((sum, item) => sum + bytesOf(item), 0);
export const batchBytes = ({ batch }: { readonly batch: Uint8Array }): number => batch.length;
export const messageBytes = ({ messages }: { readonly messages: readonly MessageContent[] }): number =>
  sumOf(messages, contentBytes);

const ROW_LENGTH = 7;

export const deliveryRows = list(
  list(integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER), ROW_LENGTH),
  QUEUE_BATCH_MAX,
);

export const rowOf = (one: Delivery): number[] => [
  one.topic,
  one.partition,
  one.offset,
  one.timestamp,
  one.position,
  one.leaseId,
  one.deliveryCount,
];

export const leasedRanges = (rows: readonly (readonly number[])[]) =>
  rows.map(([, , , , position = 0, leaseId = 0]) => ({ first: position, last: position, leaseId }));

export function unpackDeliveries(
  rows: readonly (readonly number[])[],
  raw: Uint8Array,
  context: ValidationContext,
): Delivery[] | undefined {
  if (rows.some((row) => row.length !== ROW_LENGTH)) return context.refuse(`a message must have ${ROW_LENGTH} numbers`);
  return unpackContents(raw, rows.length, context)?.map(({ key, value, headers }, index) => {
    const [topic, partition, offset, timestamp, position, leaseId, deliveryCount = 0] = rows[index] as number[];
    const redelivered = deliveryCount > 1;
    return {
      key,
      value,
      headers,
      topic,
      partition,
      offset,
      timestamp,
      position,
      leaseId,
      deliveryCount,
      redelivered,
      tag: 0,
    } as Delivery;
  });
}
