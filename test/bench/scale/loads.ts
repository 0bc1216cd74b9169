/** The loads of the scaling benchmark. Each can be divided among several nodes. */
import { connect } from '../../../src/client/index.ts';
import { amqpPublishers, inLoops, kafkaSenders, type Load, mqtt, pairs, rocketmqConnections } from '../small/loads.ts';

export interface Workload {
  readonly about: string;
  /** Its clients can spread over the nodes of a cluster. */
  readonly inCluster?: true;
  /** @param part turns a number of clients into that of one node. */
  load(part: (count: number) => number): Load;
}

/** A third each of `prefix/name/#`, `+/name`, and shared subscriptions with two members. */
function fleetFilters(name: string, index: number): string[] {
  if (index % 3 === 0) return [`${name}/#`];
  return index % 3 === 1 ? [name.replace(/^[^/]+/, '+')] : [`$share/fleet/${name}`, `$share/fleet/${name}`];
}

const jobQueues =
  (queues: number): Load =>
  async ({ ports }) =>
  async (...measurement) => {
    await using client = await connect({ server: `127.0.0.1:${ports?.native}` });
    const all = Array.from({ length: queues }, (_, index) => client.jobs(`bench-${index}`));
    const waiting = new Map<number, () => void>();
    let added = 0;
    for (const jobs of all) void jobs.work(({ data }) => waiting.get(data as number)?.(), { concurrency: 8 });
    const addAndRun = async (): Promise<void> => {
      const [number, started] = [added++, Promise.withResolvers<void>()];
      waiting.set(number, started.resolve);
      await Promise.all([all[number % queues]?.add('job', number), started.promise]);
      waiting.delete(number);
    };
    await inLoops(8 * queues, addAndRun, ...measurement);
    await Promise.all(all.map((jobs) => jobs.close()));
  };

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  'mqtt-waiting': {
    about: '480 MQTT publishers with one QoS 1 message in flight, each with a subscriber',
    inCluster: true,
    load: (part) => mqtt(pairs(part(480))),
  },
  'mqtt-pipelining': {
    about: '120 such publishers with 100 messages in flight',
    inCluster: true,
    load: (part) => mqtt(pairs(part(120), 100)),
  },
  'mqtt-steady': {
    about: '300 messages per second, from 480 such publishers in turn',
    inCluster: true,
    load: (part) => mqtt(pairs(part(480)), part(300)),
  },
  'mqtt-fan-out': {
    about: '14 waiting publishers, each with 32 subscribers',
    load: (part) => mqtt({ ...pairs(part(14)), filtersOf: (name) => new Array(32).fill(name), copies: 32 }),
  },
  'mqtt-fleet': {
    about: '480 waiting publishers, whose subscribers have wildcard filters or shared subscriptions',
    load: (part) => mqtt({ ...pairs(part(480)), filtersOf: fleetFilters }),
  },
  'amqp-waiting': {
    about: '240 AMQP publishers that wait for each confirm and delivery, each with a queue',
    inCluster: true,
    load: (part) => amqpPublishers({ publishers: part(240), queues: part(240), unconfirmed: 1, undelivered: 1 }),
  },
  'kafka-waiting': {
    about: '420 waiting Kafka senders, 63 partitions',
    inCluster: true,
    load: (part) => kafkaSenders({ senders: part(420), partitions: part(63) }),
  },
  'kafka-group': {
    about: 'the same, counted at a consumer group',
    load: (part) => kafkaSenders({ senders: part(420), partitions: part(63), consume: true }),
  },
  rocketmq: {
    about: '28 RocketMQ connections with 16 waiting senders each, 28 partitions',
    load: (part) => rocketmqConnections(part(28), 16, part(28)),
  },
  'rocketmq-busy': {
    about: 'the same, with 256 senders on each connection',
    load: (part) => rocketmqConnections(part(28), 256, part(28)),
  },
  jobs: {
    about: '16 job queues, each with 8 jobs on their way to its worker',
    load: (part) => jobQueues(part(16)),
  },
};
