/** The requests of a queue consumer: declares the queue, tracks its partitions, and leases and releases messages. */

import type { Fault } from '../../model/faults.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { type QueueDefinition, retryTopicOf } from '../../model/queues/named-queue.ts';
import { QUEUE_DEFAULTS } from '../../model/queues/queue.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { CallboardError } from '../errors.ts';
import { FAILOVER_FAULTS } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { pick } from '../option-check.ts';
import { Topics } from '../topics.ts';
import { LeaseKeeper } from './lease-keeper.ts';
import { DECLARE_OPTIONS, type DeclareQueueOptions, declareForWorker, topicNames } from './queue-admin.ts';
import { QueueMessage } from './queue-message.ts';
import { Settler } from './settler.ts';
import { deliveriesOf } from './stored-deliveries.ts';

/** Interval between checks for new partitions and for the retry topic. */
const REFRESH_MS = 2_000;
/** The same after a poll that has waited to its end. The node would have ended it early for a change. */
const QUIET_REFRESH_MS = 300_000;
/** Smaller requests would discard most of each stored batch. */
const STORED_FROM_MESSAGES = 500;
const RESPONSE_MS_MAX = 30_000;
/** A part of the queue is reported as unavailable only after this time, which a change of its leader does not take. */
const OUTAGE_MS = 10_000;
/** An outage has ended once no poll has failed for this long. */
const OUTAGE_GAP_MS = 3_000;
/** About half of what 128 kbit/s carries. */
const FIRST_BYTES_PER_LEASE_MS = 9;
const FIRST_BYTES_MIN = 32 * KIB;

export class QueueSource {
  settler: Settler;
  #hasReceived = false;
  readonly #keeper: LeaseKeeper;
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #name: string;
  readonly #owner: string;
  readonly #options: DeclareQueueOptions;
  readonly #onError: (error: CallboardError) => void;
  readonly #declare: () => Promise<QueueDefinition>;
  #definition: QueueDefinition | null = null;
  /** The topics that this consumer has added to the queue. */
  #declared: readonly TopicId[] = [];
  #topicPartitions: TopicIdPartition[] = [];
  #refreshAt = -Infinity;
  #refreshedAt = -Infinity;
  #hasAllTopics = false;
  readonly #names: readonly string[] | undefined;
  #rotation = 0;
  #outage = { sinceMs: 0, lastMs: -Infinity };

