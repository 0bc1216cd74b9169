/** Builds dead letters and the results of jobs, creates their topics, and hands them to the mover. */

import { denyIndirect, moveRights } from '../../src/core/access/indirect.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { Slot } from '../../src/core/delivery/window.ts';
import type { Principal, Security } from '../../src/model/access/access.ts';
import { appOfTopic } from '../../src/model/budgets/app.ts';
import { storageRefusal } from '../../src/model/budgets/app-storage.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { PartitionIndex } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import {
  contentBytes,
  type MessageContent,
  type NewMessage,
  type RecordLocation,
  type StoredMessage,
} from '../../src/model/message.ts';
import { writeRefusal } from '../../src/model/mirror/link.ts';
import { withAttempt } from '../../src/model/queues/attempt-history.ts';
import {
  addressOf,
  JOB,
  REPORTS_BYTES_MAX,
  RESULT_PARTITIONS,
  type ReportEvent,
  resultsTopicOf,
} from '../../src/model/queues/job.ts';
import {
  deadLetterTopicOf,
  definitionOf,
  type QueueDefinition,
  ROCKETMQ_DEAD_LETTER_PREFIX,
} from '../../src/model/queues/named-queue.ts';
import { originHeaders, outcomeTopicOf } from '../../src/model/topics/derived-topics.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { DEAD_LETTER, PROPERTY, textHeader } from '../../src/records/properties.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { Mover } from '../delivery/mover.ts';
import { noteRefusal } from '../delivery/refusals.ts';
import type { DeadLetter, DeadLetterPolicy } from './extension.ts';
import type { InterceptorGuard } from './interceptor-guard.ts';
import { isResult, type Letter, reportRecord, runOf, withOutcome } from './job-records.ts';

const CREATE_RETRY_MS = 1_000;
/** Below this, the mover takes all reports of a request. */
const MOVES_BYTES_FOR_REPORTS = 4 * MIB;
/** An expiry would hide the dead letter from the queues of its topic. */
const REPLACED_HEADERS: ReadonlySet<string> = new Set([...Object.values(DEAD_LETTER), PROPERTY.expiresAt]);

/** Why a queue's latest dead letter was refused. */
interface Refusal {
  readonly fault: Fault;
  /** Set if it was the creation of its topic that failed. */
  readonly uncreated?: Target;
}
interface Target {
  readonly name: string;
  readonly source: Source;
}
type Source = Pick<StoredMessage, 'topic'>;

/** The results and reports of a job need not be more durable than the job. */
const reportKindOf = ({ flushIntervalMs }: Queue): 'new' | 'owed' => (flushIntervalMs > 0 ? 'new' : 'owed');

/** The topics that are named after a queue take its messages whichever topic those come from. */
const isOutcomeTopic = ({ ref: { name }, settings }: Queue, topic: string): boolean =>
  (settings.jobs && topic === resultsTopicOf(name)) ||
  topic === deadLetterTopicOf(name) ||
  topic === ROCKETMQ_DEAD_LETTER_PREFIX + name;

export class DeadLetterWriter {
  readonly #client: BrokerClient;
  readonly #security: Security;
  readonly #mover: Mover;
  readonly #guard: InterceptorGuard;
  readonly #extensions: ReadonlyMap<string, DeadLetterPolicy>;
  /** The recent attempts to create a topic, by topic and user, each with its refusal if it has one. */
  readonly #creating = new Map<string, Fault | null>();
  /** A named queue's definition is deleted before its parts. */
  readonly #definitions = new WeakMap<Queue, QueueDefinition>();
  readonly #refusals = new WeakMap<Queue, Refusal>();

  constructor(
    client: BrokerClient,
    security: Security,
    mover: Mover,
    guard: InterceptorGuard,
    extensions: ReadonlyMap<string, DeadLetterPolicy>,
  ) {
    this.#client = client;
    this.#security = security;
    this.#mover = mover;
    this.#guard = guard;
    this.#extensions = extensions;
  }

