/**
 * Keeps the messages that routing cannot finish: those that reach a delayed exchange, and at-least-once dead letters
 * that no queue accepts. Routing may only add to queues, so the primary puts them in internal ones, and consumes these.
 */

import { assert } from '../../../src/base/assert.ts';
import { delegationOf, denyIndirect } from '../../../src/core/access/indirect.ts';
import type { Review } from '../../../src/core/access/review.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import type { Principal, Right } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type StoredMessage } from '../../../src/model/message.ts';
import type { Delivery, IndexedQueueRef, QueueSettings } from '../../../src/model/queues/queue.ts';
import { reachesLimit, rejectsPublishes } from '../../../src/protocols/amqp/arguments.ts';
import { DELAY_MS_MAX, delayOf } from '../../../src/protocols/amqp/delays.ts';
import { HEADER } from '../../../src/protocols/amqp/properties.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import { denyDeadLetter } from './dead-letters.ts';
import { destinationsOf, enqueueOptionsOf, timed } from './destinations.ts';
import { denySource, publishRights, topicRight } from './rights.ts';
import type { Role } from './role.ts';
import { addressedTo, exchangeOf, routingKeyOf } from './sources.ts';

/** In JSON, it follows {@link PREFIX} in the name of its queue. Part of the storage format. */
export type Purpose =
  | readonly [kind: 'delay', exchange: string, user: string]
  /** The dead letters of `source` that `target` has refused, or, with an empty target, that have no route. */
  | readonly [kind: 'dead', source: string, target: string];

/** Reports whether the message is finished. Otherwise it is tried again later. */
type Settle = (isFinished: boolean) => void;

const PREFIX = 'amq.held.';
const OWNER = 'held';
const IDLE_MS = 10_000;
const SETTINGS: Partial<QueueSettings> = {
  deliveriesMax: -1,
  unackedMax: 100,
  backoff: { type: 'exponential', initialMs: 50, maxMs: 2_000 },
};

function lengthOf(handle: QueueHandle): number {
  const { ready, leased, delayed } = handle.report(0, []);
  return ready + leased + delayed;
}

const isEmpty = (handle: QueueHandle): boolean => lengthOf(handle) === 0;

export class HeldMessages {
  readonly #role: Role;
  /** By the JSON of their purpose. */
  readonly #queues = new Map<string, QueueHandle>();
  readonly #meanBytes = new WeakMap<QueueHandle, number>();
  /** The rights of the last message that could not be scheduled. */
  readonly #refusedRights = new WeakMap<QueueHandle, readonly Right[]>();

  constructor(role: Role) {
    this.#role = role;
  }

  loaded(): void {
    const { vhost, environment } = this.#role;
    const prefix = qualifiedName(vhost.name, PREFIX);
    for (const handle of environment.host.queues())
      if (handle.ref.name.startsWith(prefix)) this.#serve(handle.ref.name.slice(prefix.length), handle);
  }

  has(purpose: Purpose): boolean {
    const handle = this.#queues.get(JSON.stringify(purpose));
    return handle !== undefined && !isEmpty(handle);
  }

