/** Scrapes, overviews and pages of lists, on a node with few things and on one with ten times as many. */
import { ok } from 'node:assert';
import amqp from 'amqplib';
import { mapConcurrently } from '../../../../src/admin/broker.ts';
import type { Offset, PartitionIndex } from '../../../../src/model/ids.ts';
import { persistent, Wire } from '../../../support/mqtt-wire.ts';
import type { CallboardSpec, Case, Workload } from '../workload.ts';

const [FEW, MANY] = [200, 2_000];
const PAGE = 50;

/** As many topics, consumer groups, AMQP queues and connected MQTT sessions. */
const filledWith = (count: number): CallboardSpec => ({
  async prepare(server) {
    const client = await server.connect();
    const producer = client.producer();
    const connection = await amqp.connect({ hostname: '127.0.0.1', port: server.ports.amqp }, { noDelay: true });
    server.defer(() => connection.close());
    const channel = await connection.createChannel();
    await mapConcurrently([...Array(count).keys()], async (index) => {
      const topic = `topic-${index}`;
      const { id } = await client.admin().createTopic(topic, { partitions: 1 });
      await producer.send({ topic, value: 'x' });
      const offsets = [{ topic: id, partition: 0 as PartitionIndex, offset: 0 as Offset }];
      await client.call({ call: 'commit', group: `group-${index}`, member: '', epoch: -1, offsets });
      await channel.assertQueue(`queue-${index}`);
      channel.sendToQueue(`queue-${index}`, Buffer.from('x'));
      await Wire.connect(server.ports.mqtt, { ...persistent(`device-${index}`), keepalive: 0 });
    });
  },
});

const get = (server: CallboardSpec, path: string): Case => ({
  server,
  start: async ({ ports }) => ({
    async run() {
      const response = await (/^\/api\/(?!v1)/.test(path)
        ? fetch(`http://127.0.0.1:${ports.management}${path}`, {
            headers: { authorization: `Basic ${btoa('guest:guest')}` },
          })
        : fetch(`http://127.0.0.1:${ports.admin}${path}`));
      ok(response.ok, await response.text());
    },
  }),
});

/** The target is the highest ratio between the two nodes. Only a scrape's answer grows with the node. */
const QUESTIONS = [
  ['scrape', '/metrics', MANY / FEW],
  ['overview', '/api/v1/overview', 2],
  ['page of topics', `/api/v1/topics?limit=${PAGE}`, 2],
  ['page of groups', `/api/v1/groups?limit=${PAGE}`, 2],
  ['page of sessions', `/api/v1/mqtt/sessions?limit=${PAGE}`, 2],
  ['page of connections', `/api/v1/clients?limit=${PAGE}`, 2],
  ["RabbitMQ's overview", '/api/overview', 2],
  ["RabbitMQ's page of queues", `/api/queues?page=1&page_size=${PAGE}`, 2],
] as const;

const [few, many] = [filledWith(FEW), filledWith(MANY)];

export const workload: Workload = {
  about: `scrapes, overviews and pages of ${PAGE}, among ${FEW} and ${MANY} topics, groups, queues and sessions`,
  cases: Object.fromEntries(
    QUESTIONS.flatMap(([name, path]) => [
      [`${name}, few`, get(few, path)],
      [`${name}, many`, get(many, path)],
    ]),
  ),
  ratios: QUESTIONS.map(([name, , target]) => ({ of: `${name}, many`, against: `${name}, few`, target })),
};
