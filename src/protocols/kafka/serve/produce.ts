/**
 * Produce: appends one batch per partition without copying it. Only Kafka-specific checks happen here; batch validation
 * is shared by all protocols.
 */

import type { Fault } from '../../../model/faults.ts';
import { WAIT_MS_MAX } from '../../../model/limits.ts';
import { isOffsetsTopic } from '../../../model/topics/offsets-topic.ts';
import { batchEnd, CODEC_MASK, readAttributes, readMagic } from '../../../records/batch.ts';
import { isTransactional } from '../../../records/control.ts';
import type { Acks, ProduceReply, ProduceRequest, TopicKey } from '../../../requests/calls/produce.ts';
import type { RefusedReply } from '../../../requests/request.ts';
import type { ProduceCall } from '../../session.ts';
import { type ProduceResponse, produce } from '../calls/produce.ts';
import { buildResponse, type Head } from '../codec/frame.ts';
import { NO_UUID } from '../codec/reader.ts';
import { Writer } from '../codec/writer.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { FIRST_BY_ID, type ProduceFrame, type SentBatch, type StoredPart, writeStored } from '../produce-codec.ts';
import { recordErrorsOf } from '../record-errors.ts';
import { Disconnect, type Peer } from '../service.ts';
import { invalid } from '../topic-names.ts';

/** Null if the client expects no response. */
export type ProduceOutcome = ProduceResponse | Disconnect | null;
type TopicResponse = ProduceResponse['responses'][number];
type ResponseEntry = TopicResponse['partitionResponses'][number];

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
  return { views: buildResponse(writer, produce, head, outcome) };
}

export class KafkaProduceCall implements ProduceCall {
  readonly request: ProduceRequest<TopicKey> | null = null;
  readonly #frame: ProduceFrame;
  readonly #peer: Peer;
  /** The batches that were not submitted. Null stands for a repeated partition, which gets no entry of its own. */
  #rejected: Map<SentBatch, ResponseEntry | null> | null = null;

  constructor(frame: ProduceFrame, peer: Peer) {
    this.#frame = frame;
    this.#peer = peer;
    const { transactionalId: id, timeoutMs } = frame;
    const acks = acksOf(frame.acks);
    if (acks === undefined || (id !== null && acks === 'none')) return;
    this.#screen();
    const parts = this.#rejected === null ? frame.batches : without(frame.batches, this.#rejected);
    if (parts.length === 0) return;
    // Newer clients add a partition to the transaction implicitly, by producing to it (KIP-890).
    const transaction = id === null ? undefined : { id, joins: frame.version >= JOINS_SINCE };
    this.request = { call: 'produce', acks, timeoutMs: clamp(timeoutMs), parts, tellRefused: true, transaction };
  }

