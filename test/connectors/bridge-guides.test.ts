/** Runs the examples of the guides on bridges and files. */
import { readdirSync, readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { connect as connectAmqp } from 'amqplib';
import { parse } from 'yaml';
import { freePorts } from '../../src/testing/free-ports.ts';
import { needs } from '../support/optional.ts';
import { until } from '../support/until.ts';
import { startConnectors } from './harness.ts';
import { folderFor, startMosquitto, watch } from './peers.ts';

const examplesOf = (guide: string): string[] =>
  Array.from(
    readFileSync(new URL(`../../docs/guides/${guide}.md`, import.meta.url), 'utf8').matchAll(/```yaml\n(.*?)```/gs),
    ([, text]) => text as string,
  );

needs('ci', 'mosquitto')('the examples bridge names, move a queue and write a file', async (t) => {
  const [mosquitto, folder, port] = [await startMosquitto(t), folderFor(t), await freePorts(3)];
  const [edge = '', ...shovels] = examplesOf('bridges');
  const amqpUrl = (offset: number): string => `amqp://127.0.0.1:${port + offset}`;
  Object.assign(process.env, {
    ...{ CENTRAL_URL: `mqtt://127.0.0.1:${mosquitto.port}`, LAKE_URL: pathToFileURL(folder).href },
    ...{ CALLBOARD_AMQP_URL: amqpUrl(1), RABBIT_URL: amqpUrl(2) },
  });
  const texts = [edge, shovels.join(''), examplesOf('data-lake').join('').replace('10s', '100ms')];
  const connectors = Object.assign({}, ...texts.map((text) => parse(text).connectors));
  await startConnectors(t, {}, { 'amqp.port': port + 2 });
  await startConnectors(t, connectors, { 'mqtt.port': port, 'amqp.port': port + 1 });

  const [here, there] = [await watch(t, port), await watch(t, mosquitto.port)];
  await here.client.publishAsync('sensors/a', '21', { qos: 1 });
  await there.client.publishAsync('plant/7/commands/a', 'on', { qos: 1, retain: true });
  await Promise.all([there.seen('plant/7/sensors/a 21'), here.seen('commands/a on')]);

  const [target, source] = await Promise.all(
    [1, 2].map(async (offset) => {
      const connection = await connectAmqp(amqpUrl(offset));
      t.teardown(() => connection.close());
      const channel = await connection.createChannel();
      await channel.assertQueue('orders');
      return channel;
    }),
  );
  source?.sendToQueue('orders', Buffer.from('{"total": 12}'));
  t.like(await until(async () => target?.get('orders')), { content: Buffer.from('{"total": 12}') });
  await until(() => readdirSync(folder, { recursive: true }).some((path) => /^orders.*\.parquet$/.test(`${path}`)));
});
