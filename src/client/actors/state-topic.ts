/** Reads the committed records of a plugin's state topic, by key or partition by partition. */

import { FOUND_PER_REQUEST_MAX } from '../../filter/query.ts';
import {
  actorTopicsOf,
  holdsActor,
  PARTITION_KEY,
  type PartitionGrowth,
  type PartitionRecord,
} from '../../model/components/keyed-actors.ts';
import type { Offset, PartitionIndex, TopicId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { partitionOfKey } from '../../records/key-hash.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { CallboardError } from '../errors.ts';
import { PartitionStream } from '../fetch/partition-stream.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { findOffsets } from '../position.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { pause } from '../wait.ts';

/** A search starts with this many offsets at the end of the log, and widens by the factor until it finds the key. */
const [SEARCH_OFFSETS, SEARCH_FACTOR] = [64, 8];
const COMMIT_WAIT_MS = { min: 2, max: 1_024 };

/** One partition, up to the end that it had when it was opened. */
export interface StatePartition {
  readonly index: PartitionIndex;
  readonly begin: Offset;
  readonly end: number;
}

export class StateTopic {
  readonly #connection: ReconnectingConnection;
  readonly #described: ReplyOf<'describeTopic'>;
  readonly #options: CallOptions;

  /** @param options apply to each request. */
  static async open(connection: ReconnectingConnection, plugin: string, options: CallOptions): Promise<StateTopic> {
    const described = await connection.call({ call: 'describeTopic', name: actorTopicsOf(plugin).state }, options);
    return new StateTopic(connection, described, options);
  }

  private constructor(connection: ReconnectingConnection, described: ReplyOf<'describeTopic'>, options: CallOptions) {
    this.#connection = connection;
    this.#described = described;
    this.#options = options;
  }

  get id(): TopicId {
    return this.#described.topic.id;
  }

  get partitionCount(): number {
    return this.#described.topic.partitions.length;
  }

  /** @param count the number of the actors' partitions, if it is known. */
  partitionOf(key: string, count = this.#described.topic.partitions.length): Promise<StatePartition> {
    return this.#partition(partitionOfKey(Buffer.from(key), count));
  }

  /** The latest rise of the number of partitions, as of now. */
  async growth(): Promise<PartitionGrowth | undefined> {
    const record = await this.latest(await this.#partition(0), PARTITION_KEY);
    return (JSON.parse(record ?? '{}') as Partial<PartitionRecord>).growth;
  }

  /** Runs a reading of all partitions. It is not complete if actors may have moved between those meanwhile. */
  async whileUnmoved<T extends { readonly complete: boolean }>(read: () => Promise<T>): Promise<T> {
    const before = await this.growth();
    const result = await read();
    const after = await this.growth();
    const isSettled =
      before === undefined || (before.step === 'done' && before.to <= this.#described.topic.partitions.length);
    return isSettled && before?.to === after?.to ? result : { ...result, complete: false };
  }

  async *partitions(): AsyncGenerator<StatePartition> {
    for (const index of this.#described.topic.partitions.keys()) yield this.#partition(index);
  }

  /** A reply can become visible just before the state of its transaction, so this briefly waits for an open transaction. */
  async #partition(number: number): Promise<StatePartition> {
    const index = number as PartitionIndex;
    const report = this.#described.partitions[index];
    const { begin, appended } = report && 'appended' in report ? report : { begin: 0 as Offset, appended: 0 };
    const place = { topic: this.#described.topic.id, partition: index };
    for (let waitMs = COMMIT_WAIT_MS.min; ; waitMs *= 2) {
      const [end = 0] = await findOffsets(this.#connection, [{ place, at: 'end' }], this.#options);
      if (end >= appended || waitMs > COMMIT_WAIT_MS.max) return { index, begin, end };
      await pause(this.#connection.options.world.clock, waitMs, this.#options.signal);
    }
  }

  /** The latest value of a key, or undefined if it has none. */
  async latest({ index, end }: StatePartition, key: string): Promise<string | undefined> {
    const topicPartition = { topic: this.#described.topic.id, partition: index };
    for (let count = SEARCH_OFFSETS; ; count *= SEARCH_FACTOR) {
      let latest: ReplyOf<'findMessages'>['messages'][number] | undefined;
      for (let offset: Offset | undefined = Math.max(0, end - count) as Offset; offset !== undefined; ) {
        const { messages, next }: ReplyOf<'findMessages'> = await this.#connection.call(
          { call: 'findMessages', ...topicPartition, key, offset, countMax: FOUND_PER_REQUEST_MAX },
          this.#options,
        );
        latest = messages.at(-1) ?? latest;
        offset = next;
      }
      if (latest !== undefined || count >= end) return latest?.value ? Buffer.from(latest.value).toString() : undefined;
    }
  }

  /**
   * Visits the records of actors, oldest first. A key may have several, and one without a value ends its actor.
   * @param mustStop is asked before each fetch.
   * @returns false if not all records were read.
   */
  async scan(
    { index, begin, end }: StatePartition,
    mustStop: () => boolean,
    visit: (key: string, record: ReceivedMessage) => void,
  ): Promise<boolean> {
    const { name, id } = this.#described.topic;
    const stream = new PartitionStream(name, id, index, begin);
    while (stream.fetchOffset < end) {
      if (mustStop() || !(await this.#fetchInto(stream))) return false;
      for (let record = stream.take(); record !== null; record = stream.take()) {
        const key = record.key?.toString() ?? PARTITION_KEY;
        if (holdsActor(key)) visit(key, record);
      }
    }
    return true;
  }

  /** Adds committed records to the stream. Returns false if none have arrived. */
  async #fetchInto(stream: PartitionStream): Promise<boolean> {
    const add = [{ topic: stream.topic, partition: stream.partition, offset: stream.fetchOffset, bytesMax: MIB }];
    const request = { call: 'fetch', session: 0, add, drop: [], bytesMin: 1, bytesMax: MIB, waitMs: 1_000 } as const;
    const { session, parts } = await this.#connection.call(request, this.#options);
    await this.#connection.call({ ...request, session, add: [], close: true });
    const [part] = parts;
    if (part?.fault !== undefined) throw CallboardError.from(part.fault);
    if (!part?.bytes.length) return false;
    stream.add(part.bytes, part.aborted);
    return true;
  }
}
