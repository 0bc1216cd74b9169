/** Samples the age of a standby's records, offsets and state, between two clusters of three nodes under mixed load. */
import { setTimeout } from 'node:timers/promises';
import { connect } from '../../src/client/index.ts';
import { startCluster } from '../support/start.ts';
import { until } from '../support/until.ts';
import { atShare } from './stats.ts';

const SAMPLE_MS = 250;
const TICK_MS = 50;
/** For each of the two topics. With the delayed messages, that is about 1,000 messages a second. */
const RECORDS_PER_TICK = 25;
const VALUE = 'x'.repeat(200);

export async function measureAges(seconds: number): Promise<void> {
  const start = () => startCluster({ nodes: 3, settings: { 'log.level': 'error' } });
  const clusters = await Promise.all([start(), start()]);
  const [east, west] = clusters;
  const [primary, standby] = [await connect({ servers: east.servers }), await connect({ servers: west.servers })];
  const stop = new AbortController();
  const { signal } = stop;
  try {
    for (const topic of ['events', 'tasks', 'reminders']) await primary.admin().createTopic(topic, { partitions: 6 });
    const producer = primary.producer();
    async function write(): Promise<void> {
      for (; !signal.aborted; await setTimeout(TICK_MS))
        await Promise.all([
          ...['events', 'tasks'].map((topic) =>
            producer.sendBatch(Array.from({ length: RECORDS_PER_TICK }, () => ({ topic, value: VALUE }))),
          ),
          primary.schedule({ topic: 'reminders', value: VALUE }, { delayMs: 3_000 }),
        ]);
    }
    const load = Promise.all([
      write(),
      primary.consumer({ group: 'readers', topics: 'events' }).run(() => {}, { signal }),
      primary.queue({ queue: 'workers', topics: 'tasks' }).run(() => {}, { signal }),
    ]);
    const { mirrors } = standby.admin();
    await mirrors.create('standby', { from: east.brokers });
    await until('the first state and offsets', async () => {
      const { stateAt, offsetsAt } = await mirrors.status('standby');
      return stateAt !== null && offsetsAt;
    });
    const ages = { records: [] as number[], offsets: [] as number[], state: [] as number[] };
    for (const end = performance.now() + 1_000 * seconds; performance.now() < end; await setTimeout(SAMPLE_MS)) {
      const { lagSeconds, offsetsAgeSeconds, stateAgeSeconds } = await mirrors.status('standby');
      ages.records.push(lagSeconds);
      ages.offsets.push(offsetsAgeSeconds ?? Number.POSITIVE_INFINITY);
      ages.state.push(stateAgeSeconds ?? Number.POSITIVE_INFINITY);
    }
    stop.abort();
    await load;
    console.table(
      Object.entries(ages).map(([copied, samples]) => {
        const sorted = samples.sort((one, other) => one - other);
        return {
          copied,
          'median age s': Number(atShare(sorted, 0.5).toFixed(2)),
          'p99 age s': Number(atShare(sorted, 0.99).toFixed(2)),
          'oldest s': sorted.at(-1),
        };
      }),
    );
  } finally {
    stop.abort();
    await Promise.all([primary.close(), standby.close()]);
    await Promise.all(clusters.map((cluster) => cluster.stop()));
  }
}
