/**
 * Memory under valid overload: large batches from many connections, slow consumers and many partitions. Excess load is
 * back-pressured or gets OVERLOADED. Bounds are growth over an idle node: arenas take half of the memory setting and
 * stay resident once touched, and the rest is thread heaps.
 */

import { setTimeout as pause } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { codeOf, type Fields, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, type Target, targetOf } from '../../support/attacks/target.ts';
import { batchOf } from '../../support/batches.ts';
import { sized } from '../../support/long.ts';

const target = targetOf(test);
const batch = (bytes: number): Uint8Array =>
  batchOf([{ timestamp: 1, key: null, value: 'x'.repeat(bytes), headers: [] }]);

async function create(on: Target, name: string, partitions: number): Promise<number> {
  const client = await RawClient.greeted(on.port);
  const settings = { retentionBytes: 32 * MIB, segmentBytes: 8 * MIB };
  const made = await client.request('createTopic', { name, partitions, settings });
  await client.close();
  return (made.fields.topic as { readonly id: number }).id;
}

async function remove(on: Target, name: string): Promise<string> {
  const client = await RawClient.greeted(on.port);
  const code = codeOf(await client.request('deleteTopic', { name }));
  await client.close();
  return code;
}

/** Produces `count` batches round-robin, eight at a time. Returns how many were stored. */
async function flood(
  on: Target,
  topic: number,
  places: readonly number[],
  bytes: Uint8Array,
  count: number,
): Promise<number> {
  const client = await RawClient.greeted(on.port);
  let [next, stored] = [0, 0];
  const store = async (partition: number): Promise<void> => {
    const parts = [{ topic, partition, length: bytes.length }];
    for (;;) {
      const response = await client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, bytes);
      const code = codeOf(partsOf(response)[0]);
      if (code === '') stored++;
      if (code !== 'OVERLOADED') return;
      // OVERLOADED is retriable.
      await pause(20);
    }
  };
  const lane = async (): Promise<void> => {
    while (next < count) await store(places[next++ % places.length] ?? 0);
  };
  await Promise.all(Array.from({ length: 8 }, lane));
  await client.close();
  return stored;
}

/** Consumes slowly until `until` resolves. */
async function consumeSlowly(on: Target, topic: number, until: Promise<unknown>): Promise<void> {
  const client = await RawClient.greeted(on.port);
  const fields: Fields = { drop: [], bytesMin: 1, bytesMax: 4 * MIB, waitMs: 200 };
  const add = [0, 1].map((partition) => ({ topic, partition, offset: 0, bytesMax: 4 * MIB }));
  let over = false;
  void until.then(() => {
    over = true;
  });
  const { session } = (await client.request('fetch', { ...fields, session: 0, add })).fields;
  while (!over) {
    const response = await client.request('fetch', { ...fields, session, add: [] });
    if (codeOf(response) !== '') throw new Error(codeOf(response));
    client.responses.length = 0;
    await pause(20);
  }
  await client.close();
}

async function largeBatches(t: ExecutionContext, on: Target): Promise<void> {
  const topic = await create(on, 'large', 4);
  const connections = sized(20, 60);
  const each = sized(10, 400);
  const poured = Array.from({ length: connections }, (_, number) =>
    flood(on, topic, [number % 4], batch(number % 2 === 0 ? 900 * KIB : 200 * KIB), each),
  );
  const stored = await Promise.all(poured);
  t.is(
    stored.reduce((sum, one) => sum + one, 0),
    connections * each,
    'all were stored in the end',
  );
  t.is(await remove(on, 'large'), '');
}

test.serial(
  'large batches from many connections use bounded memory',
  attacks(target, { peakMib: 232, leftMib: 232 }, largeBatches),
);

test.serial(
  'slow consumers use bounded memory while producers write',
  attacks(target, { peakMib: 128, leftMib: 128 }, async (t, on) => {
    const topic = await create(on, 'sipped', 2);
    const all = [0, 1].map((place) => flood(on, topic, [place], batch(500 * KIB), sized(20, 2_000)));
    const consumers = Array.from({ length: 10 }, () => consumeSlowly(on, topic, Promise.all(all)));
    t.deepEqual(await Promise.all(all), [sized(20, 2_000), sized(20, 2_000)]);
    await Promise.all(consumers);
    t.is(await remove(on, 'sipped'), '');
  }),
);

test.serial(
  'a thousand active partitions use bounded memory',
  attacks(target, { peakMib: 160, leftMib: 160 }, async (t, on) => {
    const topic = await create(on, 'many', 1_000);
    const lanes = Array.from({ length: 10 }, (_, lane) => Array.from({ length: 100 }, (_, at) => 100 * lane + at));
    const stored = await Promise.all(lanes.map((places) => flood(on, topic, places, batch(KIB), sized(100, 5_000))));
    t.deepEqual(new Set(stored), new Set([sized(100, 5_000)]));
    t.is(await remove(on, 'many'), '');
  }),
);

/** Produces one batch to each of two partitions and returns the fault codes. */
async function storeInBoth(port: number, topic: number, bytes: Uint8Array, timeoutMs: number): Promise<string[]> {
  const client = await RawClient.greeted(port);
  const responses = [0, 1].map((partition) => {
    const parts = [{ topic, partition, length: bytes.length }];
    const silence = pause(2 * timeoutMs, 'silence', { ref: false });
    const code = client
      .request('produce', { acks: 'all', timeoutMs, parts }, bytes)
      .then((one) => codeOf(partsOf(one)[0]));
    return Promise.race([code, silence]);
  });
  return Promise.all(responses).finally(() => client.close());
}

test.serial(
  'a full in-memory topic rejects writes without starving other topics',
  attacks(target, { peakMib: 160, leftMib: 160 }, async (t, on) => {
    const client = await RawClient.greeted(on.port);
    const settings = { engine: 'memory', retentionMs: -1 };
    const made = await client.request('createTopic', { name: 'full', partitions: 2, settings });
    const full = (made.fields.topic as { readonly id: number }).id;
    for (const size of [900 * KIB, 100 * KIB, 20 * KIB, 3 * KIB]) {
      let codes = [''];
      for (let stored = 0; codes.includes('') && stored < 1_000; stored++)
        codes = await storeInBoth(on.port, full, batch(size), 2_000);
      t.false(codes.includes(''), `batches of ${size} bytes fill it`);
    }
    const other = await create(on, 'other', 2);
    for (const size of [100, 100 * KIB]) {
      const all = Array.from({ length: 8 }, () => storeInBoth(on.port, other, batch(size), 10_000));
      t.deepEqual(new Set((await Promise.all(all)).flat()), new Set(['']), `batches of ${size} bytes to another topic`);
    }
    t.is(await remove(on, 'full'), '');
    t.is(await remove(on, 'other'), '');
  }),
);

/** Higher by default, because the short run does not touch all arena pages the first time. */
const AGAIN_MIB = sized(128, 48);

test.serial(
  'repeating the load reuses the memory',
  attacks(target, { peakMib: AGAIN_MIB, leftMib: AGAIN_MIB }, largeBatches),
);
