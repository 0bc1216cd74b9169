/**
 * Keeps the messages whose route passes a link (a binding, an alternate exchange or a topic's mapping) whose recorded user
 * lacks a right. They must not enter their queue, because its consumers could read them. So they wait in an internal queue
 * at the same coordinator, one for each destination and set of links, and move on once all of these links are allowed.
 *
 * - Later messages wait at a link as long as earlier ones do, and the internal queues of one destination are merged by
 *   their messages' timestamps. That keeps the order of a publisher's messages.
 * - A link that is removed stays refused, so removing it neither reveals nor discards a message.
 * - Only a purge, the deletion of the destination, or a limit at which the destination would drop them too, discards them.
 *
 * Release 0.6.0 ignores the internal queues, and so keeps their messages without delivering them.
 */

import { assert } from '../../../src/base/assert.ts';
import type { Review } from '../../../src/core/access/review.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import type { Delivery, QueueSettings } from '../../../src/model/queues/queue.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import type { Congestion } from './congestion.ts';
import { enqueueOptionsOf } from './destinations.ts';
import type { Environment } from './environment.ts';
import { isMappingLink, type Link } from './rights.ts';
import { exchangeOf, routingKeysOf } from './sources.ts';
import type { Change, LocalQueue, VirtualHost } from './virtual-host.ts';

/** In JSON, it follows {@link PREFIX} in the name of its queue. Part of the storage format. An exchange is a delayed one. */
type Route = readonly [type: 'queue' | 'exchange', destination: string, via: readonly Link[]];

/** The parts of a virtual host's primary or secondary that this needs. */
export interface Surroundings {
  readonly vhost: VirtualHost;
  readonly environment: Environment;
  readonly congestion: Congestion;
  /** Keeps the messages for delayed exchanges. */
  readonly held: {
    queueFor(purpose: readonly ['delay', exchange: string, user: string], runAs: Principal | undefined): QueueHandle;
    review(review: Review): void;
  } | null;
}

interface Holding {
  readonly route: Route;
  readonly handle: QueueHandle;
  readonly credit: Consumer['credit'];
  /** The first message, if it has been read and could not move yet. */
  head?: Place | undefined;
}

type Place = Pick<StoredMessage, 'timestamp' | 'offset'>;

const precedes = (one: Place, other: Place): boolean =>
  (one.timestamp - other.timestamp || one.offset - other.offset) < 0;

function grant({ credit, handle }: Holding, messages: number): void {
  Object.assign(credit, { messages, bytes: MIB });
  handle.wake();
}

const PREFIX = 'amq.withheld.';
const OWNER = 'withheld';
/** A ban can end without a change of the rules. */
const CHECK_MS = 500;
const MOVE_MESSAGES = 500;

/** The limits of a destination apply only if they would drop its messages too, without a dead letter or a refusal. */
function limitsOf(queue: LocalQueue | undefined): Partial<QueueSettings> {
  if (queue === undefined || queue.handle.settings.deadLetterTopic !== '') return {};
  const { messageTtlMs, lengthMax, lengthBytesMax, overflow } = queue.handle.settings;
  return { messageTtlMs, ...(overflow === 'drop-head' && { lengthMax, lengthBytesMax }) };
}

export class WithheldMessages {
  readonly #role: Surroundings;
  /** By the JSON of their route. */
  readonly #holdings = new Map<string, Holding>();
  /** The links at which messages wait. */
  #links = new Set<Link>();
  #isCheckDue = false;

  constructor(role: Surroundings) {
    this.#role = role;
  }

  /** Undefined while no message waits. */
  get links(): ReadonlySet<Link> | undefined {
    return this.#links.size === 0 ? undefined : this.#links;
  }

  loaded(): void {
    const { vhost, environment } = this.#role;
    const prefix = qualifiedName(vhost.name, PREFIX);
    for (const handle of environment.host.queues())
      if (handle.ref.name.startsWith(prefix)) this.#serve(handle.ref.name.slice(prefix.length), handle);
  }

