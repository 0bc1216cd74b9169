/**
 * The logged state of exactly-once moves. A message is queued atomically with the change that gives it up. Once
 * `moveStarted` is committed, a batch's records and sequence are fixed, so the target recognizes a resend by any leader.
 */

import type { PartitionId } from '../../model/ids.ts';
import { contentBytes, type MessageContent, type RecordLocation } from '../../model/message.ts';
import { SEQUENCE_MAX } from '../../records/batch.ts';

export interface MovedMessage extends MessageContent {
  readonly timestamp: number;
  /** The record whose value replaces `value`. */
  readonly valueFrom?: RecordLocation;
  /** Upper bound on the encoded record. */
  readonly size: number;
}

/** Part of the storage format. */
export type MoveRecord = { readonly target: PartitionId } & (
  | { readonly type: 'moveQueued'; readonly message: MovedMessage }
  | { readonly type: 'moveStarted'; readonly count: number; readonly epoch: number; readonly sequence: number }
  | { readonly type: 'moveFinished' }
  /** The target was deleted. */
  | { readonly type: 'moveDropped' }
);

export interface MoveTarget {
  readonly messages: MovedMessage[];
  /** How many of the messages form the batch in flight. */
  count: number;
  epoch: number;
  sequence: number;
  bytes: number;
}

const TYPES: ReadonlySet<string> = new Set(['moveQueued', 'moveStarted', 'moveFinished', 'moveDropped']);

export const isMoveRecord = (record: { readonly type: string }): record is MoveRecord => TYPES.has(record.type);

/** Memory that a pending message takes. */
export const pendingBytesOf = (message: MessageContent): number =>
  200 + 100 * message.headers.length + contentBytes(message);

/** If the target has stored more than the state knows of: the sequence with which the batch in flight ends where the target does. */
export function catchUp(
  { epoch, sequence, count }: MoveTarget,
  stored: { readonly epoch: number; readonly lastSequence: number },
): number | undefined {
  if (stored.epoch !== epoch || stored.lastSequence < 0) return undefined;
  const ahead = (stored.lastSequence + 1 - sequence - count) & SEQUENCE_MAX;
  return ahead > 0 && ahead < SEQUENCE_MAX / 2 ? (sequence + ahead) & SEQUENCE_MAX : undefined;
}

export class Moves {
  readonly targets = new Map<PartitionId, MoveTarget>();
  bytes = 0;

  apply(record: MoveRecord): void {
    const target = this.targets.get(record.target) ?? { messages: [], count: 0, epoch: 0, sequence: 0, bytes: 0 };
    this.targets.set(record.target, target);
    this.bytes -= target.bytes;
    switch (record.type) {
      case 'moveQueued':
        target.messages.push(record.message);
        target.bytes += pendingBytesOf(record.message);
        break;
      case 'moveStarted':
        target.count = record.count;
        target.epoch = record.epoch;
        target.sequence = record.sequence;
        break;
      case 'moveFinished':
        for (const message of target.messages.splice(0, target.count)) target.bytes -= pendingBytesOf(message);
        target.sequence = (target.sequence + target.count) % (SEQUENCE_MAX + 1);
        target.count = 0;
        break;
      case 'moveDropped':
        this.targets.delete(record.target);
        return;
    }
    this.bytes += target.bytes;
  }

  *snapshot(): Generator<MoveRecord> {
    for (const [target, { messages, count, epoch, sequence }] of this.targets) {
      for (const message of messages) yield { type: 'moveQueued', target, message };
      yield { type: 'moveStarted', target, count, epoch, sequence };
    }
  }

  /** The lowest offset of a log that a pending move still has to read. */
  lowestOffset(log: PartitionId): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const { messages } of this.targets.values())
      for (const { valueFrom } of messages) if (valueFrom?.log === log) lowest = Math.min(lowest, valueFrom.logOffset);
    return lowest;
  }
}
