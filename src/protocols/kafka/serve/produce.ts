/**
 * Produce: appends one batch per partition without copying it. Only Kafka-specific checks happen here; batch validation
 * is shared by all protocols.
 */
import { batchEnd, CODEC_MASK, readAttributes, readMagic } from '../../../model/batch.ts';
import { isTransactional } from '../../../model/control.ts';
import type { Fault } from '../../../model/faults.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { WAIT_MS_MAX } from '../../../model/limits.ts';
import type { Acks, ProduceReply, ProduceRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type ProduceRequest as KafkaProduce, type ProduceResponse, produce } from '../calls/produce.ts';
import { type ErrorCode, errors } from '../faults.ts';
import type { HandlerSteps } from '../handler-steps.ts';
import { lookUpIds } from '../look-up.ts';
import { recordErrorsOf } from '../record-errors.ts';
import { findDuplicates } from '../repeated-names.ts';
import { Disconnect, type Peer, service } from '../service.ts';
import { invalid, type TopicRef } from '../topic-names.ts';

type ResponseEntry = ProduceResponse['responses'][number]['partitionResponses'][number];
type Part = ProduceRequest['parts'][number];
type Topics = KafkaProduce['topicData'];

const FIRST_BY_ID = 13;
const FIRST_WITH_ZSTD = 7;
const JOINS_SINCE = 12;
const ABORTABLE_SINCE = 11;
const ZSTD = 4;
/** Minimum produce timeout, which leaves time for the disk write. */
const DISK_MS_MIN = 1_000;
/** Bytes needed to read the magic byte, in every message format. */
const MAGIC_END = 17;
const ACKS: Readonly<Record<number, Acks>> = { 0: 'none', 1: 'leader', [-1]: 'all' };

export const serveProduce = service(
  produce,
  function* (request, peer, version) {
    const { topicData, timeoutMs } = request;
    const acks = ACKS[request.acks];
    if (acks === undefined) return refuseAll(topicData, errors.INVALID_REQUIRED_ACKS, 'acks must be 0, 1 or -1');
    if (request.transactionalId !== null && acks === 'none')
      return new Disconnect(invalid('a transactional produce cannot use acks=0'));
    const transaction = transactionOf(request.transactionalId, version);
    let throttleTimeMs = 0;
    const plan = yield* planProduce(topicData, peer, version, request.transactionalId !== null);
    if (plan.parts.length > 0) {
      const [reply] = yield [
        { call: 'produce', acks, timeoutMs: clamp(timeoutMs), parts: plan.parts, tellRefused: true, ...transaction },
      ];
      if (reply?.call === 'produce') throttleTimeMs = reply.throttleMs ?? 0;
      const outcome = reply?.call === 'refused' ? reply.fault : (reply as ProduceReply).parts;
      plan.settle(outcome, yield* namesOf(outcome));
    }
    return acks === 'none' ? withoutAcks(plan) : { responses: plan.responses, throttleTimeMs };
  },
  { readsFrame: true },
);

/** Looks up the names of topics with rejected records. Error messages need them even if the request used ids. */
function* namesOf(outcome: ProduceReply['parts'] | Fault): HandlerSteps<ReadonlyMap<TopicId, string>> {
  const names = new Map<TopicId, string>();
  if ('code' in outcome) return names;
  const error = outcome.filter((part) => 'fault' in part && part.fault.records !== undefined);
  if (error.length === 0) return names;
  for (const one of yield* lookUpIds([...new Set(error.map(({ topic }) => topic))]))
    if (one.ok) names.set(one.value.id, one.value.name);
  return names;
}

/** Newer clients add a partition to the transaction implicitly, by producing to it (KIP-890). */
function transactionOf(id: string | null, version: number): Pick<ProduceRequest, 'transaction'> {
  return id === null ? {} : { transaction: { id, joins: version >= JOINS_SINCE } };
}

/** In Kafka the timeout covers only replication, so a tiny value must not fail the local write. */
const clamp = (timeoutMs: number): number => Math.min(Math.max(timeoutMs, DISK_MS_MIN), WAIT_MS_MAX);

