/** The keep-alive of an MQTT bridge, with MQTT.js on a simulated clock. */

import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { connect, MqttClient } from 'mqtt';
import { WebSocketServer } from 'ws';
import { Connection } from '../../../src/connectors/kinds/mqtt/connection.ts';
import { awaitTransfers, UploadRate } from '../../../src/connectors/kinds/mqtt/keep-alive.ts';
import { pingReceipts } from '../../../src/connectors/kinds/mqtt/ping-receipts.ts';
import { SimulatedClock } from '../../support/client/simulated-clock.ts';

const CONNACK = Buffer.of(0x20, 2, 0, 0);
const LARGE_PUBLISH_HEADER = Buffer.of(0x30, 0xff, 0xff, 0x7f);

const PINGRESP = Buffer.of(0xd0, 0);
const keptRate = new UploadRate();

for (const [title, uploadBytes, downloadS, closedAtS, rate = new UploadRate()] of [
  ['a silent broker is left after 30 s', 100, 0, 30],
  ['a download keeps the connection until it stops', 100, 100, 120],
  ['a large upload gets the time that it needs at 64 kbit/s', 790_000, 0, 100, keptRate],
  ['the next attempt gets twice as long', 790_000, 0, 200, keptRate],
] as const)
  test.serial(title, async (t) => {
    const clock = new SimulatedClock();
    let cancel = () => {};
    const set = (run: () => void, ms: number): number => {
      cancel = clock.after(ms, () => set(run, ms) && run());
      return 1;
    };
    const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
    const timerVariant = { set, clear: () => cancel() } as never;
    const client = new MqttClient(() => stream, { keepalive: 20, reconnectPeriod: 0, timerVariant });
    const errors: string[] = [];
    client.on('error', ({ message }) => errors.push(`${message} at ${clock.monotonicMs() / 1_000}`));
    stream.push(CONNACK);
    await new Promise((resolve) => client.once('connect', resolve));
    awaitTransfers(client, stream, rate, () => clock.monotonicMs());
    client.publish('a', Buffer.alloc(uploadBytes), { qos: 1 });
    for (let second = 0; second < 250; second++) {
      if (second < downloadS) stream.push(second === 0 ? LARGE_PUBLISH_HEADER : Buffer.alloc(1_000));
      await clock.advance(1_000);
    }
    t.deepEqual(errors, [`Keepalive timeout at ${closedAtS}`]);
  });

test('a message of QoS 0 is confirmed only by a ping that followed it', async (t) => {
  const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  const client = new MqttClient(() => stream, { keepalive: 0, reconnectPeriod: 0 });
  stream.push(CONNACK);
  await new Promise((resolve) => client.once('connect', resolve));
  const receiptFor = pingReceipts(client);
  let confirmed = 0;
  client.sendPing();
  for (const bytes of [100_000, 100_000, 1, 1]) void receiptFor(bytes).then(() => confirmed++);
  for (const expected of [0, 1, 2, 4]) {
    stream.push(PINGRESP);
    await turn();
    t.is(confirmed, expected);
  }
});

test.serial('a part of a WebSocket message counts as progress', async (t) => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');
  const url = new URL(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const client = connect(url.href, { keepalive: 20, reconnectPeriod: 0, manualConnect: true });
  const connection = new Connection(client, url, 'own');
  let now = 0;
  performance.now = () => now;
  t.teardown(() => {
    Reflect.deleteProperty(performance, 'now');
    client.end(true);
    server.close();
  });
  const opened = connection.open(new UploadRate());
  const [peer] = await once(server, 'connection');
  peer.send(CONNACK);
  await opened;
  now += 30_000;
  peer.send(LARGE_PUBLISH_HEADER, { fin: false });
  peer.ping();
  await once(peer, 'pong');
  client.onKeepaliveTimeout();
  t.falsy(connection.lifetime.failure);
  now += 30_000;
  client.onKeepaliveTimeout();
  t.is(connection.lifetime.failure?.message, 'Keepalive timeout');
});