  constructor(
    connection: ReconnectingConnection,
    name: string,
    options: DeclareQueueOptions,
    onError: (error: CallboardError) => void,
    { declare, names }: { declare?: () => Promise<QueueDefinition>; names?: readonly string[] | undefined } = {},
  ) {
    this.#names = names;
    this.#keeper = new LeaseKeeper(connection);
    this.settler = new Settler(connection, this.#keeper, onError);
    this.#connection = connection;
    this.#topics = new Topics(connection);
    this.#name = name;
    this.#owner = connection.options.world.random.uuid();
    this.#options = pick(options, DECLARE_OPTIONS);
    this.#onError = onError;
    this.#declare = declare ?? (() => declareForWorker(connection, this.#topics, name, this.#options));
  }

  get leaseMs(): number {
    return this.#keeper.leaseMs;
  }

  /** The first response must also suit a short lease, because nothing has measured the link yet. */
  get #bytesMax(): number {
    const leaseMs = this.#definition?.settings.leaseMs ?? this.leaseMs;
    const firstBytes = Math.max(FIRST_BYTES_MIN, FIRST_BYTES_PER_LEASE_MS * leaseMs);
    return Math.min(MIB, this.#connection.link.receiveBytes, this.#hasReceived ? MIB : firstBytes);
  }

  /** Whether its topics have existed, so that a missing one has been deleted and may return. */
  get hasStarted(): boolean {
    return this.#topicPartitions.length > 0;
  }

  /** Whether the node knows all that a poll must end for. */
  get mayPollLong(): boolean {
    return this.#hasAllTopics;
  }

  /** Starts afresh in a cluster that has replaced the previous one. */
  reset(): void {
    this.settler = Object.assign(new Settler(this.#connection, this.#keeper, this.#onError), {
      persists: this.settler.persists,
    });
    this.#definition = null;
    this.#refreshAt = -Infinity;
  }

  async prepare(): Promise<void> {
    const names = topicNames(this.#options.topics);
    if (this.#definition === null) {
      this.#definition = await this.#declare();
      this.settler.deliveriesMax = this.#definition.settings.deliveriesMax ?? QUEUE_DEFAULTS.deliveriesMax;
      this.#declared = names.flatMap((name) => this.#topics.known(name)?.id ?? []);
    }
    const now = this.#connection.options.world.clock.monotonicMs();
    if (now < this.#refreshAt) return;
    const topics = await this.#topics.existing([...new Set([...names, retryTopicOf(this.#name)])]);
    // The cluster was replaced during the lookup.
    if (this.#definition === null) return this.prepare();
    if (topics.length === 0) await this.#topics.refresh(names[0] as string);
    if (this.#definition.kind === 'indexed')
      await this.#bindRecreated(topics.filter(({ name }) => names.includes(name)).map(({ id }) => id));
    this.#topicPartitions = topics.flatMap(({ id, partitions }) =>
      partitions.map((_, index) => ({ topic: id, partition: index as PartitionIndex })),
    );
    this.#refreshAt = now + REFRESH_MS;
    this.#refreshedAt = now;
    this.#hasAllTopics = names.every((name) => topics.some((topic) => topic.name === name));
  }

  /** Call {@link prepare} first. */
  async receive(messagesMax: number, waitMs: number): Promise<QueueMessage[]> {
    const first = this.#rotation++ % this.#topicPartitions.length;
    const places = [...this.#topicPartitions.slice(first), ...this.#topicPartitions.slice(0, first)];
    const { settler } = this;
    const { clock } = this.#connection.options.world;
    const startedMs = clock.monotonicMs();
    const {
      leaseMs,
      deliveriesMax = settler.deliveriesMax,
      parts,
    } = await this.#connection
      .call(
        {
          call: 'receive',
          name: this.#name,
          owner: this.#owner,
          places,
          messagesMax,
          bytesMax: this.#bytesMax,
          stored: messagesMax >= STORED_FROM_MESSAGES,
          waitMs,
          reportsStarts: true,
          ...(this.#names && { names: this.#names }),
        },
        { stallMs: RESPONSE_MS_MAX + (waitMs > REFRESH_MS ? waitMs : 0) },
      )
      .catch((error: unknown) => {
        // A node that checks rights refuses the whole request for one deleted topic.
        if (!(error instanceof CallboardError) || error.code !== 'UNKNOWN_TOPIC') throw error;
        this.#refreshAt = -Infinity;
        this.#onError(error);
        return { leaseMs: this.leaseMs, deliveriesMax: undefined, parts: [] };
      });
    this.#keeper.leaseMs = leaseMs;
    this.#hasReceived ||= parts.length > 0;
    settler.deliveriesMax = deliveriesMax;
    const now = clock.monotonicMs();
    const wasQuiet = waitMs > REFRESH_MS && parts.length === 0 && now - startedMs > 0.95 * waitMs;
    if (wasQuiet && now - this.#refreshedAt < QUIET_REFRESH_MS) this.#refreshAt = now + REFRESH_MS;
    const received: QueueMessage[] = [];
    for (const part of parts)
      for (const message of deliveriesOf(part)) {
        const topic = this.#topics.byId(message.topic)?.name ?? (await this.#nameOf(message.topic));
        received.push(new QueueMessage(topic, message, part.queue, this.settler, part.isNew));
      }
    for (const { fault } of parts) {
      if (fault === undefined) continue;
      if (fault.code === 'UNKNOWN_TOPIC') this.#refreshAt = -Infinity;
      else if (!fault.retryable && received.length === 0) throw CallboardError.from(fault);
      if (!this.#isLeaderChange(fault)) this.#onError(CallboardError.from(fault));
    }
    return received;
  }

  /** Ends a waiting `receive` and returns all unsettled messages. Best effort, since leases also expire. */
  async release(): Promise<void> {
    const name = this.#name;
    const queues =
      this.#definition?.kind === 'indexed'
        ? [{ name }]
        : this.#topicPartitions.map((topicPartition) => ({ name, ...topicPartition }));
    await Promise.allSettled(
      queues.map((queue) => this.#connection.call({ call: 'releaseLeases', queue, owner: this.#owner })),
    );
  }

  #isLeaderChange({ code }: Fault): boolean {
    if (!FAILOVER_FAULTS.includes(code) && code !== 'SHUTTING_DOWN') return false;
    const now = this.#connection.options.world.clock.monotonicMs();
    const { sinceMs, lastMs } = this.#outage;
    this.#outage = { sinceMs: now - lastMs > OUTAGE_GAP_MS ? now : sinceMs, lastMs: now };
    return now - this.#outage.sinceMs < OUTAGE_MS;
  }

  /** The broker binds a recreated topic itself, unless the binding's users have lost their right. */
  async #bindRecreated(current: readonly TopicId[]): Promise<void> {
    const topics = current.filter((topic) => !this.#declared.includes(topic));
    if (topics.length > 0) await this.#connection.call({ call: 'defineQueue', name: this.#name, topics });
    this.#declared = current;
  }

  /** An indexed queue also delivers from topics that other consumers added. */
  async #nameOf(topic: TopicId): Promise<string> {
    const name = (await this.#topics.namesOf([topic])).get(topic);
    if (name !== undefined) await this.#topics.existing([name]);
    return name ?? `#${topic}`;
  }
}
