/** Adds each committed record to the queues that it reaches. One object serves all records, one at a time. */
import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { producerOf, type StoredMessage } from '../../../src/model/message.ts';
import { brokerProducerId } from '../../../src/model/topics/broker-producer.ts';
import { keepsDeadLetters } from '../../../src/protocols/amqp/arguments.ts';
import { skipsQueue } from '../../../src/protocols/amqp/deaths.ts';
import { delayOf } from '../../../src/protocols/amqp/delays.ts';
import { HEADER } from '../../../src/protocols/amqp/properties.ts';
import { shortText } from '../../../src/protocols/amqp/wire.ts';
import { headerBytes, headerText } from '../../../src/records/properties.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import { type BacklogKind, delayBacklogOf } from './congestion.ts';
import { enqueueOptionsOf } from './destinations.ts';
import { Primary } from './primary.ts';
import { denySource, type Link, linkOf } from './rights.ts';
import type { Role } from './role.ts';
import { exchangeOf, routingKeysOf, type Source } from './sources.ts';
import { ExchangeTraffic } from './traffic.ts';
import { type AmqpQueue, type Destinations, isLocal, type LocalQueue, NO_LINKS } from './virtual-host.ts';

export type Add = (queue: QueueHandle, options?: EnqueueOptions) => boolean;
export type Elsewhere = 'accepted' | 'rejected' | undefined;

const SCHEDULER_PRODUCERS: readonly number[] = SCHEDULERS.map(brokerProducerId);

/**
 * The queues that a transaction has fixed for the message. They count only in the topic of a virtual host, whose
 * writers can reach every queue anyway.
 */
export function fixedQueuesOf({ exchange }: Source, { headers }: StoredMessage): string[] | undefined {
  const json = exchange === null ? headerText(headers, HEADER.queues) : undefined;
  if (json === undefined) return undefined;
  try {
    return (JSON.parse(json) as unknown[]).map(String);
  } catch {
    // Another protocol's producer has written the header.
    return undefined;
  }
}

export class Routing implements Destinations {
  waitsAt: ReadonlySet<Link> | undefined;
  readonly #role: Role;
  /** Only the primary holds messages back. */
  readonly #primary: Primary | null;
  readonly #grown = new Set<LocalQueue>();
  /** The record being routed. */
  #message: StoredMessage | null = null;
  #tag = 0;
  #add: Add = () => true;
  #keeper: AmqpQueue | undefined;
  #isRouted = false;
  #stamp = 0;
  #copies = 0;
  #elsewhere: Elsewhere;

  constructor(role: Role) {
    this.#role = role;
    this.#primary = role instanceof Primary ? role : null;
  }

