/** Measures the memory and the takeover of many keyed actors, and how late their alarms take effect. */
import { connect } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { percentiles, short } from '../stats.ts';
import { Feed, SAMPLED, startProgram } from './feed.ts';

const ACTORS = 1_000_000;
const ALARMS = 20_000;
const FIRST_ALARM_MS = 5_000;

/** A takeover loads the stores into a new process, as enabling the plugin does. */
export async function measureMillion(): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const node = stack.adopt(await startProgram('count-actors'), (one) => one.dispose());
  const admin = stack.use(await connect({ server: node.server })).admin();
  const feed = stack.use(await new Feed(node.kafkaPort).start());
  let peakBytes = 0;
  const sample = async (): Promise<void> => {
    const [plugin] = await admin.listPlugins();
    if (plugin?.restarts || plugin?.stalled?.length)
      throw new Error(`the plugin has failed: ${JSON.stringify(plugin)}`);
    peakBytes = Math.max(peakBytes, plugin?.memoryBytes ?? 0);
  };
  stack.use(setInterval(sample, 250));
  for (let round = 0; round < 2; round++) await feed.round(0, ACTORS, 1);
  await admin.changePlugin('count', 'disable');
  const start = performance.now();
  await admin.changePlugin('count', 'enable');
  await feed.round(ACTORS - SAMPLED, ACTORS, 1);
  const seconds = (performance.now() - start) / 1_000;
  await sample();
  console.log(`A million actors: at most ${short(peakBytes / MIB)} MiB; all are taken over in ${short(seconds)} s`);
}

/** From an alarm's date until a reader has its committed output. */
export async function measureLateness(): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const node = stack.adopt(await startProgram('alarms'), (one) => one.dispose());
  const client = stack.use(await connect({ server: node.server }));
  const first = Date.now() + FIRST_ALARM_MS;
  const dated = (_: unknown, index: number) => ({ topic: 'events', key: String(index), value: String(first + index) });
  await client.producer().sendBatch(Array.from({ length: ALARMS }, dated));
  const late: number[] = [];
  for await (const message of client.reader({ topic: 'counts', from: 'begin' }))
    if (late.push(Date.now() - Number(message.text())) === ALARMS) break;
  const { p50, p99 } = percentiles(Float64Array.from(late));
  console.log(`Lateness at 1,000 alarms a second: p50 ${short(p50)} ms, p99 ${short(p99)} ms`);
}
