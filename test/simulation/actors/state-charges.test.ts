/** Each kind of coordinator state is charged at no less than the memory that it takes. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { EXTENSIONS } from '../../../actors/extensions.ts';
import { RETAINED_COORDINATOR } from '../../../actors/mqtt/coordinator/environment.ts';
import type { ExtensionHost, QueueExtension } from '../../../actors/queue-coordinator/extension.ts';
import { STATISTICS } from '../../../actors/rocketmq/contract.ts';
import { compileCron } from '../../../runtime/platform/cron.ts';
import { decodeValue, encodeValue } from '../../../runtime/transport/envelope.ts';
import { packEntries } from '../../../src/core/delivery/schedule/due-index.ts';
import { Schedule } from '../../../src/core/delivery/schedule/schedule.ts';
import { join, sync } from '../../../src/core/group/classic/requests.ts';
import { handleHeartbeat } from '../../../src/core/group/consumer/heartbeat.ts';
import { Groups, Topics } from '../../../src/core/group/groups.ts';
import { ShareSessions } from '../../../src/core/group/share-sessions.ts';
import { Transactions } from '../../../src/core/transaction/transactions.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { HeapCharge } from '../../../src/model/budgets/heap-charge.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';

setFlagsFromString('--expose-gc');
setFlagsFromString('--no-flush-bytecode');
// These compilers allocate on the heap from other threads, at times that depend on the machine's load.
for (const compiler of ['turbofan', 'maglev', 'sparkplug']) setFlagsFromString(`--no-${compiler}`);
const collect = runInNewContext('gc') as () => void;

function usedBytes(): number {
  // Buffers are freed after the collection that finds them dead.
  collect();
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** Adds one item, and returns whatever else must stay alive with it. */
type Add = (name: string, index: number) => unknown;
type Kind = (budget: HeapBudget) => Add;

const at = 1_800_000_000_000;
const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);
/** As it comes from a log or another shard, sharing nothing. */
const copy = (value: unknown): never => decodeValue(encodeValue(value)) as never;
const allowance = () => ({ user: 'alice', share: 1 });
const place = { topic: 1, partition: 0 };
const entries = (first: number, count = 1) =>
  packEntries(upTo(count).map((more) => ({ deliverAt: at, id: first + more, offset: first, size: 9 })));

function extension(name: string, budget: HeapBudget): QueueExtension {
  const ignore = (): void => {};
  const host = {
    log: RETAINED_COORDINATOR,
    context: { now: () => at, monotonic: () => 0, reply: ignore, watch: ignore },
    init: { mqtt: {}, requests: { metadata: {} } },
    budget: { freeBytes: Number.POSITIVE_INFINITY },
    charge: (bytes: number) => budget.note(bytes),
    openCharge: () => new HeapCharge(budget),
    attribute: ignore,
    after: ignore,
  };
  return EXTENSIONS[name]?.(host as unknown as ExtensionHost) as QueueExtension;
}

const applying =
  (create: (budget: HeapBudget) => { apply(record: never): void }) =>
  (records: (name: string, index: number) => object[]): Kind =>
  (budget) => {
    const state = create(budget);
    return (name, index) => {
      for (const record of records(name, index)) state.apply(copy(record));
    };
  };
const mqtt = applying((budget) => extension('mqtt', budget));
const scheduler = applying((budget) => new Schedule(budget));
const commanding =
  (name: string, command: (name: string) => object): Kind =>
  (budget) => {
    const state = extension(name, budget);
    return (text) =>
      state.command(copy(command(text)), copy({ node: 1, name: 'connection/1', incarnation: 1 }), () => {});
  };
const inGroups =
  (add: (groups: Groups, name: string) => void): Kind =>
  (budget) => {
    const groups = new Groups(0, undefined, undefined, budget);
    return (name) => {
      groups.admit(name, allowance());
      add(groups, name);
    };
  };
const transactions =
  (partitions: number): Kind =>
  (budget) => {
    const all = new Transactions(budget);
    return (transaction, producer) => {
      all.creators.expect(transaction, allowance());
      all.apply(
        copy({ transaction, at, type: 'opened', producer, epoch: 0, lastProducer: -1, lastEpoch: -1, timeoutMs: 1 }),
      );
      if (partitions > 0)
        all.apply(
          copy({
            transaction,
            at,
            type: 'joined',
            places: upTo(partitions).map((log) => [log, 1, log]),
            groups: [transaction],
          }),
        );
    };
  };
const member = (partitions: number): Kind =>
  inGroups((groups, group) => {
    const topics = new Topics();
    topics.put({ id: id(1), name: 'orders', partitions });
    for (const record of handleHeartbeat(
      groups,
      topics,
      { group, member: group.slice(0, 36), epoch: 0, topics: ['orders'] },
      { client: group, host: '127.0.0.1' },
    ))
      groups.apply(copy(record));
  });

