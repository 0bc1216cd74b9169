/** An outgoing bridge sends all headers of a message, or makes it a dead letter. */
import { connect } from 'amqplib';
import { needs } from '../support/optional.ts';
import { until } from '../support/until.ts';
import { ADAPTERS, type Pair } from './adapters.ts';
import { startConnectors } from './harness.ts';
import { folderFor, startMosquitto, startRabbitmq, watch } from './peers.ts';

type Header = [string, string | Buffer | null];

const BINARY = Buffer.of(0, 255);
const COMMON: Header[][] = [
  [
    ['content-type', 'a'],
    ['content-type', 'b'],
  ],
  [['expires-at', 'soon']],
  [['x-large', 'x'.repeat(200_000)]],
];
const UNFIT: Record<string, Header[][]> = {
  'mqtt out': [...COMMON, [['x-trace', BINARY]], [['x-none', null]], [['reply-to', 'a/#']]],
  'amqp out': [...COMMON, [['message-id', 'x'.repeat(256)]], [['priority', 'high']], [['delivery-mode', 'fast']]],
};
const OWN: Header[] = [
  ['dlq.error', '\0'.repeat(200_000)],
  ['x-death', BINARY],
  ['rocketmq.flag', BINARY],
];

const RABBITMQ: (typeof ADAPTERS)[number] = {
  name: 'amqp out to RabbitMQ',
  needs: 'long',
  isKeyed: false,
  async start(t) {
    const { url, stop } = await startRabbitmq(folderFor(t));
    const connection = await connect(url);
    t.teardown(() => connection.close().finally(stop));
    const channel = await connection.createChannel();
    const pairs: Pair[] = [];
    await channel.assertQueue('q');
    await channel.bindQueue('q', 'amq.fanout', '');
    await channel.consume('q', (one) => one && pairs.push([one.fields.routingKey, `${one.content}`]), { noAck: true });
    return { definition: { to: { amqp: { url, exchange: 'amq.fanout' } } }, received: () => pairs };
  },
};

for (const { name, needs: need, start } of [...ADAPTERS.filter(({ name }) => name in UNFIT), RABBITMQ])
  needs('ci', need)(`${name} refuses a header that it cannot carry, unless the definition drops it`, async (t) => {
    const [peer, unfit, kind] = [await start(t), UNFIT[name.slice(0, 8)] as Header[][], name.slice(0, 4)];
    const given = (peer.definition as { to: Record<string, string | object> }).to[kind];
    const sink = (options: object) => ({
      from: { topic: 'in' },
      to: { [kind]: { ...(typeof given === 'string' ? { url: given } : given), ...options } },
    });
    const names = unfit.map((headers) => headers[0]?.[0] as string);
    const lenient = {
      dropping: sink({ dropHeaders: ['x-*', ...names.filter((one) => !one.startsWith('x-'))] }),
      ...(kind === 'mqtt' && { old: sink({ version: '3.1.1' }) }),
    };
    const { producer, status, deadLetters } = await startConnectors(t, { strict: sink({}), ...lenient });
    const send = (key: string, headers: Header[]) =>
      producer.send({ topic: 'in', key, value: 'v', headers: [['mqtt.retain', '1'], ...headers] });
    for (const headers of [...unfit, OWN]) await send('k', headers);
    for (const [index, letter] of (await deadLetters('strict', unfit.length)).entries())
      t.regex(letter.header('dlq.error') ?? '', new RegExp(`^header .${names[index]}.: .*dropHeaders$`));
    for (const connector of Object.keys(lenient))
      await status(connector, ({ written }) => written === unfit.length + 1);
    await until(async () => (await peer.received?.())?.length === 1 + Object.keys(lenient).length * (unfit.length + 1));
    if (kind !== 'mqtt') return;
    await send('a#b', []);
    t.regex((await deadLetters('dropping', 1))[0]?.header('dlq.error') ?? '', /retained value of other keys/);
  });

needs('ci', 'mosquitto')('a key that cannot be part of an MQTT name travels as a user property', async (t) => {
  const { port } = await startMosquitto(t);
  const { packets } = await watch(t, port);
  const { producer } = await startConnectors(t, {
    c: { from: { topic: 'in' }, to: { mqtt: `mqtt://127.0.0.1:${port}` } },
  });
  await producer.sendBatch(['a', 'a#b', BINARY, '#'.repeat(70_000)].map((key) => ({ topic: 'in', key, value: 'v' })));
  await until(() => packets.length === 4);
  t.deepEqual(
    packets.map(({ topic, properties }) =>
      [topic, ...Object.entries(properties?.userProperties ?? {}).slice(0, -1)].join(),
    ),
    ['in/a', 'in,callboard-key,a#b', 'in,callboard-key-base64,AP8=', 'in'],
  );
});
