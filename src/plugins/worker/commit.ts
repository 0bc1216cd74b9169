/**
 * One commit of a task. A small one is a single request, whose batches the coordinator logs with its decision. Otherwise the
 * batches first go to their partitions as an open transaction, which takes two more writes but stores them only once.
 */
import { replyLogOf } from '../../../actors/replies/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { groupBy } from '../../base/collections.ts';
import { crc32c } from '../../client/checksum.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Writer } from '../../core/transaction/decide.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import type { PackedOffset } from '../../model/groups/group.ts';
import { id, type Offset, type PartitionId, type TopicId } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { DirectReply } from '../../model/replies.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES, TRANSACTIONAL_FLAG } from '../../records/batch.ts';
import { recordBytesMax } from '../../records/batch-builder.ts';
import { stampTime } from '../../records/batch-policy.ts';
import type { Broker } from '../broker.ts';
import { countUse } from '../owner.ts';
import type { ConsumePlan } from './consume-plan.ts';
import type { Publisher } from './publisher.ts';
import { buildBatch, runsOf, type TimedContent } from './records.ts';

/** The most that the batches of a logged commit take together. */
export const LOGGED_BYTES_MAX = 256 * KIB;
/** The same for its replies. Further ones are sent after the commit, so a crash in between loses them. */
const REPLY_BYTES_MAX = 2 * MIB;

interface Tools {
  readonly broker: Broker;
  readonly publisher: Publisher;
  readonly plan: ConsumePlan;
}

interface Write {
  readonly topic: Topic;
  readonly records: TimedContent[];
  bytes: number;
}

interface Options {
  /** The decision holds the offset and the replies, and the batches too if they fit and `mustOpen` is false. */
  readonly isLogged: boolean;
  readonly mustOpen: boolean;
  /** Called when the batches are in their partitions. If it throws, they are not committed. */
  readonly confirm: (() => Promise<void>) | undefined;
}

/** The coordinator forgets a batch once its partition has acknowledged it, so that must mean that the batch is durable. */
const mayBeLogged = ({ topic: { settings }, bytes }: Write): boolean =>
  settings.engine === 'local' && settings.durability === 'fsync' && bytes <= settings.batchBytesMax;

export class Commit {
  readonly #tools: Tools;
  readonly #transaction: string;
  readonly #writer: Writer;
  readonly #writes = new Map<PartitionId, Write>();
  readonly #replies: DirectReply[] = [];
  #bytes = 0;

  constructor(tools: Tools, transaction: string, writer: Writer) {
    this.#tools = tools;
    this.#transaction = transaction;
    this.#writer = writer;
  }

  add(topic: Topic, log: PartitionId, records: readonly TimedContent[]): void {
    if (records.length === 0) return;
    const known = this.#writes.get(log);
    const write = known ?? { topic, records: [], bytes: BATCH_HEADER_BYTES };
    const before = known?.bytes ?? 0;
    if (known === undefined) this.#writes.set(log, write);
    for (const record of records) {
      write.records.push(record);
      write.bytes += recordBytesMax(record.key, record.value, record.headers);
    }
    this.#bytes += write.bytes - before;
  }

  reply(reply: DirectReply): void {
    this.#replies.push(reply);
  }

