/** `callboard bench` on a real node, and its schedule and percentiles without a clock. */
import { setTimeout as sleep } from 'node:timers/promises';
import ava from 'ava';
import { Latencies } from '../../../src/cli/bench/latencies.ts';
import { Schedule } from '../../../src/cli/bench/schedule.ts';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startNode } from '../../support/start.ts';

const test = ava.serial;
const node = await startNode({ engine: 'memory' });
const client = await connect({ server: node.native });
const USER_TOPIC = 'callboard-bench-mine';
await client.admin().createTopic(USER_TOPIC);
ava.after.always(async () => {
  await client.close();
  await node.stop();
});

const topics = async (): Promise<string[]> => (await client.admin().listTopics()).map(({ name }) => name);

function bench(options: string) {
  const console = testConsole('', { CALLBOARD_SERVER: `${node.native.host}:${node.native.port}` });
  return { ...console, code: cli(`bench --warmup 0 ${options}`.split(' '), testDependencies(), console) };
}

/** Waits until a run has stored a message, and returns its topic. */
async function runningTopic(): Promise<string> {
  for (; ; await sleep(10)) {
    const topic = (await topics()).find((name) => name !== USER_TOPIC);
    if (topic === undefined) continue;
    const { partitions } = await client.admin().describeTopic(topic);
    if (partitions.some((partition) => 'end' in partition && partition.end > 0)) return topic;
  }
}

test('messages keep their due times after a stall', (t) => {
  const schedule = new Schedule({ rate: 100, warmupMs: 10, durationMs: 40 });
  const take = (...times: number[]) => times.map((now) => schedule.take(now));
  t.deepEqual(take(-10, -1, 25, 25, 25, 25), [-10, null, 0, 10, 20, null]);
  t.is(schedule.remaining, 1);
  t.deepEqual(take(900, 900), [30, null]);
});

test('percentiles are those of the recorded latencies', (t) => {
  const latencies = new Latencies();
  t.is(latencies.percentiles(), null);
  for (let microseconds = 1; microseconds <= 1_000; microseconds++) latencies.record(microseconds / 1_000);
  t.deepEqual(latencies.percentiles(), { p50: 0.5, p90: 0.9, p99: 0.99, p999: 0.999, max: 1 });
});

test('a run at a rate sends and reads every due message, and deletes only its own topic', async (t) => {
  const run = bench('--rate 1000 --duration 300ms --size 100B --partitions 3 --json');
  t.is(await run.code, 0, run.err());
  const report = JSON.parse(run.out());
  t.like(report, {
    sizeBytes: 100,
    partitions: 3,
    replicas: 1,
    unsent: 0,
    skipped: 0,
    ack: { messages: 300 },
    endToEnd: { messages: 300 },
  });
  t.deepEqual(Object.keys(report.endToEnd.latencyMs), ['p50', 'p90', 'p99', 'p999', 'max']);
  t.deepEqual(await topics(), [USER_TOPIC]);
});

test('a run without a rate reads all that it sends', async (t) => {
  const run = bench('--duration 300ms --size 8B --in-flight 10 --json');
  t.is(await run.code, 0, run.err());
  const { ack, endToEnd } = JSON.parse(run.out());
  t.true(ack.messages > 0);
  t.is(endToEnd.messages, ack.messages);
});

test('a rate that is not reached is reported', async (t) => {
  const run = bench('--rate 1000000000 --in-flight 1 --duration 100ms --no-consume');
  t.is(await run.code, 0, run.err());
  t.regex(run.out(), /\nack +\d+ .*\n\nThe rate was not reached/);
});

test('Ctrl-C deletes the topic', async (t) => {
  const run = bench('--rate 100 --duration 1h');
  await runningTopic();
  run.interrupt();
  t.is(await run.code, 130);
  t.deepEqual(await topics(), [USER_TOPIC]);
});

test('a failed send ends the run without a result, and deletes the topic', async (t) => {
  const run = bench('--size 2MiB --set batchBytesMax=1MiB --duration 1h --json');
  t.is(await run.code, 4);
  t.regex(run.err(), /BATCH_TOO_LARGE/);
  t.is(run.out(), '');
  t.deepEqual(await topics(), [USER_TOPIC]);
});

test('a topic that is deleted during the run is not created again', async (t) => {
  const run = bench('--rate 100 --duration 1h');
  await client.admin().deleteTopic(await runningTopic());
  t.is(await run.code, 4);
  t.deepEqual(await topics(), [USER_TOPIC]);
});

test('invalid options and a topic name are rejected', async (t) => {
  for (const options of [
    '--size 7B',
    '--size 100',
    '--size 1GiB',
    '--rate 0',
    '--duration soon',
    '--replicas 9',
    USER_TOPIC,
  ])
    t.is(await bench(options).code, 2, options);
});
