/**
 * Starts a node, produces to it and prints one JSON measurement. The argument `copies` reports bytes copied per
 * function, for same-shard and cross-shard partitions. `heap` reports heap allocation per batch, for equally sized
 * batches of 1 and 1,000 records.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { getHeapStatistics } from 'node:v8';
import { BroadcastChannel } from 'node:worker_threads';
import { id, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { runNode } from '../../../src/node.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { batchOf, batchOfSize } from '../../bench/batches.ts';
import { Link } from '../../bench/link.ts';
import type { Copied } from './counted-shard.ts';

export interface Copies {
  readonly produced: number;
  readonly by: Copied;
}
export interface Said {
  /** Keyed by batch size in KiB. */
  readonly copies?: Readonly<Record<number, Copies>>;
  /** Bytes allocated per batch, keyed by record count. */
  readonly heap?: Readonly<Record<number, number>>;
}

const SHARDS = 2;
const COPIED_BATCHES = 64;
/** Minimum volume, to amortize the extra copies of small batches at the start of a log. */
const COPIED_BYTES = MIB;
const WARM_BATCHES = 1_000;
const MEASURED_BATCHES = 2_000;
const MANY = 1_000;

/** Sends to the partitions of a topic in turn. */
class Sender {
  readonly #link: Link;
  readonly #topic: TopicId;
  readonly #partitions: number;

  constructor(link: Link, topic: TopicId, partitions: number) {
    this.#link = link;
    this.#topic = topic;
    this.#partitions = partitions;
  }

  async send(batch: Uint8Array, times: number): Promise<void> {
    for (let sent = 0; sent < times; sent++) {
      const parts = [{ topic: this.#topic, partition: id<PartitionIndex>(sent % this.#partitions), batch }];
      const { parts: responses } = await this.#link.ask({ call: 'produce', acks: 'all', timeoutMs: 60_000, parts });
      if (responses[0] === undefined || 'fault' in responses[0]) throw new Error(JSON.stringify(responses));
    }
  }
}

/** Sums the copy counters of all shards. */
function copied(): Promise<Copied> {
  const channel = new BroadcastChannel('copies');
  return new Promise((resolve) => {
    const sum: Record<string, number> = {};
    let heard = 0;
    channel.onmessage = ({ data }: { readonly data: Copied }) => {
      for (const [name, bytes] of Object.entries(data)) sum[name] = (sum[name] ?? 0) + bytes;
      if (++heard < SHARDS) return;
      channel.close();
      resolve(sum);
    };
    channel.postMessage('tell');
  });
}

async function copies(sender: Sender): Promise<Said> {
  const found: Record<number, Copies> = {};
  for (const kib of [3, 16, 512]) {
    const batch = batchOfSize(kib * KIB, KIB).bytes;
    const times = Math.max(COPIED_BATCHES, Math.ceil(COPIED_BYTES / batch.length));
    const before = await copied();
    await sender.send(batch, times);
    const by = Object.entries(await copied()).map(([name, bytes]) => [name, bytes - (before[name] ?? 0)] as const);
    found[kib] = { produced: times * batch.length, by: Object.fromEntries(by.filter(([, bytes]) => bytes > 0)) };
  }
  return { copies: found };
}

/**
 * Measures each batch on its own and reports the median, which leaves out batches that coincide with a timer, a
 * compilation or a garbage collection. The shapes alternate, because allocation keeps falling as V8 optimizes the path.
 */
async function heap(sender: Sender): Promise<Said> {
  const many = batchOf(8, MANY).bytes;
  const one = batchOf(many.length - batchOf(1, 1).bytes.length - 4, 1).bytes;
  const figures: Record<number, number[]> = { 1: [], [MANY]: [] };
  for (let round = -WARM_BATCHES; round < MEASURED_BATCHES; round++) {
    for (const [records, batch] of [[1, one] as const, [MANY, many] as const]) {
      const before = getHeapStatistics().used_heap_size;
      await sender.send(batch, 1);
      if (round >= 0) figures[records]?.push(getHeapStatistics().used_heap_size - before);
    }
  }
  const median = (of: readonly number[] = []): number => of.toSorted((a, b) => a - b)[of.length >> 1] ?? Number.NaN;
  return { heap: { 1: median(figures[1]), [MANY]: median(figures[MANY]) } };
}

const isCopies = process.argv[2] === 'copies';
const shards = isCopies ? SHARDS : 1;
const data = await mkdtemp(join(tmpdir(), 'callboard-costs-'));
const flags = {
  'native.port': 0,
  'kafka.enabled': false,
  'admin.port': 0,
  'alerts.enabled': false,
  'log.level': 'error',
  data,
  shards,
};
const { settings } = resolveSettings({ flags: { ...flags, memory: 384 * MIB }, machine: thisMachine() });
const node = await runNode(settings, {
  here: !isCopies,
  ...(isCopies ? { shardUrl: new URL('./counted-shard.ts', import.meta.url).href } : {}),
});
try {
  const link = await Link.open(node.native.port);
  // The heap measurement sends too many batches to fsync each one.
  const durability = isCopies ? 'fsync' : 'interval';
  // One partition per shard, so that batches go both to the connection's shard and across.
  const { topic } = await link.ask({
    call: 'createTopic',
    name: 'costs',
    partitions: shards,
    settings: { durability },
  });
  const sender = new Sender(link, topic.id, shards);
  await sender.send(batchOf(KIB, 1).bytes, shards);
  console.log(JSON.stringify(isCopies ? await copies(sender) : await heap(sender)));
  link.close();
} finally {
  await node.stop();
  await rm(data, { recursive: true, force: true });
}
