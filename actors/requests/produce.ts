/**
 * Handles produce requests: validates each batch, sends it to its partition and collects the replies. A connection's
 * batches reach a partition in arrival order, even if a topic lookup is needed first.
 */

import type { Lease } from '../../runtime/actor.ts';
import { BATCH_HEADER_BYTES, NO_PRODUCER, readBaseSequence, readProducerId } from '../../src/model/batch.ts';
import { checkBatch } from '../../src/model/batch-check.ts';
import {
  batchPolicyOf,
  checkBatchPolicy,
  inspectsRecords,
  needsJob,
  type PreparedBatch,
  stampTime,
} from '../../src/model/batch-policy.ts';
import { isBrokerProducer } from '../../src/model/broker-producer.ts';
import { copyBytes } from '../../src/model/copy.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId, type Timestamp, type TopicId } from '../../src/model/ids.ts';
import { type AuditResult, TimestampAudit } from '../../src/model/timestamp-audit.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { ProduceReply, ProduceRequest } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { Refused } from '../messaging/request-tracker.ts';
import { type PartitionRequest, type PartitionResponse, REFUSALS_ONLY } from '../partition/contract.ts';
import { type Done, gather, NO_HOLDS, type RequestContext, redirection } from './request-context.ts';
import { SequenceGaps } from './sequence-gaps.ts';
import { partitionAt } from './topics.ts';

type Part = ProduceRequest['parts'][number];
type PartResult = ProduceReply['parts'][number];
type Append = Extract<PartitionRequest, { readonly type: 'append' }>;
type Appended = Extract<PartitionResponse, { readonly type: 'appended' }>;

type Prepared = Result<'as it came' | Written>;
/** A batch, with its lease if it is in arena memory. */
interface Written {
  readonly bytes: Uint8Array;
  readonly lease: Lease | undefined;
}

/** A produce request that has not been dispatched yet. */
interface Entry {
  readonly request: ProduceRequest;
  /** Pins the request frame. Absent for small frames, which are outside the arena. */
  readonly lease: Lease | undefined;
  readonly deadline: number;
  readonly done: Done;
  readonly rejected: ReadonlyMap<Part, Fault> | undefined;
  /** Results of topic lookups; null if none was needed. */
  found: Map<TopicId, Result<Topic>> | null;
  /** Outstanding operations: first topic lookups, then validation jobs. */
  missing: number;
  /** Outcome per batch (accepted, rewritten or rejected) for topics with a batch policy. */
  prepared: Map<Part, Prepared> | null;
  isPrepared: boolean;
}

function needsResponse({ acks, tellRefused }: ProduceRequest, parts: readonly PartResult[]): boolean {
  return acks !== 'none' || (tellRefused === true && parts.some((part) => 'fault' in part));
}

/** Dispatches one connection's produce requests in order. */
export class ProduceHandler {
  readonly #context: RequestContext;
  readonly #waiting: Entry[] = [];
  readonly #newProducers = new NewProducerTracker();
  readonly #audit = new TimestampAudit();
  readonly #gaps = new SequenceGaps();

  constructor(context: RequestContext) {
    this.#context = context;
  }

