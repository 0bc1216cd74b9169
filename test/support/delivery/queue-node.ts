/** A standalone node in simulated time, with synchronous calls to its batcher and queue coordinators. */

import assert from 'node:assert/strict';
import { batcherAddress } from '../../../actors/batcher/contract.ts';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { type MetadataResponse, metadataCacheAddress } from '../../../actors/metadata-cache/contract.ts';
import { fromLog, type NodeInit } from '../../../actors/node.ts';
import { type PartitionResponse, partitionAddress } from '../../../actors/partition/contract.ts';
import { preloaded } from '../../../actors/preloaded.ts';
import { type QueueCoordinatorResponse, queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import type { Address, Context, Kind, Message } from '../../../runtime/actor.ts';
import type { Continuation } from '../../../runtime/ask.ts';
import { World } from '../../../runtime/simulated/world.ts';
import { InProcessShards } from '../../../runtime/threads/in-process.ts';
import { id, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { MessageContent, NewMessage, PublishOutcome } from '../../../src/model/message.ts';
import {
  coordinatorOfPartition,
  coordinatorOfScope,
  type Delivery,
  type QueueRef,
  type QueueReport,
  type QueueSettings,
  type Settlement,
} from '../../../src/model/queues/queue.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import * as functions from '../../../src/node/pool-functions.ts';
import { textHeader } from '../../../src/records/properties.ts';
import type { QueueReply, SingleQueueRequest } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { composeSimulated, planOf } from '../../../src/testing/simulation/node.ts';
import { HOST } from '../../simulation/address.ts';

export const NODE: NodeId = id(1);
const SHARDS = 2;

export const valuesOf = (messages: readonly MessageContent[]): string[] =>
  messages.map(({ value }) => Buffer.from(value ?? []).toString());

export function content(
  value: string,
  key: string | null = null,
  headers: Record<string, string | number> = {},
): MessageContent {
  return {
    key: key === null ? null : Buffer.from(key),
    value: Buffer.from(value),
    headers: Object.entries(headers).map(([name, text]) => textHeader(name, text)),
  };
}

export class QueueNode {
  readonly world = new World({ seed: 1, functions });
  /** The types of the messages that the queue coordinators have received. */
  readonly received: string[] = [];
  readonly #overrides: Partial<NodeInit>;
  readonly #responses = new Map<number, Message>();
  readonly #crashes: unknown[] = [];
  #system: InProcessShards;
  #requests = 0;
  #starts = 0;

  constructor(overrides: Partial<NodeInit> = {}) {
    this.#overrides = overrides;
    this.#system = this.#start();
  }

  powerCut(): void {
    for (let shard = 0; shard < SHARDS; shard++) this.#system.shard(shard).abandon();
    this.world.crash(HOST, 'power');
    this.#system = this.#start();
  }

  wait(ms: number): void {
    this.world.clock.advance(ms);
    assert.deepEqual(this.#crashes, []);
  }

  crashCoordinator(queue: QueueRef): void {
    const log = coordinatorOfScope(queue.name);
    this.#system
      .shard(log % SHARDS)
      .router.cells.get(`queue-coordinator/${log}`)
      ?.crashed(new Error('injected'), 'test');
    this.#crashes.length = 0;
  }

  /** Ends the actor that sends the requests, as a closed connection does. */
  disconnect(): void {
    this.#inClient((context) => context.stop());
    this.wait(5);
  }

  /** Returns the request's number without waiting for its response. */
  send(to: Address<never>, message: Message & Record<string, unknown>): number {
    const request = ++this.#requests;
    this.#inClient((context) => context.send(to as Address, { ...message, request } as Message));
    return request;
  }

  ask<Response>(to: Address<never>, message: Message & Record<string, unknown>): Response {
    const request = this.send(to, message);
    for (let waited = 0; !this.#responses.has(request); waited++) {
      assert(waited < 70_000, `${to.name} did not respond`);
      this.wait(1);
    }
    return this.#responses.get(request) as Response;
  }

  createTopic(name: string, settings: Partial<TopicSettings> = {}): Topic {
    this.ask(catalogAddress(NODE), { type: 'create', name, partitions: 1, settings, onDemand: false });
    return this.topic(name);
  }

  widen(name: string, partitions: number): Topic {
    this.ask(catalogAddress(NODE), { type: 'alter', name, partitions, settings: {} });
    return this.topic(name);
  }

  topic(topic: string | number): Topic {
    const response = this.ask<MetadataResponse>(metadataCacheAddress(NODE, 0), {
      type: 'resolve',
      topic,
      create: false,
    });
    assert(response.type === 'resolved', `topic ${topic} does not exist`);
    return response.topic;
  }

  describeLog(log: number | undefined): PartitionResponse & { type: 'described' } {
    return this.ask(partitionAddress(NODE, log as PartitionId), { type: 'describe' });
  }

  publish(topic: Topic, contents: readonly (string | Omit<NewMessage, 'topic'>)[]): (number | string)[] {
    const messages = contents.map((one) => ({ topic: topic.id, ...(typeof one === 'string' ? content(one) : one) }));
    const { outcomes } = this.ask<{ outcomes: PublishOutcome[] }>(batcherAddress(NODE, 1), {
      type: 'publish',
      messages,
    });
    return outcomes.map((outcome) =>
      'fault' in outcome ? outcome.fault.code : 'offset' in outcome ? outcome.offset : outcome.handle,
    );
  }

  /** Throws if the request is refused. */
  call<R extends SingleQueueRequest>(ask: R): Extract<QueueReply, { call: R['call'] }> {
    const { queue } = ask;
    const log =
      'topic' in queue
        ? coordinatorOfPartition(this.topic(queue.topic).partitions[0] as PartitionId)
        : coordinatorOfScope(queue.name);
    const response = this.ask<QueueCoordinatorResponse>(queueCoordinatorAddress(NODE, log), {
      type: 'queueRequest',
      ask,
    });
    if (response.type === 'refused') throw new Error(`${response.fault.code}: ${response.fault.message}`);
    return response.reply as Extract<QueueReply, { call: R['call'] }>;
  }

  declare(kind: 'partition' | 'indexed', topic: Topic, settings: Partial<QueueSettings> = {}, name = 'work'): QueueRef {
    const queue: QueueRef = kind === 'indexed' ? { name } : { name, topic: topic.id, partition: id(0) };
    this.call({ call: 'declareQueue', queue, settings });
    if (kind === 'indexed') this.call({ call: 'bind', queue, topic: topic.id });
    return queue;
  }

  acquire(queue: QueueRef, options: Partial<RequestOf<'acquire'>> = {}): readonly Delivery[] {
    return this.call({ call: 'acquire', queue, messagesMax: 10_000, bytesMax: MIB, waitMs: 0, ...options }).messages;
  }

  settle(
    queue: QueueRef,
    messages: readonly Delivery[],
    action: Settlement['action'],
    more: Partial<Settlement> = {},
  ): string[] {
    const settlements = messages.map(({ position, leaseId }) => ({
      first: position,
      last: position,
      leaseId,
      action,
      ...more,
    }));
    return this.call({ call: 'settle', queue, settlements }).outcomes.map((outcome) =>
      'fault' in outcome ? outcome.fault.code : 'ok',
    );
  }

  /** Acquires and acks until the queue is empty. */
  drain(queue: QueueRef): Delivery[] {
    const messages = this.acquire(queue, { waitMs: 200 });
    if (messages.length === 0) return [];
    this.settle(queue, messages, 'ack');
    return [...messages, ...this.drain(queue)];
  }

  /** The messages that have arrived in a topic since the last call. */
  read(name: string): Delivery[] {
    this.wait(500);
    return this.drain(this.declare('partition', this.topic(name), {}, 'reader'));
  }

  report(queue: QueueRef): QueueReport {
    return this.call({ call: 'describeQueue', queue }).report;
  }

  /** The sum of a gauge over the node's actors. */
  metric(metric: string): number {
    let total = 0;
    for (let shard = 0; shard < SHARDS; shard++) {
      const cells = [...this.#system.shard(shard).router.cells.values()];
      const context = cells.find((cell) => cell.context !== null)?.context as unknown as Context;
      context.visitActors((_, actor) =>
        actor.metrics?.((name, _labels, value) => {
          if (name === metric) total += value;
        }),
      );
    }
    return total;
  }

  #inClient(run: (context: Context) => void): void {
    const client = { node: NODE, name: 'client', incarnation: 0 };
    this.#system.shard(0).router.send(client, { type: 'run', run } as Message, client);
  }

  #start(): InProcessShards {
    const settings = { shards: SHARDS, 'topics.partitions': 2, 'disk.freeBytesMin': 0, 'disk.freeRatioMin': 0 };
    const plan = planOf(settings, [], this.world.clock.now(), ++this.#starts);
    const composed = (shard: number) => composeSimulated(plan, shard);
    const make = (context: Context) => ({
      receive: (message: Message & { run?(context: Context): void; request?: number }) => {
        message.run?.(context);
        if (message.request !== undefined) this.#responses.set(message.request, message);
      },
    });
    const client: Kind = { make, supervision: fromLog, place: () => 0, begins: 'demand', mailboxMax: 1_000 };
    const noteCrash = ({ error }: { readonly error?: unknown }): void =>
      void (error instanceof Error && this.#crashes.push(error));
    const tree = preloaded(composed(0).tree);
    const coordinator = tree['queue-coordinator'] as Kind;
    const observed: Kind['make'] = (...parameters) => {
      const actor = coordinator.make(...parameters);
      const receive = actor.receive.bind(actor);
      actor.receive = (message: Message, from) => {
        this.received.push(((message as Continuation).answer ?? message).type);
        receive(message as never, from);
      };
      return actor;
    };
    const system = new InProcessShards({
      node: NODE,
      shards: SHARDS,
      tree: { ...tree, client, 'queue-coordinator': { ...coordinator, make: observed } },
      init: null,
      compose: (shard) => ({ init: { ...composed(shard).init, ...this.#overrides } }),
      arenaBytes: plan.arenaBytes,
      pipeBytes: MIB,
      ports: () => {
        const ports = this.world.ports(HOST);
        return { ...ports, logger: { ...ports.logger, warn: noteCrash, error: noteCrash } };
      },
      failed: (_, error) => noteCrash({ error }),
    });
    system.start();
    return system;
  }
}
