/**
 * Keeps the order of a key that the growth of its topic has moved to another partition. Until a sink has passed the
 * growth, a message waits while another partition may have an earlier, uncommitted one with its key.
 *
 * Producers learn of the growth at different times, so no offset marks it, and timestamps decide. The earliest of the
 * partitions' next messages never waits, which rules out a deadlock.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { fnv1a } from '../../base/text.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId, PartitionIndex } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { Broker } from '../broker.ts';
import { committedMessages } from './records.ts';

/** Twice the time for which Kafka's producers use outdated metadata by default. */
const SETTLE_MS = 600_000;
/** The partitions of a topic share these. */
const LOOK_BYTES = 8 * MIB;
const LOOK_KEYS = 200_000;

/** The first uncommitted messages of a partition. A message counts as no earlier than those before it. */
interface Backlog {
  readonly index: number;
  /** The partition's end, if the look has reached it. */
  readonly end?: number;
  /** The time of each key's first message, by its hash. A collision only causes a needless wait. */
  readonly times: Map<number, number>;
  first: number;
  /** No further message is earlier than this. */
  horizon: number;
}

interface Growth {
  readonly settledAt: number;
  /** By index, for the partitions that have not passed the growth. */
  readonly backlogs: Map<number, { readonly from: number; readonly look: Promise<Backlog> } | undefined>;
}

/** Returns the index of a partition that the message must wait for, if any. */
type AwaitedPartition = (message: ReceivedMessage) => number | undefined;

const hashOf = (key: Buffer): number => fnv1a(key.toString('latin1'));

export class KeyOrder {
  readonly #broker: Broker;
  readonly #group: string;
  /** By the first partition of the topic. */
  readonly #growths = new Map<PartitionId, Growth>();

  constructor(broker: Broker, group: string) {
    this.#broker = broker;
    this.#group = group;
  }

  /** Call when topics or leaders have changed, or a partition has gone back. What is still needed is read again. */
  forget(): void {
    this.#growths.clear();
  }

  /**
   * Call after the messages have been read. Returns undefined if none of them can have to wait.
   * @param storedOffsets reads those of a target that has its own. After its restore, they are behind the group's.
   */
  async awaited(
    own: LedPartition,
    now: number,
    storedOffsets?: () => Promise<ReadonlyMap<number, number>>,
  ): Promise<AwaitedPartition | undefined> {
    const topic = await this.#broker.findTopic(own.topic.name);
    if (topic?.grownAt === undefined || topic.id !== own.topic.id) return undefined;
    const { settledAt, backlogs } = this.#growthOf(topic, topic.grownAt + SETTLE_MS);
    const indexes = [...backlogs.keys()].filter((index) => index !== own.index);
    if (indexes.length === 0) return undefined;
    const places = indexes.map((index) => ({ topic: topic.id, partition: index as PartitionIndex }));
    const { parts } = await this.#broker.group({ call: 'committed', group: this.#group, places });
    const stored = await storedOffsets?.();
    const positionOf = (index: number, committed = -1): number => Math.min(committed, stored?.get(index) ?? committed);
    const all = await Promise.all(
      indexes.map((index, at) => this.#backlogOf(topic, backlogs, index, positionOf(index, parts[at]?.offset))),
    );
    for (const { index, first } of all) if (Math.min(first, now) > settledAt) backlogs.delete(index);
    const others = all.filter(({ index, first }) => backlogs.has(index) && Number.isFinite(first));
    return ({ key, timestamp }) => {
      if (key === null) return undefined;
      const hash = hashOf(key);
      return others.find(({ index, times, horizon }) => {
        const time = times.get(hash) ?? horizon;
        return time < timestamp || (time === timestamp && index < own.index);
      })?.index;
    };
  }

  #growthOf({ partitions }: Topic, settledAt: number): Growth {
    const known = this.#growths.get(partitions[0] as PartitionId);
    if (known?.settledAt === settledAt) return known;
    const growth = { settledAt, backlogs: new Map(partitions.map((_, index) => [index, undefined])) };
    this.#growths.set(partitions[0] as PartitionId, growth);
    return growth;
  }

  /** The partitions of a node share each look. One that has failed is not kept. */
  async #backlogOf(topic: Topic, backlogs: Growth['backlogs'], index: number, from: number): Promise<Backlog> {
    const known = backlogs.get(index);
    const backlog = known?.from === from ? await known.look.catch(() => undefined) : undefined;
    if (backlog !== undefined) {
      if (backlog.end === undefined) return backlog;
      const end = await this.#broker.offsetAt(topic.partitions[index] as PartitionId, 'end');
      if (end <= backlog.end) return backlog;
    }
    const look = this.#look(topic, index, from);
    if (backlogs.has(index)) backlogs.set(index, { from, look });
    return look;
  }

  async #look({ name, partitions }: Topic, index: number, from: number): Promise<Backlog> {
    const id = partitions[index] as PartitionId;
    const bytesMax = Math.floor(Math.min(MIB, Math.max(KIB, LOOK_BYTES / partitions.length)));
    const backlog = {
      index,
      times: new Map(),
      first: Number.POSITIVE_INFINITY,
      horizon: Number.NEGATIVE_INFINITY,
    };
    const begin = await this.#broker.offsetAt(id, 'begin');
    for (let offset = Math.max(from, begin) as Offset; !Number.isFinite(backlog.first); ) {
      const read = await this.#broker.partition<'records'>(id, { type: 'read', offset, bytesMax });
      for (const { key, timestamp } of committedMessages(read, name, index, offset)) {
        backlog.horizon = Math.max(backlog.horizon, timestamp);
        backlog.first = Math.min(backlog.first, backlog.horizon);
        if (backlog.times.size * partitions.length > LOOK_KEYS) return backlog;
        const hash = key && hashOf(key);
        if (hash !== null && !backlog.times.has(hash)) backlog.times.set(hash, backlog.horizon);
      }
      if (read.next >= read.stable || read.next <= offset)
        return { ...backlog, end: read.next, horizon: Number.POSITIVE_INFINITY };
      offset = read.next;
    }
    return backlog;
  }
}
