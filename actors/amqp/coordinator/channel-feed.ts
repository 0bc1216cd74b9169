/** The coordinator's side of a channel: its consumers, their prefetch limits and their leases. */

import { assert } from '../../../src/base/assert.ts';
import { denyIndirect } from '../../../src/core/access/indirect.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import { contentBytes } from '../../../src/model/message.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { consumerArguments } from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError, type Reason, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { tableOf, withExpiration, withTable } from '../../../src/protocols/amqp/properties.ts';
import { integerField } from '../../../src/protocols/amqp/table.ts';
import { EMPTY } from '../../../src/protocols/amqp/wire.ts';
import {
  type Answer,
  type ChannelId,
  type ConsumeCommand,
  type DeliveryOrigin,
  type GetCommand,
  type Outgoing,
  type PrefetchCommand,
  REPLY_TO,
  type SettledRange,
} from '../contract.ts';
import { UnackedCounts } from '../unacked.ts';
import type { Client } from './client.ts';
import { topicRight } from './rights.ts';
import { ChannelCredit, Claim } from './shared-credit.ts';
import { exchangeOf, routingKeyOf, type Source } from './sources.ts';
import { StreamCursor } from './stream-cursor.ts';
import type { LocalQueue, QueueConsumer } from './virtual-host.ts';

interface Subscription extends Consumer, QueueConsumer {
  readonly command: ConsumeCommand;
  readonly queue: LocalQueue;
  readonly sharedCredit: Claim;
  cursor: StreamCursor | null;
  cancelled(): void;
}

/** What restores a channel after a planned move. */
export type ChannelNote =
  | ConsumeCommand
  | PrefetchCommand
  | {
      readonly op: 'held';
      readonly channel: ChannelId;
      readonly byQueue: readonly (readonly [queue: number, count: number])[];
      readonly byConsumer: readonly (readonly [consumer: number, count: number])[];
    };

const UNLIMITED = Number.POSITIVE_INFINITY;
const CONSUMERS_PER_QUEUE_MAX = 10_000;
const CONSUMER_BYTES = 1_900;
/** What a delivery's frames add to its content, roughly. */
const FRAMING_BYTES = 100;

function outgoingOf({ isStream, args }: LocalQueue, source: Source, delivery: Delivery): Outgoing {
  const { position, redelivered, deliveryCount } = delivery;
  let headers = withExpiration(delivery.headers, delivery.timestamp);
  if (isStream) headers = withTable(headers, tableOf(headers).set('x-stream-offset', integerField(position)));
  else if (deliveryCount > 1 && args['x-queue-type'] === 'quorum')
    headers = withTable(headers, tableOf(headers).set('x-delivery-count', integerField(deliveryCount - 1)));
  return [
    position,
    redelivered,
    exchangeOf(source, delivery),
    routingKeyOf(source, delivery),
    headers,
    delivery.value ?? EMPTY,
  ];
}

export class ChannelFeed {
  readonly #client: Client;
  readonly #id: ChannelId;
  readonly #owner: string;
  readonly credit: ChannelCredit;
  readonly #subscriptions = new Map<number, Subscription>();
  /** The number of unacked messages, by queue id. */
  readonly #leased = new UnackedCounts();
  /** By consumer, including the deliveries of earlier sessions. */
  readonly #unacked = new UnackedCounts();
  #abortGet: (() => void) | null = null;

