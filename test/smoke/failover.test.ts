/** Three real nodes serve all five protocols and a job worker. The node that leads the cluster and their topics is killed. */
import test from 'ava';
import { type Client, connect } from '../../src/client/index.ts';
import { startCluster, type TestCluster } from '../support/start.ts';
import { PROTOCOLS } from '../support/stock-clients/index.ts';
import {
  allProtocols,
  connectPeer,
  createTopic,
  LEASE_MS,
  type Peer,
  readTopic,
  TOPIC,
  Writer,
} from '../support/traffic.ts';
import { until } from '../support/until.ts';

const JOBS = 'mails';

let cluster: TestCluster;
let client: Client;
const peers = new Map<string, Peer>();
const writers = new Map<string, Writer>();
/** The handler of the job `held` runs until this resolves. */
const killed = Promise.withResolvers<void>();

/** Makes the controller the leader of these topics, which have one partition each, and returns its id. */
async function leadFromController(topics: readonly string[]): Promise<number> {
  const admin = client.admin();
  const { controller } = await until('a controller', async () => (await admin.describeCluster()).quorum);
  for (const topic of topics) {
    await inSync();
    await admin.transferLeader(topic, 0, controller);
    await until(`node ${controller} to lead ${topic}`, async () => (await admin.describeTopic(topic)).placement?.[0], {
      accept: (partition) => partition?.leader === controller && !partition.moving,
    });
  }
  return controller;
}

const inSync = () => Promise.all(cluster.nodes.map((node) => node.inSync()));
const acknowledged = (): string[] => PROTOCOLS.flatMap((protocol) => writers.get(protocol)?.acknowledged ?? []);

test.before('kill the leader under load', async () => {
  const settings = await Promise.all([1, 2, 3].map(allProtocols));
  cluster = await startCluster({ settings: (id) => ({ ...settings[id - 1], 'topics.partitions': 1 }) });
  client = await connect(cluster.servers, { connectTimeoutMs: 60_000 });
  await createTopic(client, 1);
  const jobs = client.jobs(JOBS, { settings: { leaseMs: LEASE_MS } });
  await jobs.add('welcome', null, { id: 'held' });
  const leader = cluster.node(await leadFromController([TOPIC, JOBS]));

  const survivors = cluster.nodes.filter((node) => node !== leader).map((node) => node.settings);
  await Promise.all(
    PROTOCOLS.map(async (protocol) => {
      // RocketMQ's Node.js client cannot move to another node.
      const nodes = protocol === 'rocketmq' ? survivors : [leader.settings, ...survivors];
      const peer = await connectPeer(protocol, 'client', nodes);
      peers.set(protocol, peer);
      await peer.consume();
    }),
  );
  const started = new Set<string>();
  void jobs.work(
    async ({ id }) => {
      started.add(id);
      if (id === 'held') await killed.promise;
      return id;
    },
    { concurrency: 4, stallsMax: 100 },
  );
  await until('the held job to start', () => started.has('held'));

  for (const [protocol, peer] of peers) writers.set(protocol, peer.startWriter());
  writers.set('jobs', new Writer('jobs', (id) => jobs.add('welcome', null, { id })));
  await Promise.all(writers.values().map((writer) => writer.progress()));
  await Promise.all(peers.values().map((peer) => peer.untilReceived(acknowledged())));
  await inSync();
  await leader.kill();
  killed.resolve();
});

test.after.always(async () => {
  killed.resolve();
  for (const writer of writers.values()) void writer.stop();
  await Promise.allSettled([client, ...peers.values()].map((one) => one?.close()));
  await cluster?.stop();
});

/** Stops a writer once it has made progress, and returns its acknowledged values. */
async function finish(name: string): Promise<string[]> {
  const writer = writers.get(name) as Writer;
  await writer.progress();
  await writer.stop();
  return writer.acknowledged;
}

for (const protocol of PROTOCOLS)
  test(`${protocol}: a client sends and receives again after a failover, and loses no message`, async (t) => {
    const sent = await finish(protocol);
    const stored = await readTopic(client, 1);
    t.deepEqual(
      sent.filter((value) => !stored.includes(value)),
      [],
    );
    await (peers.get(protocol) as Peer).untilReceived(acknowledged());
  });

test('jobs: every added job completes after a failover, including one that was running', async (t) => {
  const ids = ['held', ...(await finish('jobs'))];
  const jobs = client.jobs(JOBS);
  t.deepEqual(await Promise.all(ids.map((id) => jobs.result(id, { timeoutMs: 120_000 }))), ids);
});
