/**
 * Decides whether a request's batches may be stored: finds their partitions, checks the rights, runs the interceptors and
 * validates them. Each step either finishes at once or leaves the submission waiting.
 */

import type { Context } from '../../runtime/actor.ts';
import { copyBytes } from '../../src/base/copy.ts';
import { type Principal, withoutExpiry } from '../../src/model/access/principal.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { isBrokerProducer } from '../../src/model/topics/broker-producer.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES, isCompressed, readProducerId } from '../../src/records/batch.ts';
import { checkBatch } from '../../src/records/batch-check.ts';
import {
  type BatchPolicy,
  batchPolicyOf,
  checkBatchPolicy,
  inspectsRecords,
  needsPool,
  type PreparedBatch,
} from '../../src/records/batch-policy.ts';
import type { AuditResult } from '../../src/records/timestamp-audit.ts';
import { PRODUCE_RIGHTS } from '../../src/requests/calls/produce.ts';
import type { InterceptCall } from '../plugins/contract.ts';
import { awaitsMqttStart, withMqttStarted } from '../requests/mqtt-start.ts';
import type { PoolCalls } from '../requests/pool-calls.ts';
import type { RequestServices } from '../requests/request-context.ts';
import { checkRight } from '../requests/request-guard.ts';
import { noSuchPartition, Topics } from '../requests/topics.ts';
import { NO_LOG, type Slot, type Submission } from './submission.ts';

export interface AdmissionTools {
  readonly context: Context<never>;
  readonly services: RequestServices;
  readonly metadata: ShardMetadata;
  readonly mqtt: MqttOptions | undefined;
  readonly poolCalls: PoolCalls;
  /** Called when a submission has nothing left to wait for. */
  resume(submission: Submission): void;
}

const ANY_RECORDS = { keyed: false, timeLeast: Number.NEGATIVE_INFINITY, timeMost: Number.POSITIVE_INFINITY };

export class Admission {
  readonly #tools: AdmissionTools;
  readonly #topics: Topics;

  constructor(tools: AdmissionTools) {
    this.#tools = tools;
    this.#topics = new Topics(tools.context, tools.metadata);
  }

  /** Finds the topics. For an unknown one, the metadata cache waits until it is loaded and gives the reason. */
  locate(submission: Submission): void {
    for (const slot of submission.slots) {
      slot.topic = this.#tools.metadata.topic(slot.key);
      if (slot.topic === undefined) this.#lookUp(slot);
    }
  }

