/**
 * Builds the batches of an outbox and stores each once, however often and by whichever node it is sent. A batch has its
 * producer id and sequence before it is staged. There is no transaction, so readers of uncommitted records see no repeats either.
 */
import { randomUUID } from 'node:crypto';
import { queueCoordinatorAddress } from '../../../../actors/queue-coordinator/contract.ts';
import { groupBy } from '../../../base/collections.ts';
import { crc32c } from '../../../client/checksum.ts';
import { CallboardError } from '../../../client/errors.ts';
import type { ReceivedMessage } from '../../../client/received-message.ts';
import type { Offset, PartitionId, ProducerEpoch, Timestamp } from '../../../model/ids.ts';
import { MIB } from '../../../model/limits.ts';
import { writeRefusal } from '../../../model/mirror/link.ts';
import { JOBS_PER_REQUEST_MAX } from '../../../model/queues/job.ts';
import type { QueueDefinition } from '../../../model/queues/named-queue.ts';
import { coordinatorOfScope } from '../../../model/queues/queue.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { type Broker, faultOf } from '../../../plugins/broker.ts';
import { JOB_SETUP } from '../../../plugins/job-setup.ts';
import type { Output } from '../../../plugins/worker/publisher.ts';
import { buildBatch, committedMessages, runsOf, toBuffer } from '../../../plugins/worker/records.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchProducer,
  batchesIn,
  readBaseSequence,
  readMaxTimestamp,
  readProducerId,
  SEQUENCE_MAX,
  stampProducer,
} from '../../../records/batch.ts';
import { checkBatch } from '../../../records/batch-check.ts';
import { stampTime } from '../../../records/batch-policy.ts';
import type { SourceContext } from '../../kind.ts';
import type { Batch, Tables } from './tables.ts';

/** In place of a partition: the records are delayed jobs, and their timestamps are the due times. */
export const DELAYED = -1;
const NO_PRODUCER = { producerId: -1, producerEpoch: -1, baseSequence: -1 } as BatchProducer;
/** Partitions and queues that are remembered. Topics may come and go for as long as the connector runs. */
const REMEMBERED_MAX = 50_000;
const JOB_REFUSALS = ['DELAY_TOO_LONG', 'BATCH_TOO_LARGE', 'INVALID_RECORD', 'REJECTED_RECORD'];

export interface Planned extends Omit<Output, 'partition'> {
  readonly partition: number;
  /** Whether its row counts as written once it is stored. */
  readonly counts: boolean;
}

/** The topic is a mirror's copy, or is being restored. */
export class ReadOnlyTopic extends Error {}

export function checkWritable(topic: Topic | null): void {
  const refusal = topic && writeRefusal(topic);
  if (refusal) throw new ReadOnlyTopic(refusal.message);
}

export class Targets {
  readonly #context: SourceContext;
  readonly #broker: Broker;
  readonly #tables: Tables;
  /** For the next batch of each partition. */
  readonly #producers = new Map<PartitionId, BatchProducer>();
  /** The topic of each job queue that has been set up. */
  readonly #queueTopics = new Map<string, number | undefined>();

  constructor(context: SourceContext, tables: Tables) {
    this.#context = context;
    this.#broker = context.direct.broker;
    this.#tables = tables;
  }