  /** `later`: try again shortly. `refused`: a right is missing, or the topic cannot be created or take the message. */
  write(queue: Queue, letter: Letter): 'moved' | 'discarded' | 'later' | 'refused' {
    const name = isResult(letter.reason) ? resultsTopicOf(queue.ref.name) : queue.settings.deadLetterTopic;
    if (name === '') return 'discarded';
    const extension = this.#extensions.get(queue.extension ?? '');
    const denied = extension?.denyDeadLetter
      ? extension.denyDeadLetter(queue, (letter as DeadLetter).message)
      : this.#deny(queue, letter.message, name);
    if (denied !== null) return denied.code === 'UNAVAILABLE' ? 'later' : this.#refuse(queue, denied);
    const topic = this.#client.topics.get(name);
    if (topic === undefined) {
      const uncreated = { name, source: { topic: letter.message.topic } };
      const failure = this.#create(queue, uncreated);
      return failure === null ? 'later' : this.#refuse(queue, failure, uncreated);
    }
    const content = extension?.deadLetter
      ? extension.deadLetter(queue, letter as DeadLetter)
      : this.#copy(queue, letter);
    if (content === null) return 'discarded';
    const reference = content.value === letter.message.value &&
      'log' in letter.message && { valueFrom: letter.message };
    const message = { topic: topic.id, ...content, ...reference };
    // An extension may have chosen another topic.
    const target = this.#client.topics.get(message.topic) ?? topic;
    const { metadata, writes } = this.#client;
    // An extension's dead letters share their topic with other messages, so it applies their reserve itself.
    const barred = writeRefusal(target) ?? (extension ? null : storageRefusal(metadata.documents, name));
    if (barred !== null) return this.#refuse(queue, barred);
    const bypass = this.#denyBypass(queue, letter, message, name);
    if (bypass !== null) return bypass.retryable ? 'later' : this.#refuse(queue, bypass);
    if (extension?.deadLetter) message.headers = this.#guard.withOrigin(letter.message, message);
    // A job has one result, but a message can have a dead letter in every queue, and again each time that it returns.
    const app = isResult(letter.reason) ? undefined : appOfTopic(metadata.documents, target.name)?.name;
    if (writes.isWaiting(app)) return 'later';
    const refusal = this.#mover.move(message, undefined, isResult(letter.reason) ? reportKindOf(queue) : 'owed');
    if (refusal === null) {
      if (app !== undefined) writes.charge(app, contentBytes(message));
      return 'moved';
    }
    if (refusal.retryable) return 'later';
    this.#client.context.log.warn(
      { queue: queue.ref.name, fault: refusal.code },
      `dead letter refused: ${refusal.message}`,
    );
    this.#refusals.set(queue, { fault: refusal });
    return 'refused';
  }

  /** Whether a request's reports would find room. */
  takesReports({ ref, window }: Queue): boolean {
    const { bytes, targets } = this.#mover.state;
    const log = this.#client.topics.get(resultsTopicOf(ref.name))?.partitions[RESULT_PARTITIONS.reports];
    const pending = (log !== undefined && targets.get(log)?.bytes) || 0;
    return window.reportBytes < REPORTS_BYTES_MAX && pending < REPORTS_BYTES_MAX && bytes < MOVES_BYTES_FOR_REPORTS;
  }

  /** Stores a report on an attempt that has not finished its job. Returns the refusal, which does not stop the job. */
  writeReport(
    queue: Queue,
    job: RecordLocation,
    attempt: number,
    report: Uint8Array,
    event: ReportEvent,
  ): Fault | null {
    const name = resultsTopicOf(queue.ref.name);
    const { topics, context } = this.#client;
    const topic = topics.get(name);
    const owner = topics.ownerOf(job.log);
    if (owner === undefined) return null;
    const source = owner.topic.id;
    const address = addressOf(owner.topic.name, { partition: owner.index, offset: job.logOffset });
    const withEvent = ({ headers, ...record }: NewMessage): NewMessage => ({
      ...record,
      headers: [...headers, textHeader(JOB.event, event), textHeader(JOB.source, address)],
    });
    const refusal =
      this.#deny(queue, { topic: source }, name) ??
      (topic === undefined
        ? (this.#create(queue, { name, source: { topic: source } }) ??
          fault('UNKNOWN_TOPIC', `topic ${name} does not exist`))
        : (writeRefusal(topic) ??
          storageRefusal(this.#client.metadata.documents, topic.name) ??
          this.#mover.move(
            withEvent(reportRecord(topic.id, runOf(topics, job), attempt, report)),
            undefined,
            reportKindOf(queue),
          )));
    if (refusal !== null) noteRefusal(context, 'dead_letter', queue.ref.name, refusal);
    return refusal;
  }

  /** Its attempt is 0, so that it does not hide the worker's latest report. */
  writeStall(queue: Queue, { entry, deliveries }: Slot): void {
    const report = new TextEncoder().encode(JSON.stringify({ attempt: deliveries }));
    if (this.takesReports(queue)) this.writeReport(queue, entry, 0, report, 'stalled');
  }

  #refuse(queue: Queue, refusal: Fault, uncreated?: Target): 'refused' {
    noteRefusal(this.#client.context, 'dead_letter', queue.ref.name, refusal);
    this.#refusals.set(queue, { fault: refusal, ...(uncreated && { uncreated }) });
    return 'refused';
  }

  refusalOf(queue: Queue): Fault | undefined {
    return this.#refusals.get(queue)?.fault;
  }

  /** Why dead letters are parked, if any are. */
  parkedReason(queue: Queue): string | undefined {
    const refusal = this.#refusals.get(queue);
    if (refusal === undefined || queue.window.counts.parked === 0) return undefined;
    return [...queue.window.slots].some(({ state, reason }) => state === 'parked' && reason !== '')
      ? refusal.fault.message
      : undefined;
  }

  /** Tries again to create the topic for which dead letters are parked, since a budget may have room by now. */
  retryCreation(queue: Queue): void {
    const refused = this.#refusals.get(queue)?.uncreated;
    if (refused === undefined) return;
    const name = queue.settings.jobs ? refused.name : queue.settings.deadLetterTopic;
    if (this.#client.topics.get(name) !== undefined) return;
    if (queue.extension !== undefined || this.#deny(queue, refused.source, name) === null)
      this.#create(queue, { ...refused, name });
  }

  /** The parts of a named queue have the user of its definition, whichever worker has declared them. */
  definitionOf({ ref, settings, extension, remains }: Queue): QueueDefinition | undefined {
    const definition = definitionOf(this.#client.metadata.documents, ref.name);
    const isPart = extension === undefined && remains === undefined && definition.kind !== 'unused';
    return isPart && definition.settings.deadLetterTopic === settings.deadLetterTopic ? definition : undefined;
  }

  runAsOf(queue: Queue): Principal | undefined {
    const definition = this.definitionOf(queue) ?? this.#definitions.get(queue);
    if (definition?.settings.deadLetterTopic !== queue.settings.deadLetterTopic) return queue.runAs;
    this.#definitions.set(queue, definition);
    return definition.runAs;
  }

  #denyBypass(queue: Queue, { message }: Letter, copy: NewMessage, target: string): Fault | null {
    const extension = this.#extensions.get(queue.extension ?? '');
    if (extension?.deadLetterUser) return this.#guard.deny(extension.deadLetterUser(queue), message, copy, queue);
    return isOutcomeTopic(queue, target) ? null : this.#guard.deny(this.runAsOf(queue), message, copy, queue);
  }

  #deny(queue: Queue, { topic }: Source, target: string): Fault | null {
    const source = this.#client.topics.get(topic)?.name;
    const rights = moveRights(this.#security, queue.ref.name, [source], target);
    return denyIndirect(this.#security, this.runAsOf(queue), rights);
  }

  /**
   * Creates a topic that accepts any message of the source's topic. It counts against the share of `user`.
   * @param queue the queue whose dead letters or results it takes.
   */
  ensureTarget(
    name: string,
    user: Principal | undefined,
    source: Source | null | undefined,
    then: (topic: Result<Topic>) => void,
    queue?: Queue,
  ): void {
    const { topics } = this.#client;
    const settings = source ? topics.get(source.topic)?.settings : undefined;
    const isResults = queue !== undefined && name === resultsTopicOf(queue.ref.name);
    const ofJobs = isResults ? 'results' : 'failed jobs';
    const created = outcomeTopicOf(settings, queue?.settings.jobs ? ofJobs : 'dead letters');
    topics.ensure(name, created.partitions, created.settings, then, user && this.#security.allowance(user));
  }

  /** Starts an attempt unless there is a recent one. Returns the fault of that one, if repeating it will not help. */
  #create(queue: Queue, { name, source }: Target): Fault | null {
    const runAs = this.runAsOf(queue);
    const key = JSON.stringify([name, runAs?.user]);
    if (!this.#creating.has(key)) {
      this.#creating.set(key, null);
      this.ensureTarget(
        name,
        runAs,
        source,
        (topic) => {
          if (!topic.ok) {
            const { code, retryable } = topic.fault;
            const message = `failed to create the dead-letter topic ${name}: ${topic.fault.message}`;
            if (retryable)
              this.#client.context.log.warn({ queue: queue.ref.name, fault: code }, `${message}; retrying`);
            else this.#creating.set(key, { ...topic.fault, message });
          }
          this.#client.after(CREATE_RETRY_MS, () => this.#creating.delete(key));
        },
        queue,
      );
    }
    return this.#creating.get(key) ?? null;
  }

  #copy(queue: Queue, letter: Letter): MessageContent & { partition?: PartitionIndex } {
    const { message, reason, error, deliveryCount, history = '' } = letter;
    const { key, value, partition, offset } = message;
    const topic = this.#client.topics.get(message.topic)?.name ?? '';
    const kept = message.headers.filter((header) => !REPLACED_HEADERS.has(header.key));
    const headers = queue.settings.jobs ? withOutcome(kept, letter, topic, this.#client.topics) : kept;
    if (isResult(reason)) return { key, value, headers, partition: RESULT_PARTITIONS[reason] };
    const origin = originHeaders(queue.ref.name, { topic, partition, offset, headers: message.headers });
    headers.push(
      textHeader(DEAD_LETTER.queue, queue.ref.name),
      ...origin.map((header) => textHeader(...header)),
      textHeader(DEAD_LETTER.reason, reason),
      textHeader(DEAD_LETTER.deliveries, deliveryCount),
    );
    if (error !== '') headers.push(textHeader(DEAD_LETTER.error, error));
    if (!queue.settings.jobs && history !== '' && history !== withAttempt('', deliveryCount, error))
      headers.push(textHeader(DEAD_LETTER.history, history));
    return { key, value, headers };
  }
}