  #lookUp(slot: Slot): void {
    const found = this.#awaiting(slot.submission, (topic: Result<Topic>) => {
      if (topic.ok) slot.topic = topic.value;
      else slot.fault = topic.fault;
    });
    this.#topics.byName(slot.key, false, found);
  }

  /** Checks the rights, the partition indexes and the app's debt, and starts the interceptors and, if necessary, MQTT. */
  screen(submission: Submission): void {
    this.#authorize(submission, submission.message.principal);
    const isOwn = submission.message.source.kind === 'broker';
    const intercepts = !isOwn && this.#tools.services.plugins?.mayIntercept;
    const overdrawn = this.#checkDebt(submission);
    for (const slot of submission.slots) {
      if (slot.fault !== null) continue;
      const topic = slot.topic as Topic;
      slot.log = topic.partitions[slot.partition] ?? NO_LOG;
      if (slot.log === NO_LOG) slot.fault = noSuchPartition(topic, slot.partition);
      else if (overdrawn !== null) slot.fault = overdrawn;
      else if (intercepts) this.#intercept(slot, topic);
      if (topic.settings.mqttPrefix && !isOwn && slot.fault === null) this.#startMqtt(submission, topic);
    }
  }

  /** The batch may have retained messages, and a producer need not have looked its topic up in a way that starts MQTT. */
  #startMqtt(submission: Submission, topic: Topic): void {
    const { context: actor, services, mqtt } = this.#tools;
    if (mqtt === undefined || !awaitsMqttStart(services, topic, mqtt.retainedTopic, actor.now())) return;
    const started = this.#awaiting<void>(submission, () => {});
    withMqttStarted({ ...services, actor, monotonic: () => actor.monotonic() }, topic, started);
  }

  /** A producer without acks would not learn of a refusal, so its connection stays muted instead. */
  #checkDebt({ message: { ask, principal } }: Submission): Fault | null {
    const { metadata, context } = this.#tools;
    if (metadata.quotas.isEmpty || ask.acks === 'none') return null;
    return metadata.quotas.checkDebt(principal?.user, context.monotonic());
  }

  /** Checks the rights again if the rules have changed while the submission was parked. */
  recheck(submission: Submission): void {
    const { principal } = submission.message;
    if (principal !== undefined && submission.rightsVersion !== this.#tools.services.security.version)
      this.#authorize(submission, withoutExpiry(principal));
  }

  /** A denial replaces a failed lookup, so that it does not reveal whether the topic exists. */
  #authorize(submission: Submission, principal: Principal | undefined): void {
    const { security } = this.#tools.services;
    const { ask, source } = submission.message;
    if (principal === undefined) return;
    const { policy } = security;
    submission.rightsVersion = security.version;
    if (policy === null) submission.refuse(fault('UNAVAILABLE', 'the node has not loaded its metadata yet'));
    if (!policy?.restricts) return;
    const { needs, each } = PRODUCE_RIGHTS;
    for (const need of needs(ask)) {
      const denied = checkRight(security, principal, need);
      if (denied !== null) submission.refuse(denied);
    }
    const writable = source.writableTopics(principal, policy.version);
    for (const slot of submission.slots) {
      if (writable.has(slot.key)) continue;
      const denied = checkRight(security, principal, { action: each[1], type: 'topic', name: slot.key });
      if (denied === null && slot.topic !== undefined) writable.add(slot.key);
      if (denied === null) continue;
      slot.fault = denied;
      // Without acks, only a refusal of the whole request reaches the client.
      if (ask.acks === 'none') submission.refuse(denied);
    }
  }

  /** A rewritten batch keeps its producer id, epoch, sequence and record count, so it is deduplicated like any other. */
  #intercept(slot: Slot, topic: Topic): void {
    const { context, services } = this.#tools;
    const call = services.plugins?.interceptCall(topic.name, false);
    if (!call) return;
    const intercepted = this.#awaiting(slot.submission, (result: Result<Uint8Array | undefined>) => {
      if (!result.ok) slot.fault = result.fault;
      else if (result.value !== undefined) slot.fault = this.#replace(slot, result.value);
    });
    const { origin } = slot.submission.message.source.owner;
    services.plugins?.interceptBatch(
      context,
      { ...call, remainder: remainderOf(slot, origin), timeoutMs: slot.deadline - context.monotonic() },
      origin,
      slot.bytes,
      slot.arenaRef?.retain(),
      slot.deadline,
      intercepted,
    );
  }

  /** Checks the batches and applies their topics' settings. Compressed batches are opened on a pool thread. */
  validate(submission: Submission, now: number): void {
    const { slots, message } = submission;
    const isOwn = message.source.kind === 'broker';
    let audited: Slot[] | null = null;
    for (const slot of slots) {
      if (!isOwn) slot.fault ??= this.#check(slot.bytes, slot.topic);
      if (slot.fault !== null) continue;
      const { settings } = slot.topic as Topic;
      const demanded = batchPolicyOf(settings, now, slots.length);
      const policy = isOwn && demanded !== null ? { ...demanded, ...ANY_RECORDS } : demanded;
      if (policy !== null && needsPool(slot.bytes, policy)) this.#prepare(slot, policy, isOwn);
      else if (policy !== null && inspectsRecords(policy))
        slot.fault = checkBatchPolicy(slot.bytes, slot.bytes.subarray(BATCH_HEADER_BYTES), policy);
      else if (
        settings.timestamps === 'create' &&
        isCompressed(slot.bytes) &&
        message.source.audit.selects(slot.bytes, now)
      ) {
        audited ??= [];
        audited.push(slot);
      }
    }
    if (audited !== null) this.#auditTimestamps(submission, audited);
  }

  #check(batch: Uint8Array, topic: Topic | undefined): Fault | null {
    if (batch.length >= BATCH_HEADER_BYTES && isBrokerProducer(readProducerId(batch)))
      return fault('UNKNOWN_PRODUCER', `producer id ${readProducerId(batch)} is reserved for the broker`);
    return checkBatch(batch, this.#tools.services.crc32c, topic?.settings.timestamps === 'append');
  }

  /** @param isValid the batch is stored as it is if it cannot be compressed. */
  #prepare(slot: Slot, policy: BatchPolicy, isValid: boolean): void {
    const prepared = this.#awaiting(slot.submission, (result: Result<PreparedBatch>) => {
      if (result.ok && result.value === 'as it came') return;
      const failure = result.ok ? this.#replace(slot, result.value as Uint8Array) : result.fault;
      if (!isValid) slot.fault = failure;
    });
    this.#tools.poolCalls.run('prepareBatch', { batch: slot.bytes, demands: policy }, (failure, result) =>
      prepared(failure === null ? (result as Result<PreparedBatch>) : { ok: false, fault: failure }),
    );
  }

  /** Verifies the max timestamps of compressed batches, in one pool call per request. */
  #auditTimestamps(submission: Submission, slots: readonly Slot[]): void {
    const { context, services, poolCalls } = this.#tools;
    const { audit } = submission.message.source;
    const audited = this.#awaiting(submission, (results: readonly AuditResult[]) => {
      for (const [index, slot] of slots.entries())
        slot.fault = audit.apply(slot.bytes, results[index] ?? null, context.now(), services.crc32c);
    });
    const batches = slots.map(({ bytes }) => bytes);
    poolCalls.run('auditTimestamps', batches, (failure, result) =>
      audited(failure === null ? (result as AuditResult[]) : []),
    );
  }

  /** Copies a rewritten batch into arena memory. */
  #replace(slot: Slot, bytes: Uint8Array): Fault | null {
    const arenaRef = this.#tools.context.allocate(bytes.length);
    if (arenaRef === null) return fault('OVERLOADED', 'no memory is free for a rewritten batch');
    copyBytes(arenaRef.bytes, 0, bytes);
    slot.arenaRef?.release();
    slot.arenaRef = arenaRef;
    slot.bytes = arenaRef.bytes;
    return null;
  }

  /** Makes the submission wait until the returned function has been called, which must happen in a later message. */
  #awaiting<T>(submission: Submission, apply: (result: T) => void): (result: T) => void {
    submission.waits++;
    return (result) => {
      apply(result);
      if (--submission.waits === 0) this.#tools.resume(submission);
    };
  }
}

/** A producer without acks hears of no failure, and has no sequences that a shorter batch would break. */
function remainderOf({ bytes, submission }: Slot, { protocol }: RecordOrigin): InterceptCall['remainder'] {
  const { acks, transaction } = submission.message.ask;
  if (transaction !== undefined || bytes.length < BATCH_HEADER_BYTES) return undefined;
  if (acks === 'none' && readProducerId(bytes) < 0) return 'stored';
  return protocol === 'native' ? 'resent' : undefined;
}
