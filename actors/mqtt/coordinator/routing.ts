/** Passes each committed record to the sessions and shared subscriptions that match it. */

import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import type { Match } from '../../../src/core/routing/matcher.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { RESTORED_FROM } from '../../../src/model/operations/restored-topics.ts';
import { tagOf } from '../../../src/protocols/mqtt/delivery-tag.ts';
import type { TopicName } from '../../../src/protocols/mqtt/name-cache.ts';
import { HEADER, isPlain, isRetained, qosOf } from '../../../src/protocols/mqtt/records.ts';
import { headerText } from '../../../src/records/properties.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import type { Skipped } from '../contract.ts';
import { isKeptOut } from './app-isolation.ts';
import type { Environment } from './environment.ts';
import type { PacketSender } from './packet-sender.ts';
import type { Presence } from './presence.ts';
import type { RetainedStore } from './retained.ts';
import type { Recipient, Session, SessionStore } from './session.ts';
import type { Sources } from './sources.ts';
import type { Subscriptions } from './subscriptions.ts';

type Add = (queue: QueueHandle, options?: EnqueueOptions) => void;

/** Beyond this, messages go through the queues, whose work the router spreads over turns. */
const BYPASSES_PER_TURN = 20_000;
/** The fixed header and the length of the name. */
const PUBLISH_BYTES = 4;
const NO_MATCHES: readonly Match<Recipient>[] = [];

export class Routing {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #subscriptions: Subscriptions;
  readonly #retained: RetainedStore | null;
  readonly #presence: Presence;
  readonly #unflushed = new Set<PacketSender>();
  /** The last record matched in this turn. The fields below follow from its topic, key and headers, which runs share. */
  #last: StoredMessage | null = null;
  /** Undefined if the topic carries no MQTT messages. */
  #prefix: number | undefined;
  #name: TopicName | null = null;
  #qos = 0;
  #retain = false;
  /** Set if the publisher has a No Local subscription here. */
  #publisher: Session | undefined;
  #matches = NO_MATCHES;
  #bypassesLeft = 0;
  #now = 0;

  constructor(
    environment: Environment,
    sources: Sources,
    store: SessionStore,
    subscriptions: Subscriptions,
    retained: RetainedStore | null,
    presence: Presence,
  ) {
    this.#presence = presence;
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#subscriptions = subscriptions;
    this.#retained = retained;
  }

  route(message: StoredMessage, add: Add): void {
    const last = this.#last;
    if (last === null) this.#beginTurn();
    if (last === null || last.key !== message.key || last.headers !== message.headers || last.topic !== message.topic)
      this.#match(message);
    const prefix = this.#prefix;
    const name = this.#name;
    if (this.#retained !== null) this.#passToStore(this.#retained, message, add);
    if (prefix === undefined || name === null) return;
    if (this.#retain) this.#subscriptions.noteRetained(message, name);
    if (this.#matches.length > 0) this.#deliver(message, prefix, name, add);
  }

  endTurn(): void {
    this.#last = null;
    this.#matches = NO_MATCHES;
    this.#publisher = undefined;
    if (this.#unflushed.size === 0) return;
    for (const packetSender of this.#unflushed) packetSender.flush();
    this.#unflushed.clear();
  }

  #beginTurn(): void {
    this.#now = this.#environment.now;
    this.#bypassesLeft = this.#environment.host.rerouting ? 0 : BYPASSES_PER_TURN;
  }

  #match(message: StoredMessage): void {
    const { topic, key, headers } = message;
    if (topic !== this.#last?.topic) this.#prefix = this.#sources.prefixOf(topic);
    if (headers !== this.#last?.headers) this.#readHeaders(headers);
    this.#last = message;
    this.#name = this.#prefix === undefined ? null : this.#sources.nameOf(this.#prefix, key);
    this.#matches = this.#name === null ? NO_MATCHES : this.#store.matcher.match(this.#name.levels, this.#publisher);
  }

  #readHeaders(headers: StoredMessage['headers']): void {
    this.#qos = qosOf(headers);
    this.#retain = isRetained(headers);
    this.#publisher = isPlain(headers)
      ? undefined
      : this.#store.sessions.get(headerText(headers, HEADER.clientId) ?? '');
  }

  #deliver(message: StoredMessage, prefix: number, name: TopicName, add: Add): void {
    for (const { subscriber, qos: granted, retainAsPublished, ids } of this.#matches) {
      const qos = Math.min(granted, this.#qos);
      const tag = tagOf(qos, this.#retain && retainAsPublished, prefix, ids);
      const queue =
        'client' in subscriber ? this.#sendOrQueue(subscriber as Session, message, name, qos, tag) : subscriber.queue;
      if (queue !== null) add(queue, { tag, transient: qos === 0 });
    }
  }

  /** Counts the records that a distributor has left out for the store's coordinator. */
  countSkipped({ records, nameChars, payloadBytes }: Skipped): void {
    const { totals } = this.#environment;
    totals.received += records;
    totals.receivedBytes += PUBLISH_BYTES * records + nameChars + payloadBytes;
    totals.receivedPayloadBytes += payloadBytes;
  }

  /** Routing goes through the last records of a restored topic again. Those must not replace newer retained messages. */
  #isRestored({ topic, partition, offset }: StoredMessage): boolean {
    const { configText, resumedAt } = this.#environment.host.topics.get(topic) ?? {};
    return configText?.[RESTORED_FROM] !== undefined && offset < (resumedAt?.[partition] ?? 0);
  }

  /** The store's coordinator always follows the topics, so it also does the counting. */
  #passToStore(store: RetainedStore, message: StoredMessage, add: Add): void {
    const { topic, value } = message;
    const { totals } = this.#environment;
    const prefix = this.#prefix;
    const isForStore = prefix === undefined ? topic === this.#sources.retainedTopic : this.#retain;
    const queue = isForStore && !this.#isRestored(message) ? store.queueFor(this.#name?.text, topic) : undefined;
    if (queue !== undefined) add(queue, { tag: prefix ?? 0 });
    if (this.#name !== null) {
      totals.received++;
      totals.receivedBytes += PUBLISH_BYTES + this.#name.text.length + (value?.length ?? 0);
      totals.receivedPayloadBytes += value?.length ?? 0;
    } else if (prefix !== undefined) this.#environment.host.context.count('mqtt_messages_skipped', 1);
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
      this.#unflushed.add(link.packetSender);
      return null;
    }
    if (isKeptOut(this.#environment, session, message.topic, name.text)) {
      this.#environment.host.context.count('mqtt_messages_skipped', 1);
      return null;
    }
    const queue = this.#store.admits(session) ? this.#store.queueOf(session) : null;
    if (queue === null) {
      this.#environment.host.context.count('queue_messages.dropped', 1);
      this.#presence.dropped(session, 'queue_full', name.text);
      if (qos > 0) this.#environment.host.loseFromMqtt('sessions', 1);
    } else if (queue.ready >= this.#environment.options.queuedMessagesMax) this.#presence.watch(session, queue);
    return queue;
  }
}
