/**
 * Produce: appends one batch per partition without copying it. Only Kafka-specific checks happen here; batch validation
 * is shared by all protocols.
 */
import { batchEnd, CODEC_MASK, readAttributes, readMagic } from '../../../model/batch.ts';
import { isTransactional } from '../../../model/control.ts';
import type { Fault } from '../../../model/faults.ts';
import { WAIT_MS_MAX } from '../../../model/limits.ts';
import { isOffsetsTopic } from '../../../model/offsets-topic.ts';
import type { Acks, ProduceReply, ProduceRequest, RefusedReply, TopicKey } from '../../../requests/request.ts';
import type { ProduceCall } from '../../session.ts';
import type { ProduceRequest as KafkaProduce, ProduceResponse } from '../calls/produce.ts';
import { buildResponse, type Head } from '../codec/frame.ts';
import { Writer } from '../codec/writer.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { FIRST_BY_ID, servedProduce } from '../produce-codec.ts';
import { recordErrorsOf } from '../record-errors.ts';
import { Disconnect, type Peer } from '../service.ts';
import { invalid } from '../topic-names.ts';

/** Null if the client expects no response. */
export type ProduceOutcome = ProduceResponse | Disconnect | null;
type TopicResponse = ProduceResponse['responses'][number];
type ResponseEntry = TopicResponse['partitionResponses'][number];
type Part = ProduceRequest<TopicKey>['parts'][number];
type Topics = KafkaProduce['topicData'];
type Batch = Topics[number]['partitionData'][number];

const FIRST_WITH_ZSTD = 7;
const JOINS_SINCE = 12;
const ABORTABLE_SINCE = 11;
const ZSTD = 4;
/** Minimum produce timeout, which leaves time for the disk write. */
const DISK_MS_MIN = 1_000;
/** Bytes needed to read the magic byte, in every message format. */
const MAGIC_END = 17;
/** For the values -1, 0 and 1. */
const ACKS: readonly Acks[] = ['all', 'none', 'leader'];

/** Shared by all connections, so that a response touches no buffer of its own. */
const writer = new Writer();
const NO_RESPONSE = { views: [] } as const;
const NOTHING_STORED: ProduceReply = { call: 'produce', parts: [] };

/** Encodes the outcome of a Produce request. */
export function encodeProduceResponse(head: Head, outcome: ProduceOutcome): ReturnType<ProduceCall['respond']> {
  if (outcome === null) return NO_RESPONSE;
  if (outcome instanceof Disconnect) return { views: [], fault: outcome.fault };
  return { views: buildResponse(writer, servedProduce, head, outcome) };
}

export class KafkaProduceCall implements ProduceCall {
  readonly request: ProduceRequest<TopicKey> | null = null;
  readonly #head: Head;
  readonly #decoded: KafkaProduce;
  readonly #peer: Peer;
  /** The batches that were not submitted. Null stands for a repeated partition, which gets no entry of its own. */
  #rejected: Map<Batch, ResponseEntry | null> | null = null;
  /** Number of the reply's parts that the response has used. */
  #answered = 0;

  constructor(head: Head, decoded: KafkaProduce, peer: Peer) {
    this.#head = head;
    this.#decoded = decoded;
    this.#peer = peer;
    const { transactionalId: id, timeoutMs } = decoded;
    const acks = acksOf(decoded.acks);
    if (acks === undefined || (id !== null && acks === 'none')) return;
    const parts = this.#parts();
    if (parts.length === 0) return;
    // Newer clients add a partition to the transaction implicitly, by producing to it (KIP-890).
    const transaction = id === null ? undefined : { id, joins: head.version >= JOINS_SINCE };
    this.request = { call: 'produce', acks, timeoutMs: clamp(timeoutMs), parts, tellRefused: true, transaction };
  }

