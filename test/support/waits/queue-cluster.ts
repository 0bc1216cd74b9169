/** A simulated cluster with access rules, in which a test can keep a queue request in each of its waits. */
import assert from 'node:assert/strict';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import type { NodeInit } from '../../../actors/node.ts';
import type { ConnectionSecurity } from '../../../actors/requests/security.ts';
import { Cell } from '../../../runtime/kernel/cell.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import type { AclRule } from '../../../src/model/access/access.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import {
  coordinatorOfPartition,
  coordinatorOfScope,
  type QueueRef,
  type QueueSettings,
} from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { shardSecurity } from '../../../src/node/security/shard-security.ts';
import type { Reply, ReplyOf, Request, RequestOf } from '../../../src/requests/request.ts';
import { LiveSettings } from '../../../src/settings/live.ts';
import type { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../../simulation/cluster/run.ts';
import { KAFKA_PORT } from '../../simulation/transactions/client.ts';
import { batchOf } from '../../simulation/workload.ts';

/** Longer than {@link until} waits, so a poll that hangs fails its test. */
export const POLL_MS = 30_000;

export const workerLogin = { user: 'worker', address: '', expiresAt: Number.MAX_SAFE_INTEGER };

/** Clients on the host `admin` may do everything. All others are logged in as `worker`. */
function withRules(init: NodeInit): NodeInit {
  const { current } = init.requests.settings as LiveSettings;
  const live = new LiveSettings({ ...current, 'auth.enabled': true, 'auth.superusers': 'admin' });
  const identify: ConnectionSecurity['identify'] = ({ address }) =>
    address === 'admin' ? { user: 'admin', address } : workerLogin;
  const security = Object.assign(shardSecurity(live, init.metadata, ''), { identify, audit() {} });
  Object.assign(init.requests, { security });
  return init;
}

export const cluster = new SimulatedCluster({
  seed: 1,
  settings: { 'kafka.enabled': true },
  listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
  adjustInit: withRules,
});
export const run = new Run(cluster);
const admin = cluster.client('admin');

export function until(condition: () => boolean): void {
  cluster.runUntil(condition, 20_000, String(condition));
  assert.deepEqual(cluster.violations.splice(0), []);
}

export const pass = (ms: number): void => void cluster.world.clock.advance(ms);

/** Returns a function that waits for the result. */
export function later<T>(start: (done: (result: T) => void) => void): () => T {
  const results: T[] = [];
  start((result) => results.push(result));
  return () => {
    until(() => results.length > 0);
    return results[0] as T;
  };
}

export function complete<T>(task: Task<T>): T {
  function* report(done: (result: T) => void): Task {
    done(yield* task);
  }
  return later<T>((done) => cluster.spawn(report(done)))();
}

export const call = <R extends Request>(request: R): ReplyOf<R['call']> => complete(cluster.call(admin, request));

export function heal(): void {
  cluster.network.heal();
  for (const node of cluster.nodes) cluster.start(node);
  pass(500);
  until(() => cluster.problems.length === 0);
}

export function writeAccess(key: string, value: unknown): void {
  const writes = [{ key, json: value === null ? null : JSON.stringify(value) }];
  const message = { type: 'writeDocuments', request: 0, namespace: AUTH_NAMESPACE, writes } as const;
  later((done) => cluster.nodes[0]?.ask(catalogAddress(id(1)), message, done))();
  pass(50);
}

export function addRule(effect: AclRule['effect'], type: AclRule['type'], name: string): void {
  const rule: AclRule = { effect, user: 'worker', address: '*', action: 'all', type, name, prefix: false };
  writeAccess(documentKeys.rule(rule), rule);
}

const { enqueueReply, call: callAtOnce } = Cell.prototype;

/** Delays the responses of one type to the actors whose names start like this. Returns a function that ends the delay. */
export function delay(actor: string, type: string, exceptFrom = ''): () => void {
  const held: (() => void)[] = [];
  // A response that would be handled at once has to take the mailbox, where it is held.
  Cell.prototype.call = function (this: Cell, message, from, isReply) {
    return !(message.type === type && this.name.startsWith(actor)) && callAtOnce.call(this, message, from, isReply);
  };
  Cell.prototype.enqueueReply = function (this: Cell, message, from) {
    const { context } = this;
    if (message.type !== type || !this.name.startsWith(actor) || from.name === exceptFrom)
      enqueueReply.call(this, message, from);
    else held.push(() => this.context === context && enqueueReply.call(this, message, from));
  };
  return () => {
    Object.assign(Cell.prototype, { enqueueReply, call: callAtOnce });
    assert(held.length > 0, `${actor} did not wait for ${type}`);
    for (const deliver of held) deliver();
  };
}

/** The error of a reply or of its first part, or else the number of its messages. */
function outcomeOf(reply: Reply): string | number {
  if (reply.call === 'refused') return reply.fault.code;
  if (reply.call === 'receive') return reply.parts[0]?.fault?.code ?? reply.parts[0]?.messages.length ?? 0;
  const first = 'outcomes' in reply ? reply.outcomes[0] : undefined;
  return first !== undefined && 'fault' in first ? first.fault.code : 'ok';
}

let subjects = 0;

/** A topic and a queue of the same name, and a worker that is connected to another node than the coordinator's. */
export class Subject {
  readonly name = `subject-${++subjects}`;
  readonly worker: SimulatedClient;
  readonly #isIndexed: boolean;
  topic: Topic;

  /** @param kind `undeclared` leaves it to the first request to create the partition's queue. */
  constructor(kind: 'partition' | 'indexed' | 'undeclared', given: Partial<QueueSettings> = {}) {
    this.#isIndexed = kind === 'indexed';
    this.topic = this.#createTopic();
    const settings = { ...given, ...(this.#isIndexed && { priorityMax: 1, lengthMax: 10 }) };
    const topics = kind === 'undeclared' ? [] : [this.topic.id];
    call({ call: 'defineQueue', name: this.name, create: 'native', settings, topics });
    this.worker = cluster.client('worker', this.otherNode);
    pass(50);
  }

  get place() {
    return { topic: this.topic.id, partition: id<never>(0) };
  }

  get queue(): QueueRef {
    return this.#isIndexed ? { name: this.name } : { name: this.name, ...this.place };
  }

  get log(): PartitionId {
    return this.#isIndexed
      ? coordinatorOfScope(this.name)
      : coordinatorOfPartition(this.topic.partitions[0] as PartitionId);
  }

  get node(): SimulatedNode {
    return cluster.nodes[(cluster.state.groupOf(this.log)?.leader ?? 0) - 1] as SimulatedNode;
  }

  get otherNode(): SimulatedNode {
    return cluster.nodes[this.node.id % 3] as SimulatedNode;
  }

  get poll(): RequestOf<'receive'> {
    const limits = { messagesMax: 10, bytesMax: 10_000, waitMs: POLL_MS };
    return { call: 'receive', name: this.name, owner: 'worker', places: [this.place], ...limits };
  }

  /** Sends a request as the worker, and gives it time to reach its wait. */
  start(request: Request = this.poll): () => string | number {
    const result = later<string | number>((done) =>
      this.worker.call(request, 2 * POLL_MS, (heard) =>
        done(heard.type === 'reply' ? outcomeOf(heard.reply) : heard.type),
      ),
    );
    pass(100);
    return result;
  }

  publish(): void {
    const parts = [{ ...this.place, batch: batchOf(['job ~0'], run.now) }];
    until(() => !('fault' in (call({ call: 'produce', acks: 'all', timeoutMs: 2_500, parts }).parts[0] ?? {})));
  }

  /** The delivery counts of the messages that another worker gets. */
  available(): number[] {
    const { parts } = call({ ...this.poll, owner: 'other', waitMs: 1_500 });
    return parts.flatMap(({ messages }) => messages.map(({ deliveryCount }) => deliveryCount));
  }

  recreateTopic(): void {
    call({ call: 'deleteTopic', name: this.name });
    this.topic = this.#createTopic();
  }

  delay(type: string): () => void {
    // The state log confirms its leadership with `found` too.
    return delay(`queue-coordinator/${this.log}`, type, type === 'found' ? `partition/${this.log}` : '');
  }

  /** Restarts the coordinator and delays its replay. */
  reload(): () => void {
    const resume = this.delay('records');
    for (const { router } of this.node.shards)
      router.cells.get(`queue-coordinator/${this.log}`)?.crashed(new Error('injected'), 'test');
    pass(1_000);
    return resume;
  }

  moveLeader(partition: PartitionId): void {
    const leader = cluster.state.groupOf(partition)?.leader ?? 0;
    const replicas = [1, 2, 0].map((step) => id<never>(((leader + step) % 3) + 1));
    call({ call: 'changeCluster', change: { kind: 'move', moves: [{ partition, replicas }] } });
    until(() => cluster.state.groupOf(partition)?.leader === replicas[0]);
  }

  #createTopic(): Topic {
    return call({ call: 'createTopic', name: this.name, partitions: 1, settings: {} }).topic;
  }
}

heal();
for (const type of ['topic', 'group'] as const) addRule('allow', type, '*');
