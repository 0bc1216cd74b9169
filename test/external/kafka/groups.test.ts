/**
 * Consumer groups with real clients: joins, leaves, crashes, static members and node restarts. Every message must be
 * consumed, each partition has one owner, and committed messages are not redelivered.
 */
import type { ExecutionContext } from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { type GroupMember, type LibrdkafkaMember, type MemberKind, memberKinds } from '../../support/kafka/members.ts';
import { groupTestNode, PARTITIONS } from '../../support/kafka/own-node.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const running = groupTestNode();

/** Sends messages to all partitions and returns their values. */
async function send(by: Client, topic: string, name: string): Promise<string[]> {
  const producer = by.producer();
  const values = Array.from({ length: 40 }, (_, n) => `${name}-${n}`);
  await Promise.all(values.map((value, n) => producer.send({ topic, value, partition: n % PARTITIONS })));
  await producer.close();
  return values;
}

const all = (members: readonly GroupMember[]): string[] => members.flatMap(({ read }) => read);
const readAll = (members: readonly GroupMember[], values: readonly string[]) => (): boolean => {
  const read = new Set(all(members));
  return values.every((value) => read.has(value));
};
/** True if every partition has exactly one owner and every member has a partition. */
const shared = (members: readonly GroupMember[]) => (): boolean => {
  const held = members.flatMap(({ partitions }) => partitions);
  return (
    held.length === PARTITIONS && new Set(held).size === PARTITIONS && members.every((one) => one.partitions.length > 0)
  );
};
const committedAll = (by: Client, group: string, count: number) => async (): Promise<boolean> => {
  const { partitions } = await by.admin().describeGroup(group);
  return partitions.reduce((sum, { committed }) => sum + Math.max(0, committed), 0) === count;
};

let names = 0;
function fresh(): { readonly group: string; readonly topic: string } {
  names++;
  return { group: `group ${names}/of:tests`, topic: `topic-${names}` };
}

async function comeAndGo(t: ExecutionContext, kind: MemberKind): Promise<void> {
  const { topic } = fresh();
  const group = topic;
  const values = await send(running.client, topic, 'first');
  const first = await kind.join(running.node.kafka, group, topic);
  await until('the first reads all', readAll([first], values));
  const second = await kind.join(running.node.kafka, group, topic);
  await until('both have a share', shared([first, second]));
  values.push(...(await send(running.client, topic, 'second')));
  await until('both read all', readAll([first, second], values));
  await first.leave();
  await until('the second has all', shared([second]));
  values.push(...(await send(running.client, topic, 'third')));
  await until('all is read', readAll([first, second], values));
  await second.leave();
  t.true(await committedAll(running.client, group, values.length)(), 'offsets were committed on close');
  const third = await kind.join(running.node.kafka, group, topic);
  const more = await send(running.client, topic, 'fourth');
  await until('the third member resumes', readAll([third], more));
  t.deepEqual([...third.read].sort(), [...more].sort(), 'nothing is redelivered');
  await third.leave();
  await running.client.admin().deleteGroup(group);
}

for (const kind of memberKinds)
  needs(kind.need)(`${kind.name}: every message is consumed while members join and leave`, (t) => comeAndGo(t, kind));

for (const kind of memberKinds.filter((each) => each.static))
  needs(kind.need)(`${kind.name}: a restarted static member regains its partitions`, async (t) => {
    const { group, topic } = fresh();
    const values = await send(running.client, topic, 'first');
    const [first, second] = await Promise.all(
      ['a', 'b'].map((name) => kind.join(running.node.kafka, group, topic, name)),
    );
    if (first === undefined || second === undefined) return t.fail();
    await until('both have a share', shared([first, second]));
    await until('both read all', readAll([first, second], values));
    const before = [...second.partitions];
    await second.leave();
    const again = await kind.join(running.node.kafka, group, topic, 'b');
    await until('it has its partitions again', shared([first, again]));
    t.deepEqual([...again.partitions], before);
    await first.leave();
    await again.leave();
    return undefined;
  });

for (const kind of memberKinds.filter((each) => each.static && !each.name.endsWith('consumer')))
  needs(kind.need)(`${kind.name}: the partitions of a killed member are reassigned`, async (t) => {
    const { group, topic } = fresh();
    const first = (await kind.join(running.node.kafka, group, topic)) as LibrdkafkaMember;
    const second = await kind.join(running.node.kafka, group, topic);
    await send(running.client, topic, 'first');
    await until('both have a share', shared([first, second]));
    await first.crash();
    await until('the second has all', shared([second]));
    const values = await send(running.client, topic, 'second');
    await until('it reads all', readAll([second], values));
    await second.leave();
    t.pass();
  });

for (const kind of memberKinds.filter((each) => each.givesUp !== true))
  needs(kind.need)(`${kind.name}: commits survive a node kill, and members resume`, async (t) => {
    const own = await TestNode.start({
      flags: ['--topics-partitions', String(PARTITIONS), '--log-level', 'error'],
    });
    t.teardown(() => own.dispose());
    const by = await connect({ server: own.server });
    const { group, topic } = fresh();
    const values = await send(by, topic, 'first');
    const member = await kind.join(own.kafka, group.replace(/\W/g, '-'), topic);
    await until('it reads all', readAll([member], values));
    await until('it commits', committedAll(by, group.replace(/\W/g, '-'), values.length));
    await own.kill();
    await own.startAgain();
    values.push(...(await send(by, topic, 'second')));
    await until('the member resumes', readAll([member], values));
    t.deepEqual([...member.read].sort(), [...values].sort(), 'no committed message was redelivered');
    await member.leave();
    await by.close();
  });
