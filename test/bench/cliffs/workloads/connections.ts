/** Clients that connect, send one message and leave, as sensors and short scripts do. */
import { strictEqual } from 'node:assert';
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import amqp from 'amqplib';
import { generate, type IConnectPacket } from 'mqtt-packet';
import { connect } from '../../../../src/client/index.ts';
import { apiVersions } from '../../../../src/protocols/kafka/calls/api-versions.ts';
import { metadata } from '../../../../src/protocols/kafka/calls/metadata.ts';
import { append, batch, newTopic } from '../../../support/kafka/requests.ts';
import { Wire } from '../../../support/kafka/wire.ts';
import { type CallboardSpec, type Case, MOSQUITTO, PASSWORD, type Workload } from '../workload.ts';

const HOST = '127.0.0.1';
const PAYLOAD = Buffer.alloc(100, 'x');
/** The limit keeps closed sockets from using up the local ports. */
const PACE = { loops: 20, callsPerRoundMax: 20_000 };
const OPEN: CallboardSpec = {};
const WITH_ACCOUNTS: CallboardSpec = { settings: { 'auth.enabled': true } };
const LOGIN = { username: 'admin', password: PASSWORD };

const PUBLISH = generate({
  cmd: 'publish',
  topic: 'readings',
  payload: PAYLOAD,
  qos: 1,
  messageId: 1,
  dup: false,
  retain: false,
});
const DISCONNECT = generate({ cmd: 'disconnect' });

type Greeting = (index: number, loop: number) => Omit<IConnectPacket, 'cmd'>;
const fresh: Greeting = (index) => ({ clientId: `sensor-${index}` });
const loggingIn: Greeting = (index) => ({ ...fresh(index, 0), username: 'admin', password: Buffer.from(PASSWORD) });
const resuming: Greeting = (_, loop) => ({
  clientId: `sleeper-${loop}`,
  clean: false,
  will: { topic: `gone/${loop}`, payload: Buffer.from('gone'), qos: 1, retain: false },
});

const mqtt = (server: Case['server'], greeting: Greeting): Case => ({
  server,
  start: async ({ ports }) => ({
    ...PACE,
    async run(index, loop) {
      const socket = connectTcp({ host: HOST, port: ports.mqtt, noDelay: true });
      const answerTo = async (packet: Buffer): Promise<Buffer> => {
        socket.write(packet);
        return (await once(socket, 'data'))[0];
      };
      strictEqual((await answerTo(generate({ cmd: 'connect', ...greeting(index, loop) }))).at(-1), 0);
      strictEqual((await answerTo(PUBLISH)).toString('hex'), '40020001');
      await once(socket.end(DISCONNECT), 'close');
    },
  }),
});

const amqpScript = (server: CallboardSpec, login = {}): Case => ({
  server,
  start: async ({ ports }) => ({
    ...PACE,
    async run() {
      const connection = await amqp.connect({ hostname: HOST, port: ports.amqp, ...login }, { noDelay: true });
      const channel = await connection.createConfirmChannel();
      await channel.assertQueue('readings');
      channel.sendToQueue('readings', PAYLOAD);
      await channel.waitForConfirms();
      await connection.close();
    },
  }),
});

const kafka: Case = {
  server: OPEN,
  async start({ ports, defer }) {
    const admin = await Wire.connect(ports.kafka);
    defer(() => admin.end());
    const name = await newTopic(admin);
    const records = batch({ values: [PAYLOAD.toString()] });
    return {
      ...PACE,
      async run() {
        const wire = await Wire.connect(ports.kafka);
        await wire.request(apiVersions, 3, { clientSoftwareName: 'bench', clientSoftwareVersion: '1' });
        await wire.request(metadata, 9, { topics: [{ name }] });
        await append(wire, name, records);
        wire.end();
      },
    };
  },
};

const native = (server: CallboardSpec, login = {}): Case => ({
  server,
  async start({ ports, connect: connectAdmin }) {
    await (await connectAdmin()).admin().createTopic('readings');
    return {
      ...PACE,
      async run() {
        await using client = await connect({ server: `${HOST}:${ports.native}`, ...login });
        await client.producer().send({ topic: 'readings', value: PAYLOAD });
      },
    };
  },
});

export const workload: Workload = {
  about: 'clients that connect, send one message and leave',
  cases: {
    'MQTT, new session': mqtt(OPEN, fresh),
    'MQTT, new session, Mosquitto': mqtt(MOSQUITTO, fresh),
    'MQTT, resumed session with a will': mqtt(OPEN, resuming),
    'MQTT, resumed session with a will, Mosquitto': mqtt(MOSQUITTO, resuming),
    'MQTT, password': mqtt(WITH_ACCOUNTS, loggingIn),
    'AMQP, no login': amqpScript(OPEN),
    'AMQP, password': amqpScript(WITH_ACCOUNTS, LOGIN),
    'Kafka, no login': kafka,
    'native, no login': native(OPEN),
    'native, password': native(WITH_ACCOUNTS, { user: 'admin', password: PASSWORD }),
  },
  ratios: [
    { of: 'MQTT, new session', against: 'MQTT, new session, Mosquitto', target: 5 },
    { of: 'MQTT, resumed session with a will', against: 'MQTT, resumed session with a will, Mosquitto', target: 5 },
    { of: 'MQTT, password', against: 'MQTT, new session' },
    { of: 'AMQP, password', against: 'AMQP, no login' },
    { of: 'native, password', against: 'native, no login' },
  ],
};
