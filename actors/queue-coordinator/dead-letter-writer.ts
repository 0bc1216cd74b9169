/** Builds dead letters, creates their topics, and hands them to the mover. */

import { denyIndirect, moveRights } from '../../src/access/indirect.ts';
import type { Queue } from '../../src/delivery/queue.ts';
import type { Principal, Security } from '../../src/model/access.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, KIB } from '../../src/model/limits.ts';
import type { MessageContent, StoredMessage } from '../../src/model/message.ts';
import { definitionOf, type QueueDefinition } from '../../src/model/named-queue.ts';
import { DEAD_LETTER, headerText, PROPERTY, textHeader } from '../../src/model/properties.ts';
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

export class DeadLetterWriter {
  readonly #client: BrokerClient;
  readonly #security: Security;
  readonly #mover: Mover;
  readonly #extensions: ReadonlyMap<string, QueueExtension>;
  readonly #creating = new Set<string>();

  constructor(client: BrokerClient, security: Security, mover: Mover, extensions: ReadonlyMap<string, QueueExtension>) {
    this.#client = client;
    this.#security = security;
    this.#mover = mover;
    this.#extensions = extensions;
  }

  /** `later`: try again shortly. `refused`: a right is missing, or the topic's settings do not allow the message. */
  write(queue: Queue, letter: DeadLetter): 'moved' | 'discarded' | 'later' | 'refused' {
    const name = queue.settings.deadLetterTopic;
    if (name === '') return 'discarded';
    const extension = this.#extensions.get(queue.extension ?? '');
    const denied = extension?.denyDeadLetter
      ? extension.denyDeadLetter(queue, letter.message)
      : this.#deny(queue, letter.message);
    if (denied !== null) {
      noteRefusal(this.#client.context, 'dead_letter', queue.ref.name, denied);
      return 'refused';
    }
    const topic = this.#client.topics.get(name);
    if (topic === undefined) {
      this.#create(queue, letter.message);
      return 'later';
    }
    const content = extension?.deadLetter ? extension.deadLetter(queue, letter) : this.#withHistory(queue, letter);
    if (content === null) return 'discarded';
    const reference = content.value === letter.message.value ? { valueFrom: letter.message } : {};
    const refusal = this.#mover.move({ topic: topic.id, ...content, ...reference });
    if (refusal === null) return 'moved';
    if (refusal.retryable) return 'later';
    this.#client.context.log.warn(
      { queue: queue.ref.name, fault: refusal.code },
      `dead letter refused: ${refusal.message}`,
    );
    return 'refused';
  }

  /** The parts of a named queue have the user of its definition, whichever worker has declared them. */
  definitionOf({ ref, settings, extension }: Queue): QueueDefinition | undefined {
    const definition = definitionOf(this.#client.metadata.documents, ref.name);
    const isPart = extension === undefined && definition.kind !== 'unused';
    return isPart && definition.settings.deadLetterTopic === settings.deadLetterTopic ? definition : undefined;
  }

  runAsOf(queue: Queue): Principal | undefined {
    return (this.definitionOf(queue) ?? queue).runAs;
  }

  #deny(queue: Queue, { topic }: StoredMessage): Fault | null {
    const source = this.#client.topics.get(topic)?.name;
    const rights = moveRights(this.#security, queue.ref.name, [source], queue.settings.deadLetterTopic);
    return denyIndirect(this.#security, this.runAsOf(queue), rights);
  }

  /** Creates a topic that accepts any message of the source's topic. It counts against the share of `user`. */
  ensureTarget(
    name: string,
    user: Principal | undefined,
    source: Pick<StoredMessage, 'topic'> | null | undefined,
    then: (topic: Result<Topic>) => void,
  ): void {
    const { topics } = this.#client;
    const sourceMax = (source && topics.get(source.topic)?.settings.batchBytesMax) ?? 0;
    const batchBytesMax = Math.min(BATCH_BYTES_MAX, Math.max(sourceMax, BATCH_BYTES_DEFAULT) + HISTORY_BYTES);
    topics.ensure(name, 1, { batchBytesMax, cleanup: 'delete' }, then, user && this.#security.allowance(user));
  }

  #create(queue: Queue, source: StoredMessage): void {
    const name = queue.settings.deadLetterTopic;
    if (this.#creating.has(name)) return;
    this.#creating.add(name);
    this.ensureTarget(name, this.runAsOf(queue), source, (topic) => {
      if (!topic.ok)
        this.#client.context.log.warn(
          { topic: name, fault: topic.fault.code },
          'failed to create a dead-letter topic; retrying',
        );
      this.#client.after(CREATE_RETRY_MS, () => this.#creating.delete(name));
    });
  }

  #withHistory(queue: Queue, { message, reason, error, deliveryCount }: DeadLetter): MessageContent {
    const { key, value, headers } = message;
    const origin = (name: string, own: string | number) => textHeader(name, headerText(headers, name) ?? own);
    const history = [
      textHeader(DEAD_LETTER.queue, queue.ref.name),
      origin(DEAD_LETTER.topic, this.#client.topics.get(message.topic)?.name ?? ''),
      origin(DEAD_LETTER.partition, message.partition),
      origin(DEAD_LETTER.offset, message.offset),
      textHeader(DEAD_LETTER.reason, reason),
      textHeader(DEAD_LETTER.deliveries, deliveryCount),
      ...(error === '' ? [] : [textHeader(DEAD_LETTER.error, error)]),
    ];
    return { key, value, headers: [...headers.filter((header) => !REPLACED_HEADERS.has(header.key)), ...history] };
  }
}
