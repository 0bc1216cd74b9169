/** Consumes a session's queue on behalf of its connection, and merges in the messages that are in no log. */
import type { Timer } from '../../../runtime/actor.ts';
import type { Consumer } from '../../../src/core/delivery/consumer.ts';
import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { PublishedMessage } from '../../../src/model/message.ts';
import { isReadOnlyName } from '../../../src/model/mqtt/topics.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { tagHasSeveralIds, tagId, tagPrefix, tagQos, tagRetain } from '../../../src/protocols/mqtt/delivery-tag.ts';
import type { TopicName } from '../../../src/protocols/mqtt/name-cache.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import { authorizeName, type Holder, holderOf, isWithheld } from '../rights.ts';
import type { Environment } from './environment.ts';
import { type Feed, NO_HEADERS, type Outgoing, type PacketSender } from './packet-sender.ts';
import type { Sources } from './sources.ts';
import { type Unsent, VolatileQueue } from './volatile-queue.ts';

/** Leased beyond the client's quota, because the next messages may have QoS 0 and need none. */
const PREFETCH = 32;
/** A ban can end without a change of the rules. */
const WITHHELD_CHECK_MS = 1_000;
export const NO_PAYLOAD = new Uint8Array(0);

export interface FeedOwner {
  /** The identifiers of the session's subscriptions that match. */
  idsOf(name: TopicName): readonly number[];
  /** This many messages have left the queue for the first time. Also called with 0 when it is empty. */
  delivered(count: number): void;
  /** Whether the message is a retained value that a newer one in the queue replaces. */
  isSuperseded(position: number, name: string): boolean;
  /** The client may not read a message that was routed to it. */
  skipped(): void;
}

export class SessionFeed implements Feed, Consumer {
  readonly owner = 'connection';
  readonly credit = { messages: 0, bytes: 0 };
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #packetSender: PacketSender;
  readonly #session: FeedOwner;
  #queue: QueueHandle | null = null;
  #volatile: VolatileQueue | null = null;
  /** After a failover, the connection may already have the messages before this position. */
  repeatsBelow = 0;
  /** Messages taken from the queue. */
  #taken = 0;
  /** The last name that the client was allowed to read within the current step, and the topic that held it. */
  #allowed = '';
  #allowedTopic: TopicId | undefined;
  /**
   * The messages of topics that are write-only or whose mapping's user lacks a right, with the name of the first. They stay
   * leased, so that the session's other messages pass them, and return to their positions when the right is back.
   */
  #withheld: Map<TopicId, { readonly name: string; readonly positions: number[] }> | null = null;
  #withheldTimer: Timer | null = null;

  constructor(environment: Environment, sources: Sources, packetSender: PacketSender, session: FeedOwner) {
    this.#environment = environment;
    this.#sources = sources;
    this.#packetSender = packetSender;
    this.#session = session;
  }

  consume(queue: QueueHandle): void {
    this.#queue = queue;
    queue.subscribe(this);
    this.advance();
  }

