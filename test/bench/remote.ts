/**
 * Reads a tiered topic from SeaweedFS with a Kafka client, checks every byte, and compares the rate with a plain download.
 * Needs `weed` and `kcat`. The arguments are the topic's size in MiB, which must be far above the broker's 32 MiB of
 * cache, and the number of alternating rounds.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { MIB } from '../../src/model/limits.ts';
import { startSeaweed } from '../support/object-stores.ts';
import { contentOf, numbered, offloaded, range, startBroker, VALUE_BYTES } from '../support/remote/harness.ts';
import { short, showSpread, spread, table } from './stats.ts';
import { cpuSecondsOf, memoryMib } from './usage.ts';

const sizeMib = Number(process.argv[2] ?? 512);
const rounds = Number(process.argv[3] ?? 3);
const gigabytes = (sizeMib * MIB) / 1e9;
const PER_MIB = MIB / VALUE_BYTES;
const server = await startSeaweed();
const { settings, store } = server;
const { client, node, data, stop } = await startBroker({ ...settings, 'remote.intervalMs': 5_000 });
const pid = node.pid as number;

/** `transfer` returns the bytes that it moved. */
async function mibPerSecond(transfer: () => Promise<number>): Promise<number> {
  const start = performance.now();
  return Math.round((await transfer()) / MIB / ((performance.now() - start) / 1_000));
}

async function consume(): Promise<number> {
  const args = [
    '-C',
    '-q',
    '-e',
    '-b',
    node.broker,
    '-t',
    'cold',
    '-o',
    'beginning',
    '-D',
    '',
    '-X',
    'fetch.wait.max.ms=10',
    '-X',
    'queued.max.messages.kbytes=400000',
  ];
  let position = 0;
  for await (const chunk of spawn('kcat', args, { stdio: ['ignore', 'pipe', 'inherit'] }).stdout)
    for (let at = 0; at < chunk.length; ) {
      const expected = contentOf(Math.floor(position / VALUE_BYTES))
        .subarray(position % VALUE_BYTES)
        .subarray(0, chunk.length - at);
      assert(expected.equals(chunk.subarray(at, at + expected.length)), 'a value differs');
      at += expected.length;
      position += expected.length;
    }
  assert.equal(position, sizeMib * MIB);
  return position;
}

async function download(): Promise<number> {
  let bytes = 0;
  // An S3 listing includes subfolders.
  for (const name of await store.list('tier'))
    if (name.endsWith('.data')) bytes += (await store.get(`tier/${name}`)).length;
  return bytes;
}

try {
  await client
    .admin()
    .createTopic('cold', { settings: { tiered: true, segmentBytes: 16 * MIB, localRetentionBytes: 0 } });
  const cpuBefore = cpuSecondsOf(pid);
  const producer = client.producer();
  for (let mib = 0; mib < sizeMib; mib += 4)
    await producer.sendBatch(
      range(mib * PER_MIB, Math.min(sizeMib, mib + 4) * PER_MIB).map((number) => numbered('cold', number)),
    );
  await offloaded(client, 'cold', 17 * MIB);
  console.log(
    `${sizeMib} MiB written, ${Number.parseInt(String(execFileSync('du', ['-sm', data])), 10)} MiB on local disk`,
  );
  console.log(`writing and uploading: ${short((cpuSecondsOf(pid) - cpuBefore) / gigabytes)} CPU s/GB in the broker`);
  const runs: number[][] = [];
  for (let round = 1; round <= rounds; round++) {
    const before = cpuSecondsOf(pid);
    const cold = await mibPerSecond(consume);
    const cpu = (cpuSecondsOf(pid) - before) / gigabytes;
    const plain = await mibPerSecond(download);
    console.error(`round ${round}: cold read ${cold} MiB/s at ${short(cpu)} CPU s/GB, download ${plain} MiB/s`);
    runs.push([cold, plain, cold / plain, cpu]);
  }
  const columns = ['Cold read, verified, MiB/s', 'Plain download, MiB/s', 'Ratio', 'Broker CPU s/GB'];
  console.log(table(columns, [columns.map((_, at) => showSpread(spread(runs.map((run) => run[at] as number))))]));
  console.log(`The broker's resident memory: ${short(memoryMib(pid, 'VmRSS'))} MiB`);
} finally {
  await stop();
  await server.stop();
}
