/** What a scrape and the overviews ask of the shards does not grow with the topics, groups, queues and connections. */
import amqp, { type ChannelModel } from 'amqplib';
import test from 'ava';
import { Broker, mapConcurrently } from '../../../src/admin/broker.ts';
import { Sampler, type Snapshot } from '../../../src/admin/monitoring/sampler.ts';
import { Client } from '../../../src/client/client.ts';
import { connect } from '../../../src/client/index.ts';
import type { Offset, PartitionIndex } from '../../../src/model/ids.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startNode } from '../../support/start.ts';

const [FEW, MANY] = [4, 40];

const managementPort = await freePorts();
const node = await startNode({
  engine: 'memory',
  'amqp.port': 0,
  'amqp.managementPort': managementPort,
  'alerts.enabled': false,
});
const client = await connect({ server: `127.0.0.1:${node.native.port}` });
const connections: ChannelModel[] = [];

/** Adds a topic with two records, a group that has read one, and a connection whose queue has one message. */
async function add(index: number): Promise<void> {
  const topic = `topic-${index}`;
  const { id } = await client.admin().createTopic(topic, { partitions: 1 });
  await using producer = client.producer();
  await producer.sendBatch(['a', 'b'].map((value) => ({ topic, value })));
  const offsets = [{ topic: id, partition: 0 as PartitionIndex, offset: 1 as Offset }];
  await client.call({ call: 'commit', group: `group-${index}`, member: '', epoch: -1, offsets });
  const port = node.listeners?.find(({ name }) => name === 'amqp')?.port as number;
  const connection = await amqp.connect({ hostname: '127.0.0.1', port }, { noDelay: true });
  connections.push(connection);
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue(`queue-${index}`);
  await channel.assertExchange(`exchange-${index}`, 'direct');
  channel.sendToQueue(`queue-${index}`, Buffer.from('a'));
  await channel.waitForConfirms();
}

type Method = (...values: never[]) => Promise<unknown>;

/** Passes each result of the method through `change`, until the returned function is called. */
function intercept<Name extends string>(owner: Record<Name, Method>, name: Name, change: (result: never) => unknown) {
  const original = owner[name];
  owner[name] = async function (this: unknown, ...values) {
    return change((await original.apply(this, values)) as never);
  };
  return () => Object.assign(owner, { [name]: original });
}

/** Counts the responses that the admin server gets from the shards for one request, and the values in them. */
async function costOf(port: number, path: string) {
  const get = async (): Promise<string> => {
    const headers = port === managementPort ? { authorization: `Basic ${btoa('guest:guest')}` } : {};
    return (await fetch(`http://127.0.0.1:${port}${path}`, { headers })).text();
  };
  await get();
  const cost = { responses: 0, values: 0 };
  const count = (response: unknown): unknown => {
    cost.responses++;
    cost.values += JSON.stringify(response).split(',').length;
    return response;
  };
  const restores = [intercept(Broker.prototype, 'ask', count), intercept(Client.prototype, 'call', count)];
  const body = await get();
  for (const restore of restores) restore();
  return { ...cost, body };
}

async function costsWith(count: number) {
  await mapConcurrently([...Array(count).keys()].slice(connections.length), add);
  return {
    scrape: await costOf(node.admin.port, '/metrics'),
    overview: await costOf(managementPort, '/api/overview'),
    vhosts: await costOf(managementPort, '/api/vhosts'),
    connections: await costOf(managementPort, '/api/connections?page=2&page_size=2'),
    exchanges: await costOf(managementPort, '/api/exchanges?page=2&page_size=2'),
    nodes: await costOf(managementPort, '/api/nodes'),
  };
}

const [few, many] = [await costsWith(FEW), await costsWith(MANY)];

test.after.always(async () => {
  await Promise.all([client, ...connections].map((one) => one.close()));
  await node.stop();
});

test('a scrape has the lag of every group, without a request for each', (t) => {
  t.is(many.scrape.body.match(/^callboard_group_lag_messages\{.* 1$/gm)?.length, MANY);
  t.is(many.scrape.responses, few.scrape.responses);
});

test("RabbitMQ's overview has the sums of all queues and connections", (t) => {
  const { object_totals, queue_totals, message_stats } = JSON.parse(many.overview.body);
  t.like(object_totals, { queues: MANY, connections: MANY, channels: MANY, consumers: 0 });
  t.is(object_totals.exchanges, JSON.parse(many.exchanges.body).total_count);
  t.like(queue_totals, { messages: MANY, messages_ready: MANY, messages_unacknowledged: 0 });
  t.like(message_stats, { publish: MANY, deliver_get: 0 });
});

for (const name of ['overview', 'vhosts', 'nodes', 'connections'] as const)
  test(`RabbitMQ's /api/${name} gets nothing from the shards for each topic, queue or connection`, (t) => {
    t.true(many[name].values - few[name].values < MANY - FEW, `${many[name].values} against ${few[name].values}`);
  });

test("a page of RabbitMQ's exchanges gets only the names of the others", (t) => {
  t.is(many.exchanges.values - few.exchanges.values, MANY - FEW);
});

test.serial("a page of RabbitMQ's connections is that part of the whole list", async (t) => {
  const all = JSON.parse((await costOf(managementPort, '/api/connections')).body);
  t.like(JSON.parse(many.connections.body), {
    items: all.slice(2, 4),
    item_count: 2,
    total_count: MANY,
    page_count: 20,
  });
});

test("the portal's overview and a page of topics go through a snapshot's samples only once", async (t) => {
  let reads = 0;
  let watched: Snapshot | undefined;
  const watch = <Items extends object>(items: Items): Items =>
    new Proxy(items, { get: (target, index) => ++reads && Reflect.get(target, index) });
  const pin = (snapshot: Snapshot): Snapshot => {
    watched ??= { ...snapshot, samples: watch(snapshot.samples), rates: watch(snapshot.samples) };
    return watched;
  };
  t.teardown(intercept(Sampler.prototype, 'snapshot', pin));
  const readsOfRequests = async (): Promise<number> => {
    reads = 0;
    for (const path of ['overview', 'topics?limit=2'])
      t.true((await fetch(`http://127.0.0.1:${node.admin.port}/api/v1/${path}`)).ok);
    return reads;
  };
  t.true((await readsOfRequests()) > MANY);
  t.is(await readsOfRequests(), 0);
});
