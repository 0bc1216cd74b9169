/** A RocketMQ group has one position, whether it pulls, pops or uses gRPC. */
import test from 'ava';
import fc from 'fast-check';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { sized } from '../../support/long.ts';
import type { Header } from '../../support/rocketmq-wire.ts';
import { seedOf } from '../../support/seeds.ts';
import { advance, advanceUntil, call, GrpcClient, RemotingClient } from '../../support/waits/rocketmq-cluster.ts';
import { messagesOf, REQUEST, STATUS } from './client.ts';

const PULL = { commit: 5, lite: 20, waitingLite: 22 };
const tool = new RemotingClient('tool');
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, index) => from + index);
let groups = 0;

/** A group and its topic, which have one name. */
function group(messages: number, partitions = 1, settings: Partial<TopicSettings> = {}) {
  const name = `group${++groups}`;
  call({ call: 'createTopic', name, partitions, settings });
  const place = { consumerGroup: name, topic: name, queueId: 0 };
  const [puller, popper, grpc] = [new RemotingClient('puller'), new RemotingClient('popper'), new GrpcClient()];
  const self = {
    name,
    place,
    puller,
    popper,
    fill(count: number, properties = {}): void {
      for (const _ of range(0, count)) tool.send(name, 'order', properties)();
    },
    position: (queueId = 0) =>
      puller
        .request(REQUEST.queryOffset, { ...place, queueId })()
        .fields.count('offset'),
    commit: (commitOffset: number) => puller.request(REQUEST.commitOffset, { ...place, commitOffset })(),
    /** Leaves the POP queue behind, as every commit did in release 0.4.0. */
    commitInPull: (commitOffset: number, client = puller) =>
      client.pull(name, { sysFlag: PULL.commit, commitOffset })(),
    pull: (queueOffset: number, sysFlag = PULL.lite) => puller.pull(name, { queueOffset, sysFlag }),
    lease: (more: Header = {}, client = popper) => messagesOf(client.pop(name, { pollTime: 0, ...more })()),
    ack: (extraInfo = '') => popper.request(REQUEST.ack, { ...place, extraInfo })().code,
    pop(more: Header = {}, client = popper): number[] {
      const leased = self.lease(more, client);
      for (const { properties } of leased) self.ack(properties.get('POP_CK'));
      return leased.map(({ offset }) => offset);
    },
    receive(batchSize = 32, waitMs = 0, method: 'AckMessage' | 'ForwardMessageToDeadLetterQueue' = 'AckMessage') {
      const request = { group: { name }, queue: { topic: { name } }, batchSize, invisibleMs: 60_000, waitMs };
      const { status, responses } = grpc.call(name, 'ReceiveMessage', request);
      status();
      advance(20);
      const received = responses.flatMap(({ message }) => message ?? []);
      for (const { topic, system: { receiptHandle } = {} } of received)
        grpc.call(name, method, { group: { name }, topic, receiptHandle, entries: [{ receiptHandle }] }).status();
      return received;
    },
    reset: (offset: number, more: Header = {}) =>
      tool.request(222, { topic: name, group: name, queueId: 0, timestamp: 0, offset, ...more })(),
    lags(more: Header = { topic: name }): number[] {
      const text = String(tool.request(208, { consumerGroup: name, ...more })().body);
      return [...text.matchAll(/"brokerOffset":(\d+),"consumerOffset":(\d+)/g)].map(
        ([, a, b]) => Number(a) - Number(b),
      );
    },
  };
  self.fill(messages);
  return self;
}

