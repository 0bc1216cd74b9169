/**
 * Recognizes a log that has reused its offsets, as after a restore from a backup. A target that stores offsets itself
 * would otherwise take the new messages for ones that it has.
 */
import { createHash } from 'node:crypto';
import type { ReceivedMessage } from '../plugins/index.ts';
import type { SinkPartition } from './kind.ts';

/** The last message before a stored offset. */
export interface LogMark {
  readonly offset: number;
  readonly fingerprint: string;
  /** A short fingerprint of each message of the last write, for a log from which compaction may remove the last. */
  readonly all?: string;
}

const SHORT_DIGITS = 12;

/** 16 hex digits. */
export function fingerprintOf({ timestamp, key, value, headers }: ReceivedMessage): string {
  const hash = createHash('sha256').update(`${timestamp}`);
  for (const part of [key, value, ...headers.flatMap((header) => [Buffer.from(header.key), header.value])])
    hash.update(` ${part?.length ?? -1} `).update(part ?? '');
  return hash.digest('hex').slice(0, 16);
}

const shortPrintOf = (message: ReceivedMessage): string =>
  ` ${message.offset.toString(36)}:${fingerprintOf(message).slice(0, SHORT_DIGITS)}`;

/** Returns the function that makes the mark for an offset among these messages, or after them. */
export function markerOf(
  messages: readonly ReceivedMessage[],
  marksAll: boolean,
): (next: number) => LogMark | undefined {
  const prints = marksAll ? messages.map(shortPrintOf) : undefined;
  return (next) => {
    const index = messages.findLastIndex(({ offset }) => offset < next);
    const last = messages[index];
    return (
      last && {
        offset: last.offset,
        fingerprint: fingerprintOf(last),
        ...(prints && { all: prints.slice(0, index).join('') }),
      }
    );
  };
}

async function lastMessage(
  { firstMessage }: SinkPartition,
  from: number,
  until: number,
): Promise<ReceivedMessage | undefined> {
  let last: ReceivedMessage | undefined;
  for (let [low, high] = [from, until]; low < high; ) {
    const middle = Math.floor((low + high) / 2);
    const found = await firstMessage(middle, high);
    if (found === undefined) high = middle;
    else [last, low] = [found, found.offset + 1];
  }
  return last;
}

const isMarked = (message: ReceivedMessage, { offset, fingerprint, all = '' }: LogMark): boolean =>
  message.offset === offset ? fingerprintOf(message) === fingerprint : all.includes(shortPrintOf(message));

/** Whether the log's last message before `next` is one that `mark` knows. */
export async function hasMarkedMessage(partition: SinkPartition, next: number, mark: LogMark): Promise<boolean> {
  const last = await lastMessage(partition, 0, next);
  return last !== undefined && isMarked(last, mark);
}

/**
 * Whether the messages from the committed offset up to `next` are the ones that were read when `mark` was made. Logs
 * that have diverged do not meet again, so the last message decides. It is `unknown` if compaction has removed the proof.
 */
export async function compareLog(
  partition: SinkPartition,
  next: number,
  mark: LogMark | null,
): Promise<'same' | 'different' | 'unknown'> {
  const last = await lastMessage(partition, partition.offset, next);
  if (last === undefined || (mark !== null && isMarked(last, mark))) return 'same';
  return partition.isCompacted && mark !== null && last.offset < mark.offset ? 'unknown' : 'different';
}
