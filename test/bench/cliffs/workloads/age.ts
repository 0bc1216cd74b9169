/** Whether a change costs the same on a node that has seen many names come and go as on a fresh one. */
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import type { Client } from '../../../../src/client/index.ts';
import { persistent, Wire } from '../../../support/mqtt-wire.ts';
import type { CallboardSpec, Case, Server, Workload } from '../workload.ts';

const FORMER_NAMES = 1_000;
const SESSIONS = 100;
/** Longer than a coordinator remembers a deleted topic. */
const REST_MS = 12_000;

async function passMappedTopic(client: Client, name: string): Promise<void> {
  const settings = { mqttPrefix: `customers/europe/sites/${name}`, amqpExchange: name };
  await client.admin().createTopic(name, { partitions: 1, settings });
  await client.admin().deleteTopic(name);
}

async function openChannel({ ports, defer }: Server) {
  const connection = await connectAmqp({ hostname: '127.0.0.1', port: ports.amqp }, { noDelay: true });
  defer(() => connection.close());
  return await connection.createConfirmChannel();
}

/** Sessions put all queue coordinators to work, and each of those follows the mappings. */
const nodeAfter = (formerNames: number): CallboardSpec => ({
  async prepare(server) {
    for (let index = 0; index < SESSIONS; index++) {
      const wire = new Wire(server.ports.mqtt);
      wire.send({ cmd: 'connect', protocolVersion: 5, clientId: '', ...persistent(`device-${index}`) });
      await wire.next('connack');
      await wire.subscribe(`commands/${index}`, { qos: 1 });
      await wire.disconnect();
    }
    await (await openChannel(server)).assertQueue('lasting');
    const client = await server.connect();
    for (let index = 0; index < formerNames; index++) await passMappedTopic(client, `former-${index}`);
    await pause(REST_MS);
  },
});

const change = (server: CallboardSpec): Case => ({
  server,
  async start(started) {
    const client = await started.connect();
    return { run: (index) => passMappedTopic(client, `new-${index}`), callsPerRoundMax: 20 };
  },
});

export const workload: Workload = {
  about: 'creating and deleting a mapped topic, on a fresh node and after 1,000 others',
  cases: {
    'mapped topic, fresh node': change(nodeAfter(0)),
    'mapped topic, aged node': change(nodeAfter(FORMER_NAMES)),
  },
  ratios: [{ of: 'mapped topic, aged node', against: 'mapped topic, fresh node', target: 1.1 }],
};
