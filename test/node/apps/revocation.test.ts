/** An app's groups and sessions keep another app's records only while they may read them. Its queues keep them regardless. */
import test from 'ava';
import { grantRule } from '../../../src/admin/apps/rules.ts';
import { foreignConsumers } from '../../../src/core/access/foreign-consumers.ts';
import { documentKeys, Policy } from '../../../src/core/access/policy.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import { appNode } from '../../support/apps/node.ts';
import { persistent } from '../../support/mqtt-wire.ts';
import { firstValue } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const LARGE = 'x'.repeat(64 * KIB);

type App = Awaited<ReturnType<Awaited<ReturnType<typeof appNode>>['create']>>;
type Hold = (app: App, name: string, owner: string) => Promise<unknown>;

const subscription =
  (prefix: string): Hold =>
  async (app, name, owner) => {
    const wire = await app.mqtt(persistent(name));
    await wire.subscribe(`${prefix}${owner}/#`);
    await wire.disconnect();
  };

const HOLDS = {
  queue: ({ http }, name, owner) => http('POST /queues', { name, topics: [`${owner}.mqtt`] }),
  indexed: ({ http }, name, owner) =>
    http('POST /queues', { name, topics: [`${owner}.mqtt`], settings: { lengthMax: 10 } }),
  async group({ client }, group, owner) {
    const { id: topic } = (await client.call({ call: 'describeTopic', name: `${owner}.mqtt` })).topic;
    await client.call({
      call: 'commit',
      group,
      member: '',
      epoch: -1,
      offsets: [{ topic, partition: id(0), offset: id(0) }],
    });
  },
  session: subscription(''),
  shared: subscription('$share/g/'),
} satisfies Record<string, Hold>;
const QUEUES = ['queue', 'indexed'];

test('a revocation ends the holds of groups and sessions, while queues and consumers with the right lose nothing', async (t) => {
  t.timeout(180_000);
  let node = await appNode();
  t.teardown(() => node.stop());
  const readers = { gone: await node.create('gone'), stays: await node.create('stays') };
  const grant = async (user: string, owner: string) => {
    const rule = grantRule(user, 'consume', `${owner}.mqtt`);
    await node.admin.client.call({
      call: 'alterAcls',
      add: [rule, { ...rule, type: 'mqtt', name: `${owner}/#` }],
      remove: [],
    });
  };
  const publish = async (owner: string) => t.is(await (await node.admin.mqtt()).publish(`${owner}/a`, LARGE), 0);
  const untilFull = (name: string, wanted = true) =>
    until(`${name} full: ${wanted}`, async () => (await node.admin.http(`GET /apps/${name}`)).full === wanted);

  // `freed` has only the revoked app's groups and sessions. The app named after each kind has a consumer of that kind from
  // the revoked app, and unless that is a queue, another that keeps its right.
  const owners = [...Object.keys(HOLDS), 'freed'];
  for (const owner of owners) {
    await node.admin.http('POST /apps', { name: owner, storedBytesMax: LARGE.length });
    for (const reader of Object.keys(readers)) await grant(reader, owner);
  }
  for (const [kind, hold] of Object.entries(HOLDS)) {
    await hold(readers.gone, `gone.${kind}`, kind);
    if (QUEUES.includes(kind)) continue;
    await hold(readers.gone, `gone.freed-${kind}`, 'freed');
    await hold(readers.stays, `stays.${kind}`, kind);
  }
  for (const owner of owners) await publish(owner);
  for (const owner of owners) await untilFull(owner);

  await node.halt();
  node = await appNode(node.data);
  for (const owner of owners) t.like(await node.run(`app revoke gone consume ${owner}.mqtt`), { code: 0 });
  await untilFull('freed', false);
  // A deleted record stays in the shard's cache for a few seconds, from where a reader with the right would still get it.
  await node.halt();
  node = await appNode(node.data);
  for (const kind of Object.keys(HOLDS)) t.true((await node.admin.http(`GET /apps/${kind}`)).full, kind);
  const stays = await node.logIn('stays', readers.stays.password);
  t.is(await firstValue(stays.client, 'group.mqtt'), LARGE);
  for (const kind of ['session', 'shared'])
    t.deepEqual(await (await stays.mqtt(persistent(`stays.${kind}`))).take(), [`${kind}/a=${LARGE}`]);

  // The restarted session still knows its login, so it does not queue the first of these.
  const publisher = await node.admin.mqtt();
  await publisher.publish('freed/a', 'hidden');
  const gone = await node.logIn('gone', readers.gone.password);
  const trace = 'GET /topics/freed.mqtt/trace?partition=0&offset=1';
  await until(async () => /gone.freed-session[^}]*skipped/.test(JSON.stringify(await node.admin.http(trace))));
  await grant('gone', 'freed');
  await publisher.publish('freed/a', 'granted');
  t.deepEqual(await (await gone.mqtt(persistent('gone.freed-session'))).take(), ['freed/a=granted']);
  for (const kind of QUEUES) {
    await grant('gone', kind);
    for await (const { value } of gone.client.queue({ queue: `gone.${kind}`, topics: `${kind}.mqtt` })) {
      t.is(String(value), LARGE, kind);
      break;
    }
  }
});

test('a consumer keeps its records unless all its users are other apps without the right', (t) => {
  const rule = { ...grantRule('office', 'consume', 'fleet.*'), address: '10.0.0.0/8' };
  const rules = [{ key: documentKeys.rule(rule), json: JSON.stringify(rule), version: 1 }];
  const uses = [
    ['shop', 'native', 'consume', 'shop.used', 1],
    ['analyst', 'kafka', 'consume', 'shop.lent', 1],
  ];
  const values = new Map<string, unknown>([['1', uses]]);
  for (const name of ['fleet', 'shop', 'office']) values.set(`app/${name}`, { name, state: 'ready' });
  const documents = {
    version: () => 1,
    get: (_: string, key: string) => (values.has(key) ? { key, json: JSON.stringify(values.get(key)) } : undefined),
  };
  const revokedFrom = (name: string, enabled = true) =>
    foreignConsumers(
      documents as never,
      new Policy({ enabled, superusers: [], userShare: 1, now: () => 0 }, 1, rules),
      { id: id(1), name },
    )?.revoked ?? null;
  const revoked = revokedFrom('fleet.a');
  t.true(revoked?.hasAll(['shop']));
  for (const other of ['fleet', 'office', 'analyst', undefined])
    t.false(revoked?.hasAll(['shop', other]), String(other));
  t.true(revoked?.hasGroup('shop.idle', ['shop']));
  t.true(revoked?.hasGroup('shop.used', ['admin']));
  t.false(revoked?.hasGroup('shop.idle', ['admin']));
  t.false(revoked?.hasGroup('shop.lent', ['shop']));
  t.false(revoked?.hasGroup('plain', []));
  t.false(revokedFrom('fleet.a', false)?.hasAll(['shop']));
  t.is(revokedFrom('plain'), null);
});