  /** Creates the job queue as `client.jobs()` does. */
  async jobQueue(name: string): Promise<QueueDefinition> {
    const broker = this.#broker;
    const [known, topic] = await Promise.all([broker.findQueue(name), broker.findTopic(name)]);
    checkWritable(topic);
    if (known?.settings.jobs && topic !== null && this.#queueTopics.get(name) === topic.id) return known;
    await broker.ask(JOB_SETUP, { type: 'setUpJobs', name });
    if (this.#queueTopics.size >= REMEMBERED_MAX) this.#queueTopics.clear();
    this.#queueTopics.set(name, (await broker.findTopic(name))?.id);
    const definition = await broker.findQueue(name);
    if (definition === undefined) throw new Error(`this node does not know queue ${name} yet`);
    return definition;
  }

  /** Each batch must be staged, or else {@link forgetProducers} be called. */
  async batchesOf(outputs: readonly Planned[]): Promise<Batch[]> {
    const groups = groupBy(outputs, (output) => (output.partition === DELAYED ? output.target.name : output.log));
    if (this.#producers.size >= REMEMBERED_MAX) this.forgetProducers();
    const batches: Batch[] = [];
    for (const group of groups.values()) {
      const { target, partition, log } = group[0] as Planned;
      for (const run of runsOf(group, Math.min(target.settings.batchBytesMax, MIB))) {
        const bytes = buildBatch(run, partition === DELAYED ? NO_PRODUCER : await this.#reserve(log, run.length));
        if (partition !== DELAYED && target.settings.timestamps === 'append')
          stampTime(bytes, this.#context.now(), crc32c);
        const rowCount = (run as Planned[]).filter(({ counts }) => counts).length;
        batches.push({ id: randomUUID(), topic: target.name, partition, rowCount, records: toBuffer(bytes) as Buffer });
      }
    }
    return batches;
  }

  forgetProducers(): void {
    this.#producers.clear();
  }

  /** The earlier batches of its partition must be stored. Returns how many of its rows have become dead letters. */
  async send(batch: Batch, isRepeat: boolean): Promise<number> {
    const { topic: name, partition, records: bytes } = batch;
    const damage = isRepeat ? checkBatch(bytes, crc32c, true) : null;
    if (damage !== null) throw new Error(`batch ${batch.id} is damaged: ${damage.message}`);
    if (partition === DELAYED) await this.jobQueue(name);
    const topic = await this.#broker.topic(name);
    checkWritable(topic);
    await this.#context.direct.publisher.whenCharged(this.#context.signal);
    this.#context.direct.publisher.charge(name, bytes.length);
    if (partition === DELAYED) return this.#addJobs(topic, [...committedMessages({ bytes }, name, -1, 0 as Offset)]);
    // The topic may have been created again, with fewer partitions.
    const log = topic.partitions[partition % topic.partitions.length] as PartitionId;
    if (isRepeat) {
      const next = await this.#nextSequence(log, bytes);
      if (next === undefined && (await this.#contains(log, bytes))) return 0;
      if (next !== undefined && next < readBaseSequence(bytes)) await this.#renumber(log, batch);
    }
    try {
      await this.#context.direct.whenReleased(name, () =>
        this.#broker.partition(log, { type: 'append', acks: 'all', bytes }),
      );
    } catch (error) {
      // A partition recognizes only a producer's last few batches.
      const next = faultOf(error).code === 'OUT_OF_ORDER_SEQUENCE' ? await this.#nextSequence(log, bytes) : undefined;
      if ((next ?? 0) <= readBaseSequence(bytes)) throw error;
    }
    return 0;
  }

  async #newProducer(): Promise<BatchProducer> {
    const { producerId } = await this.#broker.newProducer();
    return { producerId, producerEpoch: 0 as ProducerEpoch, baseSequence: 0 };
  }

  /** Sequences never wrap around, so they can be compared. */
  async #reserve(log: PartitionId, count: number): Promise<BatchProducer> {
    const known = this.#producers.get(log);
    const producer =
      known !== undefined && known.baseSequence + count < SEQUENCE_MAX ? known : await this.#newProducer();
    this.#producers.set(log, { ...producer, baseSequence: producer.baseSequence + count });
    return producer;
  }

  /** The sequence that the partition expects of the batch's producer, if it knows the producer. */
  async #nextSequence(log: PartitionId, batch: Buffer): Promise<number | undefined> {
    // A deposed leader would report an old state.
    await this.#broker.partition(log, { type: 'confirm', barrier: true });
    const { producers } = await this.#broker.partition<'producers'>(log, { type: 'producers' });
    const found = producers.find(({ producer }) => producer === readProducerId(batch));
    return found && found.lastSequence + 1;
  }

  /** A partition forgets idle producers, and a mirror's copy has none, so the log itself is searched. */
  async #contains(log: PartitionId, batch: Buffer): Promise<boolean> {
    const broker = this.#broker;
    const [time, records] = [readMaxTimestamp(batch) as Timestamp, batch.subarray(BATCH_HEADER_BYTES)];
    const find = async (at: Timestamp | 'end'): Promise<Offset> =>
      (await broker.partition<'found'>(log, { type: 'find', at, uncommitted: true })).offset;
    for (let offset = await find(time), end = await find('end'); offset >= 0 && offset < end; ) {
      this.#context.signal.throwIfAborted();
      const { bytes, next } = await broker.partition<'records'>(log, {
        type: 'read',
        offset,
        bytesMax: MIB,
        uncommitted: true,
      });
      for (const one of batchesIn(bytes))
        if (readMaxTimestamp(one) === time && records.equals(one.subarray(BATCH_HEADER_BYTES))) return true;
      if (next <= offset) throw new Error('the partition has changed its leader');
      offset = next;
    }
    return false;
  }

  /** The log has lost earlier batches, as in a restore, and would refuse this sequence for ever. */
  async #renumber(log: PartitionId, batch: Batch): Promise<never> {
    const records = Buffer.from(batch.records);
    stampProducer(records, await this.#newProducer(), crc32c);
    this.#producers.delete(log);
    await this.#tables.replaceRecords(batch, records);
    throw new Error('the topic has lost records that it had acknowledged; continuing with a new producer id');
  }

  /** The queue recognizes a repeated job by its token. Returns how many were refused, such as by an interceptor. */
  async #addJobs(topic: Topic, jobs: readonly ReceivedMessage[]): Promise<number> {
    const { now, direct } = this.#context;
    const inHalves = async (): Promise<number> =>
      (await this.#addJobs(topic, jobs.slice(0, jobs.length >> 1))) +
      (await this.#addJobs(topic, jobs.slice(jobs.length >> 1)));
    if (jobs.length > JOBS_PER_REQUEST_MAX) return inHalves();
    const log = coordinatorOfScope(topic.name);
    const messages = jobs.map(({ key, value, headers }) => ({ key, value, headers }));
    const delaysMs = jobs.map(({ timestamp }) => Math.max(1, timestamp - now()));
    const ask = { call: 'addJobs', queue: { name: topic.name }, topic: topic.id, messages, delaysMs } as const;
    try {
      await this.#broker.ask(queueCoordinatorAddress(await this.#broker.leaderOf(log), log), {
        type: 'queueRequest',
        ask,
      });
      return 0;
    } catch (error) {
      if (!(error instanceof CallboardError && JOB_REFUSALS.includes(error.code))) throw error;
      if (jobs.length > 1) return inHalves();
      await direct.deadLetter(jobs[0] as ReceivedMessage, error);
      return 1;
    }
  }
}
