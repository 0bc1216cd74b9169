/** The conformance suite of the object stores, and the archive on each of them. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import kafkajs from 'kafkajs';
import { connect } from '../../src/client/index.ts';
import { MIB } from '../../src/model/limits.ts';
import { mapConcurrently } from '../../src/services/admin/broker.ts';
import { sized } from '../support/long.ts';
import { type StoreServer, startFolder, startHdfs, startSeaweed } from '../support/object-stores.ts';
import { needs } from '../support/optional.ts';
import { startCluster } from '../support/start.ts';
import { until } from '../support/until.ts';
import { checkEngine } from './engine-suite.ts';
import {
  contentOf,
  describe,
  FIRST_TIME,
  fill,
  offloaded,
  range,
  readThrough,
  startBroker,
  TIERED,
} from './harness.ts';

const STORES = [
  ['folder', startFolder],
  ['s3', startSeaweed, 'ci', 'weed'],
  ['hdfs', startHdfs, 'hdfs'],
] as const;

for (const [name, start, ...all] of STORES) {
  let starting: Promise<StoreServer> | undefined;
  const server = (): Promise<StoreServer> => (starting ??= start());
  test.after.always(async () => (await starting)?.stop());

  needs(...all).serial(`${name}: stores, reads, lists and deletes objects`, async (t) => {
    const { store } = await server();
    const bytes = randomBytes(9 * MIB);
    await store.put('a/b/one', bytes);
    await store.put('a/b/one', bytes);
    await store.put('a/bb/other', bytes.subarray(0, 1));
    t.true((await store.get('a/b/one')).equals(bytes));
    t.deepEqual(await store.get('a/b/one', [5, 7]), bytes.subarray(5, 12));
    t.deepEqual(await store.get('a/b/one', [bytes.length - 2, 7]), bytes.subarray(-2));
    const memory = Buffer.from(new SharedArrayBuffer(4 * MIB));
    const into = memory.subarray(1, -1);
    for (const [range, expected] of [
      [[MIB, into.length], bytes.subarray(MIB, MIB + into.length)],
      [[bytes.length - 2, 7], bytes.subarray(-2)],
      [undefined, bytes.subarray(0, into.length)],
    ] as const) {
      const result = await store.get('a/b/one', range, into);
      t.true(result.equals(expected) && result.buffer === memory.buffer && memory[0] === 0 && memory.at(-1) === 0);
    }
    t.deepEqual(await store.list('a/b'), ['one']);
    const [entry] = await store.entries('a/b');
    t.like(entry, { name: 'one', bytes: (await store.get('a/b/one')).length });
    t.true(Math.abs(Date.now() - Number(entry?.modifiedAt)) < 3_600_000);
    for (const key of ['a/b/one', 'a/b/one', 'a/b']) await store.delete(key);
    t.like(await t.throwsAsync(store.get('a/b/one')), { kind: 'missing' });
    t.deepEqual(await store.list('a/b'), []);

    const names = range(0, name === 's3' ? sized(12, 1_005) : 12).map(String);
    await mapConcurrently(names, (one) => store.put(`many/${one}`, Buffer.from(one)));
    t.deepEqual((await store.list('many')).sort(), names.sort());
  });

  needs(...all).serial(`${name}: a message that retention deleted is found, downloaded and restored`, async (t) => {
    const { client, archive, stop } = await startBroker((await server()).settings);
    t.teardown(stop);
    await client.admin().createTopic('orders', { settings: { archive: true, segmentBytes: MIB } });
    await fill(client, 'orders', 0, 50);
    const consumer = client.consumer({ group: 'billing', topics: ['orders'], from: 'begin' });
    for await (const message of consumer) {
      if (message.offset < 17) continue;
      await consumer.commit(message);
      break;
    }
    await consumer.close();
    await client.admin().alterTopic('orders', { settings: { retentionMs: 1_000 } });
    await until('retention', async () => (await describe(client, 'orders')).begin === 50, { retryErrors: true });
    const find = async (...filter: string[]) =>
      JSON.parse(String(await archive('find', 'orders', '--json', ...filter))).map(
        ({ offset, consumedBy }: Record<string, unknown>) => [offset, consumedBy],
      );
    t.deepEqual(await find('--key', 'key-17', '--from', '30d'), [[17, ['billing']]]);
    t.deepEqual(await find('--from', `@${FIRST_TIME + 18}`, '--to', `@${FIRST_TIME + 18}`), [[18, []]]);
    await client.admin().deleteTopic('orders');
    t.true((await archive('get', 'orders', '0', '17')).equals(contentOf(17)));
    await archive('restore', 'orders', '--into', 'replay');
    t.deepEqual(await readThrough(client, 'replay', 49), range(0, 50));
  });

  if (name !== 'folder')
    needs(...all).serial(`${name}: wrong credentials stop the node from starting`, async (t) => {
      const settings = { ...(await server()).settings, 'remote.secretKey': 'wrong', 'remote.user': 'stranger' };
      await t.throwsAsync(startBroker(settings), { message: /cannot use remote.url .*(Signature|Permission denied)/ });
    });
}

needs('ci', 'weed').serial(
  'cluster: nothing is lost or duplicated when the leader dies and the store is down for a minute',
  async (t) => {
    const server = await startSeaweed();
    t.teardown(server.stop);
    const cluster = await startCluster({ settings: { ...server.settings } });
    t.teardown(() => cluster.stop());
    const client = await connect({ servers: cluster.servers });
    t.teardown(() => client.close());
    const kafka = new kafkajs.Kafka({ brokers: cluster.brokers, logLevel: kafkajs.logLevel.NOTHING });
    await checkEngine(t, { client, kafka }, 'replicated', {});
    await checkEngine(t, { client, kafka }, 'remote', { engine: 'remote', segmentBytes: MIB });

    await client.admin().createTopic('clicks', { partitions: 1, settings: TIERED });
    await fill(client, 'clicks', 0, 200);
    await offloaded(client, 'clicks');
    const leader = (await client.admin().describeTopic('clicks')).placement?.[0]?.leader as number;
    await fill(client, 'clicks', 200, 300);
    server.signal('SIGSTOP');
    const outage = sleep(60_000);
    await fill(client, 'clicks', 300, 400);
    await Promise.all([fill(client, 'clicks', 400, 700), cluster.kill(leader), outage]);
    server.signal('SIGCONT');
    await offloaded(client, 'clicks');
    t.deepEqual(await readThrough(client, 'clicks', 699), range(0, 700));

    await cluster.restart(leader);
    await until('the old leader to lead again', () => client.admin().transferLeader('clicks', 0, leader), {
      accept: () => true,
      retryErrors: true,
      timeoutMs: 400_000,
    });
    t.deepEqual(await readThrough(client, 'clicks', 699), range(0, 700));
    await offloaded(client, 'clicks', 3 * MIB);
  },
);
