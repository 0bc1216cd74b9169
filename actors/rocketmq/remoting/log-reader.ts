/** Reads committed records for pulls. A client has one long poll per queue, far more than fetch sessions allow. */

import type { Decoded } from '../../../src/core/delivery/record-cache.ts';
import {
  type BatchBodies,
  decodeExcerpt,
  decodeSpan,
  hasCompressedBatch,
  type LogRead,
} from '../../../src/core/delivery/record-decoding.ts';
import { fault } from '../../../src/model/faults.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { errorOf, RocketmqError, unwrap } from '../../../src/protocols/rocketmq/errors.ts';
import { splitPhysicalOffset } from '../../../src/protocols/rocketmq/names.ts';
import { copyOf, isPayload } from '../../../src/records/payload.ts';
import { resume } from '../../messaging/continuation.ts';
import { layoutPorts, SchemaLayouts } from '../../messaging/schema-layouts.ts';
import { ask, type Task, wait } from '../../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../../partition/contract.ts';
import { RESPONSE_MS_MAX } from '../../requests/request-context.ts';
import { type Caller, queueOf } from '../caller.ts';
import { run } from '../outcomes.ts';
import { acrossLeaders } from '../retries.ts';
import { remember, type Session } from '../session.ts';

const READ_BYTES = 128 * KIB;
/** A pull takes 32 messages by default, so the rest of a read is kept briefly for the next ones. */
const KEPT_BYTES_MAX = 8 * MIB;
const KEPT_MS = 1_000;

export interface Page {
  readonly messages: readonly StoredMessage[];
  /** The offset after the page, and the range of the log. */
  readonly next: number;
  readonly begin: number;
  readonly end: number;
  readonly memoryBytes: number;
}

type Records = Extract<PartitionResponse, { type: 'records' | 'refused' }>;

/** One for each shard, so it is no larger than a read. */
const latestLargeReads = new WeakMap<object, { readonly bytes: Uint8Array; readonly span: Decoded }>();

