/**
 * Collects single messages from a shard's connections into batches. Kind `batcher`, keyed by shard, started on demand.
 * Lives on: every shard. View: the messages that are not committed yet.
 */

import type { Actor, Address, Context, Message } from '../runtime/actor.ts';
import { admit } from '../src/delivery/admission.ts';
import type { Crc32c } from '../src/model/crc.ts';
import { fault, ok, type Result } from '../src/model/faults.ts';
import type { PartitionId } from '../src/model/ids.ts';
import { MIB } from '../src/model/limits.ts';
import { contentBytes, type NewMessage, type PublishOutcome } from '../src/model/message.ts';
import type { ShardMetadata } from '../src/model/metadata/shared-metadata.ts';
import type { BatcherRequest, BatcherResponse, Intercepted } from './batcher/contract.ts';
import { publishDelayed } from './batcher/delayed.ts';
import { PartitionProducer, type Publication } from './batcher/partition-producer.ts';
import { BrokerClient } from './delivery/broker-client.ts';
import { MessageInterceptor } from './plugins/message-interceptor.ts';
import type { WithPlugins } from './plugins/shard-plugins.ts';
import { gather } from './requests/request-context.ts';

export interface BatcherInit extends WithPlugins {
  readonly crc32c: Crc32c;
  readonly metadata?: ShardMetadata;
}

/** Requests are refused while this much is pending. Each message also counts its heap objects. */
const PENDING_BYTES_MAX = 48 * MIB;
const MESSAGE_BYTES = 500;
/** How long a message is retried; enough for a failover. */
const TIMEOUT_MS = 20_000;

interface Waiting {
  readonly messages: readonly NewMessage[];
  readonly interceptor: MessageInterceptor | undefined;
  /** Receives each message after interception. */
  readonly proceed: (index: number, result: Result<NewMessage>, now: number) => void;
  lookedUp: boolean;
}

export function makeBatcher(context: Context, _key: string, init: unknown): Actor {
  return new Batcher(context, init as BatcherInit);
}

class Batcher implements Actor {
  readonly #client: BrokerClient;
  readonly #crc32c: Crc32c;
  readonly #producers = new Map<PartitionId, PartitionProducer>();
  readonly #unflushed = new Set<PartitionProducer>();
  /** Requests wait here, in order, while a topic is looked up. */
  readonly #waiting: Waiting[] = [];
  readonly #interceptors: Record<'clients' | 'plugins', MessageInterceptor> | undefined;
  #lookingUp = false;
  #pendingBytes = 0;
  #turns = 0;

  constructor(context: Context, init: BatcherInit) {
    this.#client = new BrokerClient(context, init);
    this.#crc32c = init.crc32c;
    const plugins = init.requests?.plugins;
    const tools = plugins && { plugins, tracker: this.#client.tracker, crc32c: init.crc32c, clock: context };
    this.#interceptors = tools && {
      clients: new MessageInterceptor(tools, false),
      plugins: new MessageInterceptor(tools, true),
    };
    this.#client.topics.start((deleted) => {
      for (const log of deleted ? this.#producers.keys() : [])
        if (this.#client.topics.ownerOf(log) === undefined) this.#producers.delete(log);
    });
  }

  receive(message: Message, from: Address): void {
    if (message.type === 'publish') this.#accept(message as BatcherRequest, from);
    else this.#client.receive(message);
  }

  afterTurn(): void {
    if (this.#client.topics.loaded && !this.#lookingUp && this.#waiting.length > 0) this.#admitWaiting();
    for (const producer of this.#unflushed) producer.flush();
    this.#unflushed.clear();
    this.#client.afterTurn();
  }

  inspect(): unknown {
    return { partitions: this.#producers.size, pendingBytes: this.#pendingBytes };
  }

  #accept({ request, messages, fromPlugin, interceptOnly }: BatcherRequest, from: Address): void {
    const { context } = this.#client;
    const interceptor = this.#interceptors?.[fromPlugin ? 'plugins' : 'clients'];
    if (interceptOnly) {
      const proceed = gather<Result<NewMessage>>(messages.length, (results) =>
        context.reply<Intercepted>(from, { type: 'intercepted', request, results }),
      );
      this.#waiting.push({ messages, interceptor, proceed, lookedUp: false });
      return;
    }
    const respond = (outcomes: readonly PublishOutcome[]): void =>
      context.reply(from, { type: 'published', request, outcomes } satisfies BatcherResponse);
    if (this.#pendingBytes >= PENDING_BYTES_MAX) {
      const refusal = { fault: fault('OVERLOADED', 'too many published messages are waiting to be committed') };
      respond(messages.map(() => refusal));
      return;
    }
    const bytes = messages.reduce((sum, message) => sum + MESSAGE_BYTES + contentBytes(message), 0);
    this.#pendingBytes += bytes;
    const settle = gather<PublishOutcome>(messages.length, (outcomes) => {
      this.#pendingBytes -= bytes;
      respond(outcomes);
    });
    const publication = { settle, deadline: context.monotonic() + TIMEOUT_MS };
    const proceed: Waiting['proceed'] = (index, result, now) =>
      result.ok ? this.#admit(publication, index, result.value, now) : settle(index, { fault: result.fault });
    this.#waiting.push({ messages, interceptor, proceed, lookedUp: false });
  }

  #admitWaiting(): void {
    const { topics, context } = this.#client;
    const now = context.now();
    let admitted = 0;
    this.#turns++;
    for (const publication of this.#waiting) {
      const unknown = publication.messages.find(({ topic }) => topics.get(topic) === undefined);
      if (unknown !== undefined && !publication.lookedUp) {
        publication.lookedUp = true;
        this.#lookingUp = true;
        topics.refresh(unknown.topic, () => {
          this.#lookingUp = false;
        });
        break;
      }
      for (const [index, message] of publication.messages.entries()) this.#intercept(publication, index, message, now);
      admitted++;
    }
    this.#waiting.splice(0, admitted);
    this.#interceptors?.clients.flush();
    this.#interceptors?.plugins.flush();
  }

  #intercept({ interceptor, proceed }: Waiting, index: number, message: NewMessage, now: number): void {
    const topic = interceptor?.active ? this.#client.topics.get(message.topic) : undefined;
    if (topic !== undefined && interceptor?.applies(topic.id, topic.name))
      interceptor.add(message, topic.name, (result) => proceed(index, result, now));
    else proceed(index, ok(message), now);
  }

  #admit(publication: Publication, index: number, message: NewMessage, now: number): void {
    const admitted = admit(message, this.#client.topics.get(message.topic), now, this.#turns);
    if ('code' in admitted) publication.settle(index, { fault: admitted });
    else if (message.deliverAt !== undefined) {
      const delayed = { ...message, ...admitted, deliverAt: message.deliverAt };
      publishDelayed(this.#client, this.#crc32c, delayed, publication.deadline, (outcome) =>
        publication.settle(index, outcome),
      );
    } else {
      const { log, partition, timestamp, size } = admitted;
      const producer = this.#producers.get(log) ?? new PartitionProducer(this.#client, this.#crc32c, log, partition);
      this.#producers.set(log, producer);
      producer.add({ publication, index, message, timestamp, size });
      this.#unflushed.add(producer);
    }
  }
}