/** With acks=0 there is no response, so a rejected batch is signalled by closing the connection. */
function withoutAcks({ refused }: ProducePlan): Disconnect | null {
  return refused === undefined ? null : new Disconnect(invalid(`a batch sent with acks=0 was rejected: ${refused}`));
}

/** The batches to append, and the response entry that belongs to each. */
class ProducePlan {
  readonly parts: Part[] = [];
  readonly responses: { name: string; topicId: string; partitionResponses: ResponseEntry[] }[] = [];
  readonly #pending: { readonly answers: ResponseEntry[]; readonly at: number; readonly topic: TopicRef }[] = [];
  readonly #peer: Peer;
  readonly #version: number;
  readonly #byId: boolean;

  /** The first error message, if any batch was rejected. */
  get refused(): string | undefined {
    for (const { partitionResponses } of this.responses)
      for (const { errorCode, errorMessage } of partitionResponses)
        if (errorCode !== errors.NONE) return errorMessage ?? `error ${errorCode}`;
    return undefined;
  }

  constructor(peer: Peer, version: number) {
    this.#peer = peer;
    this.#version = version;
    this.#byId = version >= FIRST_BY_ID;
  }

  /** Adds a batch and reserves its response entry, in request order. */
  open(topic: TopicRef, responses: ResponseEntry[], part: Part): void {
    this.#pending.push({ answers: responses, at: responses.length, topic });
    // Default to success: with acks=0, successful appends get no reply.
    responses.push({ index: part.partition, errorCode: errors.NONE, baseOffset: -1 });
    this.parts.push(part);
  }

  settle(outcome: ProduceReply['parts'] | Fault, names: ReadonlyMap<TopicId, string>): void {
    this.#pending.forEach(({ answers: responses, at, topic }, index) => {
      const part = 'code' in outcome ? { fault: outcome } : outcome[index];
      const place = this.parts[index];
      if (part === undefined || place === undefined) return;
      responses[at] = 'fault' in part ? this.#failed(place, part.fault, topic, names.get(place.topic)) : done(part);
    });
  }

  #failed({ partition }: TopicIdPartition, cause: Fault, topic: TopicRef, name = topic.name): ResponseEntry {
    if (cause.records !== undefined)
      return { index: partition, baseOffset: -1, ...recordErrorsOf(cause, cause.records, `${name}-${partition}`) };
    // Clients retry CORRUPT_MESSAGE, which only helps if the batch was damaged in transit.
    if (cause.malformed === true) return failure(partition, errors.INVALID_RECORD, cause.message);
    const code = transactional(cause, this.#version) ?? this.#peer.topics.errorOf(cause, topic, this.#byId);
    return failure(partition, code, cause.message);
  }
}

function* planProduce(
  topicData: Topics,
  peer: Peer,
  version: number,
  transactional: boolean,
): HandlerSteps<ProducePlan> {
  const byId = version >= FIRST_BY_ID;
  const plan = new ProducePlan(peer, version);
  const named = topicData.map(({ name, topicId }) => ({ name, id: topicId }));
  const found = yield* peer.topics.locate(named, byId);
  const duplicates = duplicatePartitions(topicData, byId);
  const reported = new Set<string>();
  topicData.forEach(({ name, topicId, partitionData }, index) => {
    const partitionResponses: ResponseEntry[] = [];
    const topic = found[index];
    for (const { index: partition, records } of partitionData) {
      let error = validate(partition, records, version, transactional);
      if (duplicates.size > 0) {
        const key = keyOf(byId ? topicId : name, partition);
        if (reported.has(key)) continue;
        reported.add(key);
        if (duplicates.has(key)) error = errors.INVALID_REQUEST;
      }
      if (topic?.ok !== true) {
        const code =
          topic === undefined
            ? errors.UNKNOWN_SERVER_ERROR
            : peer.topics.errorOf(topic.fault, { name, id: topicId }, byId);
        partitionResponses.push(failure(partition, code, topic?.fault.message ?? null));
      } else if (error !== null || records === null) {
        partitionResponses.push(failure(partition, error ?? errors.INVALID_RECORD, reasons.get(error) ?? null));
      } else
        plan.open({ name, id: topicId }, partitionResponses, {
          topic: topic.value,
          partition: partition as PartitionIndex,
          batch: records,
        });
    }
    if (partitionResponses.length > 0) plan.responses.push({ name, topicId, partitionResponses });
  });
  return plan;
}