  hasOtherPartitionOf(topic: TopicId | undefined, log: PartitionId | undefined): boolean {
    return [...this.#writes].some(([other, write]) => write.topic.id === topic && other !== log);
  }

  /** Returns the identity for the next commit, and for each partition an offset that follows the task's earlier commits. */
  async run(offset: PackedOffset, { isLogged, mustOpen, confirm }: Options) {
    const { broker, plan } = this.#tools;
    const writes = [...this.#writes];
    const logsBatches =
      isLogged && !mustOpen && this.#bytes <= LOGGED_BYTES_MAX && writes.every(([, write]) => mayBeLogged(write));
    const [, , ...appended] = await Promise.all([
      logsBatches || writes.length < 2 || this.#joinAll(),
      isLogged || this.#stage(offset),
      ...(logsBatches ? [] : writes).map(([log, { topic, records }]) => this.append(topic, log, records)),
    ]);
    await confirm?.();
    const batches = (logsBatches ? writes : []).map(
      ([log, { topic, records }]) => [log, this.#build(topic, records, 0, 0)] as const,
    );
    const fitsLog = (this.#replies[0]?.value?.length ?? 0) <= REPLY_BYTES_MAX;
    const replies = isLogged && fitsLog ? this.#takeReplies() : [];
    const logged = isLogged && { logged: { batches, replies, group: plan.group, offsets: [offset] } };
    const end = { call: 'end', transaction: this.#transaction, ...this.#writer, commit: true, protocol: 2 } as const;
    const { writer, ends = appended } = await broker.transact({ ...end, ...logged });
    if (plan.actors)
      countUse(
        broker,
        pluginOfGroup(plan.group),
        'produce',
        writes.map(([, { topic, records }]) => [topic, records]),
      );
    while (this.#replies.length > 0) await this.#deliver(this.#takeReplies());
    return { writer, ends: new Map(writes.map(([log], index) => [log, ends[index] as Offset | undefined])) };
  }

  /** Writes within the open transaction, and returns the offset after the records. */
  async append(topic: Topic, log: PartitionId, records: readonly TimedContent[]): Promise<Offset> {
    const transaction = { id: this.#transaction, joins: true };
    let [sequence, end] = [0, 0];
    for (const run of runsOf(records, Math.min(topic.settings.batchBytesMax, MIB))) {
      const bytes = this.#build(topic, run, sequence, TRANSACTIONAL_FLAG);
      const request = { type: 'append', acks: 'all', bytes, transaction } as const;
      end = (await this.#tools.broker.partition<'appended'>(log, request)).baseOffset + run.length;
      sequence += run.length;
    }
    return end as Offset;
  }

  /** Each commit has its own epoch (KIP-890), so its sequences start at 0. */
  #build({ name, settings }: Topic, records: readonly TimedContent[], baseSequence: number, flags: number): Uint8Array {
    const { producer, epoch } = this.#writer;
    const bytes = buildBatch(records, { producerId: id(producer), producerEpoch: id(epoch), baseSequence }, flags);
    if (settings.timestamps === 'append') stampTime(bytes, brokerNow(), crc32c);
    this.#tools.publisher.charge(name, bytes.length);
    return bytes;
  }

  /** Each partition would join the transaction by itself, but then all except the first could miss the coordinator's write. */
  #joinAll(): Promise<void> {
    const places = Array.from(
      this.#writes,
      ([log, { topic }]) => [log, topic.id, topic.partitions.indexOf(log)] as const,
    );
    return this.#tools.broker.join({ transaction: this.#transaction, ...this.#writer, places });
  }

  async #stage([topic, partition, offset]: PackedOffset): Promise<void> {
    const { broker, plan } = this.#tools;
    const { parts } = await broker.group({
      ...{ call: 'commitInTransaction', group: plan.group, member: '', generation: -1 },
      ...{ transaction: this.#transaction, ...this.#writer, joins: true },
      offsets: [{ topic: id(topic), partition: id(partition), offset: id(offset), leaderEpoch: -1, metadata: '' }],
    } as const);
    if (parts[0]?.fault) throw CallboardError.from(parts[0].fault);
  }

  /** A failure means that a mailbox's node has been unavailable for about as long as a caller waits. */
  #deliver(all: readonly DirectReply[]): Promise<unknown> {
    const byLog = [...groupBy(all, ({ mailbox }) => replyLogOf(mailbox)).values()];
    return Promise.allSettled(byLog.map((replies) => this.#tools.broker.gateway({ type: 'deliverReplies', replies })));
  }

  /** Takes as many as fit one request, and at least one. */
  #takeReplies(): DirectReply[] {
    let bytes = 0;
    const count = this.#replies.findIndex(({ value, headers }) => {
      bytes += recordBytesMax(null, value, headers);
      return bytes > REPLY_BYTES_MAX;
    });
    return this.#replies.splice(0, count < 0 ? this.#replies.length : Math.max(1, count));
  }
}
