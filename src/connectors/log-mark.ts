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
  /** The offset at which the write began, which the broker had committed. */
  readonly from: number;
}

/** 16 hex digits. */
export function fingerprintOf({ timestamp, key, value, headers }: ReceivedMessage): string {
  const hash = createHash('sha256').update(`${timestamp}`);
  for (const part of [key, value, ...headers.flatMap((header) => [Buffer.from(header.key), header.value])])
    hash.update(` ${part?.length ?? -1} `).update(part ?? '');
  return hash.digest('hex').slice(0, 16);
}

/** Whether the messages from the committed offset up to `next` are the ones that were read when `mark` was made. */
export async function isSameLog(partition: SinkPartition, next: number, mark: LogMark | null): Promise<boolean> {
  const { offset, isCompacted, firstMessage } = partition;
  if ((await firstMessage(offset, next)) === undefined) return true;
  if (mark === null || (await firstMessage(mark.offset + 1, next)) !== undefined) return false;
  const marked = await firstMessage(mark.offset, mark.offset + 1);
  // Compaction may have removed the message. Then only the one write that a crash can leave uncommitted is trusted.
  return marked === undefined ? isCompacted && offset >= mark.from : fingerprintOf(marked) === mark.fingerprint;
}
