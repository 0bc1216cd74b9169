/** RocketMQ requests during whose waits a leader, a topic, a right or a membership changes. */
import test from 'ava';
import { schedulerOf } from '../../../actors/scheduler/contract.ts';
import { id, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { bodiesOf } from '../../support/rocketmq-wire.ts';
import {
  advance,
  advanceUntil,
  call,
  cluster,
  createTopic,
  denied,
  GrpcClient,
  type Pending,
  RemotingClient,
  recreateTopic,
} from '../../support/waits/rocketmq-cluster.ts';
import { messagesOf } from '../rocketmq/client.ts';

const CODE = { unavailable: 14, forbidden: 16, unknownTopic: 17, noSubscription: 24, offline: 206, empty: 210 };
const GRPC = { ok: 20_000, empty: 40_401, unknownTopic: 40_402, unavailable: 50_002 };
const PUSH = { check: 39, consume: 309, reply: 326 };
/** A due check-back is claimed within this time. */
const CHECK_MS = 3_000;
const HALF = { TRAN_MSG: 'true' };

const other = new RemotingClient('other');
let scenes = 0;

/** A topic, a group and a user that have one name. */
function scene() {
  const name = `scene${++scenes}`;
  const topic = createTopic(name);
  return { name, topic, log: topic.partitions[0] as PartitionId, client: new RemotingClient(name) };
}
type Scene = ReturnType<typeof scene>;

function moveLeader(partition: PartitionId): void {
  const to = id<NodeId>(((cluster.nodes[0]?.metadata?.leaderOf(partition) ?? 0) % 3) + 1);
  call({ call: 'changeCluster', change: { kind: 'transfer', partition, to } });
  advanceUntil(() => cluster.nodes.every(({ metadata }) => metadata?.leaderOf(partition) === to));
  advanceUntil(() => cluster.problems.length === 0);
  advance(1_000);
}

const stored = (topic: string): string[] => bodiesOf(other.pull(topic, { consumerGroup: 'other', sysFlag: 4 })());
const attemptsOf = (pop: Pending): number[] => messagesOf(pop()).map(({ reconsumeTimes }) => reconsumeTimes + 1);
const pause = (group: string): unknown => call({ call: 'limitGroup', group, paused: true });

// ---- long polls

const POLLS: Record<string, (scene: Scene) => Pending> = {
  pull: ({ client, name }) => client.pull(name),
  'lite pull': ({ client, name }) => client.pull(name, {}, 361),
  POP: ({ client, name }) => client.pop(name),
  'orderly POP': ({ client, name }) => client.pop(name, { order: true, attemptId: 'attempt' }),
};

for (const [kind, poll] of Object.entries(POLLS)) {
  for (const paused of [false, true])
    test(`a waiting ${kind}${paused ? ' of a paused group' : ''} fails when its topic is recreated`, (t) => {
      const given = scene();
      if (paused) pause(given.name);
      const response = poll(given);
      advance(500);
      recreateTopic(given.name);
      other.send(given.name, 'new')();
      t.is(response().code, CODE.unknownTopic);
    });

  for (const role of kind.endsWith('POP') ? ['leader', 'coordinator'] : ['leader'])
    test(`a waiting ${kind} continues or can be retried when its ${role} moves`, (t) => {
      const given = scene();
      const response = poll(given);
      advance(500);
      moveLeader(role === 'leader' ? given.log : coordinatorOfPartition(given.log));
      other.send(given.name, 'after')();
      t.deepEqual(attemptsOf(response().code === CODE.unavailable ? poll(given) : response), [1]);
    });
}

test('a waiting pull of a retry topic fails when that is recreated', (t) => {
  const { client, name } = scene();
  const response = client.pull(`%RETRY%${name}`, { consumerGroup: name });
  advance(500);
  recreateTopic(`.RETRY.${name}`);
  t.is(response().code, CODE.unknownTopic);
});

test('a waiting ReceiveMessage follows its coordinator, and fails when its topic is recreated', (t) => {
  const { name, log } = scene();
  const grpc = new GrpcClient();
  const first = grpc.receive(name, name);
  advance(500);
  moveLeader(coordinatorOfPartition(log));
  t.deepEqual(first.responses, []);
  recreateTopic(name);
  t.is(first.status(), GRPC.unknownTopic);
});

test('a waiting POP ends without an error when its group is deleted', (t) => {
  const { client, name } = scene();
  const response = client.pop(name);
  advance(500);
  other.request(207, { groupName: name, cleanOffset: true })();
  t.is(response().code, CODE.empty);
});

test('a waiting pull does not skip messages by the filter of a member that has left', (t) => {
  const { client, name } = scene();
  client.join(name, 'wanted')();
  other.join(name, 'unwanted')();
  advance();
  const response = client.pull(name, { sysFlag: 2 });
  advance();
  other.unregister(name)();
  advance();
  other.send(name, 'match', { TAGS: 'wanted' })();
  t.deepEqual(bodiesOf(response()), ['match']);
});

test('the waiting pull of an unregistered consumer is answered like a new one', (t) => {
  const { client, name } = scene();
  const pull = (): Pending => client.pull(name, { sysFlag: 2, expressionType: 'SQL92' });
  client.join(name, "a = 'b'", 'SQL92')();
  const response = pull();
  advance();
  client.unregister(name)();
  other.send(name, 'match', { a: 'b' })();
  t.deepEqual([response().code, pull()().code], [CODE.noSubscription, CODE.noSubscription]);
});

test('as in RocketMQ, a lost queue lock refuses the next renewal and no pull', (t) => {
  const { client, name } = scene();
  const lock = (clientId: string) => ({ consumerGroup: name, clientId, mqSet: [{ topic: name, queueId: 0 }] });
  client.request(41, {}, lock('first'))();
  const response = client.pull(name);
  client.request(42, {}, lock('first'))();
  other.request(41, {}, lock('second'))();
  other.send(name, 'next')();
  t.deepEqual([bodiesOf(response()), stored(name)], [['next'], ['next']]);
  t.deepEqual(JSON.parse(String(client.request(41, {}, lock('first'))().body)), { lockOKMQSet: [] });
});

/** Each starts a poll, and returns how its consumer leaves. */
const DEPARTURES: Record<string, (scene: Scene) => () => void> = {
  unregistered({ client, name }) {
    client.pop(name);
    return () => client.unregister(name);
  },
  'disconnected with another request in flight'({ client, name }) {
    client.pop(name);
    return () => {
      pause(`${name}-paused`);
      client.pull(name, { consumerGroup: `${name}-paused` });
      advance(50);
      client.connection.close();
    };
  },
  terminated({ name }) {
    const grpc = new GrpcClient();
    grpc.receive(name, name);
    return () => grpc.call(name, 'NotifyClientTermination', { group: { name } });
  },
  'cancelled its call': ({ name }) => new GrpcClient().receive(name, name).cancel,
};

for (const [how, poll] of Object.entries(DEPARTURES))
  test(`the poll of a consumer that has ${how} leaves a message to the others`, (t) => {
    const given = scene();
    const leave = poll(given);
    advance(500);
    leave();
    advance(100);
    other.send(given.name, 'job')();
    advance();
    t.deepEqual(attemptsOf(other.pop(given.name)), [1]);
  });

test('a POP whose connection closes before it polls takes no message', (t) => {
  const { client, name } = scene();
  other.send(name, 'job')();
  client.interrupt(
    /"committed"/,
    () => client.pop(name),
    () => {
      client.connection.close();
      advance();
    },
  );
  advance(500);
  t.deepEqual(attemptsOf(other.pop(name)), [1]);
});

test('the termination of a gRPC client does not affect another on its connection', (t) => {
  const { name } = scene();
  const grpc = new GrpcClient();
  const receive = grpc.receive(name, name);
  grpc.call('neighbour', 'NotifyClientTermination', { group: { name } }).status();
  other.send(name, 'job')();
  t.is(receive.status(), GRPC.ok);
});

// ---- waits for other actors

interface Wait {
  /** The reply for which the request waits. */
  readonly reply: RegExp;
  /** The types of resource on which a right is revoked, and `recreated` for the topic. */
  readonly changes: readonly string[];
  /** @param offset the physical offset of the topic's only message. */
  start(scene: Scene, offset: string): Pending;
  /** What the request has written or delivered. */
  effects?(scene: Scene): readonly unknown[];
}

const ALL = ['topic', 'group', 'recreated'];
const sent = ({ name }: Scene): string[] => stored(name).filter((body) => body === 'late');
const deadLetters = ({ name }: Scene): string[] => stored(`%DLQ%${name}`);
const sendBack: Wait['start'] = ({ client, name }, offset) =>
  client.request(36, { group: name, offset, delayLevel: -1 });

const WAITS: Record<string, Wait> = {
  'a send that looks up its topic': {
    reply: /"resolved"/,
    changes: ['topic', 'recreated'],
    start: ({ client, name }) => client.send(name, 'late'),
    effects: sent,
  },
  'a send that creates its topic': {
    reply: /"changed"/,
    changes: ['topic'],
    start: ({ client, name }) => client.send(`${name}-new`, 'late'),
    effects: ({ name }) => stored(`${name}-new`),
  },
  'a send that registers for a reply': {
    reply: /"queueCommand"/,
    changes: ['topic', 'recreated'],
    start: ({ client, name }) => client.send(name, 'late', { REPLY_TO_CLIENT: name }),
    effects: sent,
  },
  'a send-back that reads its message': { reply: /"records"/, changes: ALL, start: sendBack, effects: deadLetters },
  'a send-back that creates the dead-letter topic': {
    reply: /"changed"/,
    changes: ['topic', 'group'],
    start: sendBack,
    effects: deadLetters,
  },
  'a pull that reads': { reply: /"records"/, changes: ALL, start: ({ client, name }) => client.pull(name) },
  'a pull that corrects its offset': {
    reply: /"found"/,
    changes: ALL,
    start: ({ client, name }) => client.pull(name, { queueOffset: 9 }),
  },
  "a POP that looks up its group's start": {
    reply: /"committed"/,
    changes: ALL,
    start: ({ client, name }) => client.pop(name),
    effects: ({ name }) => JSON.parse(String(other.request(300, { topic: name })().body)).groupList,
  },
  'a POP that has leased a message': {
    reply: /"acquire"/,
    changes: ALL,
    start: ({ client, name }) => client.pop(name),
  },
  'a lookup by offset': {
    reply: /"records"/,
    changes: ['topic', 'recreated'],
    start: ({ client }, offset) => client.request(33, { offset }),
  },
  'a lookup by key': {
    reply: /"searched"/,
    changes: ['topic', 'recreated'],
    start: ({ client, name }) =>
      client.request(12, { topic: name, key: 'k', beginTimestamp: 0, endTimestamp: 2 ** 46 }),
  },
  'an offset reset': {
    reply: /"found"/,
    changes: ALL,
    start: ({ client, name }) => client.request(222, { topic: name, group: name, timestamp: -1, isForce: true }),
    effects: ({ name }) => call({ call: 'committed', group: name }).parts,
  },
  'a resend that looks up its consumer': {
    reply: /"clientAddr"/,
    changes: ALL,
    start({ client, name }, offset) {
      client.join(name)();
      const msgId = BigInt(offset).toString(16).padStart(32, '0');
      return client.request(309, { consumerGroup: name, clientId: name, msgId });
    },
    effects: ({ client }) => client.pushed(PUSH.consume),
  },
  "a request for a consumer's status": {
    reply: /"clientAnswered"/,
    changes: ['group'],
    start({ client, name }) {
      new GrpcClient().call(name, 'Heartbeat', { group: { name } }).status();
      return client.request(307, { consumerGroup: name, clientId: name });
    },
  },
};

for (const [title, { reply, changes, start, effects }] of Object.entries(WAITS))
  for (const change of changes) {
    const recreates = change === 'recreated';
    test(`${title} fails if its ${recreates ? 'topic is recreated' : `${change} right is revoked`} meanwhile`, (t) => {
      const given = scene();
      const { client, name } = given;
      const offset = BigInt(`0x${other.send(name, 'first', { KEYS: 'k' })().fields.text('msgId').slice(-16)}`);
      const response = client.interrupt(
        reply,
        () => start(given, String(offset)),
        () => (recreates ? recreateTopic(name) : denied.add(`${name} ${change}`)),
      );
      t.is(response().code, recreates ? CODE.unknownTopic : CODE.forbidden);
      t.deepEqual(effects?.(given) ?? [], []);
    });
  }

test('a stored send is confirmed although its right is revoked before the response', (t) => {
  const { client, name } = scene();
  const response = client.interrupt(
    /"published"/,
    () => client.send(name, 'stored'),
    () => denied.add(`${name} topic`),
  );
  t.is(response().code, 0);
});

test("a query for a group's offset in a topic that is recreated meanwhile makes the client ask again", (t) => {
  const { client, name } = scene();
  const place = { consumerGroup: name, topic: name, queueId: 0 };
  client.request(15, { ...place, commitOffset: 1 })();
  client.interrupt(
    /"committed"/,
    () => client.request(14, place),
    () => recreateTopic(name),
  );
  advance();
  t.false(client.connection.open);
});

test('a gRPC producer that terminates while it registers stays in none of its groups', (t) => {
  const { name } = scene();
  const grpc = new GrpcClient();
  const topics = [{ name: `${name}-first` }, { name }];
  grpc.interrupt(
    /"queueCommand"/,
    () => grpc.call(name, 'Telemetry', { settings: { publishing: { topics } } }),
    () => grpc.call(name, 'NotifyClientTermination', {}).status(),
  );
  advance();
  t.is(other.request(204, { producerGroup: name })().code, CODE.offline);
});

test('a reply reaches its requester after the registry has moved and the topic was recreated', (t) => {
  const { client, name } = scene();
  client.send(name, 'request', { REPLY_TO_CLIENT: name })();
  moveLeader(coordinatorOfScope(`requester:${name}`));
  recreateTopic(name);
  other.send(name, 'reply', { REPLY_TO_CLIENT: name }, 325)();
  t.is(String(advanceUntil(() => client.pushed(PUSH.reply)[0]).body), 'reply');
});

// ---- check-backs

const CLAIM_CHANGES: Record<string, (scene: Scene) => void> = {
  'the topic right is revoked': ({ name }) => denied.add(`${name} topic`),
  'the transaction right is revoked': ({ name }) => denied.add(`${name} transaction`),
  'the topic is recreated': ({ name }) => recreateTopic(name),
  'the producer unregisters': ({ client, name }) => client.unregister(name)(),
};

for (const [title, change] of Object.entries(CLAIM_CHANGES))
  test(`a claimed check-back is withheld if ${title}`, (t) => {
    const given = scene();
    const { client, name } = given;
    client.interrupt(
      /"attempt"/,
      () => client.send(name, 'half', HALF),
      () => change(given),
    );
    advance();
    t.is(client.pushed(PUSH.check).length, 0);
    client.connection.close();
  });

test('check-backs continue when their scheduler moves', (t) => {
  const { client, name, topic } = scene();
  client.send(name, 'half', HALF)();
  moveLeader(schedulerOf({ topic: topic.id, partition: id(0) }));
  const { length } = client.pushed(PUSH.check);
  t.deepEqual(bodiesOf(advanceUntil(() => client.pushed(PUSH.check)[length])), ['half']);
  client.connection.close();
});

function orphanHalfMessage(name: string): void {
  other.send(name, 'half', HALF)();
  other.unregister(name)();
}

for (const request of ['heartbeat', 'half message'])
  test(`a producer that unregisters while its ${request} waits gets no check-backs`, (t) => {
    const { client, name } = scene();
    client.interrupt(
      /"queueCommand"|"prepareMessage"/,
      () =>
        request === 'heartbeat'
          ? client.request(34, {}, { clientID: name, producerDataSet: [{ groupName: name }] })
          : client.send(name, 'half', HALF),
      () => client.unregister(name)(),
    );
    orphanHalfMessage(name);
    advance(CHECK_MS);
    t.is(client.pushed(PUSH.check).length, 0);
  });

function producerStream(grpc: GrpcClient, user: string, ...names: string[]) {
  const stream = grpc.call(user, 'Telemetry', {
    settings: { publishing: { topics: names.map((name) => ({ name })) } },
  });
  stream.status();
  return { ...stream, isChecked: (): boolean => stream.responses.some(({ check }) => check !== undefined) };
}

test("a gRPC check-back does not go to another user's later stream", (t) => {
  const { name } = scene();
  const grpc = new GrpcClient();
  denied.add('stranger transaction');
  const [own, later] = [producerStream(grpc, name, name), producerStream(grpc, 'stranger')];
  orphanHalfMessage(name);
  advance(CHECK_MS);
  own.cancel();
  advance(CHECK_MS);
  t.deepEqual([own.isChecked(), later.isChecked()], [true, false]);
});

test("gRPC check-backs move to the producer's next stream, and end with its termination", (t) => {
  const { name } = scene();
  const grpc = new GrpcClient();
  const [first, next] = [producerStream(grpc, name, name), producerStream(grpc, name)];
  first.cancel();
  orphanHalfMessage(name);
  advanceUntil(next.isChecked);
  grpc.call(name, 'NotifyClientTermination', {}).status();
  next.responses.length = 0;
  advance(CHECK_MS);
  t.false(next.isChecked());
});

// ---- restarts

test.serial('pulls, offsets and transactional messages succeed while the other nodes restart', (t) => {
  const scenes = Array.from({ length: 3 }, scene);
  const failures: unknown[] = [];
  let rounds = 0;
  for (const { client, name } of scenes) client.send(name, 'first')();
  for (const node of cluster.nodes.slice(1)) {
    const pending: Pending[] = [];
    node.stop(() => {});
    for (let step = 0; step < 40; step++, advance(3)) {
      rounds++;
      for (const { client, name } of scenes) {
        const place = { consumerGroup: name, topic: name, queueId: 0 };
        pending.push(
          client.pull(name),
          client.request(30, place),
          client.request(15, { ...place, commitOffset: rounds }),
          client.request(14, place),
          client.send(name, 'half', HALF),
        );
      }
    }
    for (const { code, remark } of pending.map((response) => response())) if (code !== 0) failures.push(remark);
    advanceUntil(() => !node.up);
    cluster.start(node);
    advance(1_000);
    advanceUntil(() => cluster.problems.length === 0);
  }
  t.deepEqual([...new Set(failures)], []);
  for (const { name, topic } of scenes)
    t.like(call({ call: 'committed', group: name, places: [{ topic: topic.id, partition: id(0) }] }).parts, [
      { offset: rounds },
    ]);
});