export class LogReader {
  readonly #session: Session;
  readonly #kept = new Map<string, Page>();
  readonly #topicOfLog = new Map<PartitionId, TopicId>();
  #keptBytes = 0;
  #expiring = false;
  #layouts: SchemaLayouts | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns null if the offset is outside the log. A `bytesMax` of 1 asks for one message. */
  *read(topic: Topic, queueId: number, offset: number, bytesMax = READ_BYTES): Task<Page | null> {
    const log = topic.partitions[queueId] as PartitionId;
    const kept = this.#take(`${log} ${offset}`);
    if (kept !== undefined) return kept;
    remember(this.#topicOfLog, log, topic.id);
    const response = yield* acrossLeaders(this.#session, () => this.#askLeader(log, offset, bytesMax));
    if (response === null) return null;
    const { begin, stable: end, aborted = [] } = response;
    if (response.bytes.length === 0) {
      response.arenaRef?.release();
      return { messages: [], next: response.next, begin, end, memoryBytes: 0 };
    }
    const topicPartition = { log, topic: topic.id, partition: id<PartitionIndex>(queueId), first: offset, aborted };
    const isCompressed = hasCompressedBatch(response.bytes);
    const read = { ...topicPartition, bytes: isCompressed ? copyOf(response.bytes) : response.bytes };
    const plain = isCompressed ? undefined : bytesMax === 1 ? decodeExcerpt(read, 1) : this.#decodeShared(read);
    response.arenaRef?.release();
    const span = plain ?? decodeSpan(read, yield* this.#decompress(read.bytes));
    if (span.lost)
      throw new RocketmqError(
        'internal',
        `offsets ${offset} to ${span.next - 1} of ${topic.name} queue ${queueId} are unreadable`,
      );
    return { ...span, begin, end };
  }

  /** Copies and decodes an uncompressed read. The groups that wait for a large message get the same copy of it. */
  #decodeShared(read: LogRead): Decoded {
    const { metadata } = this.#session.connection.requestContext;
    const latest = latestLargeReads.get(metadata);
    const isShared = read.aborted.length === 0;
    const isSame = latest?.span.log === read.log && latest.span.first === read.first;
    if (isShared && isSame && Buffer.compare(latest.bytes, read.bytes) === 0) return latest.span;
    const bytes = copyOf(read.bytes);
    const span = decodeSpan({ ...read, bytes });
    if (isShared && isPayload(span.messages[0]?.value ?? [])) latestLargeReads.set(metadata, { bytes, span });
    return span;
  }

  get layouts(): SchemaLayouts {
    const { requestContext, context } = this.#session.connection;
    this.#layouts ??= new SchemaLayouts(requestContext.metadata, layoutPorts(context));
    return this.#layouts;
  }

  /** Loads the schemas that a filter needs to read the page's values. The first comes last, so it is not evicted. */
  *loadLayouts({ messages }: Page): Task {
    for (const { value } of messages.toReversed()) {
      const missing = this.layouts.missingFor(value);
      if (missing !== null) yield* wait<string>((then) => this.layouts.load(missing, then));
    }
  }

  /** Keeps the messages from index `from` on, if there are any and memory allows. */
  keep(page: Page, from: number): void {
    const first = page.messages[from];
    if (first === undefined) return;
    const key = `${first.log} ${first.offset}`;
    if (this.#kept.has(key) || this.#keptBytes >= KEPT_BYTES_MAX || !this.#session.reserve(page.memoryBytes)) return;
    this.#keptBytes += page.memoryBytes;
    this.#kept.set(key, { ...page, messages: page.messages.slice(from) });
    if (!this.#expiring) run(this.#expire());
  }

  /** Waits for a record at `offset` until the monotonic `deadline`. A failure is left to the next read. */
  *watch(topic: Topic, queueId: number, offset: number, deadline: number): Task {
    const { actor, topics, longPolls } = this.#session.connection.requestContext;
    const leader = topics.addressOf(topic.partitions[queueId] as PartitionId);
    const { type, request } = yield* wait<PartitionResponse>((then) =>
      longPolls.add(
        actor.ask<PartitionRequest, PartitionResponse>(leader, { type: 'watch', offset: id(offset) }, then, deadline),
      ),
    );
    longPolls.delete(request);
    if (type === 'refused') actor.tell(leader, { type: 'unwatch', request });
  }

  /** Makes the waiting pulls look at their queues again. */
  endWatches(): void {
    const { actor, longPolls } = this.#session.connection.requestContext;
    for (const request of [...longPolls]) actor.fail(request, fault('UNAVAILABLE', 'the offsets were reset'));
  }

  /**
   * Reads the message at a physical offset, with the read right on the topic that it belongs to.
   * @param mayWait also finds a delayed message that is not due yet.
   */
  *readPhysical(caller: Caller, physical: bigint, mayWait = false): Task<{ topic: Topic; record: StoredMessage }> {
    const { log, offset, isWaiting } = splitPhysicalOffset(physical);
    const topic = yield* this.topicOf(caller, log);
    if (topic !== undefined) {
      // Offsets are easy to guess, so the error does not name the topic.
      if (!caller.may('read', 'topic', topic.name))
        throw new RocketmqError('forbidden', `no read right on the topic of offset ${physical}`);
      const queueId = topic.partitions.indexOf(log);
      const record = isWaiting ? undefined : (yield* this.read(topic, queueId, offset, 1))?.messages[0];
      const waiting = isWaiting && mayWait ? yield* this.#readWaiting(topic, queueId, offset) : undefined;
      caller.requireTopic('read', topic);
      if (record?.offset === offset) return { topic, record };
      if (waiting !== undefined) return { topic, record: waiting };
    }
    throw new RocketmqError('notFound', `there is no message at offset ${physical}`);
  }

  *topicOf(caller: Caller, log: PartitionId): Task<Topic | undefined> {
    const known = this.#topicOfLog.get(log);
    return known === undefined
      ? (yield* this.#session.call({ call: 'topics' })).topics.find(({ partitions }) => partitions.includes(log))
      : unwrap(yield* caller.lookUp(known));
  }

  *#askLeader(log: PartitionId, offset: number, bytesMax: number): Task<(Records & { type: 'records' }) | null> {
    const { actor, topics } = this.#session.connection.requestContext;
    const read = { type: 'read', offset: id<Offset>(offset), bytesMax } as const;
    const response = yield* ask<PartitionRequest, Records>(
      actor,
      topics.addressOf(log),
      read,
      actor.monotonic() + RESPONSE_MS_MAX,
    );
    if (response.type === 'refused') {
      if (response.fault.code === 'OFFSET_OUT_OF_RANGE') return null;
      throw errorOf(response.fault);
    }
    return response;
  }

  *#readWaiting(topic: Topic, queueId: number, wanted: number): Task<StoredMessage | undefined> {
    const topicPartition = queueOf(topic, queueId);
    const request = { call: 'listScheduled', ...topicPartition, id: wanted, countMax: 1 } as const;
    let page = yield* this.#session.call(request);
    while (page.next !== undefined) page = yield* this.#session.call({ ...request, after: page.next });
    if (page.handles[0]?.id !== wanted) return undefined;
    const log = topic.partitions[queueId] as PartitionId;
    return decodeSpan({ log, ...topicPartition, first: 0, bytes: page.batch, aborted: [] }).messages[0];
  }

  *#decompress(bytes: Uint8Array): Task<BatchBodies> {
    const outcome = yield* wait<string | BatchBodies>((then) =>
      this.#session.connection.context.run('decompressBatches', bytes, (error, bodies) =>
        resume(() => then(error ?? (bodies as BatchBodies))),
      ),
    );
    if (typeof outcome === 'string') throw new RocketmqError('busy', `failed to decompress records: ${outcome}`);
    return outcome;
  }

  #take(key: string): Page | undefined {
    const page = this.#kept.get(key);
    if (page === undefined) return undefined;
    this.#kept.delete(key);
    this.#keptBytes -= page.memoryBytes;
    this.#session.release(page.memoryBytes);
    return page;
  }

  *#expire(): Task {
    this.#expiring = true;
    yield* this.#session.sleep(KEPT_MS);
    this.#expiring = false;
    for (const key of this.#kept.keys()) this.#take(key);
  }
}