test('any sequence of switches and resets continues at one position, which the lag shows', (t) => {
  const step = fc.tuple(fc.constantFrom('pull', 'pop', 'grpc', 'reset'), fc.integer({ min: 1, max: 3 }));
  const samples = fc.sample(fc.array(step, { minLength: 12, maxLength: 12 }), {
    seed: seedOf(1),
    numRuns: sized(4, 100),
  });
  for (const [index, steps] of samples.entries()) {
    const g = group(36);
    tool.request(200, {}, { groupName: g.name, consumeMessageOrderly: index % 2 === 1 })();
    let position = 0;
    for (const [kind, count] of steps) {
      const expected = range(position, position + count);
      position = kind === 'reset' ? count : position + count;
      if (kind === 'reset') g.reset(position);
      else if (kind === 'pull') g.commit(position);
      else if (kind === 'pop') t.deepEqual(g.pop({ maxMsgNums: count }), expected);
      else
        t.deepEqual(
          g.receive(count).map(({ system }) => system?.queueOffset ?? 0),
          expected,
        );
      t.deepEqual([g.position(), g.lags()], [position, [36 - position]]);
      t.like(call({ call: 'describeGroup', group: g.name }).partitions, [{ committed: position }]);
      const { parts } = call({ call: 'committed', group: g.name });
      t.like(parts, [{ offset: position }]);
      const places = parts.map(({ topic, partition }) => ({ topic, partition }));
      t.deepEqual(call({ call: 'committed', group: g.name, places }).parts, parts);
    }
  }
});

for (const order of [false, true])
  test(`a puller takes over the messages in flight of ${order ? 'an orderly' : 'a'} POP consumer`, (t) => {
    const g = group(8);
    const handles = g.lease({ maxMsgNums: 4, order }).map(({ properties }) => properties.get('POP_CK'));
    g.ack(handles[0]);
    t.is(g.position(), 1);
    g.commit(3);
    t.is(g.ack(handles[3]), STATUS.ok, 'a lease beyond the commit stays valid');
    g.lease({ maxMsgNums: 1, order });
    g.commit(6);
    t.deepEqual(g.pop({ order }), [6, 7]);
  });

test('a popped message that waits for its retry counts as lag, and a lite pull consumer gets it', (t) => {
  const g = group(1);
  const extraInfo = g.lease()[0]?.properties.get('POP_CK') ?? '';
  t.is(g.popper.request(200_053, { ...g.place, extraInfo, offset: 0, invisibleTime: 3_600_000 })().code, STATUS.ok);
  t.deepEqual([g.lags(), messagesOf(g.pull(g.position())()).length], [[1], 1]);
});

test('messages that a filter has passed over stay consumed after a switch', (t) => {
  const g = group(3);
  g.fill(1, { TAGS: 'wanted' });
  t.deepEqual([g.pop({ exp: 'wanted' }), g.position()], [[3], 4]);
});

test('a POP queue that is behind the committed offset catches up before it delivers', (t) => {
  const g = group(8);
  g.pop({ maxMsgNums: 1 });
  g.commitInPull(3);
  t.deepEqual(g.pop({ maxMsgNums: 1 }, new RemotingClient('next')), [3]);
  g.commitInPull(6, g.popper);
  t.deepEqual(g.pop(), [6, 7]);
});

test('a POP consumer that has read the offset from before a reset does not undo the reset', (t) => {
  const g = group(4);
  g.pop({ maxMsgNums: 1 });
  g.commitInPull(3);
  const next = new RemotingClient('next');
  const response = next.interrupt(
    /"committed"/,
    () => next.pop(g.name),
    () => g.reset(0),
  );
  t.is(messagesOf(response()).length, 4);
});

test('a lower commit moves the group back only once its POP consumers have left', (t) => {
  const g = group(4);
  g.pop();
  g.commit(2);
  t.deepEqual([g.position(), g.pop()], [4, []]);
  g.popper.unregister(g.name)();
  advance();
  g.commit(2);
  t.deepEqual([g.position(), g.pop()], [2, [2, 3]]);
});

