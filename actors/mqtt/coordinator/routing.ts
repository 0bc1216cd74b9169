/** Passes each committed record to the sessions and shared subscriptions that match it. */
import type { EnqueueOptions } from '../../../src/delivery/consumer.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { headerText } from '../../../src/model/properties.ts';
import { tagOf } from '../../../src/protocols/mqtt/delivery-tag.ts';
import type { TopicName } from '../../../src/protocols/mqtt/name-cache.ts';
import { HEADER, isPlain, isRetained, qosOf } from '../../../src/protocols/mqtt/records.ts';
import type { Match } from '../../../src/routing/matcher.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import type { Environment } from './environment.ts';
import type { Outbox } from './outbox.ts';
import type { RetainedStore } from './retained.ts';
import type { Recipient, Session, SessionStore } from './session.ts';
import type { Sources } from './sources.ts';
import type { Subscriptions } from './subscriptions.ts';

type Add = (queue: QueueHandle, options?: EnqueueOptions) => void;

/** What follows from a record's key and headers, which consecutive records often share. */
interface Route {
  readonly first: StoredMessage;
  /** Undefined if the topic carries no MQTT messages. */
  readonly prefix: number | undefined;
  readonly name: TopicName | null;
  readonly qos: number;
  readonly retain: boolean;
  readonly matches: readonly Match<Recipient>[];
}

/** Beyond this, messages go through the queues, whose work the router spreads over turns. */
const BYPASSES_PER_TURN = 20_000;

export class Routing {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #subscriptions: Subscriptions;
  readonly #retained: RetainedStore | null;
  readonly #unflushed = new Set<Outbox>();
  #last: Route | null = null;
  #bypassesLeft = 0;
  #now = 0;

  constructor(
    environment: Environment,
    sources: Sources,
    store: SessionStore,
    subscriptions: Subscriptions,
    retained: RetainedStore | null,
  ) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#subscriptions = subscriptions;
    this.#retained = retained;
  }

  route(message: StoredMessage, add: Add): void {
    const route = this.#routeOf(message);
    const { prefix, name, retain, matches } = route;
    if (this.#retained !== null) this.#passToStore(this.#retained, route, add);
    if (prefix === undefined || name === null) return;
    if (retain) this.#subscriptions.noteRetained(message, name.text);
    for (const { subscriber, qos: granted, retainAsPublished, ids } of matches) {
      const qos = Math.min(granted, route.qos);
      const tag = tagOf(qos, retain && retainAsPublished, prefix, ids);
      const queue =
        'client' in subscriber ? this.#sendOrQueue(subscriber as Session, message, name, qos, tag) : subscriber.queue;
      if (queue !== null) add(queue, { tag, transient: qos === 0 });
    }
  }

  endTurn(): void {
    this.#last = null;
    if (this.#unflushed.size === 0) return;
    for (const outbox of this.#unflushed) outbox.flush();
    this.#unflushed.clear();
  }

  #routeOf(message: StoredMessage): Route {
    const { topic, key, headers } = message;
    const last = this.#last;
    if (last === null) {
      this.#now = this.#environment.now;
      this.#bypassesLeft = this.#environment.host.rerouting ? 0 : BYPASSES_PER_TURN;
    } else if (last.first.key === key && last.first.headers === headers && last.first.topic === topic) return last;
    const prefix = this.#sources.prefixOf(topic);
    const name = prefix === undefined ? null : this.#sources.nameOf(prefix, key);
    const publisher = isPlain(headers)
      ? undefined
      : this.#store.sessions.get(headerText(headers, HEADER.clientId) ?? '');
    const matches = name === null ? [] : this.#store.matcher.match(name.levels, publisher);
    this.#last = { first: message, prefix, name, qos: qosOf(headers), retain: isRetained(headers), matches };
    return this.#last;
  }

  /** The store's coordinator reads every record, so it also does the counting. */
  #passToStore(store: RetainedStore, { first, prefix, name, retain }: Route, add: Add): void {
    if (prefix === undefined ? first.topic === this.#sources.retainedTopic : retain) store.enqueue(prefix ?? 0, add);
    if (name !== null) store.received++;
    else if (prefix !== undefined) this.#environment.host.context.count('mqtt_messages_skipped', 1);
  }

  /** Returns the queue that must take the message, or null if it was sent or dropped. */
  #sendOrQueue(
    session: Session,
    message: StoredMessage,
    name: TopicName,
    qos: number,
    tag: number,
  ): QueueHandle | null {
    const { link } = session;
    if (link === null && qos === 0) return null;
    const isNeverResent = qos === 0 || (qos === 1 && !session.persistent);
    if (isNeverResent && this.#bypassesLeft-- > 0 && link?.feed.bypass(message, name, tag, this.#now)) {
      this.#unflushed.add(link.outbox);
      return null;
    }
    const queue = this.#store.queueOf(session);
    if (queue === null) this.#environment.host.context.count('queue_messages.dropped', 1);
    return queue;
  }
}