const KINDS: Record<string, Kind> = {
  'an MQTT session with ten subscriptions': mqtt((client) => [
    { type: 'session', client, expiry: 60, offlineAt: at, user: 'alice' },
    { type: 'subscribed', client, subscriptions: upTo(10).map((channel) => [`fleet/${client}/${channel}`, 1, 0]) },
  ]),
  'an MQTT session with packet ids': mqtt((client) => [
    { type: 'received', client, packetIds: upTo(33) },
    { type: 'inflight', client, states: upTo(33).map((packetId) => [packetId, packetId]) },
  ]),
  'an exclusive subscription': mqtt((client) => [
    { type: 'groupSubscribed', client, subscriptions: [[client, 1, 0]] },
    { type: 'group', group: client, queue: null },
    { type: 'joined', group: client, client },
  ]),
  'a will': mqtt((client, index) => [
    {
      type: 'will',
      id: index,
      client,
      message: {
        topic: client,
        payload: new Uint8Array(20),
        qos: 1,
        retain: true,
        properties: { userProperties: [[client, client]] },
      },
      runAs: { user: 'alice', address: '127.0.0.1' },
      delayMs: 0,
      dueAt: at,
      cancel: 'always',
    },
  ]),
  'a retained message': mqtt((name, offset) => [
    { type: 'retained', name, qos: 1, expiresAt: at, topic: 1, log: 70, offset, sourceLog: 71, sourceOffset: offset },
  ]),
  'a batch of 100 delayed messages': scheduler((_, index) => [
    { ...place, type: 'scheduled', entries: entries(100 * index, 100) },
  ]),
  'a partition with a delayed message': scheduler((_, topic) => [
    { ...place, topic, type: 'scheduled', entries: entries(0) },
  ]),
  'a sender': scheduler((name, index) => [
    {
      ...place,
      type: 'scheduled',
      entries: entries(index),
      delegation: { runAs: { user: 'alice', address: '127.0.0.1' }, rights: [{ action: 'write', type: 'mqtt', name }] },
    },
  ]),
  'a receipt': scheduler((token, firstId) => [{ type: 'receipt', token, firstId, baseTime: at }]),
  'a deduplication id': scheduler((name, index) => [
    { type: 'idsSeen', topic: 1, user: 'alice', rows: [[name, at, 0, at, 2 ** 47 + index]] },
  ]),
  'a half message': scheduler((group, index) => [
    { ...place, type: 'half', id: index, group, preparedAt: at, checkAt: at, checks: 0, user: 'alice' },
  ]),
  'a repeating message': (budget) => {
    const add = scheduler((name) => [
      {
        type: 'repeat',
        topic: 1,
        name,
        timing: { cron: '0 9 * * *' },
        content: { key: null, value: new Uint8Array(20), headers: [] },
        nextAt: at,
        ticks: 0,
      },
    ])(budget);
    const compile = (index: number) => compileCron(`${index % 59} 9 * * *`, 'UTC');
    // Fills the cache of parsed expressions.
    for (const index of upTo(20)) compile(index);
    return (name, index) => [add(name, index), index % 10 === 0 && compile(index)];
  },
  'a group with an offset': inGroups((groups, group) =>
    groups.apply(copy({ group, type: 'offsets', offsets: [[1, 0, at, group, -1, at]] })),
  ),
  'a group with a member': member(1),
  'a group that consumes 130 partitions': member(130),
  'a classic group': inGroups((groups, group) => {
    const places = [{ topic: 'orders', partitions: [0] }];
    const protocols = [{ name: 'range', metadata: new Uint8Array(30), topics: ['orders'], owned: places }];
    join(
      groups,
      copy({ group, member: '', protocolType: 'consumer', protocols, sessionMs: 30_000, rebalanceMs: 30_000 }),
      copy({ request: 1, client: group, host: '127.0.0.1', freshId: group }),
      1,
    );
    sync(
      groups,
      copy({
        group,
        member: group,
        generation: 1,
        assignments: [{ member: group, assignment: new Uint8Array(30), places }],
      }),
      2,
      1,
    );
    for (const effect of groups.classicGroups.take(group)) if (effect.type === 'record') groups.apply(effect.record);
  }),
  'a share session with ten partitions': (budget) => {
    const sessions = new ShareSessions(at, budget);
    return (group, index) =>
      void sessions.step(
        copy({
          group,
          member: group,
          epoch: 0,
          fetches: true,
          add: upTo(10).map((partition) => ({ ...place, partition })),
          forget: [],
        }),
        `connection/${index}`,
      );
  },
  'a transactional id': transactions(0),
  'a transaction with ten partitions': transactions(10),
  'a RocketMQ lock': applying((budget) => extension('rocketmq', budget))((name) => [[name, name, at]]),
  'a RocketMQ member': commanding('rocketmq', (name) => ({
    type: 'join',
    roster: `consumer:${name}`,
    member: {
      clientId: name,
      clientAddr: '127.0.0.1',
      user: 'alice',
      consumer: { subscriptions: [{ topic: 'orders', expressionType: 'TAG', subString: name }] },
    },
  })),
  'a series of RocketMQ statistics': commanding(STATISTICS, (name) => ({
    type: 'add',
    counts: [[name, { messages: 1, bytes: 1, requests: 1 }]],
  })),
};

/** Compiled code and the like. */
const NOISE_BYTES = MIB / 4;

function measure(kind: Kind, suffix: string, bytes: number) {
  const budget = new HeapBudget();
  const add = kind(budget);
  const kept: unknown[] = [add];
  const before = usedBytes();
  let count = 0;
  for (; budget.bytes < bytes && count < 10_000; count++) {
    const more = add(copy(`${1e6 + count}${suffix}`), count);
    if (more !== undefined) kept.push(more);
  }
  const used = usedBytes() - before;
  kept.length = 0;
  return { used, charged: budget.bytes, count };
}

for (const [title, kind] of Object.entries(KINDS))
  test(`${title} is charged for its memory`, (t) => {
    for (const suffix of ['-device', '温'.repeat(200)]) {
      const { used, charged, count } = measure(kind, suffix, 2 * MIB);
      const report = `takes ${Math.round(used / count)} bytes and is charged ${Math.round(charged / count)}`;
      t.true(used <= charged + NOISE_BYTES, report);
    }
  });