  /**
   * Checked per delivery, because rights may have changed since the message was queued or the client subscribed.
   * @param topic the topic that holds the record. If it is unknown, the mappings decide.
   */
  mayRead(name: string, topic: TopicId | undefined, headers: readonly RecordHeader[]): boolean {
    if (name === this.#allowed && topic === this.#allowedTopic && topic !== this.#sources.retainedTopic) return true;
    const { security } = this.#environment;
    const holders =
      topic === undefined
        ? [isReadOnlyName(name) ? undefined : holderOf(this.#sources.mappings, name)]
        : this.#sources.holdersOf(topic, headers);
    for (const holder of holders)
      if (authorizeName(security, this.#packetSender.principal, 'read', name, holder) !== null) return false;
    this.#allowed = name;
    this.#allowedTopic = topic;
    return true;
  }

  isDenied({ topic, source, headers }: Outgoing): boolean {
    return !this.mayRead(topic, source, headers);
  }

  deliver(messages: Delivery[]): void {
    if (this.#packetSender.closeIfRevoked()) {
      this.#queue?.unsubscribe(this);
      return;
    }
    if (this.#withheld !== null && this.#returnWithheld()) {
      for (const { position, tag } of messages) if (tagQos(tag) > 0) this.#return(position);
      this.#send(messages.filter(({ tag }) => tagQos(tag) === 0));
    } else this.#send(messages);
  }

  #send(messages: readonly Delivery[]): void {
    const { now } = this.#environment;
    this.#taken += messages.length;
    for (const message of messages) {
      const { tag, key, position } = message;
      const name = this.#sources.nameOf(tagPrefix(tag), key);
      const leased = tagQos(tag) === 0 ? -1 : position;
      if (name !== null && this.#session.isSuperseded(position, name.text)) this.finished(leased);
      else this.#offer(message, name, tag, leased, now);
    }
    this.#session.delivered(messages.reduce((count, { deliveryCount }) => count + Number(deliveryCount === 1), 0));
    this.#packetSender.flush();
  }

  /** Sends a message that is never resent past the empty queue. Returns false if it has to wait there. */
  bypass(message: PublishedMessage, name: TopicName, tag: number, now: number): boolean {
    const packetSender = this.#packetSender;
    if (!this.#isClear || (tagQos(tag) > 0 && packetSender.quota <= 0)) return false;
    const { topic, headers } = message;
    if (
      tagQos(tag) > 0 &&
      (this.#withheld?.has(topic) || (!this.mayRead(name.text, topic, headers) && this.#isWithheld(name.text, topic)))
    )
      return false;
    this.#offer(message, name, tag, -1, now);
    return true;
  }

  /** Sends a message that is in no log, behind everything that waits. Call {@link PacketSender.flush} afterwards. */
  sendVolatile(message: Outgoing, now: number, isPromised = false): void {
    if (this.isDenied(message)) this.#environment.host.context.count('mqtt_messages_skipped', 1);
    else if (this.#isClear) this.#packetSender.offer(this, message, now);
    else {
      this.#volatile ??= new VolatileQueue(this.#environment, this.#packetSender.principal);
      if (!this.#volatile.push(message, this.#taken + this.#deliverable, isPromised))
        this.#packetSender.dropped('queue_full', message.topic);
    }
  }

  /** Sends a run of relayed messages as they are encoded. Returns false if they have to go one by one. */
  sendEncoded(
    name: string,
    source: TopicId | undefined,
    packets: Uint8Array,
    payloadLengths: readonly number[],
  ): boolean {
    if (this.#packetSender.encoder.version === 5 || !this.#isClear || !this.mayRead(name, source, NO_HEADERS))
      return false;
    this.#packetSender.append(source, packets, payloadLengths);
    return true;
  }

  drained(): void {
    if (this.#queue?.ready === 0) {
      this.#session.delivered(0);
      this.#packetSender.resendingEnded();
    }
    if (this.#volatile?.length && this.#deliverable === 0) this.#packetSender.flush();
  }

  cancelled({ message }: { readonly message: string }): void {
    this.#packetSender.push({ type: 'mqttClose', reason: REASON.implementationSpecific, text: message });
  }

  finished(position: number): void {
    if (position >= 0) this.#queue?.remove(position);
  }

  advance(): void {
    const wasBlocked = this.credit.messages <= 0 || this.credit.bytes <= 0;
    this.#allowed = '';
    const ahead = this.#volatile === null ? Number.POSITIVE_INFINITY : this.#sendWaiting(this.#volatile);
    this.credit.messages = Math.min(ahead, Math.max(0, this.#packetSender.quota) + PREFETCH);
    this.credit.bytes = this.#packetSender.room;
    this.#allowed = '';
    if (wasBlocked && this.credit.bytes > 0) this.#queue?.wake();
  }

  recheck(): void {
    for (const { position, topic, source } of this.#packetSender.withdraw(this, (message) => this.isDenied(message)))
      this.#refuse(position, topic, source);
  }

  /** Before a planned move: returns the unsent messages to the queue, and yields those that no queue has. */
  *handOver(): Generator<Unsent> {
    let returned = 0;
    this.#returnWithheld(true);
    for (const feed of this.#packetSender.feeds)
      for (const message of this.#packetSender.withdraw(feed)) {
        const { position } = message;
        if (position < 0) yield { message, after: returned };
        else if (feed === this) {
          this.#return(position);
          returned++;
        }
      }
    for (const { message, after } of this.#volatile?.all ?? [])
      yield { message, after: returned + Math.max(0, after - this.#taken) };
  }

  takeOver(messages: readonly Unsent[]): void {
    this.#volatile ??= new VolatileQueue(this.#environment, this.#packetSender.principal);
    this.#volatile.takeOver(messages);
  }

  close(): void {
    this.#queue?.unsubscribe(this);
    this.#queue?.release(this.owner);
    this.#volatile?.clear();
    this.#withheldTimer?.cancel();
  }

  get #deliverable(): number {
    return this.#queue === null ? 0 : Math.max(0, this.#queue.ready - this.#queue.stalled);
  }

  /** A new message need not wait. */
  get #isClear(): boolean {
    return this.#packetSender.room > 0 && !this.#queue?.ready && !this.#volatile?.length;
  }

  /** Sends the unlogged messages whose turn it is, and returns how many of the queue's come before the next. */
  #sendWaiting(volatile: VolatileQueue): number {
    const { now } = this.#environment;
    for (let next = volatile.first; next !== undefined; next = volatile.first) {
      const ahead = this.#deliverable > 0 ? Math.max(0, next.after - this.#taken) : 0;
      if (ahead > 0 || this.#packetSender.room === 0) return ahead;
      const message = volatile.shift();
      if (!this.isDenied(message)) this.#packetSender.offer(this, message, now);
    }
    this.#volatile = null;
    return Number.POSITIVE_INFINITY;
  }

  #return(position: number): void {
    this.#queue?.settle({ first: position, last: position, action: 'release' }, this.owner);
  }

  #isWithheld(name: string, topic: TopicId): boolean {
    const [holder] = this.#sources.holdersOf(topic, NO_HEADERS);
    return isWithheld(this.#environment.security, this.#packetSender.principal, name, holder as Holder);
  }

  /** Returns true if any withheld messages have gone back to the queue. */
  #returnWithheld(isLeaving = false): boolean {
    const due = [...(this.#withheld ?? [])].filter(([topic, { name }]) => isLeaving || !this.#isWithheld(name, topic));
    for (const [topic, { positions }] of due) {
      this.#withheld?.delete(topic);
      for (const position of positions) this.#return(position);
    }
    if (this.#withheld?.size === 0) this.#withheld = null;
    return due.length > 0;
  }

  #checkWithheldLater(): void {
    this.#withheldTimer ??= this.#environment.host.after(WITHHELD_CHECK_MS, () => {
      this.#withheldTimer = null;
      this.#returnWithheld();
      if (this.#withheld !== null) this.#checkWithheldLater();
    });
  }

  /** Withholds a leased message that waits for its topic or its mapping, and skips any other. */
  #refuse(position: number, name: string | undefined, topic: TopicId | undefined): void {
    if (position >= 0 && name !== undefined && topic !== undefined && this.#isWithheld(name, topic)) {
      this.#withheld ??= new Map();
      if (!this.#withheld.has(topic)) this.#withheld.set(topic, { name, positions: [] });
      this.#withheld.get(topic)?.positions.push(position);
      this.#checkWithheldLater();
      return;
    }
    this.#environment.host.context.count('mqtt_messages_skipped', 1);
    this.#session.skipped();
    this.finished(position);
  }

  #offer(
    { topic, value, headers, timestamp }: PublishedMessage,
    name: TopicName | null,
    tag: number,
    position: number,
    now: number,
  ): void {
    if (name === null || !this.mayRead(name.text, topic, headers)) {
      this.#refuse(position, name?.text, topic);
      return;
    }
    const ids = tagHasSeveralIds(tag) ? this.#session.idsOf(name) : tagId(tag) === 0 ? NO_IDS : [tagId(tag)];
    const payload = value ?? NO_PAYLOAD;
    this.#packetSender.offer(
      this,
      {
        topic: name.text,
        source: topic,
        payload,
        headers,
        qos: tagQos(tag),
        retain: tagRetain(tag),
        ids,
        timestamp,
        position,
        isRepeated: position >= 0 && position < this.repeatsBelow,
      },
      now,
    );
  }
}