  /** Returns the queue in which a message with this route waits. May be called during routing. */
  queueFor(route: Route, runAs: Principal | undefined): QueueHandle {
    const { vhost, environment } = this.#role;
    const key = JSON.stringify(route);
    const denial = this.#deny(route);
    const kind = route[2].some(isMappingLink) ? 'mapping' : 'binding';
    if (denial !== null) noteRefusal(environment.host.context, kind, qualifiedName(vhost.name, route[1]), denial);
    const known = this.#holdings.get(key);
    if (known !== undefined) return known.handle;
    const ref = { name: qualifiedName(vhost.name, PREFIX + key), extension: AMQP_EXTENSION, scope: vhost.name };
    const settings = { deliveriesMax: -1, ...limitsOf(this.#queueOf(route)) };
    const handle = environment.host.declare(ref, settings, { runAs, evenIfFull: true });
    assert(handle.ok, 'the settings of a queue for withheld messages are invalid');
    this.#serve(key, handle.value);
    return handle.value;
  }

  has(queue: string): boolean {
    return this.#holdingsOf('queue', queue).some(([, { handle }]) => !handle.isEmpty);
  }

  /** Discards the messages for a destination, and returns their number. */
  drop(type: Route[0], destination: string): number {
    const dropped = this.#holdingsOf(type, destination);
    const count = dropped.reduce((sum, [, { handle }]) => sum + handle.ready, 0);
    this.#delete(dropped);
    return count;
  }

  changed(change: Change): void {
    if (change.type === 'queueDeleted') this.drop('queue', change.name);
    else if (change.type === 'exchangeDeleted') this.drop('exchange', change.name);
  }

  review(review: Review): void {
    const { type: wanted, name: named, assign, ofUser } = review.query;
    if (assign !== undefined || ofUser !== undefined) return;
    for (const { route, handle } of this.#holdings.values()) {
      const [type, name] = [route[0], qualifiedName(this.#role.vhost.name, route[1])];
      const denial = handle.isEmpty ? null : this.#deny(route);
      if (denial === null || (wanted ?? type) !== type || (named ?? name) !== name) continue;
      const refusal = `${handle.ready} withheld: ${denial.message}`;
      review.add({ items: [{ type, name, refusal }], more: false });
    }
  }

  #holdingsOf(type: Route[0], destination: string): [string, Holding][] {
    return [...this.#holdings].filter(([, { route }]) => route[0] === type && route[1] === destination);
  }

  #delete(holdings: readonly [string, Holding][]): void {
    if (holdings.length === 0) return;
    for (const [key, { handle }] of holdings) {
      this.#holdings.delete(key);
      this.#role.environment.host.delete(handle);
    }
    this.#links = new Set([...this.#holdings.values()].flatMap(({ route }) => route[2]));
  }

  #queueOf([type, name]: Route): LocalQueue | undefined {
    const queue = type === 'queue' ? this.#role.vhost.queues.get(name) : undefined;
    return queue?.handle ? (queue as LocalQueue) : undefined;
  }

  #deny({ 2: via }: Route): Fault | null {
    return via.reduce<Fault | null>((denial, link) => denial ?? this.#role.vhost.denyLink(link), null);
  }

  #serve(key: string, handle: QueueHandle): void {
    const route = JSON.parse(key) as Route;
    const holding = { route, handle, credit: { messages: 0, bytes: 0 } };
    this.#holdings.set(key, holding);
    for (const link of route[2]) this.#links.add(link);
    handle.subscribe({
      owner: OWNER,
      credit: holding.credit,
      deliver: (deliveries, stored) => this.#release(holding, deliveries, stored),
      cancelled: () => {},
    });
    this.#checkLater();
  }

  /** The holdings for the same destination whose messages may move on. */
  #openBeside({ route }: Holding): Holding[] {
    return this.#holdingsOf(route[0], route[1])
      .map(([, other]) => other)
      .filter((other) => other.route !== route && !other.handle.isEmpty && this.#deny(other.route) === null);
  }

  /** Moves messages until another holding has an earlier one, and then lets that holding continue. */
  #release(holding: Holding, deliveries: readonly Delivery[], stored: readonly StoredMessage[]): void {
    const { route, handle, credit } = holding;
    const isOpen = this.#deny(route) === null;
    const others = this.#openBeside(holding);
    for (const [index, { position, tag }] of deliveries.entries()) {
      const message = stored[index] as StoredMessage;
      const earlier = others.find(({ head }) => head === undefined || precedes(head, message));
      if (isOpen && earlier === undefined && this.#move(holding, message, tag)) handle.remove(position);
      else {
        holding.head = { timestamp: message.timestamp, offset: message.offset };
        credit.messages = 0;
        handle.release(OWNER);
        if (earlier !== undefined) grant(earlier, 2);
        return;
      }
    }
    holding.head = undefined;
    grant(holding, Math.min(MOVE_MESSAGES, 2 * deliveries.length));
    if (handle.isEmpty) for (const other of others) grant(other, 2);
  }

  #checkLater(): void {
    if (this.#isCheckDue || this.#holdings.size === 0) return;
    this.#isCheckDue = true;
    this.#role.environment.host.after(CHECK_MS, () => {
      this.#isCheckDue = false;
      const isDone = (holding: Holding): boolean =>
        holding.handle.isEmpty && !holding.handle.awaitsUndo && this.#openBeside(holding).length === 0;
      this.#delete([...this.#holdings].filter(([, holding]) => isDone(holding)));
      for (const holding of this.#holdings.values()) if (this.#deny(holding.route) === null) grant(holding, 2);
      this.#checkLater();
    });
  }

  /** Returns false if the message has to wait for room. */
  #move({ route, handle }: Holding, message: StoredMessage, tag: number): boolean {
    const { vhost, environment, congestion } = this.#role;
    if (route[0] === 'exchange') {
      // The user whose link leads to the exchange may have been replaced while the message waited.
      let { runAs } = handle;
      const source = environment.sources.get(tag);
      vhost.route(exchangeOf(source, message), routingKeysOf(source, message), message.headers, {
        queue: () => {},
        delayed: (exchange, reachedAs) => {
          if (exchange === route[1]) runAs = reachedAs;
          return true;
        },
      });
      const held = this.#role.held?.queueFor(['delay', route[1], runAs?.user ?? ''], runAs);
      return held?.enqueue(message, { tag, ttlMs: Number.POSITIVE_INFINITY }) === true;
    }
    const queue = this.#queueOf(route);
    if (queue === undefined || queue.handle.refuses(message.value?.length ?? 0)) return false;
    queue.handle.enqueue(message, enqueueOptionsOf(queue, message, tag, environment.host.context));
    queue.traffic.published++;
    if (queue.isStream) for (const consumer of queue.consumers) consumer.wake();
    else congestion.grown(queue.handle, route[1], 'queue');
    return true;
  }
}
