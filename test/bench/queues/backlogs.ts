/** Fills many queues at once, and times a restart or a failover at a tenth of the size and at the whole. */
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import mqtt from 'mqtt';
import { generate, type Packet, parser } from 'mqtt-packet';
import { connect } from '../../../src/client/index.ts';
import { startCluster } from '../../../src/testing/cluster.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { settled } from '../../support/cluster/settled.ts';
import { until } from '../../support/until.ts';
import { checkQueues, declareFanout, fill } from './amqp-load.ts';
import {
  amqpPortOf,
  checkHeap,
  elapsedMs,
  metric,
  rateOf,
  reaches,
  restartMs,
  SETTINGS,
  usageOf,
  VALUE,
  withNode,
} from './broker.ts';

interface Backlog {
  readonly queues: number;
  readonly length: number;
  declare(node: TestNode): Promise<void>;
  publish(node: TestNode, count: number): Promise<void>;
  /** Throws unless the queues deliver. It consumes nothing. */
  check(node: TestNode, length: number): Promise<void>;
}

/** Enough to meet nearly every coordinator. */
const DEVICES_AT_ONCE = 64;

export function amqpBacklog(queues: number, length: number): Backlog {
  const names = Array.from({ length: queues }, (_, index) => `queue-${index}`);
  return {
    queues,
    length,
    declare: (node) => declareFanout(amqpPortOf(node), names),
    publish: (node, count) => fill(amqpPortOf(node), count, { exchange: 'amq.fanout' }),
    check: (node, filled) => checkQueues(amqpPortOf(node), names, filled),
  };
}

/** Connects a device, sends the packets, and leaves when one of the awaited type arrives. */
async function visit(
  { settings }: TestNode,
  device: number,
  packets: readonly Packet[],
  awaited: Packet['cmd'],
): Promise<void> {
  const socket = connectTcp(settings['mqtt.port'] as number, '127.0.0.1');
  const hello: Packet = { cmd: 'connect', clientId: `device-${device}`, clean: false, keepalive: 0 };
  const input = parser().on('packet', ({ cmd }) => cmd === awaited && socket.destroy());
  socket.on('data', (chunk: Buffer) => input.parse(chunk));
  for (const event of ['end', 'timeout'])
    socket.on(event, () => socket.destroy(new Error(`device ${device} got no ${awaited}`)));
  socket.setTimeout(60_000).write(Buffer.concat([hello, ...packets].map((packet) => generate(packet))));
  await once(socket, 'close');
}

export function deviceBacklog(queues: number, length: number): Backlog {
  const subscribe: Packet = { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'fleet', qos: 1 }] };
  const some = (first: number): number[] =>
    Array.from({ length: Math.min(DEVICES_AT_ONCE, queues - first) }, (_, index) => first + index);
  return {
    queues,
    length,
    async declare(node) {
      for (let first = 0; first < queues; first += DEVICES_AT_ONCE)
        await Promise.all(some(first).map((device) => visit(node, device, [subscribe], 'suback')));
    },
    async publish({ settings }, count) {
      const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${settings['mqtt.port']}`, {
        keepalive: 0,
        reconnectPeriod: 0,
      });
      await Promise.all(Array.from({ length: count }, () => client.publishAsync('fleet', VALUE, { qos: 1 })));
      await client.endAsync();
    },
    async check(node) {
      await Promise.all(some(0).map((device) => visit(node, device, [], 'publish')));
    },
  };
}

async function atBothSizes(
  backlog: Backlog,
  nodes: readonly TestNode[],
  what: string,
  recoveryMs: (served: (node: TestNode) => Promise<unknown>) => Promise<number>,
): Promise<void> {
  const first = nodes[0] as TestNode;
  const times: number[] = [];
  let filled = 0;
  const hasAll = (): Promise<void> =>
    reaches(
      backlog.queues * filled,
      async () => (await metric(nodes, 'queue_pending_messages')) + (await metric(nodes, 'queue_leased_messages')),
    );
  await backlog.declare(first);
  for (const length of [Math.ceil(backlog.length / 10), backlog.length]) {
    const added = length - filled;
    filled = length;
    const rate = rateOf(backlog.queues * added, await elapsedMs(() => backlog.publish(first, added).then(hasAll)));
    const pages = await metric(nodes, 'queue_pages_total{event="spilled');
    console.log(
      `${backlog.queues} queues of ${length}: ${rate} entries/s, ${pages} pages spilled; ${nodes.map(usageOf).join('; ')}`,
    );
    times.push(
      await recoveryMs((node) =>
        until('the queues', () => backlog.check(node, length).then(() => true), {
          retryErrors: true,
          timeoutMs: 300_000,
        }),
      ),
    );
    await hasAll();
    console.log(`${what}: ${times.at(-1)} ms, nothing dropped; ${nodes.map(usageOf).join('; ')}`);
  }
  const [tenth = 0, whole = 0] = times;
  console.log(`${what} takes ${(whole / tenth).toFixed(2)} times as long as at a tenth (target 2, within 512 MiB)`);
}

export const restart = (backlog: Backlog): Promise<void> =>
  withNode((node) => atBothSizes(backlog, [node], 'restart', (served) => restartMs(node, () => served(node))));

/** Kills each node in turn. The longest outage counts. */
export async function failover(backlog: Backlog): Promise<void> {
  const cluster = await startCluster({ settings: SETTINGS });
  const { nodes } = cluster;
  try {
    await using client = await connect({ servers: cluster.servers });
    await atBothSizes(backlog, nodes, 'failover', async (served) => {
      let longest = 0;
      await settled(client.admin());
      for (const { id } of nodes) {
        await cluster.kill(id);
        longest = Math.max(longest, await elapsedMs(() => served(nodes[id % nodes.length] as TestNode)));
        await cluster.restart(id);
        await settled(client.admin());
      }
      return longest;
    });
  } finally {
    await cluster.stop();
    nodes.forEach(checkHeap);
  }
}
