/** Builds dead letters, creates their topics, and hands them to the mover. */

import { denyIndirect, moveRights } from '../../src/access/indirect.ts';
import type { Queue } from '../../src/delivery/queue.ts';
import type { Principal, Security } from '../../src/model/access.ts';
import { deadLetterRetention, originHeaders } from '../../src/model/derived-topics.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, KIB } from '../../src/model/limits.ts';
import type { MessageContent, StoredMessage } from '../../src/model/message.ts';
import { writeRefusal } from '../../src/model/mirror/link.ts';
import { definitionOf, type QueueDefinition } from '../../src/model/named-queue.ts';
import { DEAD_LETTER, PROPERTY, textHeader } from '../../src/model/properties.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { Mover } from '../delivery/mover.ts';
import { noteRefusal } from '../delivery/refusals.ts';
import type { DeadLetter, QueueExtension } from './extension.ts';

/** Room for the history headers. */
const HISTORY_BYTES = 8 * KIB;
const CREATE_RETRY_MS = 1_000;
/** An expiry would hide the dead letter from the queues of its topic. */
const REPLACED_HEADERS: ReadonlySet<string> = new Set([...Object.values(DEAD_LETTER), PROPERTY.expiresAt]);

/** Why a queue's latest dead letter was refused. */
interface Refusal {
  readonly message: string;
  /** The dead letter's source, if it was the creation of the dead-letter topic that failed. */
  readonly uncreatedFor?: Source;
}
type Source = Pick<StoredMessage, 'topic'>;

export class DeadLetterWriter {
  readonly #client: BrokerClient;
  readonly #security: Security;
  readonly #mover: Mover;
  readonly #extensions: ReadonlyMap<string, QueueExtension>;
  /** The recent attempts to create a topic, by topic and user, each with its refusal if it has one. */
  readonly #creating = new Map<string, Fault | null>();
  /** A named queue's definition is deleted before its parts. */
  readonly #definitions = new WeakMap<Queue, QueueDefinition>();
  readonly #refusals = new WeakMap<Queue, Refusal>();

  constructor(client: BrokerClient, security: Security, mover: Mover, extensions: ReadonlyMap<string, QueueExtension>) {
    this.#client = client;
    this.#security = security;
    this.#mover = mover;
    this.#extensions = extensions;
  }

  /** `later`: try again shortly. `refused`: a right is missing, or the topic cannot be created or take the message. */
  write(queue: Queue, letter: DeadLetter): 'moved' | 'discarded' | 'later' | 'refused' {
    const name = queue.settings.deadLetterTopic;
    if (name === '') return 'discarded';
    const extension = this.#extensions.get(queue.extension ?? '');
    const denied = extension?.denyDeadLetter
      ? extension.denyDeadLetter(queue, letter.message)
      : this.#deny(queue, letter.message);
    if (denied !== null) return denied.code === 'UNAVAILABLE' ? 'later' : this.#refuse(queue, denied);
    const topic = this.#client.topics.get(name);
    if (topic === undefined) {
      const source = { topic: letter.message.topic };
      const failure = this.#create(queue, source);
      return failure === null ? 'later' : this.#refuse(queue, failure, source);
    }
    const content = extension?.deadLetter ? extension.deadLetter(queue, letter) : this.#withHistory(queue, letter);
    if (content === null) return 'discarded';
    const reference = content.value === letter.message.value ? { valueFrom: letter.message } : {};
    const message = { topic: topic.id, ...content, ...reference };
    // An extension may have chosen another topic.
    const mirrored = writeRefusal(this.#client.topics.get(message.topic) ?? topic);
    if (mirrored !== null) return this.#refuse(queue, mirrored);
    const refusal = this.#mover.move(message);
    if (refusal === null) return 'moved';
    if (refusal.retryable) return 'later';
    this.#client.context.log.warn(
      { queue: queue.ref.name, fault: refusal.code },
      `dead letter refused: ${refusal.message}`,
    );
    this.#refusals.set(queue, { message: refusal.message });
    return 'refused';
  }

