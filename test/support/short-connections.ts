/** Clients that connect, send one message and leave, as sensors and short scripts do. */
import { strictEqual } from 'node:assert';
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import amqp from 'amqplib';
import { generate, type IConnectPacket } from 'mqtt-packet';
import { connect } from '../../src/client/index.ts';
import { apiVersions } from '../../src/protocols/kafka/calls/api-versions.ts';
import { metadata } from '../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { append, batch } from './kafka/requests.ts';
import { Wire } from './kafka/wire.ts';

/** The topic of the Kafka and native clients, which must exist. */
export const READINGS = 'readings';

export interface Login {
  readonly user: string;
  readonly password: string;
}

const HOST = '127.0.0.1';
const PAYLOAD = Buffer.alloc(100, 'x');
const PUBLISH = generate({
  cmd: 'publish',
  topic: 'reading',
  payload: PAYLOAD,
  qos: 1,
  messageId: 1,
  dup: false,
  retain: false,
});
const PUBACK = generate({ cmd: 'puback', messageId: 1 });
const DISCONNECT = generate({ cmd: 'disconnect' });

async function mqttVisit(port: number, greeting: Omit<IConnectPacket, 'cmd'>): Promise<void> {
  const socket = connectTcp({ host: HOST, port, noDelay: true });
  const responseTo = async (packet: Buffer): Promise<Buffer> => {
    socket.write(packet);
    return (await once(socket, 'data'))[0];
  };
  strictEqual((await responseTo(generate({ cmd: 'connect', ...greeting }))).at(-1), 0);
  strictEqual(PUBACK.compare(await responseTo(PUBLISH)), 0);
  await once(socket.end(DISCONNECT), 'close');
}

export const visitWithNewSession = (port: number, clientId: string, login?: Login): Promise<void> =>
  mqttVisit(port, { clientId, ...(login && { username: login.user, password: Buffer.from(login.password) }) });

/** Resumes the session of the previous visit, and has a will. */
export const visitWithOldSession = (port: number, clientId: string): Promise<void> =>
  mqttVisit(port, {
    clientId,
    clean: false,
    will: { topic: `gone/${clientId}`, payload: PAYLOAD, qos: 1, retain: false },
  });

export async function visitByAmqp(port: number, login?: Login): Promise<void> {
  const credentials = login && { username: login.user, password: login.password };
  const connection = await amqp.connect({ hostname: HOST, port, ...credentials }, { noDelay: true });
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('inbox');
  channel.sendToQueue('inbox', PAYLOAD);
  await channel.waitForConfirms();
  await connection.close();
}

export async function visitByKafka(port: number): Promise<void> {
  const wire = await Wire.connect(port);
  await wire.request(apiVersions, 3, { clientSoftwareName: 'visitor', clientSoftwareVersion: '1' });
  await wire.request(metadata, 9, { topics: [{ name: READINGS, topicId: NO_UUID }] });
  strictEqual((await append(wire, READINGS, batch({ values: [PAYLOAD.toString()] })))?.errorCode, 0);
  wire.end();
}

export async function visitNatively(port: number, login?: Login): Promise<void> {
  await using client = await connect({ server: `${HOST}:${port}`, ...login });
  await client.producer().send({ topic: READINGS, value: PAYLOAD });
}
