/**
 * Collects single messages from a shard's connections into batches, which it gives to the shard's produce stage. Kind
 * `batcher`, keyed by shard, started on demand.
 * Lives on: every shard. View: the messages that are not committed yet.
 */

import type { Actor, Address, Context, Message } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { admit } from '../../src/core/delivery/admission.ts';
import type { RecordCache } from '../../src/core/delivery/record-cache.ts';
import type { Authorizer } from '../../src/model/access/access.ts';
import { BROKER_ORIGIN } from '../../src/model/components/plugins.ts';
import { fault, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { contentBytes, type NewMessage } from '../../src/model/message.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { SharedReads } from '../delivery/shared-reads.ts';
import { gather } from '../messaging/gather.ts';
import { MessageInterceptor } from '../plugins/message-interceptor.ts';
import type { WithServices } from '../requests/request-context.ts';
import type { BatcherRequest, BatcherResponse, Intercepted } from './contract.ts';
import { publishDelayed } from './delayed.ts';
import { PartitionProducer } from './partition-producer.ts';
import { Publication } from './publication.ts';

/** Requests are refused while this much is pending. Each message also counts its heap objects. */
const PENDING_BYTES_MAX = 48 * MIB;
const MESSAGE_BYTES = 500;
/** How long a message is retried; enough for a failover. */
const TIMEOUT_MS = 20_000;

interface BatcherInit extends WithServices {
  readonly recordCache: RecordCache;
}

export function makeBatcher(context: Context, _key: string, init: BatcherInit): Actor {
  return new Batcher(context, init);
}

class Batcher implements Actor {
  readonly #client: BrokerClient;
  readonly #crc32c: Crc32c;
  readonly #readers: SharedReads;
  readonly #producers = new Map<PartitionId, PartitionProducer>();
  readonly #unflushed = new Set<PartitionProducer>();
  /** Requests wait here, in order, until the end of the turn or of a topic lookup. */
  #waiting: Publication[] = [];
  readonly #interceptors: Record<'clients' | 'plugins', MessageInterceptor> | undefined;
  readonly #security: Authorizer;
  /** The version of the access rules, which is read once for each of the actor's messages instead of each record. */
  readonly #rules = { version: 0 };
  #lookingUp = false;
  #pendingBytes = 0;
  #turns = 0;

  constructor(context: Context, init: BatcherInit) {
    this.#readers = SharedReads.of(init.recordCache);
    this.#client = new BrokerClient(context, init);
    this.#crc32c = init.requests.crc32c;
    this.#security = init.requests.security;
    const plugins = init.requests.plugins;
    const tools = plugins && { plugins, context, crc32c: init.requests.crc32c };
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
    this.#rules.version = this.#security.version;
    if (message.type === 'publish') this.#accept(message as BatcherRequest, from);
    else this.#client.receive(message);
  }

  takeCall(message: Message, from: Address): boolean {
    this.receive(message, from);
    const mayGetMore = this.#waiting.length > ((message as BatcherRequest).isGathered ? 1 : 0);
    if (mayGetMore || this.#unflushed.size > 0) return true;
    this.afterTurn();
    return false;
  }

  afterTurn(): void {
    if (this.#client.topics.loaded && !this.#lookingUp && this.#waiting.length > 0) this.#admitWaiting();
    if (this.#unflushed.size > 0) {
      for (const producer of this.#unflushed) producer.flush();
      this.#unflushed.clear();
    }
    this.#client.afterTurn();
  }

  inspect(): unknown {
    return { partitions: this.#producers.size, pendingBytes: this.#pendingBytes };
  }

  #accept(request: BatcherRequest, from: Address): void {
    const { messages, interceptOnly } = request;
    const isRefused = !interceptOnly && this.#pendingBytes >= PENDING_BYTES_MAX;
    let bytes = 0;
    if (!interceptOnly) for (const message of messages) bytes += MESSAGE_BYTES + contentBytes(message);
    this.#pendingBytes += bytes;
    const publication = new Publication(request, from, bytes, this.#rules, this.#published);
    if (isRefused) {
      const refusal = { fault: fault('OVERLOADED', 'too many published messages are waiting to be committed') };
      for (const index of messages.keys()) publication.settle(index, refusal);
    } else if (messages.length > 0 || interceptOnly) this.#waiting.push(publication);
    if (messages.length === 0 && !interceptOnly) this.#published(publication);
  }

  readonly #published = ({ from, request: { request }, outcomes, bytes }: Publication): void => {
    this.#pendingBytes -= bytes;
    this.#client.context.callBack<BatcherResponse>(from, { type: 'published', request, outcomes });
  };

  #admitWaiting(): void {
    const { context } = this.#client;
    const now = context.now();
    const deadline = context.monotonic() + TIMEOUT_MS;
    const intercepts = this.#interceptors?.clients.active || this.#interceptors?.plugins.active;
    let admitted = 0;
    this.#turns++;
    for (const publication of this.#waiting) {
      if (!publication.isLookedUp && this.#lookUpTopic(publication)) break;
      publication.deadline = deadline;
      const { messages, interceptOnly } = publication.request;
      if (intercepts || interceptOnly) this.#intercept(publication, now);
      else
        for (let index = 0; index < messages.length; index++)
          this.#admit(publication, index, messages[index] as NewMessage, now);
      admitted++;
    }
    this.#waiting = this.#waiting.slice(admitted);
    this.#interceptors?.clients.flush();
    this.#interceptors?.plugins.flush();
  }

  /** Returns true if the publication must wait, because the batcher may not have heard of a new topic yet. */
  #lookUpTopic(publication: Publication): boolean {
    const { topics } = this.#client;
    for (const { topic } of publication.request.messages) {
      if (topics.get(topic) !== undefined) continue;
      publication.isLookedUp = true;
      this.#lookingUp = true;
      topics.refresh(topic, () => {
        this.#lookingUp = false;
      });
      return true;
    }
    return false;
  }

  #intercept(publication: Publication, now: number): void {
    const { context, topics } = this.#client;
    const { request, messages, fromPlugin, interceptOnly, origin = BROKER_ORIGIN } = publication.request;
    const interceptor = this.#interceptors?.[fromPlugin ? 'plugins' : 'clients'];
    const proceed = interceptOnly
      ? gather<Result<NewMessage>>(messages.length, (results) =>
          context.reply<Intercepted>(publication.from, { type: 'intercepted', request, results }),
        )
      : (index: number, result: Result<NewMessage>): void =>
          result.ok
            ? this.#admit(publication, index, result.value, now)
            : publication.settle(index, { fault: result.fault });
    for (const [index, message] of messages.entries()) {
      const topic = interceptor?.active ? topics.get(message.topic) : undefined;
      if (topic !== undefined && interceptor?.applies(topic.id, topic.name))
        interceptor.add(message, topic.name, message.origin ?? origin, (result) => {
          // The wait for the interceptor does not use up the time for the append.
          publication.deadline = context.monotonic() + TIMEOUT_MS;
          proceed(index, result);
        });
      else proceed(index, ok(message));
    }
  }

  #admit(publication: Publication, index: number, message: NewMessage, now: number): void {
    const topic = this.#client.topics.get(message.topic);
    const admitted = admit(message, topic, now, this.#turns);
    if ('code' in admitted) publication.settle(index, { fault: admitted });
    else if (message.deliverAt !== undefined)
      this.#delay(publication, index, { ...message, ...admitted, deliverAt: message.deliverAt });
    else {
      const { log, partition, timestamp, size } = admitted;
      let producer = this.#producers.get(log);
      if (producer === undefined) {
        const tools = { client: this.#client, crc32c: this.#crc32c, readers: this.#readers };
        producer = new PartitionProducer(tools, (topic as Topic).id, log, partition);
        this.#producers.set(log, producer);
      }
      if (producer.add({ publication, index, message, timestamp, size })) this.#unflushed.add(producer);
    }
  }

  #delay(publication: Publication, index: number, message: Parameters<typeof publishDelayed>[2]): void {
    if (publication.refuseIfDenied(index)) return;
    publishDelayed(this.#client, this.#crc32c, message, publication.deadline, (outcome) =>
      publication.settle(index, outcome),
    );
  }
}
