/** Scenarios that every client must pass: produce, consume, groups, client and broker crashes, administration. */
import { deepEqual, equal, ok } from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { LosingProxy } from '../../support/kafka/losing-proxy.ts';
import { type Message, type Stored, sampleMessages, stored } from '../../support/kafka/message.ts';
import { TestNode } from '../../support/node.ts';
import { until } from '../../support/until.ts';
import { offsetsTopic, shareGroup } from './beside-groups.ts';
import type { Client } from './clients.ts';
import { commandLine } from './command-line.ts';
import type { Deployment } from './deployment.ts';
import type { Driver, GroupKind, Read, Seen } from './driver.ts';
import { committedValues, exactlyOnce } from './exactly-once.ts';
import type { Scenario, ScenarioContext } from './stage.ts';
import { everyTool } from './tools.ts';

const PLAIN = { partition: 0, codec: 'none', acks: -1, idempotent: false } as const;
/**
 * For the first write to a topic, if its order is checked. A leader that has not learned of the new topic yet refuses a
 * batch, and without idempotence the next batch can then overtake its retry.
 */
const FIRST = { ...PLAIN, idempotent: true } as const;
const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];
const REASON_MAX = 500;

const all = (topic: string, count: number): Read => ({ topic, partition: 0, from: 0, count });

function isSame(read: readonly Stored[], wanted: readonly Stored[], codec = ''): void {
  if (isDeepStrictEqual(read, wanted)) return;
  const at = wanted.findIndex((one, index) => !isDeepStrictEqual(read[index], one));
  const difference = `${JSON.stringify(read[at])} instead of ${JSON.stringify(wanted[at])}`;
  throw new Error(`${codec} ${read.length} of ${wanted.length} messages; ${difference}`.slice(0, REASON_MAX));
}

