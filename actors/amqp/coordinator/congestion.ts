/**
 * Finds the local queues that must not grow, so that only their own publishers are blocked. A queue is congested while
 * its ready messages exceed the `unconsumedBytesMax` of the virtual host's topic, or while it crowds the queue memory.
 */
import type { TopicSettings } from '../../../src/model/topic.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import type { Environment } from './environment.ts';

interface Backlog {
  /** The queue whose publishers cause it. */
  readonly name: string;
  /** A stream keeps what has been read, so only its own limits apply to its bytes. */
  readonly isStream: boolean;
}

/** A queue whose consumers keep up is not to blame for a shortage of memory. */
const HARMLESS_MESSAGES = 100;
const WARN_INTERVAL_MS = 10_000;
const NO_QUEUES: readonly string[] = [];

export const refusesUnconsumed = ({ keepUnconsumed, unconsumedOverflow }: TopicSettings): boolean =>
  keepUnconsumed === true && unconsumedOverflow !== 'drop-oldest';

/** Stands for the messages that wait at a delayed exchange. No client can declare a queue with such a name. */
export const delayBacklogOf = (exchange: string): string => `amq.held.${exchange}`;

export class Congestion {
  readonly #environment: Environment;
  readonly #vhost: string;
  readonly #congested = new Map<QueueHandle, Backlog>();
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(environment: Environment, vhost: string) {
    this.#environment = environment;
    this.#vhost = vhost;
  }

  get queues(): readonly string[] {
    if (this.#congested.size === 0) return NO_QUEUES;
    for (const [handle, { isStream }] of this.#congested)
      if (this.#environment.host.queue(handle.id) !== handle || this.#causeOf(handle, isStream) === null)
        this.#congested.delete(handle);
    return [...this.#congested.values()].map(({ name }) => name);
  }

  /** Call when a queue has received messages. */
  grown(handle: QueueHandle, name: string, isStream = false): void {
    const cause = this.#congested.has(handle) ? null : this.#causeOf(handle, isStream);
    if (cause === null) return;
    const { context } = this.#environment.host;
    this.#congested.set(handle, { name, isStream });
    if (context.monotonic() < this.#warnedAt + WARN_INTERVAL_MS) return;
    this.#warnedAt = context.monotonic();
    context.log.warn({ vhost: this.#vhost, queue: name }, `blocking the publishers of an AMQP queue: ${cause}`);
  }

  #causeOf(handle: QueueHandle, isStream: boolean): string | null {
    const { host, sources } = this.#environment;
    if (handle.ready > HARMLESS_MESSAGES && handle.isCrowding) return 'it takes too much of the queue memory';
    const source = isStream ? undefined : sources.targetOf(this.#vhost, null);
    const settings = source && host.topics.get(source.topic)?.settings;
    const bytesMax = settings && refusesUnconsumed(settings) ? (settings.unconsumedBytesMax ?? -1) : -1;
    return bytesMax >= 0 && handle.readyBytes > bytesMax ? 'its messages exceed unconsumedBytesMax' : null;
  }
}
