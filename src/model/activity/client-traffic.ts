/** Counts the messages of one connection, so that an operator can find the client behind a load. Counting reads no clock. */
import type { TopicId } from '../ids.ts';
import type { UseRates } from './use.ts';

/** The windows over which a shard measures rates. */
export interface RateWindows {
  /** Grows by one every few seconds. */
  readonly window: number;
  /** The duration of the current window and the one before. */
  secondsAt(now: number): number;
}

/** A topic by its id or name, or else an AMQP exchange or a queue by its name. */
export type Target = TopicId | string;

export interface FlowReport extends UseRates {
  /** Since the client has connected. */
  readonly messages: number;
  readonly bytes: number;
}

/** Each list remembers this many targets. A new one replaces the oldest. */
const TARGETS_MAX = 16;
const NAME_CHARS_MAX = 256;

/** Returns the list, which exists only once it has an entry. */
function withTarget<T extends Target>(targets: T[] | undefined, target: T): T[] | undefined {
  if (targets?.includes(target) || (typeof target === 'string' && target.length > NAME_CHARS_MAX)) return targets;
  if (targets === undefined) return [target];
  if (targets.push(target) > TARGETS_MAX) targets.shift();
  return targets;
}

/** One direction of a connection. */
export class Flow {
  topics: Target[] | undefined;
  /** The exchanges that the client has published to, or the queues that it has received from. */
  names: string[] | undefined;
  readonly #windows: RateWindows;
  #messages = 0;
  #bytes = 0;
  #window = 0;
  /** The totals at the start of the current window, and of the one before. */
  #startMessages = 0;
  #startBytes = 0;
  #olderMessages = 0;
  #olderBytes = 0;

  constructor(windows: RateWindows) {
    this.#windows = windows;
  }

  add(messages: number, bytes: number, topic?: Target): void {
    this.#advance();
    this.#messages += messages;
    this.#bytes += bytes;
    if (topic !== undefined) this.noteTopic(topic);
  }

  noteTopic(topic: Target): void {
    this.topics = withTarget(this.topics, topic);
  }

  noteName(name: string): void {
    this.names = withTarget(this.names, name);
  }

  report(now: number): FlowReport {
    this.#advance();
    const seconds = this.#windows.secondsAt(now);
    return {
      messages: this.#messages,
      bytes: this.#bytes,
      messagesPerSecond: (this.#messages - this.#olderMessages) / seconds,
      bytesPerSecond: (this.#bytes - this.#olderBytes) / seconds,
    };
  }

  #advance(): void {
    const { window } = this.#windows;
    if (window === this.#window) return;
    const isAdjacent = window === this.#window + 1;
    this.#olderMessages = isAdjacent ? this.#startMessages : this.#messages;
    this.#olderBytes = isAdjacent ? this.#startBytes : this.#bytes;
    this.#startMessages = this.#messages;
    this.#startBytes = this.#bytes;
    this.#window = window;
  }
}

const NO_FLOW: FlowReport = { messages: 0, bytes: 0, messagesPerSecond: 0, bytesPerSecond: 0 };
const NO_WINDOWS: RateWindows = { window: 0, secondsAt: () => Number.POSITIVE_INFINITY };

/** A flow is created on its first use, because most connections only produce or only consume. */
export class ClientTraffic {
  readonly #windows: RateWindows;
  #produced: Flow | undefined;
  #consumed: Flow | undefined;

  constructor(windows = NO_WINDOWS) {
    this.#windows = windows;
  }

  /** Includes messages that the broker has refused. */
  get produced(): Flow {
    this.#produced ??= new Flow(this.#windows);
    return this.#produced;
  }

  get consumed(): Flow {
    this.#consumed ??= new Flow(this.#windows);
    return this.#consumed;
  }

  /** @param nameOf returns undefined for a topic that does not exist. */
  report(now: number, nameOf: (topic: TopicId) => string | undefined) {
    const named = (topics: readonly Target[] = []): string[] => [
      ...new Set(topics.flatMap((topic) => (typeof topic === 'string' ? topic : (nameOf(topic) ?? [])))),
    ];
    return {
      produced: this.#produced?.report(now) ?? NO_FLOW,
      consumed: this.#consumed?.report(now) ?? NO_FLOW,
      producesTo: named(this.#produced?.topics),
      consumesFrom: named(this.#consumed?.topics),
      exchanges: [...(this.#produced?.names ?? [])],
      queues: [...(this.#consumed?.names ?? [])],
    };
  }
}