  /** Takes ownership of the lease. `rejected` has the batches that an interceptor refused. */
  start(request: ProduceRequest, lease: Lease | undefined, done: Done, rejected?: ReadonlyMap<Part, Fault>): void {
    const deadline = this.#context.monotonic() + request.timeoutMs;
    const entry: Entry = {
      request,
      lease,
      deadline,
      done,
      rejected,
      found: null,
      missing: 0,
      prepared: null,
      isPrepared: false,
    };
    this.#waiting.push(entry);
    for (const { topic } of request.parts) {
      if (this.#context.topics.known(topic) !== undefined || entry.found?.has(topic) === true) continue;
      entry.found ??= new Map();
      entry.found.set(topic, { ok: false, fault: fault('UNAVAILABLE', `topic ${topic} is being looked up`) });
      entry.missing++;
      this.#context.topics.lookUp(topic, (found) => {
        entry.found?.set(topic, found);
        entry.missing--;
        this.#advance();
      });
    }
    this.#advance();
  }

  #advance(): void {
    for (let head = this.#waiting[0]; head !== undefined && head.missing === 0; head = this.#waiting[0]) {
      if (!head.isPrepared) this.#prepare(head);
      if (head.missing > 0) return;
      this.#waiting.shift();
      this.#append(head);
    }
  }

  /** Applies the topics' batch policies. Decompression runs on a job thread; later requests wait, to preserve order. */
  #prepare(entry: Entry): void {
    entry.isPrepared = true;
    this.#auditTimestamps(entry);
    for (const part of entry.request.parts) {
      const settings = this.#topic(part, entry.found)?.settings;
      const demands =
        settings === undefined ? null : batchPolicyOf(settings, this.#context.now(), entry.request.parts.length);
      if (demands === null || checkBatch(part.batch, this.#context.crc32c) !== null) continue;
      entry.prepared ??= new Map();
      if (!needsJob(part.batch, demands)) {
        const records = part.batch.subarray(BATCH_HEADER_BYTES);
        const wrong = inspectsRecords(demands) ? checkBatchPolicy(part.batch, records, demands) : null;
        if (wrong !== null) entry.prepared.set(part, { ok: false, fault: wrong });
        continue;
      }
      entry.missing++;
      this.#context.jobs.run('prepareBatch', { batch: part.batch, demands }, (failure, result) => {
        entry.prepared?.set(
          part,
          failure === null ? this.#keep(result as Result<PreparedBatch>) : { ok: false, fault: failure },
        );
        entry.missing--;
        this.#advance();
      });
    }
  }

  /** Verifies the max timestamps of the selected compressed batches, in one job per request. */
  #auditTimestamps(entry: Entry): void {
    const { crc32c, jobs } = this.#context;
    const now = this.#context.now();
    const parts = entry.request.parts.filter((part) => this.#needsAudit(part, entry, now));
    if (parts.length === 0) return;
    entry.missing++;
    const batches = parts.map(({ batch }) => batch);
    jobs.run('auditTimestamps', batches, (failure, result) => {
      const results = failure === null ? (result as AuditResult[]) : [];
      entry.prepared ??= new Map();
      for (const [index, part] of parts.entries()) {
        const invalid = this.#audit.apply(part.batch, results[index] ?? null, this.#context.now(), crc32c);
        entry.prepared.set(part, invalid === null ? { ok: true, value: 'as it came' } : { ok: false, fault: invalid });
      }
      entry.missing--;
      this.#advance();
    });
  }

  #needsAudit(part: Part, { found }: Entry, now: number): boolean {
    if (!this.#audit.selects(part.batch, now)) return false;
    const settings = this.#topic(part, found)?.settings;
    if (settings?.timestamps !== 'create') return false;
    // The job that applies the topic's policy also corrects the header.
    const policy = batchPolicyOf(settings, now, 1);
    if (policy !== null && needsJob(part.batch, policy)) return false;
    return checkBatch(part.batch, this.#context.crc32c) === null;
  }

  /** Copies a batch that a job rewrote into arena memory. */
  #keep(met: Result<PreparedBatch>): Prepared {
    if (!met.ok) return met;
    const bytes = met.value;
    if (bytes === 'as it came') return { ok: true, value: bytes };
    const lease = this.#context.lease(bytes.length);
    if (lease === null) return { ok: false, fault: fault('OVERLOADED', 'no memory is free for a batch') };
    copyBytes(lease.bytes, 0, bytes);
    return { ok: true, value: { bytes: lease.bytes, lease } };
  }

  #append(entry: Entry): void {
    const { request, lease, done } = entry;
    const settle = gather<PartResult>(request.parts.length, (parts) =>
      done(needsResponse(request, parts) ? { call: 'produce', parts } : null, NO_HOLDS),
    );
    request.parts.forEach((part, index) => {
      const { topic, partition } = part;
      const where = this.#locate(part, entry.found);
      const prepared = entry.prepared?.get(part);
      const wrong = where.ok
        ? (redirection(this.#context, where.value) ??
          this.#rejection(entry, part, where.value) ??
          this.#validate(part, prepared))
        : where.fault;
      const written = prepared?.ok === true && prepared.value !== 'as it came' ? prepared.value : null;
      if (!where.ok || wrong !== null) {
        written?.lease?.release();
        const reason = wrong ?? fault('INTERNAL', 'no partition');
        settle(index, { topic, partition, fault: this.#gaps.explain(part, reason) });
      } else {
        const batch = written ?? { bytes: part.batch, lease: lease?.retain() };
        const appendedAt = this.#stamp(part, entry, batch.bytes);
        this.#send(entry, batch, where.value, (response) => {
          if (response.type === 'refused')
            settle(index, { topic, partition, fault: this.#gaps.explain(part, response.fault) });
          else {
            const { baseOffset, begin: beginOffset } = response;
            const appended = { topic, partition, baseOffset, beginOffset };
            settle(index, appendedAt === null ? appended : { ...appended, appendedAt });
          }
        });
      }
    });
    lease?.release();
  }

  /** A new producer will retry a batch that failed temporarily, so its later batches must not be stored first. */
  #rejection({ rejected }: Entry, part: Part, partition: PartitionId): Fault | undefined {
    const reason = rejected?.get(part);
    if (reason?.retryable) this.#newProducers.sending(partition, part.batch);
    return reason;
  }

  #validate({ batch }: Part, prepared: Prepared | undefined): Fault | null {
    if (batch.length >= BATCH_HEADER_BYTES && isBrokerProducer(readProducerId(batch)))
      return fault('UNKNOWN_PRODUCER', `producer id ${readProducerId(batch)} is reserved for the broker`);
    if (prepared === undefined) return checkBatch(batch, this.#context.crc32c);
    return prepared.ok ? null : prepared.fault;
  }

  /** Stamps the batch and returns the time if the topic uses LogAppendTime; otherwise returns null. */
  #stamp(part: Part, { found }: Entry, batch: Uint8Array): Timestamp | null {
    if (this.#topic(part, found)?.settings.timestamps !== 'append') return null;
    const now = this.#context.now();
    stampTime(batch, now, this.#context.crc32c);
    return id<Timestamp>(now);
  }

  /** Sends a batch to its partition, which takes over the lease. */
  #send(
    { request, deadline }: Entry,
    { bytes, lease }: Written,
    partition: PartitionId,
    settle: (response: Pick<Appended, 'type' | 'baseOffset' | 'begin'> | Refused) => void,
  ): void {
    const { tracker, topics } = this.#context;
    const to = topics.addressOf(partition);
    if (request.acks === 'none') {
      const heard = request.tellRefused === true ? REFUSALS_ONLY : 0;
      const message = appendOf({ request: heard, acks: 'none', bytes }, lease, request.transaction);
      // The request stays in flight until the mailbox accepts it, which applies back-pressure to acks=0 clients.
      tracker.tell<PartitionRequest>(to, message, () => settle({ type: 'appended', baseOffset: id(0), begin: id(0) }));
      return;
    }
    const acks = this.#context.metadata.clustered ? request.acks : 'all';
    const make = (number: number): Append => appendOf({ request: number, acks, bytes }, lease, request.transaction);
    const newProducer = this.#newProducers.sending(partition, bytes);
    if (newProducer === NO_PRODUCER) {
      tracker.ask<PartitionRequest, Appended>(to, make, settle, deadline);
      return;
    }
    const follows = readBaseSequence(bytes) > 0;
    const heard = (response: Appended | Refused): void => {
      if (response.type === 'appended') this.#newProducers.stored(partition, newProducer);
      settle(response);
    };
    const makeFlagged = (number: number): Append => (follows ? { ...make(number), follows } : make(number));
    tracker.ask<PartitionRequest, Appended>(to, makeFlagged, heard, deadline);
  }

  #topic(place: TopicIdPartition, found: Entry['found']): Topic | undefined {
    const topic = found?.get(place.topic);
    return this.#context.topics.known(place.topic) ?? (topic?.ok === true ? topic.value : undefined);
  }

  #locate(place: TopicIdPartition, found: Entry['found']): Result<PartitionId> {
    const known = this.#context.topics.known(place.topic);
    if (known !== undefined) return partitionAt(known, place);
    const topic = found?.get(place.topic);
    if (topic === undefined) return { ok: false, fault: fault('UNAVAILABLE', `topic ${place.topic} has just changed`) };
    return topic.ok ? partitionAt(topic.value, place) : topic;
  }
}