test('a queue that a POP group has never read counts as unread, and is pulled from its first message', (t) => {
  const g = group(3, 2);
  t.deepEqual(g.lags(), [3, 0]);
  g.pop({ queueId: 1 });
  const subscriptionDataSet = [{ topic: g.name }];
  const consumer = { groupName: g.name, consumeFromWhere: 'CONSUME_FROM_TIMESTAMP', subscriptionDataSet };
  g.puller.request(REQUEST.heartbeat, {}, { clientID: 'puller', consumerDataSet: [consumer] })();
  t.is(g.position(), 0);
  g.reset(-1, { timestamp: -1, isForce: false });
  for (const topics of [{}, { topicList: `${g.name};missing;` }]) t.deepEqual(g.lags(topics), [3, 0]);
});

test('a gRPC consumer gets the retries that a push consumer has left, once', (t) => {
  const g = group(2);
  const pulled = messagesOf(g.pull(0)());
  g.commit(2);
  for (const [index, { physical }] of pulled.entries()) {
    g.puller.request(REQUEST.sendBack, { group: g.name, offset: physical, delayLevel: 1 })();
    const received = g.receive(32, 5_000, index === 0 ? 'AckMessage' : 'ForwardMessageToDeadLetterQueue');
    t.deepEqual(
      received.map(({ topic, system }) => [topic?.name, system?.deliveryAttempt]),
      [[g.name, 2]],
    );
  }
  advance(1_000);
  t.deepEqual([g.receive(), g.lags({})], [[], [0, 0]]);
  const dead = messagesOf(tool.pull(`%DLQ%${g.name}`)())[0]?.properties;
  t.deepEqual([dead?.get('DLQ_ORIGIN_TOPIC'), dead?.get('RETRY_TOPIC')], [g.name, g.name]);
});

test('retention keeps the messages from the position on, whichever way the group got there', (t) => {
  const g = group(0, 1, { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 });
  const beginsAt = (position: number): void => {
    const begin = (): number => tool.request(31, g.place)().fields.count('offset');
    for (let seconds = 0; seconds < 20 && begin() < position; seconds++) advance(1_000);
    t.is(begin(), position);
  };
  g.commit(0);
  for (let segment = 0; segment < 3; segment++, advance(2_500)) g.fill(1);
  g.pop({ maxMsgNums: 1 });
  beginsAt(1);
  g.commit(2);
  beginsAt(2);
});

test('a reset ends the long poll of a lite pull consumer, whose old position is no longer committed', (t) => {
  const g = group(6);
  const waiting = g.pull(6, PULL.waitingLite);
  advance(500);
  g.reset(2);
  t.deepEqual([waiting().code, waiting().fields.count('nextBeginOffset')], [STATUS.offsetMoved, 2]);
  g.commit(6);
  t.deepEqual([g.position(), messagesOf(g.pull(2)()).length], [2, 4]);
  g.commit(3);
  t.is(g.position(), 3);
  g.reset(6);
  advance();
  t.is(messagesOf(g.pull(4)()).length, 0);
  g.commit(3);
  t.is(g.position(), 6);
  t.is(messagesOf(g.pull(0)()).length, 6, 'the consumer can still seek');
});

test('a reset waits for a paused consumer, but not once the group has moved on', (t) => {
  const [paused, overtaken] = [group(6), group(6)];
  for (const g of [paused, overtaken]) {
    g.pull(0)();
    advance(500);
    g.reset(1);
  }
  tool.request(REQUEST.commitOffset, { ...overtaken.place, commitOffset: 5 })();
  advance(6_000);
  t.deepEqual([paused.pull(5)().code, overtaken.pull(5)().code], [STATUS.offsetMoved, STATUS.ok]);
});

test('a push consumer is reset only by the request to it, and a misspelt group is not created', (t) => {
  const g = group(2);
  t.like(g.reset(0), { code: 26, remark: `group ${g.name} does not exist` });
  t.deepEqual(g.lags({}), []);
  g.puller.join(g.name)();
  g.pull(0, 0)();
  g.reset(0);
  advanceUntil(() => g.puller.pushed(220).length);
  t.is(g.pull(1, 0)().code, STATUS.ok);
});