  route(message: StoredMessage, tag: number, source: Source, add: Add): Elsewhere {
    const exchange = exchangeOf(source, message);
    const fixed = fixedQueuesOf(source, message);
    this.#message = message;
    this.#tag = tag;
    this.#add = add;
    this.#keeper = this.#keeperOf(message, source, exchange);
    this.#isRouted = false;
    this.#stamp++;
    this.#copies = 0;
    this.#elsewhere = undefined;
    this.waitsAt = this.#role.withheld.links;
    if (fixed === undefined)
      this.#role.vhost.route(exchange, routingKeysOf(source, message), message.headers, this, this.#startOf(source));
    else for (const name of fixed) this.queue(name, NO_LINKS);
    if (!this.#isRouted && this.#keeper !== undefined) this.#keep(this.#keeper, '');
    if (!this.#isRouted) this.#primary?.undelivered(message);
    if (this.#primary !== null) this.#count(exchange);
    this.#message = null;
    return this.#elsewhere;
  }

  /** The records of a mapped topic wait while the user who has mapped it may not publish to the exchange. */
  #startOf(source: Source): readonly Link[] {
    const isRefused = denySource(this.#role.environment.security, source, 'publish') !== null;
    if (source.exchange === null || (!isRefused && this.waitsAt === undefined)) return NO_LINKS;
    const link = linkOf('mapping', source.topicName, source.exchange);
    return isRefused || this.waitsAt?.has(link) ? [link] : NO_LINKS;
  }

  #count(name: string): void {
    const exchange = this.#role.vhost.exchanges.get(name);
    if (exchange === undefined) return;
    exchange.traffic ??= new ExchangeTraffic(this.#role.environment.host.context.monotonic());
    exchange.traffic.totals.in++;
    exchange.traffic.totals.out += this.#copies;
  }

  /** Call after a turn's records. */
  finish(): void {
    if (this.#grown.size === 0) return;
    for (const { handle, definition, isStream, consumers } of this.#grown) {
      if (isStream) for (const consumer of consumers) consumer.wake();
      else this.#role.congestion.grown(handle, definition.name, 'queue');
    }
    this.#grown.clear();
  }

  queue(name: string, via: readonly Link[]): void {
    const role = this.#role;
    const message = this.#message as StoredMessage;
    const queue = role.vhost.queues.get(name);
    if (
      queue === undefined ||
      queue.routingStamp === this.#stamp ||
      skipsQueue(message, name, role.environment.host.topics)
    )
      return;
    queue.routingStamp = this.#stamp;
    this.#copies++;
    this.#isRouted = true;
    if (!isLocal(queue)) {
      if (this.#elsewhere !== 'rejected') this.#elsewhere = role.routedElsewhere(queue, message);
    } else if (via.length > 0)
      this.#addWaiting(role.withheld.queueFor(['queue', name, via], queue.handle.runAs), name, 'withheld');
    else if (this.#keeper !== undefined && this.#mustWait(this.#keeper, queue)) this.#keep(this.#keeper, name);
    else if (this.#add(queue.handle, enqueueOptionsOf(queue, message, this.#tag, role.environment.host.context))) {
      queue.traffic.published++;
      this.#grown.add(queue);
    } else this.#primary?.refused(message);
  }

  /** Earlier releases did not negate the delay of the messages that they gave to the scheduler. */
  delayed(exchange: string, runAs: Principal | undefined, via: readonly Link[]): boolean {
    const message = this.#message as StoredMessage;
    if (delayOf(message.headers) === 0 || SCHEDULER_PRODUCERS.includes(producerOf(message) ?? -1)) return false;
    this.#isRouted = true;
    this.#elsewhere ??= 'accepted';
    if (this.#primary === null) return true;
    const { held, withheld } = this.#primary;
    const handle =
      via.length === 0
        ? held.queueFor(['delay', exchange, runAs?.user ?? ''], runAs)
        : withheld.queueFor(['exchange', exchange, via], runAs);
    this.#addWaiting(handle, delayBacklogOf(exchange), via.length === 0 ? 'delayed' : 'withheld');
    return true;
  }

  /**
   * The queue that has dead-lettered the message, if it asks for at-least-once delivery. A policy may have changed its exchange
   * since, which is accepted where the topic's writers can reach every queue anyway.
   */
  #keeperOf({ headers }: StoredMessage, source: Source, exchange: string): AmqpQueue | undefined {
    const name = this.#primary === null ? undefined : shortText(headerBytes(headers, HEADER.keptBy));
    const queue = name === undefined ? undefined : this.#role.vhost.queues.get(name);
    return queue &&
      keepsDeadLetters(queue.args) &&
      (source.exchange === null || queue.args['x-dead-letter-exchange'] === exchange)
      ? queue
      : undefined;
  }

  /** A dead letter also waits behind the earlier ones for the same queue. */
  #mustWait(keeper: AmqpQueue, { handle, definition }: LocalQueue): boolean {
    if (handle.refuses(this.#message?.value?.length ?? 0)) return true;
    return (this.#primary as Primary).held.has(['dead', keeper.definition.name, definition.name]);
  }

  #keep(keeper: AmqpQueue, target: string): void {
    const { name } = keeper.definition;
    const runAs = this.#role.vhost.deadLetterUserOf(keeper);
    this.#addWaiting((this.#primary as Primary).held.queueFor(['dead', name, target], runAs), name, 'queue');
  }

  /** @param backlog the queue whose publishers are blocked if too many messages wait. */
  #addWaiting(handle: QueueHandle, backlog: string, kind: BacklogKind): void {
    this.#add(handle, { tag: this.#tag, ttlMs: Number.POSITIVE_INFINITY });
    this.#role.congestion.grown(handle, backlog, kind);
  }
}
