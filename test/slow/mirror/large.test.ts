/** A mirror of many partitions. It logs its times and its idle CPU, which mean something only on a quiet machine. */
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const [TOPICS, PARTITIONS, RECORDS] = [100, 50, 20];
const IDLE_MS = 30_000;
const WAIT = { timeoutMs: 300_000 };
const TICK_MS = 10;

function cpuMs({ pid }: TestNode): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  return TICK_MS * (Number(fields[11]) + Number(fields[12]));
}

async function idlePercent(...nodes: TestNode[]): Promise<number[]> {
  await setTimeout(IDLE_MS);
  const before = nodes.map(cpuMs);
  await setTimeout(IDLE_MS);
  return nodes.map((node, index) => Math.round((1_000 * (cpuMs(node) - (before[index] ?? 0))) / IDLE_MS) / 10);
}

needs('linux')('a mirror of 5,000 partitions catches up and is promoted', async (t) => {
  t.timeout(2 * WAIT.timeoutMs);
  const [source, target] = await Promise.all([TestNode.start(), TestNode.start()]);
  t.teardown(async () => void (await Promise.all([source.dispose(), target.dispose()])));
  await using old = await connect({ server: source.server });
  await using own = await connect({ server: target.server });
  const topics = Array.from({ length: TOPICS }, (_, index) => `topic-${index}`);
  const recordsOf = (topic: string, each: number) =>
    Array.from({ length: PARTITIONS * each }, (_, index) => ({
      topic,
      partition: index % PARTITIONS,
      value: `${index}`,
    }));
  const [before, after] = [old.producer(), own.producer()];
  for (const topic of topics) {
    await old.admin().createTopic(topic, { partitions: PARTITIONS });
    await before.sendBatch(recordsOf(topic, RECORDS));
  }
  const { mirrors } = own.admin();
  let startedAt = Date.now();
  await mirrors.create('large', { from: [source.kafka], ...WAIT });
  await until(() => mirrors.status('large'), {
    ...WAIT,
    accept: (status) => status.topicCount === TOPICS && status.lagRecords === 0,
  });
  t.log(`caught up in ${Date.now() - startedAt} ms`);
  t.log(`idle CPU of the source and the standby, in % of a core: ${await idlePercent(source, target)}`);

  for (const topic of topics) await before.sendBatch(recordsOf(topic, 1));
  startedAt = Date.now();
  t.like(await mirrors.promote('large', WAIT), { complete: true, topics: { length: TOPICS } });
  t.log(`promoted in ${Date.now() - startedAt} ms`);
  t.true((await mirrors.verify('large')).equal);
  for (const topic of topics)
    t.deepEqual(
      new Set((await after.sendBatch(recordsOf(topic, 1))).map(({ offset }) => offset)),
      new Set([RECORDS + 1]),
    );
});
