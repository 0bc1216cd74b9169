/** MQTT clients while a node of three is killed. */
import test from 'ava';
import { connect, type MqttClient } from 'mqtt';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { LONG, sized } from '../../support/long.ts';
import { persistent, Wire, willOf } from '../../support/mqtt-wire.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test.serial('with a node of three killed under load, QoS 1 loses nothing and QoS 2 arrives once', async (t) => {
  const cluster = await startCluster({ settings: { 'mqtt.port': 0 } });
  const clients: MqttClient[] = [];
  t.teardown(async () => {
    for (const client of clients) client.end(true);
    await cluster.stop();
  });
  const ports = cluster.nodes.map(({ settings }) => settings['mqtt.port'] as number);
  const open = (clientId: string): MqttClient => {
    const servers = ports.map((_, index) => ({
      host: '127.0.0.1',
      port: ports[(clients.length + index) % 3] as number,
    }));
    const client = connect({
      servers,
      clientId,
      clean: false,
      resubscribe: false,
      reconnectPeriod: 100,
      reconnectOnConnackError: true,
    });
    clients.push(client.on('error', () => {}));
    return client;
  };
  const subscribe = async (clientId: string, filter: string, into: string[]): Promise<MqttClient> => {
    const client = open(clientId).on('message', (topic, payload) => into.push(`${topic}=${payload}`));
    await client.subscribeAsync(filter, { qos: 2 });
    return client;
  };
  const inboxes: string[][] = [[], [], [], []];
  const shared: string[] = [];
  const subscribers = await Promise.all(inboxes.map((inbox, index) => subscribe(`subscriber-${index}`, '#', inbox)));
  for (const member of ['a', 'b']) await subscribe(member, '$share/g/#', shared);
  await subscribers[0]?.endAsync();

  const confirmed: string[] = [];
  let isRunning = true;
  const load = ([1, 2, 1, 2, 1, 2] as const).map(async (qos, index) => {
    const client = open(`publisher-${index}`);
    for (let count = 0; isRunning; count += 5) {
      const payloads = [0, 1, 2, 3, 4].map((offset) => `${index}.${count + offset}`);
      await Promise.all(payloads.map((payload) => client.publishAsync(`qos${qos}`, payload, { qos })));
      confirmed.push(...payloads.map((payload) => `qos${qos}=${payload}`));
    }
  });
  const progress = (target = confirmed.length + sized(300, 1_500)) =>
    until('more messages are confirmed', () => confirmed.length >= target);
  for (const victim of LONG ? [3, 2, 1] : [1]) {
    await cluster.heal();
    await progress();
    await cluster.kill(victim);
    await progress();
  }
  isRunning = false;
  await Promise.all(load);
  open('subscriber-0').on('message', (topic, payload) => inboxes[0]?.push(`${topic}=${payload}`));

  for (const [index, inbox] of [...inboxes, shared].entries())
    await until(`inbox ${index} has all ${confirmed.length} messages`, () => new Set(inbox).size === confirmed.length);
  const exactlyOnce = (messages: string[]): string[] => messages.filter((message) => message.startsWith('qos2')).sort();
  for (const inbox of inboxes) t.deepEqual(exactlyOnce(inbox), exactlyOnce(confirmed));
});

test.serial('the clients of healthy nodes stay connected when a node fails, and miss no QoS 1 message', async (t) => {
  const cluster = await startCluster({
    settings: { 'mqtt.port': 0, 'mqtt.qos0': 'memory' },
  });
  t.teardown(() => cluster.stop());
  const [doomed, ...healthy] = cluster.nodes.map(({ settings }) => settings['mqtt.port'] as number) as [
    number,
    ...number[],
  ];
  // One client for each coordinator. Half of them have clean sessions.
  const ids = new Map(
    Array.from({ length: 200 }, (_, index) => [coordinatorOfScope(`client-${index}`), `client-${index}`]),
  );
  const clients = await Promise.all(
    [...ids.values()].map(async (clientId, index) => {
      const options = { ...(index % 4 < 2 && persistent(clientId)), clientId, will: willOf('news/will') };
      const wire = await Wire.connect(healthy[index % 2] as number, options);
      await wire.subscribe('news/#');
      await wire.subscribe('$SYS/brokers/1/clients/+/disconnected');
      return wire;
    }),
  );
  const publisher = await Wire.connect(healthy[0] as number);
  await Wire.connect(doomed, { clientId: 'doomed', will: willOf('news/doomed') });
  // These cover several coordinators, so that some have one that survives.
  const lost = ['doomed', ...[...ids.values()].map((id) => `lost-${id}`)];
  await Promise.all(lost.slice(1).map((clientId) => Wire.connect(doomed, { clientId })));
  await cluster.kill(1);
  const late = clients.map((wire, index) => {
    wire.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `late/${index}`, qos: 0 }] });
    return wire.next('suback');
  });
  await Promise.all(late);
  await publisher.publish('news/after', '');
  const expected = ['news/after=', 'news/doomed=gone', ...lost.map((id) => `${id} node_down`)].sort();
  for (const wire of clients) {
    const received = await wire.take(expected.length);
    const brief = received.map((text) => text.replace(/^\$SYS.*clients\/(.*?)\/.*"reason":"(\w+)".*/, '$1 $2'));
    t.deepEqual(brief.sort(), expected);
  }
  for (const [index, wire] of clients.entries()) {
    await publisher.publish(`late/${index}`, '', { qos: 0 });
    t.deepEqual(await wire.take(), [`late/${index}=`]);
  }
});