  respond(reply: ProduceReply | RefusedReply | null): ReturnType<ProduceCall['respond']> {
    return encodeProduceResponse(this.#head, this.outcome(reply ?? NOTHING_STORED));
  }

  /** With acks=0 there is no response, so a rejected batch is signalled by closing the connection. */
  outcome(reply: ProduceReply | RefusedReply): ProduceOutcome {
    const { acks, transactionalId, topicData } = this.#decoded;
    if (acksOf(acks) === undefined)
      return refuseAll(topicData, errors.INVALID_REQUIRED_ACKS, 'acks must be 0, 1 or -1');
    if (acks === 0 && transactionalId !== null)
      return new Disconnect(invalid('a transactional produce cannot use acks=0'));
    const all = topicData.map((topic) => this.#topicResponse(topic, reply));
    const responses = all.every(hasPartitions) ? all : all.filter(hasPartitions);
    if (acks !== 0) return { responses, throttleTimeMs: reply.call === 'produce' ? (reply.throttleMs ?? 0) : 0 };
    const failed = responses
      .flatMap((topic) => topic.partitionResponses)
      .find(({ errorCode }) => errorCode !== errors.NONE);
    if (failed === undefined) return null;
    return new Disconnect(
      invalid(`a batch sent with acks=0 was rejected: ${failed.errorMessage ?? `error ${failed.errorCode}`}`),
    );
  }

  /** The batches that pass Kafka's own checks, in request order. */
  #parts(): Part[] {
    const { topicData, transactionalId } = this.#decoded;
    const byId = this.#head.version >= FIRST_BY_ID;
    const duplicates = duplicatePartitions(topicData, byId);
    // Sized in advance, because the first push to an empty array reserves room for 17 elements.
    const parts = new Array<Part>(topicData.reduce((sum, { partitionData }) => sum + partitionData.length, 0));
    let count = 0;
    for (const { name, topicId, partitionData } of topicData) {
      const topic = byId ? this.#peer.topics.ids.topicOf(topicId) : name;
      for (const batch of partitionData) {
        const { index, records } = batch;
        let error = validate(index, records, this.#head.version, transactionalId !== null);
        const duplicate = duplicates?.get(keyOf(byId ? topicId : name, index));
        if (duplicate !== undefined) error = errors.INVALID_REQUEST;
        if (topic === undefined) error = errors.UNKNOWN_TOPIC_ID;
        else if (isOffsetsTopic(topic)) error = errors.INVALID_TOPIC_EXCEPTION;
        if (error === null) parts[count++] = { topic, partition: index, batch: records } as Part;
        else {
          this.#rejected ??= new Map();
          const isRepeated = duplicate !== undefined && duplicate !== batch;
          this.#rejected.set(batch, isRepeated ? null : failure(index, error, reasons.get(error) ?? null));
        }
      }
    }
    return count === parts.length ? parts : parts.slice(0, count);
  }

  #topicResponse({ name, topicId, partitionData }: Topics[number], reply: ProduceReply | RefusedReply): TopicResponse {
    const entries = partitionData.map((batch) => {
      const rejected = this.#rejected?.get(batch);
      if (rejected !== undefined) return rejected;
      // The reply to acks=0 is empty if every batch was stored.
      const outcome = reply.call === 'refused' ? reply : reply.parts[this.#answered++];
      if (outcome === undefined) return null;
      return 'fault' in outcome ? this.#failed(name, batch.index, outcome.fault) : stored(outcome);
    });
    const partitionResponses = entries.includes(null) ? entries.filter((entry) => entry !== null) : entries;
    return { name, topicId, partitionResponses: partitionResponses as ResponseEntry[] };
  }

  #failed(name: string, index: number, cause: Fault): ResponseEntry {
    const { records } = cause;
    if (records !== undefined)
      return { index, baseOffset: -1, ...recordErrorsOf(cause, records, `${records.topic ?? name}-${index}`) };
    // Clients retry CORRUPT_MESSAGE, which only helps if the batch was damaged in transit.
    if (cause.malformed === true) return failure(index, errors.INVALID_RECORD, cause.message);
    const byId = this.#head.version >= FIRST_BY_ID;
    const code = transactional(cause, this.#head.version) ?? this.#peer.topics.errorOf(cause, { name, id: '' }, byId);
    return failure(index, code, cause.message);
  }
}

const hasPartitions = ({ partitionResponses }: TopicResponse): boolean => partitionResponses.length > 0;
const acksOf = (acks: number): Acks | undefined => ACKS[acks + 1];

/** In Kafka the timeout covers only replication, so a tiny value must not fail the local write. */
const clamp = (timeoutMs: number): number => Math.min(Math.max(timeoutMs, DISK_MS_MIN), WAIT_MS_MAX);

const keyOf = (topic: string, partition: number): string => `${topic}/${partition}`;

/**
 * Finds repeated partitions, each with its first batch. They are rejected, because the response could report only one
 * batch's outcome.
 */
function duplicatePartitions(topicData: Topics, byId: boolean): ReadonlyMap<string, Batch> | null {
  if (topicData.length === 1 && areDistinct((topicData[0] as Topics[number]).partitionData)) return null;
  const firsts = new Map<string, Batch>();
  const repeated = new Map<string, Batch>();
  for (const { name, topicId, partitionData } of topicData)
    for (const batch of partitionData) {
      const key = keyOf(byId ? topicId : name, batch.index);
      const first = firsts.get(key);
      if (first === undefined) firsts.set(key, batch);
      else repeated.set(key, first);
    }
  return repeated.size === 0 ? null : repeated;
}

/** Up to this many partitions, pairwise comparison is cheaper than building string keys. */
const COMPARED_MAX = 16;

/** Fast path: true if the list is short and has no repeated partition. */
function areDistinct(partitionData: Topics[number]['partitionData']): boolean {
  if (partitionData.length === 1) return true;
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
  [errors.UNKNOWN_TOPIC_ID, 'unknown topic id'],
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

function stored(part: Exclude<ProduceReply['parts'][number], { readonly fault: Fault }>): ResponseEntry {
  return {
    index: part.partition,
    errorCode: errors.NONE,
    baseOffset: part.baseOffset,
    logAppendTimeMs: part.appendedAt ?? -1,
    logStartOffset: part.beginOffset,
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
