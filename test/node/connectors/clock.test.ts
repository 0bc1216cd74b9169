/** Bridges whose node has taken a false step of the clock. Connectors do not run in the simulator. */
import { connect as connectAmqp } from 'amqplib';
import test from 'ava';
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { watch } from '../../support/connectors/peers.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const HOUR_MS = 3_600_000;
const STEP_MS = 24 * HOUR_MS;

test('the MQTT and AMQP sinks forward the time that a message had left before a step', async (t) => {
  const port = await freePorts(2);
  const other = await startNode({ engine: 'memory', 'mqtt.port': port, 'amqp.port': port + 1, 'log.level': 'error' });
  t.teardown(() => other.stop());
  const subscriber = await watch(t, port);
  const url = `amqp://guest:guest@127.0.0.1:${port + 1}`;
  const connection = await connectAmqp(url);
  t.teardown(() => connection.close());
  const channel = await connection.createChannel();
  await channel.assertQueue('out');
  const byAmqp: string[] = [];
  await channel.consume('out', (message) => {
    byAmqp.push(`${message?.content} ${Math.round(message?.properties.expiration / HOUR_MS)}`);
  });
  const byMqtt = () =>
    subscriber.packets.map(
      ({ payload, properties }) => `${payload} ${Math.round((properties?.messageExpiryInterval ?? 0) / 3_600)}`,
    );
  const bothHave = (line: string): boolean => byMqtt().includes(line) && byAmqp.includes(line);
  const { producer, caughtUp } = await startConnectors(t, {
    mqtt: { from: { topic: 'out' }, to: { mqtt: { url: `mqtt://127.0.0.1:${port}` } } },
    amqp: { from: { topic: 'out' }, to: { amqp: { url, queue: 'out' } } },
  });
  await producer.send({ topic: 'out', value: 'probe' });
  await Promise.all(['mqtt', 'amqp'].map(caughtUp));

  // The machine's clock now counts as a day ahead, and the producer has the correct time.
  brokerTime().adjust(-STEP_MS);
  brokerTime().step(STEP_MS);
  const send = (value: string, hours: number, others = {}) => {
    const timestamp = Date.now() - STEP_MS;
    const headers = { 'expires-at': String(timestamp + hours * HOUR_MS), ...others };
    return producer.send({ topic: 'out', value, timestamp, headers });
  };
  await until('the connectors to learn of the step', () => send('probe', 1).then(() => bothHave('probe 1')));
  await send('expired', -1);
  await send('date', 1);
  await send('lifetime', 2, { 'mqtt.qos': '1' });
  await until('the last message', () => bothHave('lifetime 2'));

  const withoutProbes = (lines: string[]) => lines.filter((line) => !line.startsWith('probe'));
  t.deepEqual(withoutProbes(byMqtt()), ['date 1', 'lifetime 2']);
  // An AMQP message with an expiration of 0 still reaches a waiting consumer.
  t.deepEqual(
    withoutProbes(byAmqp).filter((line) => line !== 'expired 0'),
    ['date 1', 'lifetime 2'],
  );
});
