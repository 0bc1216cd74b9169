/**
 * A real node on a disk that is full or returns EIO. Requests get specific errors, reads continue where possible, no
 * acknowledged record is lost, and the node recovers when the disk does.
 */

import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import type { ReconnectingConnection } from '../../../src/client/network/reconnecting-connection.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { DiskFaultInjector } from '../../support/crashes/failing-disk.ts';
import { checkAll, flow, untilGrown } from '../../support/flow.ts';
import { bareLink } from '../../support/in-process-node.ts';
import { sized } from '../../support/long.ts';
import { MEMORY_BYTES, Resident } from '../../support/resident.ts';
import { runNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const PARTITIONS = 4;
const ROUNDS = sized(1, 20);
/** Every 20th message is large enough to bypass the journal. */
const sizeOf = (number: number): number => (number % 20 === 19 ? 100_000 : (number * 37) % 3_000);

/** Excludes this thread's heap, which holds the acknowledged messages. The shards have their own heaps. */
let resident: Resident;
test.before(() => {
  resident = new Resident(() => process.memoryUsage().heapTotal);
});
test.after.always('stop sampling memory', () => resident.end());

interface Live {
  readonly client: Client;
  readonly link: ReconnectingConnection;
  end(): Promise<void>;
}

/** The tests share one data folder, and each goes on with the node that the previous one has restarted. */
const data = mkdtempSync(join(tmpdir(), 'callboard-disk-'));
const trouble = new DiskFaultInjector();
let live: Live;
test.before(async () => {
  live = await start();
  await live.client.admin().createTopic('lone', { partitions: 1 });
});
test.afterEach.always(() => {
  trouble.fail();
  trouble.allow(null);
});
test.after.always(async () => {
  await live.end();
  await rm(data, { recursive: true, force: true });
});

/** Stops the node, starts it on the same folder, and connects to it. */
async function restart(): Promise<Live> {
  await live.end();
  live = await start();
  return live;
}

async function start(): Promise<Live> {
  const flags = {
    data,
    shards: 2,
    memory: MEMORY_BYTES,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'log.level': 'error',
    'log.format': 'json',
  };
  const machine = { cores: 2, memoryBytes: 1024 * MIB, terminal: false };
  const { settings } = resolveSettings({ flags, machine });
  const node = await runNode(settings, {
    shardUrl: new URL('../../support/crashes/failing-shard.ts', import.meta.url).href,
  });
  const client = await connect({ server: node.native });
  const link = bareLink(node.native);
  const end = async (): Promise<void> => {
    link.close();
    await client.close();
    await node.stop();
  };
  return { client, link, end };
}

/** Produces one batch without the client's retries. Returns the fault code, or null on success. */
async function rejection({ link }: Live, bytes: number): Promise<string | null> {
  const { topics } = await link.call({ call: 'topics' });
  const topic = topics.find(({ name }) => name === 'lone')?.id;
  if (topic === undefined) throw new Error('topic "lone" is missing');
  const builder = new BatchBuilder();
  builder.add(Date.now(), null, 'x'.repeat(bytes));
  const part = { topic, partition: id<PartitionIndex>(0), batch: builder.finish(crc32c) };
  const { parts } = await link.call({ call: 'produce', acks: 'all', timeoutMs: 60_000, parts: [part] });
  const [response] = parts;
  if (response === undefined) throw new Error('the response has no parts');
  return 'fault' in response ? response.fault.code : null;
}

/** Fetches from offset 0. Returns the fault code, or null on success. */
async function readRefusal({ client, link }: Live, name: string): Promise<string | null> {
  const { topic } = await client.admin().describeTopic(name);
  const place = { topic: topic.id, partition: id<PartitionIndex>(0), offset: id<Offset>(0), bytesMax: MIB };
  const sizes = { bytesMin: 1, bytesMax: MIB, waitMs: 60_000 };
  const { parts } = await link.call({ call: 'fetch', session: 0, add: [place], drop: [], ...sizes });
  return parts[0]?.fault?.code ?? null;
}

test.serial('a full disk rejects writes with DISK_FULL, serves reads, and recovers when space is freed', async (t) => {
  const topic = 'full';
  const { client } = live;
  await client.admin().createTopic(topic, { partitions: PARTITIONS });
  const { acked, failures, stop } = flow(client, topic, PARTITIONS, sizeOf);
  for (let round = 0; round < ROUNDS; round++) {
    await untilGrown({ acked, failures }, 200);
    trouble.allow(64);
    // A reused journal file takes writes without growing, so use it up with batches that do not bypass it.
    await until(async () => (await rejection(live, 30_000)) !== null && (await rejection(live, 100)) !== null);
    for (const bytes of [100, 100_000]) t.is(await rejection(live, bytes), 'DISK_FULL');
    const reader = client.reader({ topic, from: 'begin' });
    t.true((await reader.poll({ max: 100, waitMs: 60_000 })).length > 0, 'reads continue');
    await reader.close();
    trouble.allow(null);
    await untilGrown({ acked, failures }, 50);
  }
  await stop();
  t.deepEqual(failures, [], 'every message was eventually stored');
  await checkAll(t, client, topic, acked);
  await checkAll(t, (await restart()).client, topic, acked);
});

for (const operation of ['write', 'sync'] as const) {
  test.serial(`EIO on ${operation} is reported as STORAGE_FAILED and loses nothing acknowledged`, async (t) => {
    const topic = `failed-${operation}`;
    const { client } = live;
    await client.admin().createTopic(topic, { partitions: PARTITIONS });
    const { acked, failures, stop } = flow(client, topic, PARTITIONS, sizeOf);
    for (let round = 0; round < ROUNDS; round++) {
      await untilGrown({ acked, failures }, 200);
      // A request that arrives during the partition's restart waits and then succeeds, so repeat until one fails.
      await until(async () => {
        trouble.fail(operation);
        const over = setTimeout(() => trouble.fail(), 1_000);
        const code = await rejection(live, 100);
        clearTimeout(over);
        trouble.fail();
        t.true(code === null || code === 'STORAGE_FAILED', `${code}`);
        return code === 'STORAGE_FAILED';
      });
      await untilGrown({ acked, failures }, 50);
    }
    await stop();
    t.deepEqual(failures, [], 'every message was eventually stored');
    await checkAll(t, client, topic, acked);
    await checkAll(t, (await restart()).client, topic, acked);
  });
}

test.serial('EIO on read is reported as STORAGE_FAILED until the disk recovers', async (t) => {
  const topic = 'failed-read';
  const { client } = live;
  await client.admin().createTopic(topic, { partitions: PARTITIONS });
  const { acked, failures, stop } = flow(client, topic, PARTITIONS, sizeOf);
  await untilGrown({ acked, failures }, 800);
  await stop();
  // Restart to empty the cache, and let the partitions recover before reads start to fail.
  const fresh = await restart();
  await fresh.client.admin().describeTopic(topic);
  trouble.fail('read');
  t.is(await readRefusal(fresh, topic), 'STORAGE_FAILED');
  t.true(trouble.failed > 0, 'the fetch reached the disk');
  trouble.fail();
  await checkAll(t, fresh.client, topic, acked);
});

test.serial('resident memory stayed below the setting all the time', (t) => resident.judge(t));
