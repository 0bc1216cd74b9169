/** Idle, trickling, half-closed and non-reading clients use bounded memory, time out, and do not block others. */

import { readFileSync } from 'node:fs';
import test from 'ava';
import { HELLO_MS_MAX, KIB, MIB, WRITE_MS_MAX } from '../../../src/model/limits.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import { codeOf, type Fields, frame, HELLO, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, SMALL, type Target, targetOf } from '../../support/attacks/target.ts';
import { batchOf } from '../../support/batches.ts';
import { sized } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';

/** 768 MiB gives enough heap for 10,000 connections. */
const target = targetOf(test, [], 768);
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Tolerance for timeouts on a busy machine. */
const LATE_MS = 60_000;

/** Sends one byte every `everyMs`. */
function trickle(client: RawClient, bytes: Uint8Array, everyMs: number): void {
  let at = 0;
  const timer = setInterval(() => {
    if (at < bytes.length) client.send(bytes.subarray(at, ++at));
  }, everyMs);
  void client.closed.then(() => clearInterval(timer));
}

test.serial(
  'thousands of connections that do not complete hello in time are closed',
  attacks(target, SMALL, async (t, { port }) => {
    const began = performance.now();
    const slow = await Promise.all(Array.from({ length: 2_000 }, () => RawClient.silent(port)));
    const hello = frame(0, 1, HELLO);
    slow.forEach((client, number) => {
      if (number % 2 === 0) trickle(client, hello, 1_000);
    });
    await Promise.all(slow.map((one) => one.closed));
    const tookMs = performance.now() - began;
    t.true(tookMs > HELLO_MS_MAX - 1_000 && tookMs < HELLO_MS_MAX + LATE_MS, `closed after ${tookMs} ms`);
    t.deepEqual(new Set(slow.map((one) => one.responses.length)), new Set([0]), 'no response is sent');
  }),
);

test.serial(
  'a half-close during a frame, request or wait closes the connection',
  attacks(target, SMALL, async (t, { port, canary }) => {
    const whole = frame(calls.resolve.kind, 1, { names: ['honest'], create: false });
    const wait = { session: 0, add: [], drop: [], bytesMin: 1, bytesMax: MIB, waitMs: 60_000 };
    const ways: readonly ((client: RawClient) => void)[] = [
      (client) => client.send(whole.subarray(0, 9)),
      (client) => client.send(whole.subarray(0, 20)),
      (client) => client.sendRequest('fetch', wait),
      (client) => client.sendRequest('heartbeat', { group: 'half', member: 'm', epoch: 5, waitMs: 60_000 }),
      (client) => client.sendRequest('topics', {}),
    ];
    for (const way of ways) {
      const half = await Promise.all(Array.from({ length: 20 }, () => RawClient.greeted(port)));
      for (const client of half) {
        way(client);
        client.socket.end();
      }
      await Promise.all(half.map((one) => one.closed));
    }
    t.true(canary.rounds > 0);
  }),
);

/** Returns the kernel timer type of each server-side socket; 02 is keep-alive. See proc_net_tcp. */
function timersAt(port: number): string[] {
  const own = `:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  return readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter(([, local = '', , state]) => local.endsWith(own) && state === '01')
    .map(([, , , , , timer = '']) => timer.slice(0, 2));
}

needs('linux').serial(
  'TCP keep-alive is enabled',
  attacks(target, SMALL, async (t, { port }) => {
    const silent = await RawClient.greeted(port);
    // The retransmission timer shows until all sent bytes are acknowledged.
    for (let polls = 0; polls < 300 && !timersAt(port).includes('02'); polls++) await pause(100);
    t.true(timersAt(port).includes('02'), timersAt(port).join());
    await silent.close();
  }),
);

/** Creates a topic, fills it with 256 KiB batches and returns its id. */
async function fill(client: RawClient, name: string, bytes: number): Promise<number> {
  const made = await client.request('createTopic', { name, partitions: 1, settings: {} });
  const { id } = made.fields.topic as { readonly id: number };
  const batch = batchOf([{ timestamp: 1, key: null, value: 'x'.repeat(256 * KIB), headers: [] }]);
  const parts = [{ topic: id, partition: 0, length: batch.length }];
  for (let stored = 0; stored < bytes; stored += batch.length) {
    const response = await client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, batch);
    if (codeOf(partsOf(response)[0]) !== '') throw new Error(codeOf(partsOf(response)[0]));
  }
  return id;
}

const fetchAll = (topic: number): Fields => ({
  session: 0,
  add: [{ topic, partition: 0, offset: 0, bytesMax: 16 * MIB }],
  drop: [],
  bytesMin: 1,
  bytesMax: 16 * MIB,
  waitMs: 1_000,
});

/** Sends many maximum-size fetches and never reads the responses. */
async function stalledReader(on: Target, topic: number): Promise<RawClient> {
  const client = await RawClient.greeted(on.port);
  client.socket.pause();
  for (let session = 1; session <= 16; session++) client.sendRequest('fetch', fetchAll(topic));
  for (let session = 1; session <= 16; session++)
    for (let more = 0; more < 10; more++) client.sendRequest('fetch', { ...fetchAll(topic), session, bytesMin: 0 });
  return client;
}

/** Allows for the topic's data, one response per client, and read-ahead. */
const UNREAD_MIB = 208;

const neverRead = (waitsForClose: boolean) =>
  attacks(target, { peakMib: UNREAD_MIB, leftMib: UNREAD_MIB }, async (t, on) => {
    const maker = await RawClient.greeted(on.port);
    const topic = await fill(maker, 'unread', 24 * MIB);
    const began = performance.now();
    const stalled = await Promise.all(Array.from({ length: sized(10, 40) }, () => stalledReader(on, topic)));
    await on.canary.advance(20);
    if (waitsForClose) {
      // A paused socket does not see the close, so watch the connection metric.
      while ((await on.metric('connections')) > on.ownConnections + 1) {
        if (performance.now() - began > WRITE_MS_MAX + LATE_MS) return t.fail('the connections were not closed');
        await pause(1_000);
      }
      t.true(performance.now() - began > WRITE_MS_MAX / 2, 'slow readers get a grace period');
    }
    await Promise.all(stalled.map((one) => one.close()));
    t.is(codeOf(await maker.request('deleteTopic', { name: 'unread' })), '');
    await maker.close();
  });

test.serial('a client that never reads holds about one response of memory', neverRead(false));
test.serial('a client that never reads is closed after a grace period', neverRead(true));

test.serial(
  'many idle connections use bounded memory',
  attacks(target, { peakMib: 72, leftMib: 72 }, async (t, on) => {
    const count = sized(500, 10_000);
    const before = on.memory().now;
    const silent: RawClient[] = [];
    for (let opened = 0; opened < count; opened += 250)
      silent.push(...(await Promise.all(Array.from({ length: 250 }, () => RawClient.greeted(on.port)))));
    t.is(await on.metric('connections'), count + on.ownConnections);
    await on.canary.advance(5);
    const each = (on.memory().now - before) / count;
    t.log(`${Math.round(each / KIB)} KiB for each of ${count}`);
    t.false(silent.some((one) => one.ended));
    await Promise.all(silent.map((one) => one.close()));
  }),
);
