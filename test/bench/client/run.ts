/** Compares the throughput of the JavaScript clients against one node. They take turns, and the median round counts. */
import { randomBytes } from 'node:crypto';
import { parseArgs } from 'node:util';
import { connect } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';
import { DRIVERS, type Driver } from './drivers.ts';

const MESSAGES_PER_CALL = 1_000;
const CALLS_IN_FLIGHT = 4;
const PARTITIONS = 3;

const { values } = parseArgs({
  options: {
    messages: { type: 'string', default: '200000' },
    bytes: { type: 'string', default: '100' },
    rounds: { type: 'string', default: '3' },
  },
});
for (const [name, text] of Object.entries(values))
  if (!/^[1-9]\d*$/.test(text)) throw new RangeError(`--${name} must be a positive integer, not ${text}`);
const calls = Math.ceil(Number(values.messages) / MESSAGES_PER_CALL);
const total = calls * MESSAGES_PER_CALL;
const value = randomBytes(Number(values.bytes));

interface Measurement {
  readonly perSecond: number;
  /** CPU time of this process per message. */
  readonly cpuNs: number;
}

async function measure(work: () => Promise<unknown>): Promise<Measurement> {
  globalThis.gc?.();
  const startCpu = process.cpuUsage();
  const startMs = performance.now();
  await work();
  const { user, system } = process.cpuUsage(startCpu);
  return { perSecond: (1_000 * total) / (performance.now() - startMs), cpuNs: (1_000 * (user + system)) / total };
}

async function produce(driver: Driver, topic: string): Promise<Measurement> {
  const messages = Array.from({ length: MESSAGES_PER_CALL }, (_, index) => ({
    topic,
    key: Buffer.from(String(index)),
    value,
  }));
  let left = calls;
  const sendAll = async (): Promise<void> => {
    while (left-- > 0) await driver.send(messages);
  };
  return measure(() => Promise.all(Array.from({ length: CALLS_IN_FLIGHT }, sendAll)));
}

/** Includes joining the group. Timing from the first message would leave out the decoding of a whole first fetch. */
function consume(driver: Driver): Promise<Measurement> {
  let bytesLeft = total * value.length;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const count = (received: Buffer | null): void => {
    bytesLeft -= received?.length ?? 0;
    if (bytesLeft === 0) resolve();
  };
  return measure(() => {
    driver.consume(count).catch(reject);
    return promise;
  });
}

const results: { name: string; produced: Measurement; consumed: Measurement }[] = [];
// The default delay of a first rebalance would count against the Kafka clients only.
const node = await TestNode.start({ shards: 1, flags: ['--groups-initial-rebalance-ms=0'] });
try {
  await using client = await connect({ server: node.server });
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const [name, open] of Object.entries(DRIVERS)) {
      const topic = `bench-${results.length}`;
      await client.admin().createTopic(topic, { partitions: PARTITIONS });
      const driver = await open(node, topic);
      results.push({ name, produced: await produce(driver, topic), consumed: await consume(driver) });
      await driver.close();
      await client.admin().deleteTopic(topic);
    }
  }
} finally {
  await node.dispose();
}

function median(client: string, column: 'produced' | 'consumed', unit: keyof Measurement): number {
  const rates = results.filter(({ name }) => name === client).map((result) => result[column][unit]);
  return Math.round(rates.sort((a, b) => a - b)[rates.length >> 1] ?? 0);
}

console.log(
  `${total} keyed messages of ${value.length} B, ${PARTITIONS} partitions, ${CALLS_IN_FLIGHT} calls of ${MESSAGES_PER_CALL} in flight`,
);
console.table(
  Object.keys(DRIVERS).map((client) => ({
    client,
    'produced/s': median(client, 'produced', 'perSecond'),
    'produce CPU ns': median(client, 'produced', 'cpuNs'),
    'consumed/s': median(client, 'consumed', 'perSecond'),
    'consume CPU ns': median(client, 'consumed', 'cpuNs'),
  })),
);
