/** The message ids whose deduplication window is open. An id is logged atomically with its message. */

import { Usage } from '../../../model/budgets/usage.ts';
import type { TopicId } from '../../../model/ids.ts';
import type { ScheduleHandle } from '../../../model/queues/schedule.ts';

/** The message id, the end of its window in Unix ms, and the rest of the first message's handle. */
export type SeenRow = readonly [messageId: string, until: number, partition: number, deliverAt: number, id: number];

export type SeenRecord =
  | { readonly type: 'idsSeen'; readonly topic: TopicId; readonly user?: string; readonly rows: readonly SeenRow[] }
  /** Forgets ids whose window has ended. */
  | { readonly type: 'idsExpired'; readonly now: number; readonly countMax?: number };

interface Seen {
  readonly row: SeenRow;
  readonly user: string | undefined;
}

const ROWS_PER_RECORD = 256;

export const seenBytes = (messageId: string): number => 256 + 2 * messageId.length;

export class SeenIds {
  bytes = 0;
  readonly bytesByUser = new Usage();
  /** No window ends before this time. */
  nextExpiry = Infinity;
  readonly #byTopic = new Map<TopicId, Map<string, Seen>>();

  /** Returns the handle of the message that opened the id's window, unless that has ended. */
  original(topic: TopicId, messageId: string, now: number): ScheduleHandle | undefined {
    const [, until = 0, partition, deliverAt, id] = this.#byTopic.get(topic)?.get(messageId)?.row ?? [];
    return until > now ? ({ topic, partition, deliverAt, id } as ScheduleHandle) : undefined;
  }

  apply(record: SeenRecord): void {
    if (record.type === 'idsExpired') {
      this.#expire(record.now, record.countMax ?? Infinity);
      return;
    }
    const ids = this.#byTopic.get(record.topic) ?? new Map<string, Seen>();
    this.#byTopic.set(record.topic, ids);
    for (const row of record.rows) {
      const [messageId, until] = row;
      const [before, seen] = [ids.get(messageId), { row, user: record.user }];
      if (before !== undefined) this.#charge(before, -1);
      ids.set(messageId, seen);
      this.#charge(seen, 1);
      this.nextExpiry = Math.min(this.nextExpiry, until);
    }
  }

  shift(ms: number): void {
    this.nextExpiry += ms;
    for (const ids of this.#byTopic.values())
      for (const [
        messageId,
        {
          row: [, until, ...handle],
          user,
        },
      ] of ids)
        ids.set(messageId, { row: [messageId, until + ms, ...handle], user });
  }

  *snapshot(): Generator<SeenRecord> {
    for (const [topic, ids] of this.#byTopic) {
      const byUser = new Map<string | undefined, SeenRow[]>();
      for (const { row, user } of ids.values()) (byUser.get(user) ?? byUser.set(user, []).get(user))?.push(row);
      for (const [user, rows] of byUser)
        for (let at = 0; at < rows.length; at += ROWS_PER_RECORD)
          yield { type: 'idsSeen', topic, ...(user && { user }), rows: rows.slice(at, at + ROWS_PER_RECORD) };
    }
  }

  #expire(now: number, countMax: number): void {
    let count = 0;
    this.nextExpiry = Infinity;
    for (const [topic, ids] of this.#byTopic) {
      for (const [messageId, seen] of ids) {
        if (seen.row[1] > now) this.nextExpiry = Math.min(this.nextExpiry, seen.row[1]);
        else if (count++ === countMax) {
          this.nextExpiry = 0;
          return;
        } else {
          ids.delete(messageId);
          this.#charge(seen, -1);
        }
      }
      if (ids.size === 0) this.#byTopic.delete(topic);
    }
  }

  #charge({ row, user }: Seen, sign: number): void {
    const bytes = sign * seenBytes(row[0]);
    this.bytes += bytes;
    this.bytesByUser.add(user, bytes);
  }
}
