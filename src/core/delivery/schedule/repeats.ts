/** The repeating messages of a scheduler's topics, and how far each has ticked. */
import type { Delegation } from '../../../model/access/access.ts';
import { Usage } from '../../../model/budgets/usage.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { KIB } from '../../../model/limits.ts';
import { contentBytes, type MessageContent } from '../../../model/message.ts';
import type { RepeatTiming } from '../../../model/queues/repeat.ts';

export interface RepeatId {
  readonly topic: TopicId;
  readonly name: string;
}

interface Progress {
  /** Unix ms. */
  readonly nextAt: number;
  readonly ticks: number;
}

export interface Repeat extends RepeatId, Progress {
  readonly type: 'repeat';
  readonly timing: RepeatTiming;
  readonly content: MessageContent;
  readonly partition?: PartitionIndex;
  readonly delegation?: Delegation;
}

/** `repeatTicked` is written atomically with the `scheduled` records of its ticks. */
export type RepeatRecord =
  | Repeat
  | ({ readonly type: 'repeatTicked' } & RepeatId & Progress)
  | ({ readonly type: 'repeatRemoved' } & RepeatId);

/** Includes the name, the timing and the bookkeeping of each header. */
export const repeatBytes = ({ content, delegation }: Pick<Repeat, 'content' | 'delegation'>): number =>
  2 * KIB + contentBytes(content) + 200 * content.headers.length + 2 * JSON.stringify(delegation ?? '').length;

const keyOf = ({ topic, name }: RepeatId): string => `${topic}/${name}`;

export class Repeats {
  bytes = 0;
  readonly bytesByUser = new Usage();
  readonly #repeats = new Map<string, Repeat>();

  /** Every change replaces the object. */
  get(id: RepeatId): Repeat | undefined {
    return this.#repeats.get(keyOf(id));
  }

  all(): Repeat[] {
    return [...this.#repeats.values()];
  }

  apply(record: RepeatRecord): void {
    const key = keyOf(record);
    const current = this.#repeats.get(key);
    if (record.type === 'repeatTicked') {
      if (current !== undefined) this.#repeats.set(key, { ...current, nextAt: record.nextAt, ticks: record.ticks });
      return;
    }
    if (current !== undefined) this.#charge(current, -1);
    if (record.type === 'repeatRemoved') this.#repeats.delete(key);
    else {
      this.#repeats.set(key, record);
      this.#charge(record, 1);
    }
  }

  #charge(repeat: Repeat, sign: number): void {
    const bytes = sign * repeatBytes(repeat);
    this.bytes += bytes;
    this.bytesByUser.add(repeat.delegation?.runAs.user, bytes);
  }
}
