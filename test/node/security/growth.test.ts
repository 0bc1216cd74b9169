/** What grows after it is created is stopped at its user's share too, and other users go on. */
import { type EventEmitter, once } from 'node:events';
import test from 'ava';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { Offset, PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { persistent, type Wire, willOf } from '../../support/mqtt-wire.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { User } from '../../support/security/model/user.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

/** Leaves each user two retained messages, about 16 KB of offsets and about 50 KB of queue memory. */
const node = await startNode({
  engine: 'memory',
  memory: 512 * MIB,
  shards: 1,
  'auth.enabled': true,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin',
  'auth.userShare': 0.001,
  'admin.password': PASSWORD,
  'mqtt.retainedMax': 2_000,
  'topics.partitions': 1,
  'mqtt.port': 0,
  'amqp.port': 0,
  'log.level': 'error',
});
const users: User[] = [];
async function userNamed(name: string): Promise<User> {
  await access.addUser(name, { signingKey: 'an-unused-signing-key' });
  users.push(new User(node, name, await tokenFor(name)));
  return users.at(-1) as User;
}
const admin = new User(node, 'admin', await tokenFor('admin'));
const client = await admin.native();
const access = client.access();
await access.addRules(
  ['topic', 'group', 'queue', 'exchange', 'mqtt', 'mqttClient'].map((type) => rule('*', `all ${type}`)),
);
test.after.always(async () => {
  await Promise.all([admin, ...users].map((user) => user.close()));
  await node.stop();
});

const MESSAGES_MAX = 8_000;
const RETAIN = { retain: true };
const counted = async (metric: string): Promise<number> =>
  Number(new RegExp(`^\\w*${metric}\\S* (\\d+)`, 'm').exec(await admin.http.metrics())?.[1] ?? 0);

async function retainedUnder(prefix: string, count: number): Promise<string[]> {
  const wire = await admin.mqtt();
  await wire.subscribe(`${prefix}/#`);
  const messages = await wire.take(count);
  await wire.expectNothing();
  await wire.disconnect();
  return messages.sort();
}

for (const [name, qos, options] of [
  ['qos1', 1, {}],
  ['qos2', 2, {}],
  ['logged', 2, persistent('logged')],
] as const)
  test.serial(`a retained message beyond the share is refused until one is deleted: ${name}`, async (t) => {
    const wire = await (await userNamed(name)).mqtt(options);
    const publish = (level: string, payload: string, retain = true) =>
      wire.publish(`${name}/${level}`, payload, { qos, retain });
    t.deepEqual(
      [await publish('a', '1'), await publish('b', '1'), await publish('c', '1')],
      [0, 0, REASON.quotaExceeded],
    );
    t.deepEqual([await publish('a', '2'), await publish('c', 'live', false)], [0, 0]);
    t.is(await (await (await userNamed(`${name}-other`)).mqtt()).publish(`${name}/other`, '1', RETAIN), 0);
    t.deepEqual([await publish('b', ''), await publish('d', '1')], [0, 0]);
    t.deepEqual(await retainedUnder(name, 3), [`${name}/a=2`, `${name}/d=1`, `${name}/other=1`]);
  });

test.serial('of retained messages that are sent together, exactly the acknowledged ones are kept', async (t) => {
  const wire = await (await userNamed('burst')).mqtt();
  wire.send(...[1, 2, 3, 4].map((level) => wire.message(`burst/${level}`, 'on', RETAIN)), wire.message('live', 'on'));
  const reasons = [];
  while (reasons.length < 5) reasons.push((await wire.next('puback')).reasonCode ?? 0);
  t.deepEqual(reasons, [0, 0, REASON.quotaExceeded, REASON.quotaExceeded, 0]);
  t.deepEqual(await retainedUnder('burst', 2), ['burst/1=on', 'burst/2=on']);
});

test.serial('a retained message is kept, in order, if its publisher disconnects at once', async (t) => {
  const wire = await (await userNamed('hasty')).mqtt();
  const values = ['1', '', '2'].map((payload) => wire.message('hasty/state', payload, { ...RETAIN, qos: 0 }));
  const watcher = await admin.mqtt();
  await watcher.subscribe('hasty/state');
  wire.send(...values, { cmd: 'disconnect' });
  wire.socket.end();
  t.deepEqual(await watcher.take(3), ['hasty/state=1', 'hasty/state=', 'hasty/state=2']);
  t.deepEqual(await retainedUnder('hasty', 1), ['hasty/state=2']);
});

test.serial('delayed messages and wills are no way around the share of retained messages', async (t) => {
  const user = await userNamed('late');
  const wire = await user.mqtt({ will: { ...willOf('late/will'), retain: true } });
  const delay = (level: number) => wire.publish(`$delayed/3600/late/${level}`, 'on', RETAIN);
  t.deepEqual([await delay(1), await delay(2), await delay(3)], [0, 0, REASON.quotaExceeded]);
  const watcher = await admin.mqtt();
  await watcher.subscribe('late/will');
  wire.socket.destroy();
  t.deepEqual(await watcher.take(), ['late/will=gone']);
  t.deepEqual(await retainedUnder('late', 0), []);
  t.is(await until(() => counted('mqtt_retained_refused')), 1);
});

test.serial('a will within the share is retained and counted', async (t) => {
  const user = await userNamed('mortal');
  const watcher = await admin.mqtt();
  await watcher.subscribe('mortal/will');
  (await user.mqtt({ will: { ...willOf('mortal/will'), retain: true } })).socket.destroy();
  await watcher.take();
  t.deepEqual(await retainedUnder('mortal', 1), ['mortal/will=gone']);
  const wire = await user.mqtt();
  t.is(await wire.publish('mortal/a', 'on', RETAIN), 0);
  t.is(await wire.publish('mortal/b', 'on', RETAIN), REASON.quotaExceeded);
});

test.serial('records of a mapped topic are retained up to the share of the user who mapped it', async (t) => {
  const user = await userNamed('mapper');
  await user.http('POST /topics', { name: 'mapped', settings: { mqttPrefix: 'mapped' } });
  await retainedUnder('mapped', 0);
  const before = await counted('mqtt_retained_refused');
  await (await user.native())
    .producer()
    .sendBatch(['a', 'b', 'c'].map((key) => ({ topic: 'mapped', key, value: 'on', headers: { 'mqtt.retain': '1' } })));
  t.deepEqual(await retainedUnder('mapped', 2), ['mapped/a=on', 'mapped/b=on']);
  await until(async () => (await counted('mqtt_retained_refused')) === before + 1);
});

test.serial("one user's offsets stop at its share, and those that exist still advance", async (t) => {
  const { id } = await client.admin().createTopic('wide', { partitions: 20 });
  const commit = async (user: User, group: string, count: number, offset: number) => {
    const offsets = Array.from({ length: count }, (_, partition) => ({
      topic: id,
      partition: partition as PartitionIndex,
      offset: offset as Offset,
      metadata: 'x'.repeat(1_000),
    }));
    const { parts } = await (await user.native()).call({ call: 'commit', group, member: '', epoch: -1, offsets });
    return parts.map(({ fault }) => fault?.code ?? 'ok');
  };
  const greedy = await userNamed('committer');
  const outcomes = await commit(greedy, 'greedy', 20, 0);
  t.deepEqual([outcomes[0], outcomes.at(-1)], ['ok', 'OFFSETS_FULL']);
  t.deepEqual(await commit(greedy, 'greedy', 20, 1), outcomes);
  const names = Array.from({ length: 100 }, (_, number) => `modest-${number}`);
  const neighbour = names.find((name) => coordinatorOf(name) === coordinatorOf('greedy')) as string;
  t.deepEqual(await commit(await userNamed('modest'), neighbour, 2, 0), ['ok', 'ok']);
});

test.serial(
  'an AMQP publisher is blocked while unacknowledged messages fill its share, but not by a backlog',
  async (t) => {
    const [greedy, other] = [await userNamed('filler'), await userNamed('neighbour')];
    const [own, theirs] = [await greedy.channel(), await other.channel()];
    const fanOut = async (channel: typeof own, exchange: string, count: number): Promise<string[]> => {
      await channel.assertExchange(exchange, 'fanout');
      const queues = Array.from({ length: count }, (_, number) => `${exchange}-${number}`);
      for (const queue of queues) {
        await channel.assertQueue(queue);
        await channel.bindQueue(queue, exchange, '');
      }
      return queues;
    };
    const filled = await fanOut(own, 'filled', 8);
    await fanOut(theirs, 'spare', 1);
    const send = (channel: typeof own, exchange: string) =>
      new Promise((resolve) =>
        channel.publish(exchange, '', Buffer.from('text'), {}, (error) => resolve(error ? 'nack' : 'ack')),
      );
    const outcomes = await Promise.all(Array.from({ length: MESSAGES_MAX }, () => send(own, 'filled')));
    t.deepEqual(new Set(outcomes), new Set(['ack']));

    let unacked = 0;
    await theirs.consume(filled[0] as string, () => unacked++);
    await until(() => unacked >= 1_000);
    const blocked = once(own.connection as unknown as EventEmitter, 'blocked').then(() => 'blocked');
    let confirmed = 0;
    let last = send(own, 'filled');
    for (; (await Promise.race([blocked, last])) === 'ack' && confirmed < MESSAGES_MAX; last = send(own, 'filled'))
      confirmed++;
    t.true(confirmed < MESSAGES_MAX);
    t.is(await send(theirs, 'spare'), 'ack');
    t.is(await send(theirs, 'filled'), 'ack');
    t.is((await theirs.checkQueue('filled-1')).messageCount, MESSAGES_MAX + confirmed + 1);
    await theirs.deleteQueue('filled-0');
    t.is(await last, 'ack');
  },
);

for (const filter of ['flood/own', '$share/workers/flood/shared'])
  test.serial(`the backlog of ${filter} is not held to the share`, async (t) => {
    const name = filter.split('/').at(-1) as string;
    const away = async (user: string, topic: string): Promise<() => Promise<Wire>> => {
      const account = await userNamed(user);
      const wire = await account.mqtt(persistent(user));
      await wire.subscribe(topic);
      await wire.disconnect();
      return () => account.mqtt(persistent(user));
    };
    const resumeGreedy = await away(`${name}-greedy`, filter);
    const resume = await away(`${name}-modest`, `calm/${name}`);
    const publisher = await admin.mqtt();
    const before = await counted('queue_messages\\S*dropped');
    for (let sent = 0; sent < MESSAGES_MAX; sent += 50) {
      publisher.send(...Array.from({ length: 50 }, () => publisher.message(`flood/${name}`, String(sent))));
      for (let acked = 0; acked < 50; acked++) await publisher.next('puback');
    }
    for (const payload of ['1', '2', '3']) await publisher.publish(`calm/${name}`, payload);
    t.deepEqual(
      await (await resume()).take(3),
      ['1', '2', '3'].map((payload) => `calm/${name}=${payload}`),
    );
    t.deepEqual(await (await resumeGreedy()).take(1), [`flood/${name}=0`]);
    t.is(await counted('queue_messages\\S*dropped'), before);
  });
