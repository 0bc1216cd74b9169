/** The tests that every kind of remote store must pass. */
import { randomBytes } from 'node:crypto';
import test from 'ava';
import { mapConcurrently } from '../../../src/admin/broker.ts';
import { MIB } from '../../../src/model/limits.ts';
import { sized } from '../long.ts';
import type { StoreServer } from '../object-stores.ts';
import { type Need, needs } from '../optional.ts';
import { until } from '../until.ts';
import { contentOf, describe, FIRST_TIME, fill, range, readThrough, startBroker } from './harness.ts';

/** Returns the function that starts the server once. */
export function testStore(name: string, start: () => Promise<StoreServer>, ...all: Need[]) {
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

  needs(...all).serial(`${name}: an object is whole or absent while several writers upload it`, async (t) => {
    const { store } = await server();
    const bytes = randomBytes(8 * MIB);
    const folder = 'whole/%2e a+b=ü';
    let isWriting = true;
    const written = Promise.all(range(0, 3).map(() => store.put(`${folder}/one`, bytes))).finally(() => {
      isWriting = false;
    });
    while (isWriting)
      for (const entry of await store.entries(folder)) t.like(entry, { name: 'one', bytes: bytes.length });
    await written;
    t.true((await store.get(`${folder}/one`)).equals(bytes));
    await store.deleteTemporaries?.(folder, (left) => t.fail(`an upload of ${left} has left a file`));
    t.deepEqual(await store.list(folder), ['one']);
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
  return server;
}
