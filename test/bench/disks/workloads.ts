/** The workloads of `bench disks`, and the brokers and configurations ("sides") that each compares. */
import { randomUUID } from 'node:crypto';
import * as jobQueues from '../job-queues.ts';
import * as loads from '../small/loads.ts';
import * as servers from '../small/servers.ts';

type LoadOf = (clients: number) => loads.Load;

export interface Side {
  readonly label: string;
  /** Sides with the same function share one server. */
  readonly start: servers.StartServer;
  /** Whether an acknowledgement waits for the disk. */
  readonly syncs: boolean;
  /** Multiplies `--warm`. */
  readonly warmUpFactor: number;
  /** Replaces the workload's load. */
  readonly load?: LoadOf;
}

export interface Workload {
  readonly about: string;
  readonly load: LoadOf;
  readonly peers: readonly (keyof typeof PEERS)[];
}

const receiversOf = (clients: number): number => Math.min(clients, 4);

const amqp =
  (queueType: string): LoadOf =>
  (publishers) =>
    loads.amqpPublishers({
      publishers,
      queues: receiversOf(publishers),
      unconfirmed: 1,
      undelivered: 1,
      'queue-type': queueType,
    });

const kafka =
  (topic: string, settings = {}): LoadOf =>
  (senders) =>
    loads.kafkaSenders({ senders, partitions: 8, size: 100 }, topic, settings);

/**
 * Like `inLoops`, but extends the run to a whole number of calls per caller. On a slow disk, jobs finish in waves that
 * can be seconds apart, so a fixed window might count none.
 */
async function inWaves(callers: number, call: () => Promise<unknown>, ...[seconds, report]: Parameters<loads.Run>) {
  let [calls, reports, dueAt] = [0, 0, performance.now() + loads.SETTLE_MS];
  const loop = async (): Promise<void> => {
    while (reports < 2) {
      await call();
      if (++calls % callers !== 0 || performance.now() < dueAt) continue;
      report(calls);
      reports++;
      dueAt = performance.now() + 1_000 * seconds;
    }
  };
  await Promise.all(Array.from({ length: callers }, loop));
}

const jobs =
  (call: 'add' | 'run'): LoadOf =>
  (callers) =>
  async ({ ports }) => {
    const name = randomUUID();
    return async (...measurement) => {
      await using cleanup = new AsyncDisposableStack();
      const queue = await (ports?.redis === undefined
        ? jobQueues.callboard(`127.0.0.1:${ports?.native}`, name)
        : jobQueues.bullmq(ports.redis, name));
      cleanup.defer(async () => void (await queue.close()));
      if (call === 'run')
        cleanup.adopt(
          queue.work(() => 'sent', callers),
          async (stop) => void (await stop()),
        );
      // The first job also sets up the queue and the connections.
      await queue[call]();
      await inWaves(callers, queue[call], ...measurement);
    };
  };

const callboard = (durability: 'fsync' | 'interval'): Side => ({
  label: `Callboard, \`${durability}\``,
  start: (site) => servers.callboard(site, undefined, undefined, [`--topics-durability=${durability}`]),
  syncs: durability === 'fsync',
  warmUpFactor: 1,
});

export const FSYNC = callboard('fsync');
export const INTERVAL = callboard('interval');

export const PEERS = {
  mosquitto: { label: 'Mosquitto', start: servers.mosquitto, syncs: false, warmUpFactor: 0.1 },
  classic: { label: 'RabbitMQ, classic', start: servers.rabbitmq, syncs: false, warmUpFactor: 0.1 },
  quorum: { label: 'RabbitMQ, quorum', start: servers.rabbitmq, syncs: true, warmUpFactor: 0.1, load: amqp('quorum') },
  kafka: { label: 'Kafka', start: servers.kafka, syncs: false, warmUpFactor: 6 },
  'kafka-flush': {
    label: 'Kafka, `flush.messages=1`',
    start: servers.kafka,
    syncs: true,
    warmUpFactor: 1,
    load: kafka('flushed', { 'flush.messages': '1' }),
  },
  bullmq: { label: 'BullMQ', start: servers.redis, syncs: false, warmUpFactor: 0.5 },
  'bullmq-always': {
    label: 'BullMQ, `appendfsync always`',
    start: (site) => servers.redis(site, servers.REDIS_SYNCING),
    syncs: true,
    warmUpFactor: 0.5,
  },
} satisfies Record<string, Side>;

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  mqtt: {
    about: 'MQTT publishers at QoS 1 that wait for each acknowledgement and delivery',
    load: (publishers) => loads.mqtt({ publishers, subscribers: receiversOf(publishers), qos: 1, window: 1 }),
    peers: ['mosquitto'],
  },
  amqp: {
    about: 'AMQP publishers of persistent messages that wait for each confirm and delivery',
    load: amqp('classic'),
    peers: ['classic', 'quorum'],
  },
  kafka: {
    about: 'Kafka senders that wait for each acknowledgement',
    load: kafka('bench'),
    peers: ['kafka', 'kafka-flush'],
  },
  jobs: {
    about: 'Callers that add a job and wait for its result',
    load: jobs('run'),
    peers: ['bullmq', 'bullmq-always'],
  },
  adds: { about: 'Callers that add jobs, without a worker', load: jobs('add'), peers: ['bullmq', 'bullmq-always'] },
};
