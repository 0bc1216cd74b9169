/**
 * Usage: `npm run bench -- queues [--only NAME]… [--scale FRACTION]`.
 *
 * The workloads other than `basic` need Linux, and use nodes with 512 MiB and 16-byte messages:
 * - `amqp`: 20 queues of 5 million messages, behind a fanout exchange.
 * - `devices`: 20,000 offline MQTT sessions with 5,000 messages each.
 * - `amqp-failover`, `devices-failover`: the same on three nodes, which are killed in turn.
 * - `drain`: a queue of 5 million is consumed.
 * - `purge`: queues of 5 million are purged, trimmed and dead-lettered, while another client waits for confirms.
 * - `topic`: a billion records (26 GB) in one partition, ahead of a group and a queue.
 * - `rabbitmq`: fills, restarts and drains a queue beside RabbitMQ, which gets one Erlang scheduler to match the one
 *   shard.
 *
 * The time of a restart is the median of three after `kill -9`, with a warm page cache. It lasts until every queue and
 * group has delivered a message, or, in `devices`, until 64 of the devices have got one. AMQP publishers have up to 10,000
 * unconfirmed persistent messages. Consumers prefetch 2,000 and acknowledge 500 at a time.
 */
import { parseArgs } from 'node:util';
import { amqpBacklog, deviceBacklog, failover, restart } from './backlogs.ts';
import { basic } from './basic.ts';
import { againstRabbitmq, drain, purge } from './long-queue.ts';
import { longTopic } from './long-topic.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: ['basic'] },
    scale: { type: 'string', default: '1' },
    messages: { type: 'string', default: '1000000' },
    seconds: { type: 'string', default: '5' },
    backlog: { type: 'string', default: '500000' },
  },
});
const scale = Number(values.scale);
const scaled = (size: number | string): number => Math.ceil(Number(size) * scale);
const queues = () => amqpBacklog(20, scaled(5e6));
const devices = () => deviceBacklog(Math.ceil(20_000 * Math.sqrt(scale)), Math.ceil(5_000 * Math.sqrt(scale)));

const WORKLOADS: Readonly<Record<string, () => Promise<void>>> = {
  basic: () => basic(scaled(values.messages), Number(values.seconds), scaled(values.backlog)),
  amqp: () => restart(queues()),
  devices: () => restart(devices()),
  'amqp-failover': () => failover(queues()),
  'devices-failover': () => failover(devices()),
  drain: () => drain(scaled(5e6)),
  purge: () => purge(scaled(5e6)),
  rabbitmq: () => againstRabbitmq(scaled(1e7)),
  topic: () => longTopic(scaled(1e9)),
};

if (!(scale > 0)) throw new Error(`--scale must be a positive number, got ${values.scale}`);
for (const name of values.only)
  if (!Object.hasOwn(WORKLOADS, name))
    throw new Error(`--only must be one of ${Object.keys(WORKLOADS).join(', ')}, got ${name}`);
for (const name of values.only) {
  console.log(`# ${name}`);
  await WORKLOADS[name]?.();
}