  constructor(client: Client, id: ChannelId) {
    this.#client = client;
    this.#id = id;
    this.#owner = `${client.connection}/${id}`;
    this.credit = new ChannelCredit(() => client.push({ type: 'amqpStarved', origin: this.#originOf(0, 0) }));
  }

  *handOver(): Generator<ChannelNote> {
    const channel = this.#id;
    yield { op: 'held', channel, byQueue: this.#leased.list(), byConsumer: this.#unacked.list() };
    yield { op: 'prefetch', channel, ...this.credit.prefetch };
    for (const { command, cursor } of this.#subscriptions.values())
      yield { ...command, resumeAt: cursor?.position ?? null };
  }

  takeOver({ byQueue, byConsumer }: ChannelNote & { op: 'held' }): void {
    for (const [queue, count] of byQueue) this.#leased.add(queue, count);
    for (const [consumer, count] of byConsumer) this.addCredit(consumer, -count);
  }

  /** @param count settled deliveries; negative for those that the client holds from another coordinator. */
  addCredit(consumer: number, count: number): void {
    this.#unacked.add(consumer, -count);
    this.credit.settled(count);
    const subscription = this.#subscriptions.get(consumer);
    if (subscription === undefined) return;
    subscription.credit.messages += count;
    subscription.wake();
  }

  consume(command: ConsumeCommand): Answer {
    assert(!this.#subscriptions.has(command.consumer), 'a consumer is registered twice');
    const client = this.#client;
    const { host } = client.environment;
    const { noAck, exclusive, queue: name } = command.method;
    const queue = this.#admit(command);
    const subject = client.vhost.describe('queue', name);
    const args = consumerArguments(command.method.args, subject, queue.isStream, host.context.now());
    const origin = this.#originOf(command.consumer, queue.handle.id);
    const wake = (): void => (subscription.cursor ?? queue.handle).wake();
    const claim = new Claim(client.window, noAck ? null : this.credit, wake);
    const prefetch = noAck ? UNLIMITED : command.prefetch || UNLIMITED;
    const subscription: Subscription = {
      command,
      queue,
      exclusive,
      tag: command.method.consumerTag,
      cursor: null,
      owner: this.#owner,
      holder: this.#client.origin,
      priority: args['x-priority'] ?? 0,
      credit: { messages: prefetch - this.#unacked.of(command.consumer), bytes: UNLIMITED },
      sharedCredit: claim,
      wake,
      deliver: (deliveries) => {
        this.#deliver(origin, queue, deliveries, noAck);
        if (!noAck) this.#unacked.add(command.consumer, deliveries.length);
        claim.served(deliveries.length);
      },
      passOn: (message, source) => command.forReplies && claim.bytes > 0 && this.#passOn(origin, message, source),
      drained: () => {
        this.#noteWaiting(queue);
        claim.idle(false);
      },
      starved: () => {
        this.#noteWaiting(queue);
        const hasMessages = subscription.cursor?.isBehind ?? queue.handle.ready > 0;
        claim.idle(hasMessages && subscription.credit.messages > 0 && this.#subscriptions.has(command.consumer));
      },
      cancelled: () => this.#revoke(origin, null),
    };
    const ackTimeoutMs = args['x-consumer-timeout'] ?? queue.args['x-consumer-timeout'];
    this.#subscriptions.set(command.consumer, subscription);
    client.vhost.addConsumer(queue, subscription);
    host.charge(CONSUMER_BYTES + command.method.args.length);
    if (!queue.isStream) {
      queue.handle.subscribe(subscription);
      return { ackTimeoutMs, ...(!command.forReplies && { queueId: queue.handle.id }) };
    }
    subscription.cursor = new StreamCursor(host, queue.handle, subscription, args, command.resumeAt);
    subscription.wake();
    return { startsAt: subscription.cursor.position, ackTimeoutMs, queueId: queue.handle.id };
  }

  #noteWaiting({ traffic, isStream, handle }: LocalQueue): void {
    traffic.setWaiting(!isStream && handle.ready > 0, this.#client.environment.host.context);
  }

  #admit({
    method: { queue: name, exclusive, noAck, args },
    forReplies,
    prefetch,
    queueId,
  }: ConsumeCommand): LocalQueue {
    const client = this.#client;
    const subject = client.vhost.describe('queue', name);
    if (!forReplies) client.require('read', 'queue', name);
    else if (!client.vhost.queues.has(name)) {
      consumerArguments(args, subject, false, 0);
      client.createQueue({ name, durable: false, autoDelete: true, owner: client.connection, args: {} });
    }
    const queue = client.localQueue(name, queueId);
    const [other] = queue.consumers;
    if (other?.exclusive || (exclusive && (other !== undefined || queue.handle.settings.singleActiveConsumer)))
      throw new AmqpError('ACCESS_REFUSED', `${subject} in exclusive use`);
    if (queue.consumers.size >= CONSUMERS_PER_QUEUE_MAX)
      throw new AmqpError('PRECONDITION_FAILED', `${subject} has ${CONSUMERS_PER_QUEUE_MAX} consumers`);
    if (queue.isStream && noAck)
      throw new AmqpError('NOT_IMPLEMENTED', 'automatic acknowledgement not supported by stream queues');
    if (queue.isStream && prefetch === 0 && !this.credit.isLimited)
      throw new AmqpError('PRECONDITION_FAILED', `consumer prefetch count is not set for stream ${subject}`);
    return queue;
  }

  /** Returns the consumer's queue. The channel keeps its unacked messages. */
  cancel(consumer: number, autoDelete = true): LocalQueue | undefined {
    const subscription = this.#subscriptions.get(consumer);
    if (subscription === undefined) return undefined;
    const { vhost, environment } = this.#client;
    const { queue } = subscription;
    this.#subscriptions.delete(consumer);
    subscription.cursor?.close();
    subscription.sharedCredit.idle(false);
    queue.handle.unsubscribe(subscription);
    queue.consumers.delete(subscription);
    environment.host.charge(-CONSUMER_BYTES - subscription.command.method.args.length);
    vhost.touch(queue);
    if (autoDelete) vhost.deleteIfUnused(queue);
    return queue;
  }

  get({ queue: name, noAck, attempt }: GetCommand, respond: (answer: Answer) => void): void {
    assert(this.#abortGet === null, 'a channel runs one basic.get at a time');
    this.#client.require('read', 'queue', name);
    const queue = this.#client.localQueue(name);
    if (queue.isStream) throw new AmqpError('NOT_IMPLEMENTED', 'basic.get not supported by stream queues');
    const finish = (answer: Answer = {}): void => {
      this.#abortGet = null;
      queue.handle.unsubscribe(consumer);
      respond(answer);
    };
    const consumer: Consumer = {
      owner: this.#owner,
      holder: this.#client.origin,
      credit: { messages: 1, bytes: UNLIMITED },
      once: true,
      bypassesActive: true,
      deliver: (deliveries) => {
        const taken = this.#take(queue, deliveries, 'get', noAck);
        if (!Array.isArray(taken)) finish({ error: taken });
        else
          finish({
            ackTimeoutMs: queue.args['x-consumer-timeout'],
            got: {
              origin: this.#originOf(0, queue.handle.id),
              message: taken[0] as Outgoing,
              messageCount: queue.handle.ready,
            },
          });
      },
      drained: () => {
        if (attempt !== 'first') queue.traffic.gotEmpty++;
        finish();
      },
      cancelled: () => finish(),
    };
    this.#abortGet = finish;
    this.#client.vhost.touch(queue);
    queue.handle.subscribe(consumer);
  }

  settle({ origin, action, first, last }: SettledRange): void {
    const count = last - first + 1;
    const queue = this.#client.vhost.queuesById.get(origin.queue);
    // A range fails as a whole if retention has removed one of its messages.
    if (queue?.isStream === false && !queue.handle.settle({ first, last, action }, this.#owner).ok)
      for (let position = first; position <= last; position++) this.#settleOne(queue, position, action);
    this.#leased.add(origin.queue, -count);
    if (queue !== undefined && action === 'ack') queue.traffic.acked += count;
    if (origin.consumer !== 0) this.addCredit(origin.consumer, count);
  }

  get consumed(): LocalQueue[] {
    return [...this.#subscriptions.values()].map(({ queue }) => queue);
  }

  /** @param autoDelete false if the consumers are about to be registered again. */
  close(autoDelete: boolean): void {
    this.#abortGet?.();
    for (const consumer of this.#subscriptions.keys()) this.cancel(consumer, autoDelete);
    for (const [id] of this.#leased.list()) this.#client.environment.host.queue(id)?.release(this.#owner);
  }

  #deliver(origin: DeliveryOrigin, queue: LocalQueue, deliveries: readonly Delivery[], noAck: boolean): void {
    const client = this.#client;
    const charged = deliveries.reduce((sum, delivery) => sum + contentBytes(delivery), 0);
    const framing = FRAMING_BYTES * deliveries.length;
    const taken = this.#take(queue, deliveries, 'consume', noAck);
    client.window.bytes -= framing;
    client.push({
      type: 'amqpDeliveries',
      origin,
      messages: Array.isArray(taken) ? taken : [],
      cost: charged + framing,
    });
    if (!Array.isArray(taken)) this.#revoke(origin, taken);
  }

  #passOn(origin: DeliveryOrigin, message: Outgoing, source: Source): boolean {
    const client = this.#client;
    const cost = FRAMING_BYTES + contentBytes({ key: null, value: message[5], headers: message[4] });
    if (denyIndirect(client.environment.security, client.principal, [topicRight('read', source)]) !== null)
      return false;
    client.window.bytes -= cost;
    client.push({ type: 'amqpDeliveries', origin, messages: [message], cost });
    return true;
  }

  /** Rights are checked for each delivery. Without them, the messages go back to the queue. */
  #take(
    queue: LocalQueue,
    deliveries: readonly Delivery[],
    by: 'consume' | 'get',
    noAck: boolean,
  ): Outgoing[] | Reason {
    const { name } = queue.definition;
    try {
      if (!name.startsWith(REPLY_TO)) this.#client.require('read', 'queue', name);
      const messages = deliveries.map((delivery, index) => {
        const source = this.#client.environment.sources.get(delivery.tag);
        if (index === 0 || delivery.tag !== deliveries[index - 1]?.tag) this.#client.requireTopic('read', source);
        return outgoingOf(queue, source, delivery);
      });
      if (noAck) for (const { position } of deliveries) this.#settleOne(queue, position, 'ack');
      else this.#leased.add(queue.handle.id, deliveries.length);
      queue.traffic.delivered(deliveries, by, noAck);
      this.#countUses(queue, deliveries);
      return messages;
    } catch (error) {
      for (const { position } of deliveries) this.#settleOne(queue, position, 'release');
      return reasonOf(error);
    }
  }

  /** A queue that ends with its consumers often has a generated name, which is not worth recording. */
  #countUses({ definition, handle }: LocalQueue, deliveries: readonly Delivery[]): void {
    const { environment, principal } = this.#client;
    const { activity } = environment.host.init.requests;
    const via = definition.autoDelete || definition.owner ? '' : handle.ref.name;
    for (const { topic, value } of deliveries)
      activity?.consumed(principal.user, 'amqp', topic, via, 1, value?.length ?? 0);
  }

  #settleOne({ handle }: LocalQueue, position: number, action: SettledRange['action']): void {
    handle.settle({ first: position, last: position, action }, this.#owner);
  }

  #revoke(origin: DeliveryOrigin, error: Reason | null): void {
    this.cancel(origin.consumer);
    this.#client.push({ type: 'amqpCancelled', origin, error });
  }

  #originOf(consumer: number, queue: number): DeliveryOrigin {
    const { epoch, environment } = this.#client;
    return { log: environment.host.log, epoch, channel: this.#id, consumer, queue };
  }
}
