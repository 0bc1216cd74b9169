/** The requests of one call about the messages of a queue. */

import type { Offset, PartitionIndex, Timestamp, TopicId } from '../../model/ids.ts';
import type { PublishedMessage } from '../../model/message.ts';
import { JOBS_PER_REQUEST_MAX, resultsTopicOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf, type QueueDefinition } from '../../model/queues/named-queue.ts';
import type { QueueReport } from '../../model/queues/queue.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { headerText, PROPERTY } from '../../records/properties.ts';
import { effectOf, isDestructive, type ReplyOf, type Request, type RequestOf } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { CallboardError, onCode } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Operation } from '../operation.ts';
import type { Topics } from '../topics.ts';

export class QueueView {
  readonly name: string;
  readonly definition: QueueDefinition;
  /** The broker's time when the view was opened, in Unix ms. */
  readonly now: number;
  /** Makes the view's destructive requests. */
  operation: Operation | undefined;
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: CallOptions;
  readonly #generation: number;
  readonly #resolved = new Map<string, Promise<Topic | undefined>>();
  #parts: Promise<readonly QueueReport[]> | undefined;

  private constructor(
    connection: ReconnectingConnection,
    topics: Topics,
    definition: QueueDefinition,
    options: CallOptions,
    now: number,
  ) {
    this.now = now;
    this.name = definition.name;
    this.definition = definition;
    this.#connection = connection;
    this.#topics = topics;
    this.#options = options;
    this.#generation = connection.cluster.generation;
  }

  static async open(
    connection: ReconnectingConnection,
    topics: Topics,
    name: string,
    given: CallOptions,
  ): Promise<QueueView> {
    const options = { timeoutMs: given.timeoutMs, signal: given.signal };
    const reply = await connection.call({ call: 'queueDefinitions', name }, options);
    const [definition] = reply.definitions;
    if (definition === undefined)
      throw new CallboardError('GROUP_DENIED', `the read right on queue ${name} is missing`);
    if (definition.kind === 'unused') throw new CallboardError('UNKNOWN_QUEUE', `queue ${name} does not exist`);
    return new QueueView(connection, topics, definition, options, reply.now);
  }

  get isJobs(): boolean {
    return this.definition.settings.jobs === true;
  }

  get deadLetterTopic(): string {
    return this.definition.settings.deadLetterTopic || deadLetterTopicOf(this.name);
  }

  call<R extends Request>(request: R): Promise<ReplyOf<R['call']>> {
    if (this.operation && isDestructive(request) && effectOf(request) === 'destroy')
      return this.operation.call(request, this.#generation, true) as Promise<ReplyOf<R['call']>>;
    return this.#connection.call(request, this.#options, this.#generation);
  }

  parts(): Promise<readonly QueueReport[]> {
    this.#parts ??= this.call({ call: 'listQueues', name: this.name }).then(({ queues }) => queues);
    return this.#parts;
  }

  async sources(): Promise<Set<TopicId>> {
    const parts = await this.parts();
    return new Set(parts.flatMap(({ queue, bindings }) => ('topic' in queue ? [queue.topic] : bindings)));
  }

  /** Undefined if it does not exist. */
  topic(name: string): Promise<Topic | undefined> {
    const resolving =
      this.#resolved.get(name) ?? this.#topics.refresh(name, this.#options).catch(onCode('UNKNOWN_TOPIC', undefined));
    this.#resolved.set(name, resolving);
    return resolving;
  }

  results(): Promise<Topic | undefined> {
    return this.topic(resultsTopicOf(this.name));
  }

  deadLetters(): Promise<Topic | undefined> {
    return this.topic(this.deadLetterTopic);
  }

  async nameOf(topic: TopicId): Promise<string> {
    const known = this.#topics.byId(topic)?.name;
    const name = known ?? (await this.#topics.namesOf([topic], this.#options)).get(topic);
    if (name !== undefined && known === undefined) await this.topic(name);
    return name ?? `#${topic}`;
  }

  /** The first offset with this timestamp or a later one, and the end of the partition. */
  async offsetsFrom({ topic, partition }: TopicIdPartition, timestamp: number): Promise<[first: number, end: number]> {
    const since = timestamp > 0 ? { timestamp: timestamp as Timestamp } : 'begin';
    const parts = ([since, 'end'] as const).map((at) => ({ topic, partition, at }));
    const [first = 0, end = 0] = (await this.call({ call: 'offsets', parts })).parts.map((part) => {
      if ('fault' in part) throw CallboardError.from(part.fault);
      return part.offset;
    });
    return [first, end];
  }

  /** Yields the pages of a search. */
  async *search(
    topic: Topic,
    partition: number,
    query: Partial<RequestOf<'findMessages'>>,
  ): AsyncGenerator<ReplyOf<'findMessages'>> {
    const topicPartition = { topic: topic.id, partition: partition as PartitionIndex };
    for (let offset: Offset | undefined = query.offset ?? (0 as Offset); offset !== undefined; ) {
      const page: ReplyOf<'findMessages'> = await this.call({
        ...query,
        call: 'findMessages',
        ...topicPartition,
        countMax: JOBS_PER_REQUEST_MAX,
        offset,
      });
      yield page;
      offset = page.next;
    }
  }

  /** The last record with each `message-id`. */
  async latest(
    topic: Topic | undefined,
    partition: number,
    ids: readonly string[],
  ): Promise<Map<string, PublishedMessage>> {
    const found = new Map<string, PublishedMessage>();
    for (let done = 0; topic !== undefined && partition < topic.partitions.length && done < ids.length; ) {
      const latest = ids.slice(done, done + JOBS_PER_REQUEST_MAX);
      const topicPartition = { topic: topic.id, partition: partition as PartitionIndex };
      const { messages, answered } = await this.call({ call: 'findMessages', ...topicPartition, countMax: 1, latest });
      for (const message of messages) found.set(headerText(message.headers, PROPERTY.messageId) ?? '', message);
      done += answered || latest.length;
    }
    return found;
  }
}
