/** The check-back state of half messages. The messages themselves wait in the schedule with the due time HELD. */

import { Usage } from '../../../model/budgets/usage.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { History } from './history.ts';

export interface HalfId {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly id: number;
}

/** Logged again with every check-back. Times are in Unix ms. */
export interface HalfMessage extends HalfId {
  readonly type: 'half';
  readonly group: string;
  readonly preparedAt: number;
  readonly checkAt: number;
  /** Check-backs sent so far. */
  readonly checks: number;
  /** The user whose share it counts against. */
  readonly user?: string;
}

/** Only in snapshots: the log has the decision as `rescheduled` or `cancelled`. */
export interface Decision extends HalfId {
  readonly type: 'decided';
  readonly group: string;
  readonly committed: boolean;
}

export type HalfRecord = HalfMessage | Decision;

/** Allows for a producer group that has no other message. */
const halfBytes = (group: string, user = ''): number => 700 + 2 * (group.length + user.length);

const keyOf = ({ topic, partition, id }: HalfId): string => `${topic}/${partition}/${id}`;

export class HalfMessages {
  readonly byUser = new Usage();
  readonly #undecided = new Map<string, HalfMessage>();
  readonly #byGroup = new Map<string, Map<string, HalfMessage>>();
  /** Tells a repeated or late decision the outcome. */
  readonly decisions = new History<Decision>(({ group }) => group);
  #undecidedBytes = 0;

  get bytes(): number {
    return this.#undecidedBytes + this.decisions.bytes;
  }

  get count(): number {
    return this.#undecided.size;
  }

  get(id: HalfId): HalfRecord | undefined {
    return this.#undecided.get(keyOf(id)) ?? this.decisions.entries.get(keyOf(id));
  }

  /** Oldest first. */
  undecided(group?: string): Iterable<HalfMessage> {
    return (group === undefined ? this.#undecided : this.#byGroup.get(group))?.values() ?? [];
  }

  apply(record: HalfRecord): void {
    const key = keyOf(record);
    if (record.type === 'half') {
      if (!this.#undecided.has(key)) {
        this.byUser.add(record.user, 1);
        this.#undecidedBytes += halfBytes(record.group, record.user);
      }
      this.#undecided.set(key, record);
      this.#byGroup.set(record.group, (this.#byGroup.get(record.group) ?? new Map()).set(key, record));
    } else this.decisions.set(key, record);
  }

  /** Does nothing for an ordinary delayed message. */
  decide({ topic, partition, id }: HalfId, committed: boolean): void {
    const key = keyOf({ topic, partition, id });
    const { group, user } = this.#undecided.get(key) ?? {};
    if (group === undefined) return;
    this.byUser.add(user, -1);
    this.#undecidedBytes -= halfBytes(group, user);
    this.#undecided.delete(key);
    this.#byGroup.get(group)?.delete(key);
    if (this.#byGroup.get(group)?.size === 0) this.#byGroup.delete(group);
    this.apply({ type: 'decided', topic, partition, id, group, committed });
  }

  shift(ms: number): void {
    for (const half of this.#undecided.values())
      this.apply({ ...half, preparedAt: half.preparedAt + ms, checkAt: half.checkAt + ms });
  }

  *snapshot(): Generator<HalfRecord> {
    yield* this.#undecided.values();
    yield* this.decisions.entries.values();
  }
}