  respond(reply: ProduceReply | RefusedReply | null): ReturnType<ProduceCall['respond']> {
    const isWhole = this.request !== null && this.request.acks !== 'none' && this.#rejected === null;
    if (isWhole && reply?.call === 'produce' && reply.parts.every(isStored))
      return { views: writeStored(writer, this.#frame, reply.parts, reply.throttleMs ?? 0) };
    return encodeProduceResponse(this.#frame, this.outcome(reply ?? NOTHING_STORED));
  }

  /** With acks=0 there is no response, so a rejected batch is signalled by closing the connection. */
  outcome(reply: ProduceReply | RefusedReply): ProduceOutcome {
    const { acks, transactionalId } = this.#frame;
    if (acksOf(acks) === undefined)
      return refuseAll(this.#frame, errors.INVALID_REQUIRED_ACKS, 'acks must be 0, 1 or -1');
    if (acks === 0 && transactionalId !== null)
      return new Disconnect(invalid('a transactional produce cannot use acks=0'));
    let answered = 0;
    const responses = byTopic(this.#frame, (sent, name) => {
      const rejected = this.#rejected?.get(sent);
      if (rejected !== undefined) return rejected;
      // The reply to acks=0 is empty if every batch was stored.
      const outcome = reply.call === 'refused' ? reply : reply.parts[answered++];
      if (outcome === undefined) return null;
      return 'fault' in outcome ? this.#failed(name, sent.partition, outcome.fault) : stored(outcome);
    });
    if (acks !== 0) return { responses, throttleTimeMs: reply.call === 'produce' ? (reply.throttleMs ?? 0) : 0 };
    const failed = responses
      .flatMap((topic) => topic.partitionResponses)
      .find(({ errorCode }) => errorCode !== errors.NONE);
    if (failed === undefined) return null;
    return new Disconnect(
      invalid(`a batch sent with acks=0 was rejected: ${failed.errorMessage ?? `error ${failed.errorCode}`}`),
    );
  }

  /** Resolves topic UUIDs, and rejects the batches that fail Kafka's own checks. */
  #screen(): void {
    const { batches, transactionalId, version } = this.#frame;
    const duplicates = areDistinct(batches) ? null : duplicatePartitions(batches);
    for (const sent of batches) {
      const topic = version >= FIRST_BY_ID ? this.#peer.topics.ids.topicOf(sent.label) : sent.label;
      let error = validate(sent.partition, sent.batch, version, transactionalId !== null);
      const duplicate = duplicates?.get(keyOf(sent));
      if (duplicate !== undefined) error = errors.INVALID_REQUEST;
      if (topic === undefined) error = errors.UNKNOWN_TOPIC_ID;
      else if (isOffsetsTopic(topic)) error = errors.INVALID_TOPIC_EXCEPTION;
      else sent.topic = topic;
      if (error === null) continue;
      this.#rejected ??= new Map();
      const isRepeated = duplicate !== undefined && duplicate !== sent;
      this.#rejected.set(sent, isRepeated ? null : failure(sent.partition, error, reasons.get(error) ?? null));
    }
  }

  #failed(name: string, index: number, cause: Fault): ResponseEntry {
    const { records } = cause;
    if (records !== undefined)
      return { index, baseOffset: -1, ...recordErrorsOf(cause, records, `${records.topic ?? name}-${index}`) };
    // Clients retry CORRUPT_MESSAGE, which only helps if the batch was damaged in transit.
    if (cause.malformed === true) return failure(index, errors.INVALID_RECORD, cause.message);
    const byId = this.#frame.version >= FIRST_BY_ID;
    const code = transactional(cause, this.#frame.version) ?? this.#peer.topics.errorOf(cause, { name, id: '' }, byId);
    return failure(index, code, cause.message);
  }
}

const isStored = (part: ProduceReply['parts'][number]): part is StoredPart => !('fault' in part);
const without = (batches: readonly SentBatch[], rejected: ReadonlyMap<SentBatch, unknown>): SentBatch[] =>
  batches.filter((sent) => !rejected.has(sent));
const acksOf = (acks: number): Acks | undefined => ACKS[acks + 1];

/** In Kafka the timeout covers only replication, so a tiny value must not fail the local write. */
const clamp = (timeoutMs: number): number => Math.min(Math.max(timeoutMs, DISK_MS_MIN), WAIT_MS_MAX);

const keyOf = ({ label, partition }: SentBatch): string => `${label}/${partition}`;

/**
 * Finds repeated partitions, each with its first batch. They are rejected, because the response could report only one
 * batch's outcome.
 */
function duplicatePartitions(batches: readonly SentBatch[]): ReadonlyMap<string, SentBatch> | null {
  const firsts = new Map<string, SentBatch>();
  const repeated = new Map<string, SentBatch>();
  for (const sent of batches) {
    const key = keyOf(sent);
    const first = firsts.get(key);
    if (first === undefined) firsts.set(key, sent);
    else repeated.set(key, first);
  }
  return repeated.size === 0 ? null : repeated;
}

/** Up to this many partitions, pairwise comparison is cheaper than building string keys. */
const COMPARED_MAX = 16;

/** Fast path: true if the list is short and has no repeated partition. */
function areDistinct(batches: readonly SentBatch[]): boolean {
  if (batches.length > COMPARED_MAX) return false;
  for (let at = 1; at < batches.length; at++) {
    const { label, partition } = batches[at] as SentBatch;
    for (let before = 0; before < at; before++)
      if (batches[before]?.partition === partition && batches[before]?.label === label) return false;
  }
  return true;
}

/** Checks on the batch header for which Kafka has specific error codes. */
function validate(partition: number, records: Uint8Array, version: number, transactional: boolean): ErrorCode | null {
  if (partition < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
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

function stored(part: StoredPart): ResponseEntry {
  return {
    index: part.partition,
    errorCode: errors.NONE,
    baseOffset: part.baseOffset,
    logAppendTimeMs: part.appendedAt ?? -1,
    logStartOffset: part.beginOffset,
  };
}

/** Groups the entries of consecutive batches of one topic. A batch whose entry is null is left out. */
function byTopic(
  { batches, version }: ProduceFrame,
  entryOf: (sent: SentBatch, name: string) => ResponseEntry | null,
): TopicResponse[] {
  const topics: (TopicResponse & { readonly partitionResponses: ResponseEntry[] })[] = [];
  for (const sent of batches) {
    const [name, topicId] = version >= FIRST_BY_ID ? ['', sent.label] : [sent.label, NO_UUID];
    const entry = entryOf(sent, name);
    const last = topics.at(-1);
    if (entry === null) continue;
    if (last?.name === name && last.topicId === topicId) last.partitionResponses.push(entry);
    else topics.push({ name, topicId, partitionResponses: [entry] });
  }
  return topics;
}

export const refuseAll = (frame: ProduceFrame, errorCode: ErrorCode, message: string): ProduceResponse => ({
  responses: byTopic(frame, ({ partition }) => failure(partition, errorCode, message)),
});
