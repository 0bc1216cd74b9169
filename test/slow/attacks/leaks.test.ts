/**
 * The broker reuses buffers without clearing them, so stale bytes must never reach another client. This test fills the
 * node's memory with a marker string and then scans the output of every port for it.
 */

import { connect } from 'node:net';
import test from 'ava';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import type { NativeCallName } from '../../../src/requests/request.ts';
import { codeOf, frame, partsOf, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, type Target, targetOf } from '../../support/attacks/target.ts';
import { batchOf, smallBatch } from '../../support/batches.ts';
import { sized } from '../../support/long.ts';

const target = targetOf(test);
const MARK = 'canary-in-the-memory-of-others';
const marked = (bytes: number): string => MARK.repeat(Math.ceil(bytes / MARK.length)).slice(0, bytes);

/** Scans output that must not contain the marker. */
class LeakScanner {
  bytes = 0;
  /** Excerpts that contained the marker. */
  readonly leaks: string[] = [];
  #last = Buffer.alloc(0);

  /** Keeps the tail of the previous chunk, since the marker may span two. */
  take(from: string, piece: Buffer): void {
    this.bytes += piece.length;
    const both = Buffer.concat([this.#last, piece]);
    if (both.includes(MARK.slice(0, 12))) this.leaks.push(`${from}: ${both.toString('latin1').slice(0, 200)}`);
    this.#last = both.subarray(-MARK.length);
  }
}

/** Fills request, log and response buffers of several sizes with the marker. */
async function mark(on: Target, rounds: number): Promise<void> {
  const client = await RawClient.greeted(on.port, marked(200));
  const made = await client.request('createTopic', { name: 'marked', partitions: 8, settings: { engine: 'memory' } });
  const { id: topic } = made.fields.topic as { readonly id: number };
  for (let round = 0; round < rounds; round++)
    for (const bytes of [200, 3 * KIB, 40 * KIB, 700 * KIB]) {
      const batch = batchOf([{ timestamp: 1, key: null, value: marked(bytes), headers: [] }]);
      const parts = [{ topic, partition: round % 8, length: batch.length }];
      await client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, batch);
      const add = [{ topic, partition: round % 8, offset: 0, bytesMax: MIB }];
      const sizes = { drop: [], bytesMin: 0, bytesMax: MIB, waitMs: 0 };
      const { session } = (await client.request('fetch', { ...sizes, session: 0, add })).fields;
      await client.request('fetch', { ...sizes, session, add: [], close: true });
    }
  await client.request('deleteTopic', { name: 'marked' });
  await client.close();
}

/** Opens a connection whose incoming bytes are scanned. */
async function listening(on: Target, heard: LeakScanner): Promise<RawClient> {
  const client = await RawClient.greeted(on.port);
  client.socket.on('data', (piece: Buffer) => heard.take('native', piece));
  return client;
}

/** Produces small records and fetches them with various size limits. */
async function ownRecords(on: Target, heard: LeakScanner): Promise<number> {
  const client = await listening(on, heard);
  const made = await client.request('createTopic', { name: 'own', partitions: 2, settings: {} });
  const { id: topic } = made.fields.topic as { readonly id: number };
  let stored = 0;
  for (let count = 1; count <= 40; count++) {
    const batch = smallBatch(count);
    const parts = [{ topic, partition: count % 2, length: batch.length }];
    const response = await client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, batch);
    if (codeOf(partsOf(response)[0]) === '') stored++;
    // Wrong lengths are rejected, and the error must not include stale bytes.
    for (const length of [batch.length - 1, batch.length + 1, 700 * KIB])
      await client.request('produce', { acks: 'all', timeoutMs: 1, parts: [{ topic, partition: 0, length }] }, batch);
  }
  for (const bytesMax of [1, 100, 4_095, 4_096, 4_097, MIB])
    for (const partition of [0, 1]) {
      const add = [{ topic, partition, offset: 0, bytesMax }];
      await client.request('fetch', { session: 0, add, drop: [], bytesMin: 0, bytesMax, waitMs: 0 });
    }
  await client.request('deleteTopic', { name: 'own' });
  await client.close();
  return stored;
}

/** Sends empty, truncated and falsely sized frames for every call. */
async function shortFrames(on: Target, heard: LeakScanner): Promise<void> {
  for (const call of Object.keys(calls) as NativeCallName[])
    for (const bytes of [
      frame(calls[call].kind, 9, {}),
      frame(calls[call].kind, 9, Buffer.from('dfffffffff', 'hex')),
    ]) {
      const client = await listening(on, heard);
      client.send(bytes);
      client.send(frame(calls.produce.kind, 10, { parts: [] }, new Uint8Array(50)).subarray(0, 30));
      client.socket.end();
      await client.closed;
    }
}

/** Sends bytes to a port and passes on each chunk of the response. */
function said(port: number, bytes: Uint8Array | string, heard: (piece: Buffer) => void): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.on('data', heard);
    // The node may reset the connection.
    socket.on('error', () => socket.destroy());
    socket.on('close', () => resolve());
    socket.end(bytes);
  });
}

test.serial(
  "responses never contain another client's data",
  attacks(target, { peakMib: 128, leftMib: 128 }, async (t, on) => {
    const heard = new LeakScanner();
    for (let round = 0; round < sized(2, 20); round++) {
      await mark(on, sized(8, 40));
      t.is(await ownRecords(on, heard), 40);
      await shortFrames(on, heard);
      for (let key = 0; key < 75; key++)
        for (const body of [0, 8, 60]) {
          const bytes = Buffer.alloc(15 + body);
          bytes.writeInt32BE(bytes.length - 4, 0);
          bytes.writeInt16BE(key, 4);
          bytes.writeInt16BE(-1, 12);
          await said(on.node.kafkaPort, bytes, (piece) => heard.take('kafka', piece));
        }
      for (const path of ['/metrics', '/health/ready', '/x'])
        await said(on.node.adminPort, `GET ${path} HTTP/1.0\r\n\r\n`, (piece) => heard.take('admin', piece));
    }
    t.deepEqual(heard.leaks, []);
    t.true(heard.bytes > 50 * KIB, `only ${heard.bytes} bytes were scanned`);
    t.log(`${heard.bytes} bytes were scanned`);
    // Positive control: the scanner must find the marker in a response that echoes it.
    const seen = new LeakScanner();
    const client = await RawClient.greeted(on.port);
    client.socket.on('data', (piece: Buffer) => seen.take('native', piece));
    await client.request('resolve', { names: [MARK], create: false });
    await client.close();
    t.true(seen.leaks.length > 0, 'the scanner detects the marker');
  }),
);
