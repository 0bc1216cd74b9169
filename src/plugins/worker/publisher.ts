/** Publishes a plugin's messages in order, with one request for those of the same turn. */
import { type BatcherResponse, batcherAddress } from '../../../actors/batcher/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import { checkMessage, type OutgoingMessage, recordHeaders, type Sent } from '../../client/message.ts';
import type { PartitionIndex } from '../../model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../model/message.ts';
import { checkName } from '../../model/topic.ts';
import type { Broker } from '../broker.ts';
import { expect } from './definition.ts';
import { toBuffer } from './records.ts';

interface Pending {
  readonly messages: Omit<NewMessage, 'topic'>[];
  readonly published: Promise<BatcherResponse>;
}

export class Publisher {
  readonly #broker: Broker;
  /** By topic name. Messages collect here while their topic is being looked up. */
  readonly #pending = new Map<string, Pending>();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async publish(message: OutgoingMessage): Promise<Sent> {
    const invalid = checkMessage(message);
    if (invalid !== null) throw invalid;
    const { topic, key, value, headers, partition, timestamp = Date.now() } = message;
    expect(checkName('topic', topic).ok, 'topic', topic, 'a topic name');
    expect(partition === undefined || Number.isInteger(partition), 'partition', partition, 'a whole number');
    const { messages, published } = this.#pending.get(topic) ?? this.#open(topic);
    const content = { key: toBuffer(key), value: toBuffer(value), headers: recordHeaders(headers), timestamp };
    const count = messages.push(
      partition === undefined ? content : { ...content, partition: partition as PartitionIndex },
    );
    const outcome = (await published).outcomes[count - 1] as Exclude<PublishOutcome, { handle: string }>;
    if ('fault' in outcome) throw CallboardError.from(outcome.fault);
    return { topic, partition: outcome.partition, offset: outcome.offset, timestamp };
  }

  #open(name: string): Pending {
    const collected: Pending['messages'] = [];
    const send = async (): Promise<BatcherResponse> => {
      const { id } = await this.#broker.topic(name).finally(() => this.#pending.delete(name));
      const messages = collected.map((message) => ({ ...message, topic: id }));
      return this.#broker.ask(batcherAddress(this.#broker.node, 0), { type: 'publish', messages, fromPlugin: true });
    };
    const pending = { messages: collected, published: send() };
    this.#pending.set(name, pending);
    return pending;
  }
}
