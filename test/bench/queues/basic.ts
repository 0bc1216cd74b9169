/**
 * Measures acked messages per second through one queue, the lateness of delayed messages, and the memory of a backlog of
 * them, on one node with fsync.
 */

import { execFileSync } from 'node:child_process';
import { type Client, connect } from '../../../src/client/index.ts';
import { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import { type DueEntry, DueIndex } from '../../../src/core/delivery/schedule/due-index.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { TestNode } from '../../support/node.ts';
import { atShare } from '../stats.ts';

const value = Buffer.alloc(100, 'x');
const DAY_MS = 86_400_000;

const perSecond = (count: number, since: number): number => Math.round((1_000 * count) / (performance.now() - since));
const residentMib = (node: TestNode): number =>
  Math.round(Number(execFileSync('ps', ['-o', 'rss=', '-p', String(node.pid)])) / 1_024);

/** The producer and four workers run at the same time. A message counts when its ack is committed. */
async function throughput(client: Client, count: number): Promise<void> {
  await client.admin().createTopic('work', { partitions: 1 });
  const workers = Array.from({ length: 4 }, () => client.queue({ queue: 'bench', topics: 'work', prefetch: 2_000 }));
  const producer = client.producer();
  const start = performance.now();
  let acked = 0;
  const working = workers.map(async (worker) => {
    while (acked < count) {
      const messages = await worker.receive();
      await Promise.all(new Set(messages.map((message) => message.ack())));
      acked += messages.length;
    }
    await Promise.all(workers.map((other) => other.close()));
  });
  for (let sent = 0; sent < count; sent++)
    while (!producer.sendOneWay({ topic: 'work', value })) await producer.writable();
  await Promise.all(working);
  console.log(`queue: ${perSecond(count, start)} messages/s of 100 B produced and acked (target 100000)`);
}

/** Lateness runs from the due time until a consumer has the message. */
async function lateness(client: Client, count: number): Promise<void> {
  await client.admin().createTopic('timers', { partitions: 1 });
  const first = Date.now() + 2_000;
  const times = Array.from({ length: count }, () => first + Math.floor(Math.random() * count));
  await Promise.all(times.map((at) => client.schedule({ topic: 'timers', key: String(at), value }, { at })));
  const late: number[] = [];
  for await (const { key } of client.reader({ topic: 'timers', from: 'begin' }))
    if (late.push(Date.now() - Number(String(key))) === count) break;
  late.sort((a, b) => a - b);
  console.log(
    `lateness at 1000 due/s: min ${late[0]}, p50 ${atShare(late, 0.5)}, p99 ${atShare(late, 0.99)} ms (targets: min 0, p99 50)`,
  );
}

async function backlog(node: TestNode, client: Client, count: number): Promise<void> {
  await client.admin().createTopic('backlog', { partitions: 4 });
  const before = residentMib(node);
  const start = performance.now();
  const schedule = () => client.schedule({ topic: 'backlog', value }, { delayMs: DAY_MS * (1 + 28 * Math.random()) });
  for (let left = count; left > 0; left -= 5_000)
    await Promise.all(Array.from({ length: Math.min(left, 5_000) }, schedule));
  console.log(
    `backlog: ${perSecond(count, start)} scheduled/s; the node grew from ${before} to ${residentMib(node)} MiB resident`,
  );
  await node.kill();
  const killed = performance.now();
  await node.startAgain();
  const kept = (await client.admin().scheduled.count({ timeoutMs: 120_000 })).reduce(
    (sum, { messages }) => sum + messages,
    0,
  );
  console.log(
    `restart: ${kept} messages after ${Math.round(performance.now() - killed)} ms, ${residentMib(node)} MiB resident`,
  );
}

function used(): number {
  // The second collection waits for the buffers that the first one frees in the background.
  for (const _ of [1, 2]) globalThis.gc?.();
  return process.memoryUsage().heapUsed + process.memoryUsage().arrayBuffers;
}

/** The index of MQTT sessions and AMQP queues, in this process. */
function queueMemory(queues: number, length: number): void {
  const indexes = Array.from({ length: queues }, () => new QueueIndex(0, { length: 0, bytes: 0, memoryBytes: 0 }));
  const before = used();
  for (const index of indexes)
    for (let position = 0; position < length; position++)
      index.push({
        position,
        log: FIRST_USER_PARTITION,
        logOffset: position,
        size: 100,
        expiresAt: 0,
        tag: 0,
        transient: false,
      });
  const bytes = (used() - before) / queues / length;
  console.log(`queue index: ${bytes.toFixed(1)} bytes per message in ${indexes.length} queues of ${length}`);
}

/** The scheduler's index alone, in this process. */
function indexMemory(count: number): void {
  const before = used();
  const index = new DueIndex();
  const entry = (id: number): DueEntry => ({
    deliverAt: Math.floor(30 * DAY_MS * Math.random()),
    id,
    offset: id,
    size: 100,
  });
  for (let id = 0; id < count; id++) index.insert(entry(id));
  console.log(
    `index: ${((used() - before) / MIB).toFixed(1)} MiB for ${index.count} messages (target 300 for 10 million)`,
  );
}

export async function basic(messages: number, seconds: number, delayed: number): Promise<void> {
  const node = await TestNode.start({ shards: 'default', flags: ['--scheduler-messages-max', '100000000'] });
  const client = await connect({ server: node.server, requestTimeoutMs: 120_000 });
  try {
    queueMemory(10, 100_000);
    queueMemory(10_000, 100);
    indexMemory(delayed);
    await throughput(client, messages);
    await lateness(client, 1_000 * seconds);
    await backlog(node, client, delayed);
  } finally {
    await client.close();
    await node.dispose();
  }
}
