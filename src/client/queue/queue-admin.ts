/** Creates, inspects and changes queues. Counts and operations cover all partitions of a queue. */

import { groupBy } from '../../base/collections.ts';
import type { TopicId } from '../../model/ids.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { resultsTopicOf } from '../../model/queues/job.ts';
import { needsIndex, type QueueDefinition, WHOLE_BACKLOG } from '../../model/queues/named-queue.ts';
import {
  QUEUE_DEFAULTS,
  type QueueReport,
  type QueueSettings,
  type QueueTotals,
  type QueueWorker,
} from '../../model/queues/queue.ts';
import { CallboardError, invalidOption } from '../errors.ts';
import { filterExpression, type MessageFilter } from '../fetch/filter.ts';
import type { TopicPartition } from '../message.ts';
import { type CallOptions, conditionOf, type VersionOption } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type DestructiveOptions, limitsOf, Operation, operate } from '../operation.ts';
import {
  advice,
  CALL_NAMES,
  CALL_OPTIONS,
  CONDITIONAL_OPTIONS,
  checkOptions,
  DESTRUCTIVE_OPTIONS,
  rulesOf,
} from '../option-check.ts';
import { type Position, type TimedPosition, wireOffset, wirePosition } from '../position.ts';
import { type QueueSettingsChange, queueSettingsOf } from '../settings.ts';
import type { Topics } from '../topics.ts';
import { ensureJobTopic } from './ensure-topic.ts';
import { impactOfLimits } from './limits-impact.ts';
import { QueueMessages } from './queue-messages.ts';
import { reportChanges, withDefaults } from './settings-change.ts';

export interface DeclareQueueOptions {
  /** Missing topics are created if the node allows it. Those of a job queue always are, with one partition. */
  readonly topics: readonly string[] | string;
  /** Where the queue starts in a topic that is new to it; default `begin`. */
  readonly from?: TimedPosition;
  /** Changes the queue for all its workers. A setting that is left out stays as it is, and null resets it. */
  readonly settings?: QueueSettingsChange;
  /** The queue skips other messages. An existing queue must already have this filter; `alter` changes it. */
  readonly filter?: MessageFilter | undefined;
}

/** Unfinished messages by state. `delayed` ones wait for a retry, and `parked` ones for an operator. */
export type QueueCounts = Pick<QueueReport, 'ready' | 'leased' | 'delayed' | 'parked'>;

export interface QueueDescription extends QueueCounts {
  readonly name: string;
  /** For `ifVersion`. It covers the settings, and only `describe` gives it. */
  readonly version?: string;
  readonly topics: readonly string[];
  /** The jobs that were added with a delay and are not due yet, if there are any. */
  readonly scheduled?: number;
  /** Why the broker cannot move dead letters, while some are parked for that. */
  readonly parkedReason?: string;
  /** In a list, the workers of the partition that has the most. */
  readonly workerCount?: number;
  /** The connections that hold messages or have asked for some in the last 10 s. Only `describe` gives this and the next. */
  readonly workers?: readonly QueueWorker[];
  /** The timestamp of the oldest unfinished message, in Unix ms. */
  readonly oldestTimestamp?: number;
  readonly settings: QueueSettings;
  readonly totals: Readonly<QueueTotals>;
  /** `start` is the lowest unfinished offset. Empty for an indexed queue. */
  readonly partitions: readonly (TopicPartition & QueueCounts & { readonly start: number })[];
}

/** Where a reset moves a queue in one partition. */
export interface QueueReset extends TopicPartition {
  /** The first unfinished offset before the reset. */
  readonly from: number;
  readonly to: number;
  readonly dropped: number;
  readonly repeated: number;
}

const COUNTS = ['ready', 'leased', 'delayed', 'parked'] as const;
const TOTALS = ['delivered', 'acked', 'retried', 'expired', 'deadLettered', 'dropped'] as const;

export const DECLARE_OPTIONS = rulesOf<DeclareQueueOptions & CallOptions>(
  { ...CALL_NAMES, topics: 1, from: 1, settings: 1, filter: 1 },
  { advised: advice(Object.keys(QUEUE_DEFAULTS).join(' '), 'it belongs in settings') },
);

