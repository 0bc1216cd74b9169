/** Validates read positions and resolves them to offsets. */
import { id, type Offset } from '../model/ids.ts';
import type { OffsetAt, TopicIdPartition } from '../protocols/topic-id-partition.ts';
import { CallboardError } from './errors.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';

/**
 * The start of a partition (`begin`, `beginning` or `earliest`), its end (`end` or `latest`), or the first message at
 * or after a timestamp in ms since the Unix epoch.
 */
export type TimedPosition = 'begin' | 'end' | { readonly timestamp: number };
/** A {@link TimedPosition} or an exact offset. */
export type Position = TimedPosition | { readonly offset: number };

/** @throws CallboardError INVALID_OPTION unless `offset` is a non-negative integer. */
export function wireOffset(offset: number): Offset {
  if (Number.isSafeInteger(offset) && offset >= 0) return id<Offset>(offset);
  throw new CallboardError('INVALID_OPTION', `offset must be a non-negative integer, not ${offset}`);
}

/**
 * Converts a position to its protocol form.
 * @throws CallboardError INVALID_OPTION, naming `option`, if the position is invalid.
 */
export function wirePosition(position: TimedPosition): OffsetAt {
  if (position === 'begin' || position === 'end') return position;
  if (typeof position !== 'object')
    throw new CallboardError('INVALID_OPTION', `position ${String(position)} is neither begin nor end`);
  const { timestamp } = position;
  if (Number.isSafeInteger(timestamp) && timestamp >= 0) return { timestamp: id(timestamp) };
  throw new CallboardError(
    'INVALID_OPTION',
    `timestamp must be a non-negative integer in milliseconds, not ${timestamp}`,
  );
}

/**
 * Resolves positions to offsets, in input order.
 * @throws CallboardError if any lookup fails.
 */
export async function findOffsets(
  link: ReconnectingConnection,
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
  const reply = await link.call({ call: 'offsets', parts }, options);
  for (const [index, slot] of slots.entries()) {
    const part = reply.parts[index];
    if (part === undefined)
      throw new CallboardError('BAD_FRAME', 'the offsets response is missing a requested partition');
    if ('fault' in part) throw CallboardError.from(part.fault);
    found[slot] = part.offset;
  }
  return found;
}