/** Uses literals on the common path, because an object spread would cost more than the send. */
function appendOf(
  { request, acks, bytes }: Pick<Append, 'request' | 'acks' | 'bytes'>,
  lease: Lease | undefined,
  transaction: Append['transaction'],
): Append {
  if (transaction !== undefined) {
    const message = { type: 'append', request, acks, bytes, transaction } as const;
    return lease === undefined ? message : { ...message, lease };
  }
  if (lease === undefined) return { type: 'append', request, acks, bytes };
  return { type: 'append', request, acks, bytes, lease };
}

/** Above this size the tracker is cleared, and later batches are sent without `follows`. */
const NEW_PRODUCERS_MAX = 1_024;

/**
 * Tracks producers whose first batch to a partition is not acknowledged yet. A partition accepts an unknown producer at
 * any sequence, so later batches are flagged with `follows`. Otherwise they could overtake a lost or rejected first one.
 */
class NewProducerTracker {
  /** Created lazily, because most connections are idle or only consume. */
  #producers: Map<PartitionId, number> | null = null;

  /** Call before sending a batch. Returns its producer id if that producer is still new, otherwise NO_PRODUCER. */
  sending(partition: PartitionId, batch: Uint8Array): number {
    if (readBaseSequence(batch) === 0) return this.#begin(partition, readProducerId(batch));
    const newProducer = this.#producers?.get(partition);
    return newProducer !== undefined && newProducer === readProducerId(batch) ? newProducer : NO_PRODUCER;
  }

  #begin(partition: PartitionId, producer: number): number {
    if (producer === NO_PRODUCER) return NO_PRODUCER;
    this.#producers ??= new Map();
    if (this.#producers.size >= NEW_PRODUCERS_MAX) this.#producers.clear();
    this.#producers.set(partition, producer);
    return producer;
  }

  /** Stops tracking a producer once the partition has stored one of its batches. */
  stored(partition: PartitionId, producer: number): void {
    if (this.#producers?.get(partition) === producer) this.#producers.delete(partition);
  }
}
