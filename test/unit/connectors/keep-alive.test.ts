/** The keep-alive of an MQTT bridge, with MQTT.js on a simulated clock. */
import { Duplex } from 'node:stream';
import test from 'ava';
import { MqttClient } from 'mqtt';
import { awaitTransfers } from '../../../src/services/connectors/kinds/mqtt/keep-alive.ts';
import { SimulatedClock } from '../../support/client/simulated-clock.ts';

const CONNACK = Buffer.of(0x20, 2, 0, 0);
const LARGE_PUBLISH_HEADER = Buffer.of(0x30, 0xff, 0xff, 0x7f);

for (const [title, uploadBytes, downloadS, closedAtS] of [
  ['a silent broker is left after 30 s', 100, 0, 30],
  ['a download keeps the connection until it stops', 100, 100, 120],
  ['a large upload gets the time that it needs at 64 kbit/s', 800_000, 0, 100],
] as const)
  test(title, async (t) => {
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
    awaitTransfers(client, () => clock.monotonicMs());
    client.publish('a', Buffer.alloc(uploadBytes), { qos: 1 });
    for (let second = 0; second < 200; second++) {
      if (second < downloadS) stream.push(second === 0 ? LARGE_PUBLISH_HEADER : Buffer.alloc(1_000));
      await clock.advance(1_000);
    }
    t.deepEqual(errors, [`Keepalive timeout at ${closedAtS}`]);
  });
