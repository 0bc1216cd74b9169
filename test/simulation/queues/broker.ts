/** How the queue workloads reach the simulated cluster: each request goes through a random node. */

import { type BatcherResponse, batcherAddress } from '../../../actors/batcher/contract.ts';
import { type CatalogResponse, catalogAddress } from '../../../actors/catalog/contract.ts';
import { leaderAddress } from '../../../actors/messaging/leaders.ts';
import type { RetentionAnswer, RetentionQuery } from '../../../actors/queue-coordinator/contract.ts';
import { type QueueCoordinatorResponse, queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import { id, type PartitionId, type TopicId } from '../../../src/model/ids.ts';
import type { MessageContent, NewMessage } from '../../../src/model/message.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { QUEUE_DOCUMENTS } from '../../../src/model/queues/named-queue.ts';
import {
  coordinatorOfPartition,
  coordinatorOfScope,
  type Delivery,
  type QueueRef,
} from '../../../src/model/queues/queue.ts';
import {
  type CoordinatorTraces,
  type QueueTrace,
  TRACE_COMMAND,
  type TracedMessage,
} from '../../../src/model/queues/trace.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import type { QueueReply, QueueRequest, SingleQueueRequest } from '../../../src/requests/calls/queues.ts';
import type { SimulatedCluster, Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import type { Run } from '../cluster/run.ts';

type ReplyTo<R extends SingleQueueRequest> = Extract<QueueReply, { call: R['call'] }>;

const TIMEOUT_MS = 3_000;

export const textOf = ({ value }: MessageContent): string => Buffer.from(value ?? []).toString();

export class Broker {
  readonly cluster: SimulatedCluster;
  readonly run: Run;
  readonly #logs = new Map<TopicId, readonly PartitionId[]>();
  readonly #node: SimulatedNode | undefined;
  #published = 0;

  /** @param node one outside the cluster, which then gets all requests. */
  constructor(run: Run, node?: SimulatedNode) {
    this.#node = node;
    this.run = run;
    this.cluster = run.cluster;
  }

  *createTopic(name: string, settings: Partial<TopicSettings> = {}, partitions = 1): Task<Topic> {
    const topic = yield* this.run.createTopic(name, partitions, settings);
    this.#logs.set(topic.id, topic.partitions);
    return topic;
  }

  /** Null if the deletion was not confirmed. It is sent once, because a delayed retry could delete the new topic. */
  *recreateTopic(name: string): Task<Topic | null> {
    const removed = yield* this.#ask<CatalogResponse>(({ node }) => catalogAddress(node), { type: 'remove', name });
    return removed?.type === 'changed' ? yield* this.ensureTopic(name) : null;
  }

  *ensureTopic(name: string, settings: Partial<TopicSettings> = {}, partitions = 1): Task<Topic> {
    const change = { type: 'create', name, partitions, settings, onDemand: true };
    const ask = () => this.#ask<CatalogResponse>(({ node }) => catalogAddress(node), change);
    const topic = yield* this.run.retry(function* () {
      const response = yield* ask();
      return response?.type === 'changed' ? response.topic : null;
    });
    this.#logs.set(topic.id, topic.partitions);
    return topic;
  }

  /** Gives a queue the definition that it would have if a Kafka client had created it. */
  *makeShareGroup(name: string): Task {
    const json = JSON.stringify({
      name,
      kind: 'partition',
      settings: {},
      share: { defaultIsolation: 'read_uncommitted' },
    });
    const write = { type: 'writeDocuments', namespace: QUEUE_DOCUMENTS, writes: [{ key: name, json }] };
    while ((yield* this.#ask<CatalogResponse>(({ node }) => catalogAddress(node), write))?.type !== 'documentsWritten')
      yield* this.cluster.sleep(100);
  }

  /** Publishes messages with unique values, once. Returns the confirmed values. */
  *publish(topic: Topic, count: number, options: { deliverAt?: number } = {}): Task<string[]> {
    const messages = Array.from({ length: count }, () => ({
      topic: topic.id,
      key: Uint8Array.of(this.cluster.world.random.below(8)),
      value: Buffer.from(`${this.#published++}@${options.deliverAt ?? 0}`),
      headers: [],
      ...options,
    }));
    return yield* this.send(messages);
  }

  /** Returns the confirmed values. */
  *send(messages: readonly NewMessage[]): Task<string[]> {
    const response = yield* this.#ask<BatcherResponse>(({ node }) => batcherAddress(node, 0), {
      type: 'publish',
      messages,
    });
    return response?.type === 'published'
      ? messages.filter((_, index) => !('fault' in (response.outcomes[index] ?? {}))).map(textOf)
      : [];
  }

  /** Null if the request was refused or its outcome is unknown. */
  *attempt<R extends SingleQueueRequest>(ask: R): Task<ReplyTo<R> | null> {
    const { queue } = ask;
    const response = yield* this.#askCoordinator(queue, ask);
    if (response?.type === 'queueReply') return response.reply as ReplyTo<R>;
    this.cluster.trace(`${ask.call} on ${queue.name} failed: ${response?.fault.message}`);
    yield* this.cluster.sleep(20, 300);
    return null;
  }

  *call<R extends SingleQueueRequest>(ask: R): Task<ReplyTo<R>> {
    for (;;) {
      const reply = yield* this.attempt(ask);
      if (reply !== null) return reply;
    }
  }

  *messagesOf(source: QueueRef | Topic, partition = 0): Task<readonly Delivery[]> {
    const queue: QueueRef = 'id' in source ? { name: 'verifier', topic: source.id, partition: id(partition) } : source;
    yield* this.call({ call: 'declareQueue', queue });
    return (yield* this.call({ call: 'peekQueue', queue, from: 0, messagesMax: 10_000 })).messages;
  }

  /** Everything in a queue or topic. Reports a message that is there twice. */
  *contentsOf(source: QueueRef | Topic): Task<Map<string, Delivery>> {
    const messages = yield* this.messagesOf(source);
    const contents = new Map(messages.map((message) => [textOf(message), message]));
    if (contents.size < messages.length) this.cluster.violate(`${source.name} holds a message twice`);
    return contents;
  }

  /** The lowest offset of a topic's first partition that its queues need, if the records below `dropBefore` are to go. */
  *lowestNeeded(
    topic: Topic,
    fields: Pick<RetentionQuery, 'end' | 'dropBefore' | 'sparesWork'>,
  ): Task<number | undefined> {
    const log = topic.partitions[0] as PartitionId;
    const query = {
      type: 'retentionQuery',
      log,
      identity: { topic: topic.id, index: 0 },
      begin: 0,
      before: 0,
      expiredBytes: 0,
      ...fields,
    };
    const coordinator = (metadata: ShardMetadata) =>
      leaderAddress(metadata, coordinatorOfPartition(log), queueCoordinatorAddress);
    return (yield* this.#ask<RetentionAnswer>(coordinator, query))?.lowest;
  }

  /** Undefined if the coordinator did not answer. */
  *trace(queue: QueueRef, command: TracedMessage): Task<QueueTrace | undefined> {
    const ask = { call: 'queueCommand', extension: TRACE_COMMAND, scope: '', command } as const;
    const response = yield* this.#askCoordinator(queue, ask);
    if (response?.type !== 'queueReply') return undefined;
    return (response.reply as { result: CoordinatorTraces }).result.traces.find(({ name }) => name === queue.name);
  }

  #askCoordinator(queue: QueueRef, ask: QueueRequest): Task<QueueCoordinatorResponse | null> {
    const log =
      'topic' in queue
        ? coordinatorOfPartition(this.#logs.get(queue.topic)?.[queue.partition] as PartitionId)
        : coordinatorOfScope(queue.scope ?? queue.name);
    return this.#ask((metadata) => leaderAddress(metadata, log, queueCoordinatorAddress), {
      type: 'queueRequest',
      ask,
    });
  }

  *#ask<Response>(
    addressOn: (metadata: ShardMetadata) => Address<never>,
    message: Message & Record<string, unknown>,
  ): Task<Response | null> {
    const { world } = this.cluster;
    const node = this.#node ?? this.run.pickNode();
    const responses: unknown[] = [];
    yield (resume) => {
      const finish = (response: unknown): void => {
        if (responses.push(response) === 1) world.clock.soon(resume);
      };
      world.clock.after(node.up ? TIMEOUT_MS : 10, () => finish(null));
      if (node.metadata !== undefined) node.ask(addressOn(node.metadata) as Address, message, finish);
    };
    return responses[0] as Response | null;
  }
}
