/** A real node of two shards is killed while all five protocols write to one topic, and starts again. */
import test from 'ava';
import { type Client, connect } from '../../src/client/index.ts';
import type { Settings } from '../../src/settings/settings.ts';
import { TestNode } from '../support/node.ts';
import { example, readTexts } from '../support/plugins.ts';
import { shardsOr } from '../support/shards.ts';
import { PROTOCOLS, type Protocol } from '../support/stock-clients/index.ts';
import { allProtocols, connectPeer, createTopic, type Peer, readTopic, type Writer } from '../support/traffic.ts';

const PARTITIONS = 2;

let node: TestNode;
let ports: Partial<Settings>;
let client: Client;
const peers: Peer[] = [];
let writers: Writer[] = [];
let stored: string[];

const acknowledged = (): string[] => writers.flatMap((writer) => writer.acknowledged);
const flagOf = (setting: string): string => `--${setting.replace(/\.|(?=[A-Z])/g, '-').toLowerCase()}`;

async function open(protocol: Protocol, role: string): Promise<Peer> {
  const peer = await connectPeer(protocol, role, [ports]);
  peers.push(peer);
  return peer;
}

test.before('kill the node under load, and start it again', async () => {
  const settings = { ...(await allProtocols()), plugins: example('counter'), 'plugin.deadlineMs': 60_000 };
  const flags = Object.entries(settings).flatMap(([name, value]) => [flagOf(name), String(value)]);
  node = await TestNode.start({ shards: shardsOr(2), flags });
  ports = { ...settings, 'native.port': node.port, 'kafka.port': node.kafkaPort };
  client = await connect(node.server, { connectTimeoutMs: 60_000 });
  await createTopic(client, PARTITIONS);

  // The readers subscribe and leave, so their sessions and queues hold every message at the kill.
  await Promise.all(
    PROTOCOLS.map(async (protocol) => {
      const reader = await connectPeer(protocol, 'reader', [ports]);
      await reader.consume().finally(reader.close);
    }),
  );

  const jobs = client.jobs('mails');
  void jobs.work(({ data }) => `sent to ${data} before the kill`);
  await (await jobs.add('welcome', 'ada', { id: 'completed' })).result();
  await jobs.close();
  await client.jobs('mails').add('welcome', 'bob', { id: 'waiting' });

  writers = (await Promise.all(PROTOCOLS.map((protocol) => open(protocol, 'writer')))).map((peer) =>
    peer.startWriter(),
  );
  await Promise.all(writers.map((writer) => writer.progress()));
  // The plugin reports a total only after it has stored it.
  await readTexts(client, 'clicks.total', 1);

  await node.kill();
  await node.startAgain();
  await Promise.all(writers.map((writer) => writer.progress().then(() => writer.stop())));
  stored = await readTopic(client, PARTITIONS);
});

test.after.always(async () => {
  for (const writer of writers) void writer.stop();
  await Promise.allSettled([client, ...peers].map((one) => one?.close()));
  await node?.dispose();
});

test('the topic holds every message that was acknowledged before or after a kill', (t) => {
  t.deepEqual(
    acknowledged().filter((value) => !stored.includes(value)),
    [],
  );
});

for (const protocol of PROTOCOLS)
  test(`${protocol}: a consumer receives what all five protocols sent before and after a kill`, async (t) => {
    const reader = await open(protocol, 'reader');
    await reader.consume();
    await t.notThrowsAsync(reader.untilReceived(acknowledged()));
  });

test('after a kill, a completed job keeps its result, and waiting and new jobs run', async (t) => {
  const jobs = client.jobs('mails');
  void jobs.work(({ data }) => `sent to ${data}`);
  await jobs.add('welcome', 'eve', { id: 'new' });
  const results = await Promise.all(
    ['completed', 'waiting', 'new'].map((id) => jobs.result(id, { timeoutMs: 120_000 })),
  );
  t.deepEqual(results, ['sent to ada before the kill', 'sent to bob', 'sent to eve']);
});

test('a plugin keeps its state through a kill, and counts each record once', async (t) => {
  const { length } = stored;
  const totals = await readTexts(client, 'clicks.total', new RegExp(`^${length}$`));
  t.is(Math.max(...totals.map(Number)), length);
});