const CONDITIONAL_DECLARE_OPTIONS = { ...DECLARE_OPTIONS, names: new Set([...DECLARE_OPTIONS.names, 'ifVersion']) };

export function topicNames(topics: DeclareQueueOptions['topics']): readonly string[] {
  const names = typeof topics === 'string' ? [topics] : topics;
  if ([topics as unknown].flat().some((name) => name instanceof RegExp))
    throw invalidOption('topics must be names; patterns are not supported');
  if (Array.isArray(names) && names.length > 0) return names;
  throw invalidOption('topics must name at least one topic');
}

/** Methods that name a queue reject with UNKNOWN_QUEUE if it does not exist, except for `declare`. */
export class QueueAdmin {
  /** Lists a queue's messages by state, and opens, cancels or retries one. */
  readonly messages: QueueMessages;
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;

  /** Use `client.admin().queues` instead. */
  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
    this.messages = new QueueMessages(connection, topics, true);
  }

  /** Creates the queue, or adds topics and settings to it. With `ifVersion: 'none'`, it only creates. */
  async declare(name: string, options: DeclareQueueOptions & CallOptions & VersionOption): Promise<QueueDefinition> {
    checkOptions(this.#connection.reporter, 'queues.declare()', options, CONDITIONAL_DECLARE_OPTIONS);
    const { filter, timeoutMs, signal } = options;
    const settings = {
      ...(await this.#resolve(name, options.settings, options)),
      ...(filter !== undefined && { filter: filterExpression(filter) }),
    };
    const request = { call: 'defineQueue', name, create: 'native', settings, ...conditionOf(options) } as const;
    // A refused request must not leave new topics behind.
    if ('ifVersion' in request) await this.#connection.call({ ...request, validateOnly: true }, options);
    let from = wirePosition(options.from ?? 'begin', 'from');
    const indexesBacklog =
      options.from && from !== 'end' && (needsIndex(settings) || (await this.#isIndexed(name, options)));
    if (indexesBacklog && from === 'begin') from = WHOLE_BACKLOG;
    const found = await Promise.all(
      topicNames(options.topics).map((topic) =>
        settings.jobs
          ? ensureJobTopic(this.#connection, this.#topics, topic, { timeoutMs, signal })
          : this.#topics.refresh(topic, { create: true, timeoutMs, signal }),
      ),
    );
    const topics = found.map(({ id }) => id);
    const { definition } = await this.#connection.call({ ...request, topics, from }, options);
    await this.#retainResults(name, settings, options);
    return definition;
  }

  /**
   * Changes settings. Null resets one to the value that a new queue has.
   * @example await queues.alter('work', { paused: true, concurrencyMax: null });
   */
  async alter(
    name: string,
    change: QueueSettingsChange,
    options: Omit<DestructiveOptions, 'seen'> & VersionOption = {},
  ): Promise<QueueSettings> {
    checkOptions(this.#connection.reporter, 'queues.alter()', options, CONDITIONAL_OPTIONS);
    const settings = await this.#resolve(name, change, options);
    const impact = options?.onImpact && (await impactOfLimits(this, name, settings, options));
    const { definition } = await this.#connection.call(
      { call: 'defineQueue', name, settings, ...conditionOf(options), ...(options?.dryRun && { validateOnly: true }) },
      options,
    );
    if (!options?.dryRun) await this.#retainResults(name, settings, options);
    if (impact) options.onImpact?.(impact, undefined);
    return { ...QUEUE_DEFAULTS, ...definition.settings };
  }

  /** Lists the native queues and Kafka share groups. */
  async list(options: CallOptions = {}): Promise<QueueDescription[]> {
    checkOptions(this.#connection.reporter, 'queues.list()', options, CALL_OPTIONS);
    const { definitions } = await this.#connection.call({ call: 'queueDefinitions' }, options);
    if (definitions.length === 0) return [];
    const { queues } = await this.#connection.call({ call: 'listQueues' }, options);
    const nameOf = await this.#topicNames(queues, options);
    const parts = groupBy(queues, ({ queue }) => queue.name);
    return definitions
      .map((definition) => describe(definition, parts.get(definition.name) ?? [], nameOf))
      .sort((one, other) => (one.name < other.name ? -1 : 1));
  }

  /** Returns a queue's settings, backlog and workers. */
  async describe(name: string, options: CallOptions = {}): Promise<QueueDescription> {
    checkOptions(this.#connection.reporter, 'queues.describe()', options, CALL_OPTIONS);
    const { definition, version, parts } = await this.#find(name, options);
    return { ...describe(definition, parts, await this.#topicNames(parts, options)), ...(version && { version }) };
  }

  /** Drops the messages that are not leased, and returns their number. The topics keep them. */
  async purge(name: string, options: DestructiveOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'queues.purge()', options, DESTRUCTIVE_OPTIONS);
    const operation = new Operation(this.#connection, options, true);
    const { parts } = await this.#find(name, options);
    const { count } = sums(
      ['count'],
      await operation.callEach(parts.map(({ queue }) => ({ call: 'purgeQueue' as const, queue }))),
    );
    operation.finish();
    return count;
  }

  /** Retries or dead-letters the parked poison messages, and returns their number. */
  async unpark(name: string, action: 'retry' | 'dead-letter', options: CallOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'queues.unpark()', options, CALL_OPTIONS);
    const { parts } = await this.#find(name, options);
    const unpark = ({ queue }: QueueReport) => this.#connection.call({ call: 'unparkQueue', queue, action }, options);
    return sums(['count'], await Promise.all(parts.map(unpark))).count;
  }

  /** Restarts the queue at a position of one topic. Acks and leases in that topic are forgotten. */
  async reset(
    name: string,
    topic: string,
    position: Position,
    options: DestructiveOptions = {},
  ): Promise<QueueReset[]> {
    checkOptions(this.#connection.reporter, 'queues.reset()', options, DESTRUCTIVE_OPTIONS);
    const to =
      typeof position === 'object' && 'offset' in position ? wireOffset(position.offset) : wirePosition(position);
    const { id } = await this.#topics.refresh(topic, limitsOf(options));
    const { definition, parts: all } = await this.#find(name, options);
    if (definition.kind === 'indexed')
      throw new CallboardError(
        'INVALID_OPTION',
        `queue ${name} ${definition.settings.jobs ? 'is a job queue' : 'has priorities or limits'}, so it has no offsets and cannot be reset`,
        {
          hint: `To take back a purge or a clean, find its id with "callboard undo list". To deliver all of ${topic} again, delete the queue, and create it with its settings and --from beginning.`,
        },
      );
    const parts = all.flatMap(({ queue }) => ('topic' in queue && queue.topic === id ? queue : []));
    if (parts.length === 0) throw invalidOption(`queue ${name} has no offsets in topic ${topic}`);
    parts.sort((one, other) => one.partition - other.partition);
    const operation = new Operation(this.#connection, options, true);
    const replies = await operation.callEach(parts.map((queue) => ({ call: 'resetQueue' as const, queue, to })));
    operation.finish();
    return parts.flatMap(({ partition }, index) => {
      const { from, to = 0, impact } = replies[index] ?? {};
      const { dropped = 0, repeated = 0 } = impact?.effects[0] ?? {};
      return from === undefined ? [] : { topic, partition, from, to, dropped, repeated };
    });
  }

  /** Deletes the queue's settings and progress, and returns what that drops. Its topics and dead letters remain. */
  async delete(name: string, options: DestructiveOptions & VersionOption = {}): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'queues.delete()', options, CONDITIONAL_OPTIONS);
    return (await operate(this.#connection, { call: 'dropQueue', name, ...conditionOf(options) }, options, true))
      .impact;
  }

  async #resolve(
    name: string,
    change: QueueSettingsChange | undefined,
    options: CallOptions,
  ): Promise<Partial<QueueSettings>> {
    const settings = queueSettingsOf(change);
    if (!Object.values(change ?? {}).includes(null)) return settings;
    const { definitions } = await this.#connection.call({ call: 'queueDefinitions', name }, options);
    return withDefaults(name, settings, definitions[0]);
  }

  /** The retention of the results topic would remove completed jobs before their time. */
  async #retainResults(
    queue: string,
    { keepCompletedMs: retentionMs = -1 }: Partial<QueueSettings>,
    { timeoutMs, signal }: CallOptions,
  ): Promise<void> {
    if (retentionMs <= 0) return;
    const { name, settings } = await this.#topics.refresh(resultsTopicOf(queue), { timeoutMs, signal });
    if (settings.retentionMs < 0 || settings.retentionMs >= retentionMs) return;
    await this.#connection.call({ call: 'alterTopic', name, settings: { retentionMs } }, { timeoutMs, signal });
    this.#topics.forget(name);
  }

  async #isIndexed(name: string, options: CallOptions): Promise<boolean> {
    const { definitions } = await this.#connection.call({ call: 'queueDefinitions', name }, options);
    return definitions[0]?.kind === 'indexed';
  }

  async #find(name: string, options: CallOptions) {
    const { definitions, version } = await this.#connection.call({ call: 'queueDefinitions', name }, options);
    const [definition] = definitions;
    if (definition === undefined || definition.kind === 'unused')
      throw new CallboardError('UNKNOWN_QUEUE', `queue ${name} does not exist`);
    return { definition, version, parts: (await this.#connection.call({ call: 'listQueues', name }, options)).queues };
  }

  async #topicNames(parts: readonly QueueReport[], options: CallOptions): Promise<(topic: TopicId) => string> {
    const names = await this.#topics.namesOf(topicsOf(parts), options);
    return (topic) => names.get(topic) ?? `#${topic}`;
  }
}

/** Declares the queue of a worker, and warns if that changes its settings. */
export async function declareForWorker(
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  options: DeclareQueueOptions,
): Promise<QueueDefinition> {
  const settings = queueSettingsOf(options.settings);
  const before = options.settings && (await connection.call({ call: 'queueDefinitions', name })).definitions[0];
  const definition = await new QueueAdmin(connection, topics).declare(name, options);
  reportChanges(connection.reporter, settings, before, definition);
  return definition;
}

const topicsOf = (parts: readonly QueueReport[]): Set<TopicId> =>
  new Set(parts.flatMap(({ queue, bindings }) => ('topic' in queue ? [queue.topic] : bindings)));

function describe(
  { name, settings }: QueueDefinition,
  parts: readonly QueueReport[],
  nameOf: (topic: TopicId) => string,
): QueueDescription {
  const topics = topicsOf(parts);
  const partitions = parts
    .flatMap(({ queue, start, ...counts }) =>
      'topic' in queue
        ? [{ topic: nameOf(queue.topic), partition: queue.partition, start, ...sums(COUNTS, [counts]) }]
        : [],
    )
    .sort((one, other) => one.topic.localeCompare(other.topic) || one.partition - other.partition);
  const scheduled = parts.reduce((sum, part) => sum + (part.scheduled ?? 0), 0);
  const parkedReason = parts.find((part) => part.parkedReason !== undefined)?.parkedReason;
  return {
    name,
    topics: [...topics].map(nameOf).sort(),
    ...sums(COUNTS, parts),
    ...(scheduled > 0 && { scheduled }),
    ...(parkedReason && { parkedReason }),
    ...activityOf(parts),
    totals: sums(
      TOTALS,
      parts.map(({ totals }) => totals),
    ),
    settings: { ...QUEUE_DEFAULTS, ...settings },
    partitions,
  };
}

function activityOf(
  parts: readonly QueueReport[],
): Pick<QueueDescription, 'workerCount' | 'workers' | 'oldestTimestamp'> {
  if (parts.some(({ workers }) => workers === undefined))
    return { workerCount: parts.reduce((most, { workerCount = 0 }) => Math.max(most, workerCount), 0) };
  const byId = new Map<string, QueueWorker>();
  for (const worker of parts.flatMap(({ workers = [] }) => workers))
    byId.set(worker.id, { ...worker, leased: worker.leased + (byId.get(worker.id)?.leased ?? 0) });
  const oldest = parts.reduce((least, { oldestTimestamp = least }) => Math.min(least, oldestTimestamp), Infinity);
  return { workerCount: byId.size, workers: [...byId.values()], ...(oldest < Infinity && { oldestTimestamp: oldest }) };
}

function sums<Key extends string>(
  keys: readonly Key[],
  rows: readonly Record<NoInfer<Key>, number>[],
): Record<Key, number> {
  return Object.fromEntries(keys.map((key) => [key, rows.reduce((sum, row) => sum + row[key], 0)])) as Record<
    Key,
    number
  >;
}