  #refuse(queue: Queue, refusal: Fault, uncreatedFor?: Source): 'refused' {
    noteRefusal(this.#client.context, 'dead_letter', queue.ref.name, refusal);
    this.#refusals.set(queue, { message: refusal.message, ...(uncreatedFor && { uncreatedFor }) });
    return 'refused';
  }

  /** Why dead letters are parked, if any are. */
  parkedReason(queue: Queue): string | undefined {
    const refusal = this.#refusals.get(queue);
    if (refusal === undefined || queue.window.counts.parked === 0) return undefined;
    return [...queue.window.slots].some(({ state, reason }) => state === 'parked' && reason !== '')
      ? refusal.message
      : undefined;
  }

  /** Tries again to create the topic for which dead letters are parked, since a budget may have room by now. */
  retryCreation(queue: Queue): void {
    const source = this.#refusals.get(queue)?.uncreatedFor;
    if (source === undefined || this.#client.topics.get(queue.settings.deadLetterTopic) !== undefined) return;
    if (queue.extension !== undefined || this.#deny(queue, source) === null) this.#create(queue, source);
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

  #deny(queue: Queue, { topic }: Source): Fault | null {
    const source = this.#client.topics.get(topic)?.name;
    const rights = moveRights(this.#security, queue.ref.name, [source], queue.settings.deadLetterTopic);
    return denyIndirect(this.#security, this.runAsOf(queue), rights);
  }

  /** Creates a topic that accepts any message of the source's topic. It counts against the share of `user`. */
  ensureTarget(
    name: string,
    user: Principal | undefined,
    source: Source | null | undefined,
    then: (topic: Result<Topic>) => void,
  ): void {
    const { topics } = this.#client;
    const settings = source ? topics.get(source.topic)?.settings : undefined;
    const sourceMax = settings?.batchBytesMax ?? 0;
    const batchBytesMax = Math.min(BATCH_BYTES_MAX, Math.max(sourceMax, BATCH_BYTES_DEFAULT) + HISTORY_BYTES);
    topics.ensure(
      name,
      1,
      { batchBytesMax, cleanup: 'delete', ...deadLetterRetention(settings) },
      then,
      user && this.#security.allowance(user),
    );
  }

  /** Starts an attempt unless there is a recent one. Returns the fault of that one, if repeating it will not help. */
  #create(queue: Queue, source: Source): Fault | null {
    const name = queue.settings.deadLetterTopic;
    const runAs = this.runAsOf(queue);
    const key = JSON.stringify([name, runAs?.user]);
    if (!this.#creating.has(key)) {
      this.#creating.set(key, null);
      this.ensureTarget(name, runAs, source, (topic) => {
        if (!topic.ok) {
          const { code, retryable } = topic.fault;
          const message = `failed to create the dead-letter topic ${name}: ${topic.fault.message}`;
          if (retryable) this.#client.context.log.warn({ queue: queue.ref.name, fault: code }, `${message}; retrying`);
          else this.#creating.set(key, { ...topic.fault, message });
        }
        this.#client.after(CREATE_RETRY_MS, () => this.#creating.delete(key));
      });
    }
    return this.#creating.get(key) ?? null;
  }

  #withHistory(queue: Queue, { message, reason, error, deliveryCount }: DeadLetter): MessageContent {
    const { key, value, headers, partition, offset } = message;
    const topic = this.#client.topics.get(message.topic)?.name ?? '';
    const history = [
      textHeader(DEAD_LETTER.queue, queue.ref.name),
      ...originHeaders(queue.ref.name, { topic, partition, offset, headers }).map((header) => textHeader(...header)),
      textHeader(DEAD_LETTER.reason, reason),
      textHeader(DEAD_LETTER.deliveries, deliveryCount),
      ...(error === '' ? [] : [textHeader(DEAD_LETTER.error, error)]),
    ];
    return { key, value, headers: [...headers.filter((header) => !REPLACED_HEADERS.has(header.key)), ...history] };
  }
}