  /** The dead letters that wait, by the name of their queue. */
  get waiting(): Map<string, { messages: number; bytes: number }> {
    const found = new Map<string, { messages: number; bytes: number }>();
    for (const [key, handle] of this.#queues) {
      const [kind, source] = JSON.parse(key) as Purpose;
      const { messages = 0, bytes = 0 } = found.get(source) ?? {};
      const length = kind === 'dead' ? lengthOf(handle) : 0;
      // Only the size of the ready ones is known, and most wait for their next attempt.
      const size = Math.max(handle.readyBytes, length * (this.#meanBytes.get(handle) ?? 0));
      if (length > 0) found.set(source, { messages: messages + length, bytes: bytes + size });
    }
    return found;
  }

  /** The queues that refuse publishes, because their waiting dead letters count toward their length limits. */
  get rejecting(): string[] {
    if (this.#queues.size === 0) return [];
    return [...this.waiting].flatMap(([name, { messages, bytes }]) => {
      const queue = this.#role.vhost.queues.get(name);
      const { ready = 0, readyBytes = 0 } = queue?.handle ?? {};
      return queue && rejectsPublishes(queue.args) && reachesLimit(queue.args, messages + ready, bytes + readyBytes)
        ? name
        : [];
    });
  }

  /** Returns the queue for a purpose. May be called during routing. */
  queueFor(purpose: Purpose, runAs: Principal | undefined): QueueHandle {
    const { vhost, environment } = this.#role;
    const key = JSON.stringify(purpose);
    const known = this.#queues.get(key);
    if (known !== undefined) return known;
    const ref = { name: qualifiedName(vhost.name, PREFIX + key), extension: AMQP_EXTENSION, scope: vhost.name };
    const ordered = purpose[0] === 'dead' && purpose[2] !== '' ? 'all' : 'none';
    const handle = environment.host.declare(ref, { ...SETTINGS, ordered }, { runAs, evenIfFull: true });
    assert(handle.ok, 'the settings of a holding queue are invalid');
    this.#serve(key, handle.value);
    return handle.value;
  }

  /** Lists the delayed exchanges at which messages wait for a right. */
  review(review: Review): void {
    const { vhost, environment } = this.#role;
    for (const [key, handle] of this.#queues) {
      const rights = this.#refusedRights.get(handle);
      const exchange = qualifiedName(vhost.name, (JSON.parse(key) as Purpose)[1]);
      const runAs = rights && review.visit('exchange', exchange, handle.runAs, rights);
      if (runAs !== undefined) environment.host.declare(handle.ref as IndexedQueueRef, {}, { runAs });
    }
  }

  /** Discards the dead letters of a queue that is purged or deleted. */
  drop(source: string): void {
    for (const key of this.#queues.keys()) {
      const [kind, name] = JSON.parse(key) as Purpose;
      if (kind === 'dead' && name === source) this.#delete(key);
    }
  }

  #delete(key: string): void {
    this.#role.environment.host.delete(this.#queues.get(key) as QueueHandle);
    this.#queues.delete(key);
  }

  #serve(key: string, handle: QueueHandle): void {
    const { host } = this.#role.environment;
    const purpose = JSON.parse(key) as Purpose;
    const credit = { messages: Number.POSITIVE_INFINITY, bytes: 4 * MIB };
    let isIdleCheckDue = false;
    const consumer: Consumer = {
      owner: OWNER,
      credit,
      deliver: (deliveries, stored) => {
        const bytes = deliveries.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
        this.#meanBytes.set(handle, bytes / deliveries.length);
        for (const [index, delivery] of deliveries.entries()) {
          const settle: Settle = (isFinished) => {
            const { position } = delivery;
            credit.bytes += contentBytes(delivery);
            handle.settle({ first: position, last: position, action: isFinished ? 'ack' : 'nack' }, OWNER);
          };
          if (purpose[0] === 'delay') this.#schedule(handle, purpose[1], delivery, settle);
          else settle(this.#forward(purpose[1], purpose[2], delivery, stored[index] as StoredMessage));
        }
      },
      drained: () => {
        if (isIdleCheckDue) return;
        isIdleCheckDue = true;
        host.after(IDLE_MS, () => {
          isIdleCheckDue = false;
          if (this.#queues.get(key) === handle && isEmpty(handle) && !handle.awaitsUndo) this.#delete(key);
        });
      },
      cancelled: () => {},
    };
    this.#queues.set(key, handle);
    handle.subscribe(consumer);
  }

  /** Gives the scheduler a copy for the delayed exchange. The token keeps a retry from scheduling it twice. */
  #schedule(handle: QueueHandle, exchange: string, message: Delivery, settle: Settle): void {
    const { id, runAs } = handle;
    const { vhost, environment } = this.#role;
    const { host, sources, security } = environment;
    const source = sources.get(message.tag);
    const target = sources.targetOf(vhost.name, exchange);
    if (target === undefined || !this.#role.isAgreed(target.topic)) {
      settle(false);
      return;
    }
    const rights = [topicRight('read', source), ...publishRights(target, exchange)];
    const denial = denyIndirect(security, runAs, rights) ?? denySource(security, target, 'store');
    if (denial !== null || !vhost.exchanges.has(exchange)) {
      if (denial !== null) noteRefusal(host.context, 'delayed', target.topicName, denial);
      this.#refusedRights.set(handle, rights);
      settle(!vhost.exchanges.has(exchange));
      return;
    }
    const headers = message.headers.filter(({ key }) => key !== HEADER.exchange);
    const record = addressedTo(target, exchange, routingKeyOf(source, message))(headers, message.value);
    const delayed = timed(record, Math.floor(host.context.now()), Math.min(DELAY_MS_MAX, delayOf(headers)));
    const token = `${host.log}/${id}/${message.position}`;
    const copiedFrom = host.topics.get(message.topic)?.name;
    host.publish([{ ...delayed, token, copiedFrom, delegation: delegationOf(security, runAs, rights) }], ([outcome]) =>
      settle(outcome !== undefined && 'handle' in outcome),
    );
  }

  /** Returns true if a queue has taken the dead letter, or if it has a route again and is stored once more. */
  #forward(sourceName: string, targetName: string, { tag }: Delivery, message: StoredMessage): boolean {
    const { vhost, environment } = this.#role;
    const { host, sources } = environment;
    const queue = vhost.queues.get(targetName);
    const origin = vhost.queues.get(sourceName);
    if (queue?.handle) {
      const options = enqueueOptionsOf(queue, message, tag, host.context);
      if (queue.handle.refuses(message.value?.length ?? 0) || !queue.handle.enqueue(message, options)) return false;
      for (const consumer of queue.isStream ? queue.consumers : []) consumer.wake();
      return true;
    }
    const source = sources.get(tag);
    // A policy may have changed the destination.
    const exchange = origin?.args['x-dead-letter-exchange'] ?? exchangeOf(source, message);
    const routingKey = origin?.args['x-dead-letter-routing-key'] ?? routingKeyOf(source, message);
    const target = sources.targetOf(vhost.name, exchange);
    const { queues, delayedIn } = destinationsOf(vhost, exchange, routingKey, message.headers);
    if (origin === undefined || target === undefined || queues.size + delayedIn.length === 0) return false;
    if (denyDeadLetter(this.#role, vhost.deadLetterSourceOf(origin), message) !== null) return false;
    const headers = message.headers.filter(({ key }) => key !== HEADER.exchange);
    const record = addressedTo(target, exchange, routingKey)(headers, message.value);
    if (host.guard.deny(vhost.deadLetterSourceOf(origin).runAs, message, record) !== null) return false;
    return host.mover.move({ ...record, valueFrom: message }) === null;
  }
}
