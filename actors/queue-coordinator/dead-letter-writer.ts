/** Builds dead letters, creates their topics, and hands them to the mover. */
import type { Queue } from '../../src/delivery/queue.ts';
import type { Result } from '../../src/model/faults.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, KIB } from '../../src/model/limits.ts';
import type { MessageContent, StoredMessage } from '../../src/model/message.ts';
import { DEAD_LETTER, headerText, PROPERTY, textHeader } from '../../src/model/properties.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { Mover } from '../delivery/mover.ts';
import type { DeadLetter, QueueExtension } from './extension.ts';

/** Room for the history headers. */
const HISTORY_BYTES = 8 * KIB;
const CREATE_RETRY_MS = 1_000;
/** An expiry would hide the dead letter from the queues of its topic. */
const REPLACED_HEADERS: ReadonlySet<string> = new Set([...Object.values(DEAD_LETTER), PROPERTY.expiresAt]);

export class DeadLetterWriter {
  readonly #client: BrokerClient;
  readonly #mover: Mover;
  readonly #extensions: ReadonlyMap<string, QueueExtension>;
  readonly #creating = new Set<string>();

  constructor(client: BrokerClient, mover: Mover, extensions: ReadonlyMap<string, QueueExtension>) {
    this.#client = client;
    this.#mover = mover;
    this.#extensions = extensions;
  }

  /** `later`: try again shortly. `refused`: the topic's settings do not allow the message. */
  write(queue: Queue, letter: DeadLetter): 'moved' | 'discarded' | 'later' | 'refused' {
    const name = queue.settings.deadLetterTopic;
    if (name === '') return 'discarded';
    const topic = this.#client.topics.get(name);
    if (topic === undefined) {
      this.#create(name, letter.message);
      return 'later';
    }
    const extension = this.#extensions.get(queue.extension ?? '');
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

  /** Creates a topic that accepts any message of the source's topic. */
  ensureTarget(
    name: string,
    source: Pick<StoredMessage, 'topic'> | null | undefined,
    then: (topic: Result<Topic>) => void,
  ): void {
    const { topics } = this.#client;
    const sourceMax = (source && topics.get(source.topic)?.settings.batchBytesMax) ?? 0;
    const batchBytesMax = Math.min(BATCH_BYTES_MAX, Math.max(sourceMax, BATCH_BYTES_DEFAULT) + HISTORY_BYTES);
    topics.ensure(name, 1, { batchBytesMax, cleanup: 'delete' }, then);
  }

  #create(name: string, source: StoredMessage): void {
    if (this.#creating.has(name)) return;
    this.#creating.add(name);
    this.ensureTarget(name, source, (topic) => {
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
