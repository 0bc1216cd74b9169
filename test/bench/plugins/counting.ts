/**
 * Compares keyed actors with a plain store and with Kafka Streams, in rounds in which they take turns.
 *
 * Each side counts four messages of 100 bytes for each of 100,000 keys, until a Kafka consumer has the committed counts.
 * Kafka Streams has one thread, `exactly_once_v2` and a repartition. Unlike `consume` with a store, the actors write and
 * read each message a second time.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Broker } from '../kafka/broker.ts';
import { install, installStreams } from '../kafka/tools.ts';
import { showSpread, spread, table } from '../stats.ts';
import { Feed, PARTITIONS, startProgram } from './feed.ts';

const KEYS = 100_000;
const PASSES = 4;
const WARM_UPS = 2;

/** Returns the port of its broker. */
async function startStreams(folder: string, store: string, stack: AsyncDisposableStack): Promise<number> {
  const tools = install(folder, console.error);
  const java = [`-Dlog4j2.configurationFile=${tools.logging}`, '-cp', installStreams(folder, console.error)];
  const kafka = stack.adopt(new Broker('kafka', { below: tmpdir(), tools, nodeFlags: [] }), (one) => one.dispose());
  await kafka.start();
  await kafka.createTopic('events', PARTITIONS, {});
  await kafka.createTopic('counts', 1, {});
  const args = [join(import.meta.dirname, 'programs', 'Count.java'), kafka.address, join(kafka.folder, 'state'), store];
  const streams = spawn('java', [...java, ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  stack.defer(async () => void (streams.kill('SIGKILL') && (await once(streams, 'exit'))));
  return kafka.port;
}

/** @param tools the folder of Kafka, if it is to run too. */
export async function measureCounting(runs: number, tools: string | undefined): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const programs: { title: string; feed: Feed; rates: number[] }[] = [];
  const add = async (title: string, port: number) =>
    programs.push({ title, feed: stack.use(await new Feed(port).start()), rates: [] });
  const plugin = async (name: string) => stack.adopt(await startProgram(name), (node) => node.dispose()).kafkaPort;
  await add('Keyed actors with alarms', await plugin('count-actors'));
  await add('consume with store', await plugin('count-store'));
  if (tools !== undefined)
    for (const store of ['rocksdb', 'memory'])
      await add(`Kafka Streams, ${store}`, await startStreams(tools, store, stack));
  for (let round = -WARM_UPS; round < runs; round++)
    for (const { feed, rates } of programs) {
      const seconds = await feed.round(0, KEYS, PASSES);
      if (round >= 0) rates.push((KEYS * PASSES) / seconds);
    }
  const rows = programs.map(({ title, rates }, index) => {
    const ratios = rates.map((rate, round) => (programs[0]?.rates[round] ?? 0) / rate);
    return [title, showSpread(spread(rates)), index === 0 ? '' : showSpread(spread(ratios))];
  });
  console.log(table(['Counting', 'Messages/s', 'Ratio of the actors'], rows));
}