async function codecs({ start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  for (const codec of CODECS) {
    const messages = sampleMessages();
    await driver.ask('produce', { ...FIRST, topic: `${topic}-${codec}`, codec, messages });
    isSame(await driver.ask('read', all(`${topic}-${codec}`, messages.length)), stored(messages), codec);
  }
}

async function acks({ start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  const messages = sampleMessages();
  await driver.ask('produce', { ...FIRST, topic, messages });
  for (const many of [-1, 1, 0]) await driver.ask('produce', { ...PLAIN, topic, acks: many, messages });
  isSame(await driver.ask('read', all(topic, 200)), stored([...messages, ...messages, ...messages, ...messages]));
}

/** Kills a node twice while a producer runs. Every acknowledged record must be stored once, in order. */
async function idempotence({ deployment, start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  const messages = Array.from({ length: 400 }, (_, index) => message(`${index}`));
  await driver.ask('createTopic', { topic, partitions: 1 });
  const produced = driver.ask('produce', { ...PLAIN, topic, idempotent: true, messages, pauseMs: 10 });
  const [outcome] = await Promise.allSettled([produced, killTwice(deployment)]);
  if (outcome.status === 'rejected') throw outcome.reason;
  const read = await start().ask('read', all(topic, messages.length));
  // In a cluster, each of the two failovers may use up an offset.
  const skipped = (read.at(-1)?.offset ?? 0) - (read.length - 1);
  ok(skipped >= 0 && skipped <= (deployment.nodes.length > 1 ? 2 : 0), `${skipped} offsets were skipped`);
  isSame(
    read.map((one, offset) => ({ ...one, offset })),
    stored(messages),
  );
}

async function killTwice(deployment: Deployment): Promise<void> {
  for (let crash = 0; crash < 2; crash++) {
    await pause(1_200);
    await deployment.crash();
  }
}

/** Uses the current time so that retention does not delete the record. */
const message = (value: string): Message => ({ key: null, value, headers: [], timestamp: Date.now() });
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function fill(driver: Driver, topic: string, words: readonly string[]): Promise<void> {
  for (let partition = 0; partition < 4; partition++) {
    const messages = words.map((word) => message(`${word}-${partition}`));
    await driver.ask('produce', { ...PLAIN, partition, topic, messages });
  }
}

/** Polls the members until their assignments and consumed values satisfy the condition. */
async function membersReach(
  members: readonly Driver[],
  what: string,
  fits: (all: readonly Seen[]) => boolean,
): Promise<void> {
  await until(what, () => Promise.all(members.map((member) => member.ask('seen', {}))), { accept: fits });
}

/** True if every partition has one owner and the assignment is balanced. */
const isShared = (seen: readonly Seen[]): boolean => {
  const owned = seen.flatMap(({ assigned }) => assigned);
  return owned.toSorted().join() === '0,1,2,3' && seen.every(({ assigned }) => assigned.length === 4 / seen.length);
};
const hasRead = (word: string) => (seen: readonly Seen[]) =>
  [0, 1, 2, 3].every((partition) => seen.some(({ values }) => values.includes(`${word}-${partition}`)));

const groups = (kind: GroupKind): Scenario => ({
  name: { range: 'group, classic', cooperative: 'group, cooperative', consumer: 'group, KIP-848' }[kind],
  async play({ start, topic }) {
    const [admin, first, second] = [start(), start(), start()];
    await admin.ask('createTopic', { topic, partitions: 4 });
    await fill(admin, topic, ['one']);
    const job = { group: topic, topic, kind, instance: null };
    await first.ask('join', job);
    await membersReach([first], 'all partitions for the first', isShared);
    await membersReach([first], 'the initial records', hasRead('one'));
    await first.ask('commit', {});
    await second.ask('join', job);
    await membersReach([first, second], 'half of the partitions each', isShared);
    await fill(admin, topic, ['two']);
    await membersReach([first, second], 'the later records', hasRead('two'));
    ok(
      !(await second.ask('seen', {})).values.some((value) => value.startsWith('one')),
      'committed records were redelivered',
    );
    await second.ask('commit', {});
    await second.ask('leave', {});
    await membersReach([first], 'all partitions after the other left', isShared);
    ok((await admin.ask('groups', {})).includes(topic), 'the group is not listed');
  },
});

/** When a member is killed, the other takes over its partitions and receives its uncommitted records. */
async function memberCrash({ start, topic }: ScenarioContext, kind: GroupKind): Promise<void> {
  const [admin, first, second] = [start(), start(), start()];
  await admin.ask('createTopic', { topic, partitions: 4 });
  const job = { group: topic, topic, kind, instance: null };
  await first.ask('join', job);
  await second.ask('join', job);
  await membersReach([first, second], 'half of the partitions each', isShared);
  await fill(admin, topic, ['one']);
  await membersReach([first, second], 'the records', hasRead('one'));
  await second.crash();
  await membersReach([first], 'the partitions of the killed member', isShared);
  await membersReach([first], 'the uncommitted records of the killed member', hasRead('one'));
}

/** A static member that restarts after a kill regains its partitions, and the other member keeps its own. */
async function staticMember({ start, topic }: ScenarioContext): Promise<void> {
  const [admin, first, second] = [start(), start(), start()];
  await admin.ask('createTopic', { topic, partitions: 4 });
  const job = { group: topic, topic, kind: 'range' } as const;
  await first.ask('join', { ...job, instance: 'a' });
  await second.ask('join', { ...job, instance: 'b' });
  await membersReach([first, second], 'half of the partitions each', isShared);
  const { assigned } = await second.ask('seen', {});
  const before = await first.ask('seen', {});
  await second.crash();
  const back = start();
  await back.ask('join', { ...job, instance: 'b' });
  await membersReach([back], 'its partitions', ([seen]) => seen?.assigned.join() === assigned.join());
  deepEqual((await first.ask('seen', {})).assigned, before.assigned);
}

/** Committed offsets survive a restart of every node and of the consumer. */
async function restart({ deployment, start, topic }: ScenarioContext): Promise<void> {
  const [admin, first] = [start(), start()];
  await admin.ask('createTopic', { topic, partitions: 4 });
  await fill(admin, topic, ['one']);
  const job = { group: topic, topic, kind: 'range', instance: null } as const;
  await first.ask('join', job);
  await membersReach([first], 'the initial records', hasRead('one'));
  await first.ask('commit', {});
  await first.ask('leave', {});
  for (const node of deployment.nodes) await deployment.crash(node);
  const [writer, next] = [start(), start()];
  await fill(writer, topic, ['two']);
  await next.ask('join', job);
  await membersReach([next], 'the records after the committed offset', hasRead('two'));
  ok(!hasRead('one')([await next.ask('seen', {})]), 'committed records were redelivered');
}

async function administration({ start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  await driver.ask('createTopic', { topic, partitions: 2 });
  deepEqual(await driver.ask('describeTopic', { topic }), { partitions: 2, retention: '3600000' });
  await driver.ask('growTopic', { topic, partitions: 5 });
  await driver.ask('alterTopic', { topic, retention: '7200000' });
  deepEqual(await driver.ask('describeTopic', { topic }), { partitions: 5, retention: '7200000' });
  await driver.ask('deleteTopic', { topic });
  const shown = await driver.ask('describeTopic', { topic }).catch(() => null);
  equal(shown?.partitions ?? 0, 0, 'the topic is still there');
}

/** A read_committed consumer sees the committed transaction and not the aborted one. */
async function transactions({ start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  await driver.ask('createTopic', { topic, partitions: 1 });
  for (const [word, commit] of [['aborted', false] as const, ['committed', true] as const])
    await driver.ask('transact', { id: topic, topic, partition: 0, messages: [message(word)], commit });
  const read = await driver.ask('read', { ...all(topic, 1), committed: true });
  deepEqual(
    read.map(({ value }) => value),
    ['committed'],
  );
}

/** Batches that are retried after a lost response are stored once, in order. */
async function droppedAnswers({ start, topic, client }: ScenarioContext): Promise<void> {
  const proxy = new LosingProxy();
  const advertised = `127.0.0.1:${await proxy.listen()}`;
  const flags = ['--topics-partitions', '1', '--log-level', 'warn', '--kafka-advertised', advertised];
  const own = await TestNode.start({ flags });
  try {
    proxy.to = own.kafkaPort;
    const driver = start(client, advertised);
    const messages = Array.from({ length: 100 }, (_, index) => message(`${index}`));
    const times = { idempotent: true, pauseMs: 5 };
    await driver.ask('produce', { ...PLAIN, ...times, topic, messages });
    ok(proxy.lost > 0, 'the proxy dropped no response');
    isSame(await driver.ask('read', all(topic, messages.length)), stored(messages));
    equal((await committedValues([own.server], topic)).length, messages.length, 'the log has extra records');
  } finally {
    proxy.close();
    await own.dispose();
  }
}

/** Migrates a group from the classic protocol to KIP-848 and back, one member at a time. */
async function changeOver({ start, topic }: ScenarioContext): Promise<void> {
  const [admin, first, second, third] = [start(), start(), start(), start()];
  await admin.ask('createTopic', { topic, partitions: 4 });
  await fill(admin, topic, ['one']);
  const job = { group: topic, topic, instance: null };
  await first.ask('join', { ...job, kind: 'cooperative' });
  await membersReach([first], 'all partitions for the first', isShared);
  await membersReach([first], 'the initial records', hasRead('one'));
  await first.ask('commit', {});
  await second.ask('join', { ...job, kind: 'consumer' });
  await membersReach([first, second], 'half of the partitions each', isShared);
  await first.ask('leave', {});
  await membersReach([second], 'all partitions for the KIP-848 member', isShared);
  await third.ask('join', { ...job, kind: 'range' });
  await membersReach([second, third], 'half of the partitions each, again', isShared);
  await fill(admin, topic, ['two']);
  await membersReach([second, third], 'the later records', hasRead('two'));
  await second.ask('commit', {});
  await second.ask('leave', {});
  await membersReach([third], 'all partitions for the classic member', isShared);
  await fill(admin, topic, ['three']);
  await membersReach([third], 'the last records', hasRead('three'));
  ok(
    !(await third.ask('seen', {})).values.some((value) => value.startsWith('one')),
    'committed records were redelivered',
  );
}

export const scenarios: readonly Scenario[] = [
  { name: 'codecs', play: codecs },
  { name: 'acks', play: acks },
  { name: 'idempotent, node killed', play: idempotence },
  { name: 'idempotent, responses dropped', play: droppedAnswers },
  groups('range'),
  groups('cooperative'),
  groups('consumer'),
  { name: 'group protocol migration', play: changeOver },
  { name: 'member killed', play: (stage) => memberCrash(stage, 'range') },
  { name: 'member killed, KIP-848', play: (stage) => memberCrash(stage, 'consumer') },
  // Classic protocol only: under KIP-848 a crashed member holds its instance id until its session expires.
  { name: 'static member', play: staticMember },
  { name: 'commit, node killed', play: restart },
  { name: 'administration', play: administration },
  { name: 'command line tools', play: commandLine },
  { name: 'every tool of Kafka 4', only: 'Java client', play: everyTool },
  { name: 'share group', only: 'franz-go', play: shareGroup },
  { name: '__consumer_offsets', play: offsetsTopic },
  { name: 'transactions', play: transactions },
  { name: 'exactly once, node killed', play: exactlyOnce },
];

/** Another client reads back the same keys, values, headers and timestamps. */
export const readBy = (name: string, reader: () => Client): Scenario => ({
  name: `read by ${name}`,
  async play({ start, topic }) {
    const [from, to] = [start(), start(reader())];
    for (const codec of ['none', 'zstd', 'snappy']) {
      const messages = sampleMessages();
      await from.ask('produce', { ...FIRST, topic: `${topic}-${codec}`, codec, messages });
      isSame(await to.ask('read', all(`${topic}-${codec}`, messages.length)), stored(messages), codec);
    }
  },
});
