/** How often the shards copy a large value between the sender's socket and the readers' sockets. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setEnvironmentData } from 'node:worker_threads';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { type FlowSite, openFlow, type PROTOCOLS } from '../../support/flows.ts';
import { Wire } from '../../support/mqtt-wire.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { runNode } from '../../support/start.ts';

const MESSAGES = 3;
const copied = new Int32Array(new SharedArrayBuffer(4));
setEnvironmentData('copied bytes', copied);

async function start(t: ExecutionContext, shards: number, more: object = {}): Promise<FlowSite> {
  const listeners = ['native', 'kafka', 'admin', 'mqtt', 'amqp', 'rocketmq'].map((name) => [`${name}.port`, 0]);
  const data = mkdtempSync(join(tmpdir(), 'callboard-payloads-'));
  const flags = { data, shards, 'log.level': 'error', ...Object.fromEntries(listeners), ...more };
  const { settings } = resolveSettings({ flags, machine: { cores: shards, memoryBytes: 4096 * MIB, terminal: false } });
  const node = await runNode(settings, {
    shardUrl: new URL('../../support/copy-counting-shard.ts', import.meta.url).href,
  });
  const cleanup = new AsyncDisposableStack();
  cleanup.defer(() => rmSync(data, { recursive: true, force: true }));
  cleanup.defer(() => node.stop());
  t.teardown(() => cleanup.disposeAsync());
  const [mqtt, amqp, rocketmq] = ['mqtt', 'amqp', 'rocketmq'].map((name) => portOf(node, name)) as [
    number,
    number,
    number,
  ];
  return {
    ports: { kafka: node.kafka?.port as number, mqtt, amqp, rocketmq },
    connect: async () => cleanup.use(await connect({ server: `127.0.0.1:${node.native.port}` })),
    defer: (close) => cleanup.defer(async () => void (await close())),
  };
}

let flows = 0;

/** Copies of the value per message, rounded to the nearest tenth. */
async function copiesOf(
  t: ExecutionContext,
  site: FlowSite,
  protocol: keyof typeof PROTOCOLS,
  bytes: number,
  readers = 1,
) {
  const value = randomBytes(bytes);
  let intact = 0;
  const received = (got: Uint8Array): void => {
    if (Buffer.from(got).includes(value)) intact++;
  };
  const send = await openFlow(site, protocol, { name: `flow-${++flows}`, value, readers, received });
  await send();
  Atomics.store(copied, 0, 0);
  for (let count = 0; count < MESSAGES; count++) await send();
  t.is(intact, (1 + MESSAGES) * readers);
  return Math.round((10 * Atomics.load(copied, 0)) / MESSAGES / bytes) / 10;
}

/**
 * Every protocol copies a value into the arena and into the journal. All but Kafka first assemble it from the socket's
 * reads, of which the first is copied twice. AMQP joins body frames, and RocketMQ copies what it reads from the log.
 */
const COPIES_MAX = { Kafka: 2, MQTT: 3.7, AMQP: 4.7, RocketMQ: 4.7, 'native queue': 3 } as const;
const protocols = Object.keys(COPIES_MAX) as (keyof typeof COPIES_MAX)[];

test.serial('a large value is copied a fixed number of times, however many readers it has', async (t) => {
  const site = await start(t, 1);
  for (const protocol of protocols)
    for (const [bytes, readers] of [
      [100_000, 1],
      [1_000_000, 1],
      [100_000, 8],
    ] as const) {
      const copies = await copiesOf(t, site, protocol, bytes, readers);
      t.true(
        copies >= 2 && copies <= COPIES_MAX[protocol],
        `${protocol}, ${bytes} bytes to ${readers}: ${copies} copies`,
      );
    }
});

test.serial(
  'a large value is copied once by each shard that reads it, and twice for a hop between shards',
  async (t) => {
    const site = await start(t, 3);
    for (const protocol of protocols) {
      const copies = await copiesOf(t, site, protocol, 1_000_000);
      // MQTT's distributor reads beside the partition. AMQP passes a message to its coordinator, and on to its reader.
      const reads = protocol === 'MQTT' ? 2 : 1;
      const hops = protocol === 'AMQP' ? 2 : 1;
      t.true(copies <= COPIES_MAX[protocol] + reads + 2 * hops, `${protocol}: ${copies} copies`);
    }
  },
);

test.serial('subscribers that have stopped reading large messages leave the arena to the others', async (t) => {
  const site = await start(t, 2, { memory: 512 * MIB });
  const value = randomBytes(1_000_000);
  for (let count = 0; count < 20; count++) {
    const wire = await Wire.connect(site.ports.mqtt);
    site.defer(() => wire.socket.destroy());
    await wire.subscribe(`stalled/${count}`);
    wire.socket.pause();
  }
  // Their sockets take the first few megabytes, and the rest is more than the arenas have.
  const publisher = await Wire.connect(site.ports.mqtt);
  site.defer(() => publisher.socket.destroy());
  for (let count = 0; count < 200; count++) t.is(await publisher.publish(`stalled/${count % 20}`, value), 0);
  for (const protocol of protocols) await copiesOf(t, site, protocol, 1_000_000);
});
