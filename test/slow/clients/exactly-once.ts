/**
 * Runs transactional consume-transform-produce while nodes are killed at random points. A read_committed consumer
 * must see each message exactly once.
 */
import { equal, ok } from 'node:assert/strict';
import { type Client, connect } from '../../../src/client/index.ts';
import type { Deployment } from './deployment.ts';
import type { Move } from './driver.ts';
import type { ScenarioContext } from './stage.ts';

/** The Java client is the reference implementation, so it gets the largest run. */
const MESSAGES = { 'Java client': 100_000 } as Readonly<Record<string, number>>;
const MESSAGES_ELSE = 10_000;
const KILLS = 5;
/** Limit on progress checks, which are 60 ms apart on average. */
const LOOKS_MAX = 10_000;
/** After this many checks without progress, the processor is restarted with the same transactional id. */
const STILL_LOOKS_MAX = 1_000;
const MOVERS_MAX = 6;
const PARTITIONS = 4;
/**
 * Empty polls (500 ms each) after which the processor exits. They must outlast a dead member's session and the 30 s
 * timeout of an abandoned transaction, whose pending offsets block the next instance. Counting polls instead of time
 * tolerates a stalled machine.
 */
const QUIET_LOOKS = 80;

export async function exactlyOnce(stage: ScenarioContext): Promise<void> {
  const { deployment, start, client, topic } = stage;
  const count = MESSAGES[client.name] ?? MESSAGES_ELSE;
  const [source, to] = [`${topic}-from`, `${topic}-to`];
  const admin = start();
  await admin.ask('createTopic', { topic: source, partitions: PARTITIONS });
  await admin.ask('createTopic', { topic: to, partitions: 1 });
  const watcher = await connect({ servers: deployment.servers });
  await fill(watcher, source, count);
  const moved = moveOn(stage, watcher, { id: topic, group: topic, source, to, quietLooks: QUIET_LOOKS });
  const [{ lives, movers }, kills] = await Promise.all([moved, killAlong(deployment, watcher, to, count)]).finally(() =>
    watcher.close(),
  );
  ok(lives > 0);
  if (movers > 1) stage.remark(`by ${movers} movers`);
  equal(kills, KILLS, 'the job finished before the last kill');
  const values = await committedValues(deployment.servers, to);
  equal(new Set(values).size, count, `${values.length} messages`);
  equal(values.length, count, 'some messages were duplicated');
}

async function fill(client: Client, topic: string, count: number): Promise<void> {
  const producer = client.producer();
  for (let from = 0; from < count; from += 1_000) {
    const values = Array.from({ length: Math.min(1_000, count - from) }, (_, index) => from + index);
    await Promise.all(values.map((n) => producer.send({ topic, value: `${n}`, partition: n % PARTITIONS })));
  }
}

/** Runs the job, restarting the driver whenever it stalls. */
async function moveOn(
  { start }: ScenarioContext,
  watcher: Client,
  job: Move,
): Promise<{ readonly lives: number; readonly movers: number }> {
  for (let movers = 1; movers <= MOVERS_MAX; movers++) {
    const driver = start();
    const watch = new AbortController();
    const moved = await Promise.race([driver.ask('move', job), standsStill(watcher, job.to, watch.signal)]);
    watch.abort();
    if (moved !== null) return { ...moved, movers };
    await driver.crash();
  }
  throw new Error(`${MOVERS_MAX} processors stalled in a row`);
}

/** Resolves once the topic's end offset stops advancing. */
async function standsStill(watcher: Client, topic: string, watched: AbortSignal): Promise<null> {
  let last = -1;
  for (let still = 0; still < STILL_LOOKS_MAX && !watched.aborted; still++) {
    await betweenLooks();
    const end = await endOf(watcher, topic).catch(() => last);
    if (end !== last) still = 0;
    last = end;
  }
  return null;
}

const betweenLooks = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 20 + 80 * Math.random()));

/** Kills a node at random output offsets. With timed kills, a fast machine could finish first. */
async function killAlong(deployment: Deployment, watcher: Client, topic: string, count: number): Promise<number> {
  const places = Array.from({ length: KILLS }, () => Math.floor(count * (0.05 + 0.75 * Math.random()))).sort(
    (a, b) => a - b,
  );
  let kills = 0;
  for (let looks = 0; kills < places.length && looks < LOOKS_MAX; looks++) {
    await betweenLooks();
    // A failed check is retried by the loop.
    const moved = await endOf(watcher, topic).catch(() => 0);
    if (moved < (places[kills] ?? 0)) continue;
    await deployment.crash();
    kills++;
  }
  return kills;
}

async function endOf(client: Client, topic: string): Promise<number> {
  const [first] = await client.admin().offsets(topic, 'end');
  return first?.offset ?? 0;
}

/** Reads partition 0 to its end with the native client, which returns only committed records. */
export async function committedValues(servers: string[], topic: string): Promise<string[]> {
  const client = await connect({ servers });
  try {
    return await valuesOf(client, topic, await endOf(client, topic));
  } finally {
    await client.close();
  }
}

async function valuesOf(client: Client, topic: string, end: number): Promise<string[]> {
  const values: string[] = [];
  const consumer = client.consumer({ group: `judge-of-${topic}`, topics: [topic], from: 'begin' });
  const iterator = consumer[Symbol.asyncIterator]();
  // The log may end with transaction markers, which are never delivered, so the read needs a timeout.
  for (let last = -1; last < end - 1; ) {
    const next = await Promise.race([
      iterator.next(),
      new Promise<null>((resolve) => setTimeout(resolve, 5_000, null)),
    ]);
    if (next === null || next.done === true) break;
    values.push(String(next.value.value));
    last = next.value.offset;
  }
  return values;
}
