/**
 * Creates state that belongs to other applications: queues, share groups, MQTT sessions and AMQP queues. A client must
 * work beside it, above all in requests that list everything.
 */
import { equal } from 'node:assert/strict';
import { connect as connectAmqp } from 'amqplib';
import { connectAsync as connectMqtt } from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { until } from '../../support/until.ts';

const TOPIC = 'bystanders';
/** Enough names of each kind to reach several coordinators. */
const NAMES = ['a', 'b', 'c'];

export async function addBystanders(nodes: readonly TestNode[]): Promise<void> {
  const { settings } = nodes[0] as TestNode;
  const password = settings['auth.enabled'] ? (settings['admin.password'] as string) : null;
  const login = password === null ? {} : { username: 'admin', password };
  await addQueues(nodes, password);
  for (const name of NAMES) {
    await addShareGroup(nodes, `bystander-share-${name}`, password);
    const session = { clientId: `bystander-mqtt-${name}`, clean: false, ...login };
    const mqtt = await connectMqtt(`mqtt://127.0.0.1:${settings['mqtt.port']}`, session);
    await mqtt.subscribeAsync(`${TOPIC}/#`, { qos: 1 });
    await mqtt.endAsync();
  }
  const amqp = await connectAmqp({ hostname: '127.0.0.1', port: settings['amqp.port'] as number, ...login });
  const channel = await amqp.createConfirmChannel();
  for (const name of NAMES) {
    await channel.assertQueue(`bystander-amqp-${name}`);
    channel.sendToQueue(`bystander-amqp-${name}`, Buffer.from(name), { persistent: true });
  }
  await channel.waitForConfirms();
  await amqp.close();
}

async function addQueues(nodes: readonly TestNode[], password: string | null): Promise<void> {
  const servers = nodes.map(({ server }) => server);
  const client = await connect({ servers, ...(password !== null && { user: 'admin', password }) });
  try {
    const admin = client.admin();
    await admin.createTopic(TOPIC, { partitions: 3 });
    for (const name of NAMES) await admin.queues.declare(`bystander-queue-${name}`, { topics: TOPIC });
    await admin.queues.declare('bystander-indexed', { topics: TOPIC, settings: { priorityMax: 3 } });
    await client.producer().sendBatch(NAMES.map((value) => ({ topic: TOPIC, value })));
  } finally {
    await client.close();
  }
}

/** Sends the join to every node, of which one coordinates the group. */
async function addShareGroup(nodes: readonly TestNode[], groupId: string, password: string | null): Promise<void> {
  const join = { groupId, memberId: 'bystander', memberEpoch: 0, rackId: null, subscribedTopicNames: [TOPIC] };
  const joinOn = async ({ settings }: TestNode): Promise<boolean> => {
    const wire = await Wire.connect(settings['kafka.port'] as number);
    try {
      if (password !== null) {
        await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
        const authBytes = Buffer.from(`\0admin\0${password}`);
        equal((await wire.request(saslAuthenticate, 2, { authBytes }))?.errorCode, 0);
      }
      return (await wire.request(shareGroupHeartbeat, 1, join))?.errorCode === 0;
    } finally {
      wire.end();
    }
  };
  await until(`${groupId} has a member`, async () => (await Promise.all(nodes.map(joinOn))).includes(true));
}
