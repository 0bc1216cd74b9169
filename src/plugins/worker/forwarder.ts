/**
 * Copies the committed records of one partition to the targets in their route headers, exactly once and in order.
 *
 * The forwarder is an idempotent producer whose sequence numbers follow from the source log: the n-th record routed to
 * a partition has sequence n. After a crash or failover it counts again from its checkpoint and skips the sequences
 * that each target already has. Two forwarders that overlap produce the same sequences, so they need no fencing.
 */

import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { crc32c } from '../../client/checksum.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { matchesTopic, routesNamespaceOf } from '../../model/components/plugins.ts';
import type { Offset, PartitionId, ProducerEpoch, ProducerId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { SEQUENCE_MAX } from '../../records/batch.ts';
import { stampTime } from '../../records/batch-policy.ts';
import { type Broker, LONG_POLL_MS } from '../broker.ts';
import type { Manifest } from '../worker-protocol.ts';
import type { Publisher } from './publisher.ts';
import { buildBatch, inBatches, offsetAfter, runsOf, type TimedContent } from './records.ts';
import { parseRoute, ROUTE_HEADER } from './route-header.ts';
import { DurableState } from './state.ts';
import type { Cursor, TailedSource } from './tailer.ts';

const CHECKPOINT_MS = 5_000;
const CHECKPOINTS_CHARS_MAX = 2 * MIB;
const ROUND_MESSAGES_MAX = 5_000;
const SEQUENCES = SEQUENCE_MAX + 1;

/** Stored under `<topic>/<partition>`; part of the data format. Retention keeps the records from `offset` on. */
interface Checkpoint {
  /** Tells a re-created topic from the one that the checkpoint belongs to. */
  readonly source: PartitionId;
  readonly producerId: ProducerId;
  readonly offset: Offset;
  /** How many records before `offset` were routed to each partition. */
  readonly counts: Readonly<Record<PartitionId, number>>;
  /** Added by each restore: the count starts again at this offset, under this producer id. */
  readonly renewals?: readonly Pick<Checkpoint, 'offset' | 'producerId'>[];
}

/** Keeps the stored checkpoint if another forwarder has changed the producer id since `before`. Returns the one in force. */
type Store = (next: Checkpoint, before: Checkpoint | undefined) => Promise<Checkpoint>;

function* below(messages: Iterable<ReceivedMessage>, end: Offset): Generator<ReceivedMessage> {
  for (const message of messages) if (message.offset < end) yield message;
}

interface Routed {
  readonly topic: Topic;
  readonly records: TimedContent[];
}

class Forwarder implements Cursor {
  readonly #broker: Broker;
  readonly #publisher: Publisher;
  readonly #manifest: Manifest;
  readonly #store: Store;
  /** How many records each target had when this forwarder first used it. */
  readonly #storedCounts = new Map<PartitionId, number>();
  #position: Checkpoint;
  #saved: Checkpoint;
  #savedAt = performance.now();

  constructor(broker: Broker, publisher: Publisher, manifest: Manifest, checkpoint: Checkpoint, store: Store) {
    this.#broker = broker;
    this.#publisher = publisher;
    this.#manifest = manifest;
    this.#store = store;
    this.#position = checkpoint;
    this.#saved = checkpoint;
  }

  get offset(): Offset {
    return this.#position.offset;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    const [renewal, ...renewals] = this.#position.renewals ?? [];
    if (renewal === undefined || next < renewal.offset) await this.#forward(messages, next);
    else {
      await this.#forward(below(messages, renewal.offset), renewal.offset);
      this.#position = { ...this.#position, ...renewal, counts: {}, renewals };
      this.#storedCounts.clear();
      await this.#save();
    }
    return 0;
  }

  async #forward(messages: Iterable<ReceivedMessage>, next: Offset): Promise<void> {
    for (const round of inBatches(messages, () => ROUND_MESSAGES_MAX)) {
      const targets = [...(await this.#groupByTarget(round))];
      const counts = { ...this.#position.counts };
      // A replay from further back could count records that went to a deleted topic of the same name.
      if (targets.some(([id]) => counts[id] === undefined)) await this.#save();
      await Promise.all(targets.map(([id, routed]) => this.#append(id, counts[id] ?? 0, routed)));
      for (const [id, { records }] of targets) counts[id] = (counts[id] ?? 0) + records.length;
      this.#position = { ...this.#position, offset: offsetAfter(round), counts };
    }
    if (next > this.offset) this.#position = { ...this.#position, offset: next };
    if (performance.now() - this.#savedAt > CHECKPOINT_MS) await this.#save();
  }

  async #save(): Promise<void> {
    if (this.#saved === this.#position) return;
    await this.#store(this.#position, this.#saved);
    this.#saved = this.#position;
    this.#savedAt = performance.now();
  }

  async #groupByTarget(messages: readonly ReceivedMessage[]): Promise<Map<PartitionId, Routed>> {
    const topics = new Map<string, Topic>();
    const targets = new Map<PartitionId, Routed>();
    for (const message of messages)
      for (const route of message.headers.map(parseRoute)) {
        if (route?.plugin !== this.#manifest.name || !matchesTopic(this.#manifest.routesTo, route.topic)) continue;
        const topic = topics.get(route.topic) ?? (await this.#broker.topic(route.topic));
        topics.set(route.topic, topic);
        const id = topic.partitions[route.partition % topic.partitions.length] as PartitionId;
        const routed = targets.get(id) ?? { topic, records: [] };
        routed.records.push({ ...message, headers: message.headers.filter(({ key }) => key !== ROUTE_HEADER) });
        targets.set(id, routed);
      }
    return targets;
  }

  /** @param first how many records were routed to the partition before these. */
  async #append(id: PartitionId, first: number, { topic: { name, settings }, records }: Routed): Promise<void> {
    const stored = this.#storedCounts.get(id) ?? (await this.#countStored(id, first));
    this.#storedCounts.set(id, stored);
    let count = Math.max(first, stored);
    for (const run of runsOf(records.slice(count - first), Math.min(settings.batchBytesMax, MIB))) {
      const { producerId } = this.#position;
      const bytes = buildBatch(run, { producerId, producerEpoch: 0 as ProducerEpoch, baseSequence: count % SEQUENCES });
      if (settings.timestamps === 'append') stampTime(bytes, brokerNow(), crc32c);
      this.#publisher.charge(name, bytes.length);
      await this.#broker.partition(id, { type: 'append', acks: 'all', bytes });
      count += run.length;
    }
  }

  /** The target's producer state includes uncommitted batches, so it only counts once those are committed. */
  async #countStored(id: PartitionId, first: number): Promise<number> {
    const readLastSequence = async (): Promise<number | undefined> => {
      const { producers } = await this.#broker.partition<'producers'>(id, { type: 'producers' });
      return producers.find(({ producer }) => producer === this.#position.producerId)?.lastSequence;
    };
    const last = await readLastSequence();
    if (last === undefined) return first;
    const { appended } = await this.#broker.partition<'described'>(id, { type: 'describe' });
    const watch = {
      type: 'awaitOffset',
      partition: id,
      offset: (appended - 1) as Offset,
      uncommitted: true,
      waitMs: LONG_POLL_MS,
    } as const;
    if (!(await this.#broker.gateway(watch)) || (await readLastSequence()) !== last)
      throw new Error('a route target has uncommitted records');
    const ahead = (last + 1 - (first % SEQUENCES) + SEQUENCES) % SEQUENCES;
    if (ahead < SEQUENCES / 2) return first + ahead;
    // The target lost acknowledged records, as interval durability allows, and would refuse every later sequence.
    const { producerId } = await this.#broker.newProducer();
    await this.#store({ ...this.#position, producerId, counts: {} }, this.#saved);
    throw new Error('a route target lost records; continuing with a new producer id');
  }
}

export function forwardedSource(broker: Broker, publisher: Publisher, manifest: Manifest): TailedSource {
  const checkpoints = new DurableState(broker, routesNamespaceOf(manifest.name), CHECKPOINTS_CHARS_MAX);
  const opened = new Set<PartitionId>();
  const open = async ({ id, topic, index }: LedPartition, restartAt: Offset | null): Promise<Cursor> => {
    const key = `${topic.name}/${index}`;
    let current = await checkpoints.get<Checkpoint>(key);
    const restoredTo = current?.renewals?.at(-1)?.offset;
    const isRestored =
      restoredTo !== undefined && (await broker.partition<'described'>(id, { type: 'describe' })).end >= restoredTo;
    // An in-memory log may have restarted at offset 0 since another process wrote the checkpoint.
    const mayBeReset = topic.settings.engine === 'memory' && !opened.has(id) && !isRestored;
    const store: Store = (next, before) =>
      checkpoints.update<Checkpoint>(key, (stored) =>
        stored && stored.producerId !== before?.producerId ? stored : next,
      );
    // The source of a promoted topic has routed the records that were copied.
    const copiedTo = topic.settings.engine === 'memory' ? 0 : (topic.origin?.copiedTo?.[index] ?? 0);
    if (current?.source !== id || current.offset < copiedTo || restartAt !== null || mayBeReset) {
      const begin = await broker.offsetAt(id, 'begin');
      const offset = Math.max(begin, copiedTo) as Offset;
      const { producerId } = await broker.newProducer();
      current = await store({ source: id, producerId, offset, counts: {} }, current);
    }
    opened.add(id);
    return new Forwarder(broker, publisher, manifest, current, store);
  };
  const reads = ({ mirror, origin }: Topic): boolean => mirror?.state !== 'copying' || origin === undefined;
  return { selection: { patterns: manifest.intercepts }, reads, open };
}
