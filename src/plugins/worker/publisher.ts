/** Publishes a plugin's messages in order, with one request for those of the same turn, or prepares them for a transaction. */
import { type BatcherResponse, batcherAddress, type Intercepted } from '../../../actors/batcher/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import {
  checkMembers,
  checkMessage,
  type OutgoingMessage,
  recordHeaders,
  refuseDeduplication,
  type Sent,
} from '../../client/message.ts';
import { admit } from '../../delivery/admission.ts';
import type { PartitionId, PartitionIndex } from '../../model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../model/message.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import { checkName, type Topic } from '../../model/topic.ts';
import type { Broker } from '../broker.ts';
import { expect } from './definition.ts';
import type { TimedContent } from './records.ts';

const VALIDATED_MESSAGES_MAX = 5_000;

export interface Draft extends TimedContent {
  readonly topic: string;
  readonly partition?: PartitionIndex;
}

/** A message that its topic will accept. */
export interface Output extends TimedContent {
  readonly target: Topic;
  readonly partition: PartitionIndex;
  readonly log: PartitionId;
}

interface Pending {
  readonly drafts: Draft[];
  readonly published: Promise<BatcherResponse>;
}

const copyOf = (payload: OutgoingMessage['value']): Buffer | null =>
  payload === undefined || payload === null ? null : Buffer.from(payload);

/** Copies the key and the value, because the plugin may reuse its buffers before they are sent. */
export function draftOf(message: OutgoingMessage, now: number): Draft {
  const invalid = checkMessage(message) ?? checkMembers(message);
  if (invalid !== null) throw invalid;
  refuseDeduplication(message, "a plugin's message");
  const { topic, key, value, headers, partition, timestamp = now } = message;
  expect(checkName('topic', topic).ok, 'topic', topic, 'a topic name');
  expect(partition === undefined || Number.isInteger(partition), 'partition', partition, 'a whole number');
  const content = { topic, key: copyOf(key), value: copyOf(value), headers: recordHeaders(headers), timestamp };
  return partition === undefined ? content : { ...content, partition: partition as PartitionIndex };
}

export class Publisher {
  readonly #broker: Broker;
  readonly #now: () => number;
  /** By topic name. Messages collect here while their topic is being looked up. */
  readonly #pending = new Map<string, Pending>();
  #schemasVersion = 0;
  #turns = 0;

  constructor(broker: Broker, now: () => number) {
    this.#broker = broker;
    this.#now = now;
  }

  async publish(message: OutgoingMessage): Promise<Sent> {
    const draft = draftOf(message, this.#now());
    const { topic, timestamp } = draft;
    const { drafts, published } = this.#pending.get(topic) ?? this.#open(topic);
    const count = drafts.push(draft);
    const outcome = (await published).outcomes[count - 1] as Exclude<PublishOutcome, { handle: string }>;
    if ('fault' in outcome) throw CallboardError.from(outcome.fault);
    return { topic, partition: outcome.partition, offset: outcome.offset, timestamp };
  }

  /** Chooses the partitions. @throws CallboardError if a topic or its schema refuses a message. */
  async prepare(drafts: readonly Draft[]): Promise<Output[]> {
    if (drafts.length === 0) return [];
    const topics = new Map<string, Topic>();
    for (const { topic } of drafts) if (!topics.has(topic)) topics.set(topic, await this.#broker.topic(topic));
    const [now, spread] = [this.#now(), this.#turns++];
    const messages: NewMessage[] = [];
    const outputs = drafts.map((draft): Output => {
      const target = topics.get(draft.topic) as Topic;
      const message = { ...draft, topic: target.id };
      const admitted = admit(message, target, now, spread);
      if ('code' in admitted) throw CallboardError.from(admitted);
      messages.push(message);
      return { ...draft, target, partition: admitted.partition, log: admitted.log };
    });
    await this.#validate(messages);
    return outputs;
  }

  async #validate(messages: readonly NewMessage[]): Promise<void> {
    const broker = this.#broker;
    this.#schemasVersion = (await broker.readDocuments(SCHEMAS_NAMESPACE, this.#schemasVersion, 0, true)).version;
    if (this.#schemasVersion === 0) return;
    for (let from = 0; from < messages.length; from += VALIDATED_MESSAGES_MAX) {
      const { results }: Intercepted = await broker.ask(batcherAddress(broker.node, 0), {
        type: 'publish',
        messages: messages.slice(from, from + VALIDATED_MESSAGES_MAX),
        fromPlugin: true,
        interceptOnly: true,
      });
      for (const result of results) if (!result.ok) throw CallboardError.from(result.fault);
    }
  }

  #open(name: string): Pending {
    const drafts: Draft[] = [];
    const send = async (): Promise<BatcherResponse> => {
      const { id } = await this.#broker.topic(name).finally(() => this.#pending.delete(name));
      const messages = drafts.map((draft) => ({ ...draft, topic: id }));
      return this.#broker.ask(batcherAddress(this.#broker.node, 0), { type: 'publish', messages, fromPlugin: true });
    };
    const pending = { drafts, published: send() };
    this.#pending.set(name, pending);
    return pending;
  }
}
