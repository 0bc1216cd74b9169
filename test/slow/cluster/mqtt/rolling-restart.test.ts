/**
 * A publisher's order through a rolling restart. After a reconnect, paho writes new messages at once but earlier ones only
 * after the CONNACK, so the order is compared with that on the wire.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { parser } from 'mqtt-packet';
import { restartInTurn } from '../../../../src/testing/chaos/rolling-restart.ts';
import { persistent, Wire } from '../../../support/mqtt-wire.ts';
import { needs } from '../../../support/optional.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SCRIPT = fileURLToPath(new URL('../../../support/mqtt/numbers_publisher.py', import.meta.url));

needs('paho')('messages arrive in the order in which paho wrote them, while every node restarts', async (t) => {
  const cluster = await startCluster({
    settings: { 'mqtt.port': 0, 'mqtt.queuedMessagesMax': 100_000 },
  });
  t.teardown(() => cluster.stop());
  const portOf = (index: number): number => cluster.node((index % 3) + 1).settings['mqtt.port'] as number;
  const offline = await Wire.connect(portOf(0), persistent('subscriber'));
  await offline.subscribe('numbers');
  await offline.disconnect();

  const connections: { written: string[]; acknowledged: number }[] = [];
  const balancer = createServer((client) => {
    const node = connect(portOf(connections.length), '127.0.0.1');
    const seen = { written: [] as string[], acknowledged: 0 };
    connections.push(seen);
    for (const [from, to] of [
      [client, node],
      [node, client],
    ] as const) {
      const packets = parser().on('packet', (packet) => {
        if (packet.cmd === 'publish') seen.written.push(`numbers=${packet.payload}`);
        else if (packet.cmd === 'puback') seen.acknowledged++;
      });
      from
        .on('data', (chunk: Buffer) => packets.parse(chunk))
        .on('error', () => to.destroy())
        .pipe(to);
    }
  }).listen(0, '127.0.0.1');
  t.teardown(() => void balancer.close());
  await once(balancer, 'listening');
  const paho = spawn('python3', [SCRIPT, String((balancer.address() as AddressInfo).port)]);
  t.teardown(() => void paho.kill());
  for (const { id } of cluster.nodes) {
    await until(() => connections.length >= id && (connections.at(-1)?.acknowledged ?? 0) > 20);
    await restartInTurn(cluster, id);
  }
  paho.stdin.end();
  const count = Number(await text(paho.stdout));
  await (await Wire.connect(portOf(0))).publish('numbers', 'end');

  const subscriber = await Wire.connect(portOf(0), persistent('subscriber'));
  const received: string[] = [];
  while (received.at(-1) !== 'numbers=end') received.push(...(await subscriber.take()));
  received.pop();
  t.is(new Set(received).size, count);
  // Each connection contributes a prefix of what it wrote, with at least the acknowledged messages.
  let ends = [0];
  for (const { written, acknowledged } of connections)
    ends = ends.flatMap((start) => {
      const differsAt = written.findIndex((message, index) => received[start + index] !== message);
      const longest = differsAt < 0 ? written.length : differsAt;
      return Array.from({ length: longest - acknowledged + 1 }, (_, extra) => start + acknowledged + extra);
    });
  for (const { written } of connections) {
    const numbers = written.map((message) => Number(message.split('=')[1]));
    const at = numbers.findIndex((number, index) => number < (numbers[index - 1] ?? 0));
    if (at > 0) t.log(`paho wrote ${numbers[at - 1]} before ${numbers[at]}`);
  }
  t.true(ends.includes(received.length));
});
