/** Validates read positions and resolves them to offsets. */
import { inspect } from 'node:util';
import { id, type Offset } from '../model/ids.ts';
import type { OffsetAt, TopicIdPartition } from '../requests/topic-id-partition.ts';
import { CallboardError, invalidOption } from './errors.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';

/**
 * The start of a partition (`begin`, `beginning` or `earliest`), its end (`end` or `latest`), or the first message at
 * or after a timestamp in ms since the Unix epoch.
 */
export type TimedPosition = 'begin' | 'beginning' | 'earliest' | 'end' | 'latest' | { readonly timestamp: number };
/** A {@link TimedPosition} or an exact offset. */
export type Position = TimedPosition | { readonly offset: number };

/** @throws CallboardError INVALID_OPTION unless `offset` is a non-negative integer. */
export function wireOffset(offset: number): Offset {
  if (Number.isSafeInteger(offset) && offset >= 0) return id<Offset>(offset);
  throw invalidOption(`offset must be a non-negative integer, not ${offset}`);
}

/**
 * Converts a position to its protocol form.
 * @throws CallboardError INVALID_OPTION, naming `option`, if the position is invalid.
 */
export function wirePosition(position: TimedPosition, option = 'position'): OffsetAt {
  if (position === 'begin' || position === 'beginning' || position === 'earliest') return 'begin';
  if (position === 'end' || position === 'latest') return 'end';
  if (typeof position !== 'object' || position === null || !('timestamp' in position)) {
    const accepted =
      "'begin', 'beginning', 'earliest', 'end', 'latest' or { timestamp } (readers also take { offset })";
    throw invalidOption(`${option} must be ${accepted}, not ${inspect(position)}`);
  }
  const { timestamp } = position;
  if (Number.isSafeInteger(timestamp) && timestamp >= 0) return { timestamp: id(timestamp) };
  throw invalidOption(`timestamp must be a non-negative integer in milliseconds, not ${timestamp}`);
}

/**
 * Resolves positions to offsets, in input order.
 * @throws CallboardError if any lookup fails.
 */
export async function findOffsets(
  connection: ReconnectingConnection,
  wanted: readonly { readonly place: TopicIdPartition; readonly at: Position }[],
  options: CallOptions = {},
): Promise<readonly Offset[]> {
  const found: Offset[] = [];
  const parts = [];
  const slots: number[] = [];
  for (const [slot, { place, at }] of wanted.entries()) {
    if (typeof at === 'object' && 'offset' in at) found[slot] = wireOffset(at.offset);
    else {
      slots.push(slot);
      parts.push({ topic: place.topic, partition: place.partition, at: wirePosition(at) });
    }
  }
  if (parts.length === 0) return found;
  const reply = await connection.call({ call: 'offsets', parts }, options);
  for (const [index, slot] of slots.entries()) {
    const part = reply.parts[index];
    if (part === undefined)
      throw new CallboardError('BAD_FRAME', 'the offsets response is missing a requested partition');
    if ('fault' in part) throw CallboardError.from(part.fault);
    found[slot] = part.offset;
  }
  return found;
}

/** Validates a position that may also be an offset. @throws CallboardError INVALID_OPTION */
export function checkPosition(position: Position, option: string): void {
  if (typeof position === 'object' && position !== null && 'offset' in position) wireOffset(position.offset);
  else wirePosition(position, option);
}