const keyOf = (topic: string, partition: number): string => `${topic}/${partition}`;
const NO_DUPLICATES: ReadonlySet<string> = new Set();

/** Finds repeated partitions. They are rejected, because the response could report only one batch's outcome. */
function duplicatePartitions(topicData: Topics, byId: boolean): ReadonlySet<string> {
  const [first] = topicData;
  if (topicData.length === 1 && first !== undefined && areDistinct(first.partitionData)) return NO_DUPLICATES;
  return findDuplicates(
    topicData.flatMap(({ name, topicId, partitionData }) =>
      partitionData.map(({ index }) => keyOf(byId ? topicId : name, index)),
    ),
  );
}

/** Up to this many partitions, pairwise comparison is cheaper than building string keys. */
const COMPARED_MAX = 16;

/** Fast path: true if the list is short and has no repeated partition. */
function areDistinct(partitionData: Topics[number]['partitionData']): boolean {
  if (partitionData.length > COMPARED_MAX) return false;
  return partitionData.every(({ index }, at) => {
    for (let before = 0; before < at; before++) if (partitionData[before]?.index === index) return false;
    return true;
  });
}

/** Checks on the batch header for which Kafka has specific error codes. */
function validate(
  partition: number,
  records: Uint8Array | null,
  version: number,
  transactional: boolean,
): ErrorCode | null {
  if (partition < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  if (records === null || records.length === 0) return errors.INVALID_RECORD;
  if (records.length < MAGIC_END) return errors.INVALID_RECORD;
  if (readMagic(records) !== 2) return errors.INVALID_RECORD;
  const end = batchEnd(records, 0);
  if (end > 0 && end < records.length) return errors.INVALID_RECORD;
  if (end > 0 && isTransactional(records) && !transactional) return errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
  const zstd = end > 0 && (readAttributes(records) & CODEC_MASK) === ZSTD;
  return zstd && version < FIRST_WITH_ZSTD ? errors.UNSUPPORTED_COMPRESSION_TYPE : null;
}

const reasons = new Map<ErrorCode | null, string>([
  [errors.UNKNOWN_TOPIC_OR_PARTITION, 'partition index must not be negative'],
  [errors.INVALID_RECORD, 'each partition must have exactly one complete record batch of version 2'],
  [errors.UNSUPPORTED_COMPRESSION_TYPE, 'zstd requires Produce version 7 or later'],
  [errors.INVALID_REQUEST, 'duplicate partition in the request'],
  [errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, 'a transactional batch requires a transactional id'],
]);

/**
 * Maps transaction faults to codes that the client knows. CONCURRENT_TRANSACTIONS becomes a code that producers retry.
 */
function transactional({ code }: Fault, version: number): ErrorCode | null {
  if (code === 'TRANSACTION_ABORTABLE' && version < ABORTABLE_SINCE) return errors.INVALID_TXN_STATE;
  return code === 'CONCURRENT_TRANSACTIONS' ? errors.NOT_ENOUGH_REPLICAS : null;
}

function failure(index: number, errorCode: number, errorMessage: string | null): ResponseEntry {
  return { index, errorCode, baseOffset: -1, errorMessage };
}

function done(part: Exclude<ProduceReply['parts'][number], { readonly fault: Fault }>): ResponseEntry {
  return {
    index: part.partition,
    errorCode: errors.NONE,
    baseOffset: part.baseOffset,
    logStartOffset: part.beginOffset,
    ...(part.appendedAt === undefined ? {} : { logAppendTimeMs: part.appendedAt }),
  };
}

export function refuseAll(topicData: Topics, errorCode: ErrorCode, message: string): ProduceResponse {
  const responses = topicData.map(({ name, topicId, partitionData }) => ({
    name,
    topicId,
    partitionResponses: partitionData.map(({ index }) => failure(index, errorCode, message)),
  }));
  return { responses };
}
