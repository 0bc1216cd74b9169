/**
 * Finds the local queues that must not grow, so that only their own publishers are blocked. A queue is congested while
 * its ready messages exceed the `unconsumedBytesMax` of the virtual host's topic.
 */
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import type { QueueHandle } from '../../queue-coordinator/extension.ts';
import type { Environment } from './environment.ts';

/**
 * What holds the messages: an ordinary queue, the queue of a delayed exchange, or one of withheld messages. A stream is
 * never congested: it keeps what has been read, so only its own limits apply to its bytes.
 */
export type BacklogKind = 'queue' | 'delayed' | 'withheld';

/** A congested queue, and the reason for its publishers. The reason names nothing, because they may not see the queue. */
export type Congested = readonly [queue: string, reason: string];

interface Backlog {
  /** The queue whose publishers cause it. */
  readonly name: string;
  readonly kind: BacklogKind;
}

const SUBJECTS: Record<BacklogKind, string> = {
  queue: 'the backlog of a queue',
  delayed: 'the backlog of a delayed exchange',
  withheld: 'the backlog of messages withheld for a refused binding or mapping (see "callboard acl delegations")',
};

const WARN_INTERVAL_MS = 10_000;
const NO_QUEUES: readonly Congested[] = [];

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

  get queues(): readonly Congested[] {
    if (this.#congested.size === 0) return NO_QUEUES;
    const queues: Congested[] = [];
    for (const [handle, { name, kind }] of this.#congested) {
      const cause = this.#environment.host.queue(handle.id) === handle ? this.#causeOf(handle, kind) : null;
      if (cause === null) this.#congested.delete(handle);
      else queues.push([name, cause]);
    }
    return queues;
  }

  /** Call when a queue has received messages. */
  grown(handle: QueueHandle, name: string, kind: BacklogKind): void {
    const cause = this.#congested.has(handle) ? null : this.#causeOf(handle, kind);
    if (cause === null) return;
    const { context } = this.#environment.host;
    this.#congested.set(handle, { name, kind });
    if (context.monotonic() < this.#warnedAt + WARN_INTERVAL_MS) return;
    this.#warnedAt = context.monotonic();
    context.log.warn({ vhost: this.#vhost, queue: name }, `blocking the publishers of an AMQP queue: ${cause}`);
  }

  #causeOf(handle: QueueHandle, kind: BacklogKind): string | null {
    const { host, sources } = this.#environment;
    const source = sources.targetOf(this.#vhost, null);
    const settings = source && host.topics.get(source.topic)?.settings;
    const bytesMax = settings && refusesUnconsumed(settings) ? (settings.unconsumedBytesMax ?? -1) : -1;
    return bytesMax >= 0 && handle.readyBytes > bytesMax ? `${SUBJECTS[kind]} exceeds unconsumedBytesMax` : null;
  }
}
