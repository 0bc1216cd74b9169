/** A node with the `seal` plugin, and clients of all protocols. */
import amqp from 'amqplib';
import kafkajs, { type SASLOptions } from 'kafkajs';
import { connectAsync } from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import { freePort, TestNode } from '../node.ts';
import { fixture } from '../plugins.ts';
import { Remoting } from '../rocketmq-wire.ts';

/** @param instances the options of each instance of the plugin. */
export async function sealingNode(...instances: object[]) {
  const ports = { mqtt: await freePort(), amqp: await freePort(), rocketmq: await freePort() };
  const node = await TestNode.start({
    shards: 1,
    flags: [
      ...['--plugins', JSON.stringify(instances.map((options) => ({ file: fixture('seal'), options })))],
      ...['--topics-partitions', '1'],
      ...Object.entries(ports).flatMap(([name, port]) => [`--${name}-port`, String(port)]),
    ],
  });
  const client = await connect({ server: node.server });
  const kafka = new kafkajs.Kafka({ brokers: [node.kafka], logLevel: 0 }).producer();
  await kafka.connect();
  const newDevice = () => connectAsync(`mqtt://127.0.0.1:${ports.mqtt}`, { protocolVersion: 5, reconnectPeriod: 0 });
  const connection = await amqp.connect(`amqp://127.0.0.1:${ports.amqp}`);
  const newChannel = async () => (await connection.createConfirmChannel()).on('error', String);
  const channel = await newChannel();
  const enqueue = (queue: string, value: string, on = channel) =>
    new Promise((resolve, reject) =>
      on.sendToQueue(queue, Buffer.from(value), {}, (error) => (error ? reject(error) : resolve(null))),
    );
  const rocket = await Remoting.open(ports.rocketmq);
  const stop = async (): Promise<void> => {
    rocket.socket.destroy();
    await Promise.allSettled([client.close(), kafka.disconnect(), connection.close()]);
    await node.dispose();
  };
  return { node, client, kafka, newDevice, newChannel, channel, enqueue, rocket, stop };
}

export async function deleteFirstRecord(node: TestNode, topic: string, sasl?: SASLOptions): Promise<void> {
  const admin = new kafkajs.Kafka({ brokers: [node.kafka], logLevel: 0, ...(sasl && { sasl }) }).admin();
  await admin.connect();
  // KafkaJS does not load the metadata for a deletion.
  await admin.fetchTopicOffsets(topic);
  await admin
    .deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '1' }] })
    .finally(() => admin.disconnect());
}
