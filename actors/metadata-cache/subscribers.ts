/**
 * Tracks which actors subscribe to which topics in a metadata cache. While a subscriber's mailbox is full, only the
 * latest notification per topic is kept, which bounds memory.
 */
import type { Address, Context } from '../../runtime/actor.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { MetadataResponse } from './contract.ts';

export type Notice = Extract<MetadataResponse, { readonly type: 'topicChanged' | 'topicGone' }>;

/** Beyond this many topics, an actor is subscribed to all topics so that its set stops growing. */
const TOPICS_FOLLOWED_MAX = 1_000;

interface Subscriber {
  readonly address: Address<Notice>;
  readonly topics: Set<TopicId>;
  everything: boolean;
  /** Notifications held back because the subscriber's mailbox was full. */
  readonly due: Map<TopicId, Notice>;
}

export class Subscribers {
  readonly #context: Context<never>;
  readonly #wake: (subscriber: string) => never;
  readonly #subscribers = new Map<string, Subscriber>();
  readonly #byTopic = new Map<TopicId, Set<Subscriber>>();
  readonly #everything = new Set<Subscriber>();

  /** @param wake builds the message on which the owning actor must call `resume(key)`. */
  constructor(context: Context<never>, wake: (subscriber: string) => unknown) {
    this.#context = context;
    this.#wake = wake as (subscriber: string) => never;
  }

  get size(): number {
    return this.#subscribers.size;
  }

  /** Subscribes an actor to one topic. */
  add(address: Address, topic: TopicId): void {
    const subscriber = this.#subscriber(address);
    if (subscriber.everything || subscriber.topics.has(topic)) return;
    if (subscriber.topics.size >= TOPICS_FOLLOWED_MAX) {
      this.all(address);
      return;
    }
    subscriber.topics.add(topic);
    const subscribers = this.#byTopic.get(topic);
    if (subscribers === undefined) this.#byTopic.set(topic, new Set([subscriber]));
    else subscribers.add(subscriber);
  }

  /** Subscribes an actor to all topics. */
  all(address: Address): void {
    const subscriber = this.#subscriber(address);
    subscriber.everything = true;
    this.#everything.add(subscriber);
    this.#leaveTopics(subscriber);
  }

  /** Removes a subscriber that has terminated. */
  forget(address: Address): void {
    const subscriber = this.#subscribers.get(keyOf(address));
    if (subscriber === undefined) return;
    this.#subscribers.delete(keyOf(address));
    this.#everything.delete(subscriber);
    this.#leaveTopics(subscriber);
  }

  notify(topic: TopicId, notice: Notice): void {
    for (const subscriber of this.#everything) this.#send(subscriber, topic, notice);
    for (const subscriber of this.#byTopic.get(topic) ?? []) {
      this.#send(subscriber, topic, notice);
      if (notice.type === 'topicGone') subscriber.topics.delete(topic);
    }
    if (notice.type === 'topicGone') this.#byTopic.delete(topic);
  }

  /** Retries a subscriber's held-back notifications. */
  resume(key: string): void {
    const subscriber = this.#subscribers.get(key);
    if (subscriber === undefined) return;
    const due = [...subscriber.due];
    subscriber.due.clear();
    for (const [topic, notice] of due) this.#send(subscriber, topic, notice);
  }

  #subscriber(address: Address): Subscriber {
    const key = keyOf(address);
    const known = this.#subscribers.get(key);
    if (known !== undefined) return known;
    const subscriber: Subscriber = { address, topics: new Set(), everything: false, due: new Map() };
    this.#subscribers.set(key, subscriber);
    this.#context.watch(address);
    return subscriber;
  }

  /** Queues behind any held-back notifications, so that a stale one never arrives last. */
  #send(subscriber: Subscriber, topic: TopicId, notice: Notice): void {
    if (subscriber.due.size === 0 && this.#context.send(subscriber.address, notice) === 'sent') return;
    if (subscriber.due.size === 0)
      this.#context.whenWritable(subscriber.address, this.#wake(keyOf(subscriber.address)));
    subscriber.due.delete(topic);
    subscriber.due.set(topic, notice);
  }

  #leaveTopics(subscriber: Subscriber): void {
    for (const topic of subscriber.topics) {
      const subscribers = this.#byTopic.get(topic);
      subscribers?.delete(subscriber);
      if (subscribers?.size === 0) this.#byTopic.delete(topic);
    }
    subscriber.topics.clear();
  }
}

/** Includes the incarnation because subscriptions do not survive an actor's restart. */
function keyOf(address: Address<never>): string {
  return `${address.name}#${address.incarnation}`;
}
