/** With accounts, an interceptor sees who published each record, whatever the protocol and path. */

import { dirname } from 'node:path';
import test from 'ava';
import { connectAsync } from 'mqtt';
import { connect } from '../../../../src/client/index.ts';
import { CLIENTS } from '../../../support/cross-protocol/clients.ts';
import { PROTOCOLS, startSecureCluster, TOPIC } from '../../../support/cross-protocol/cluster.ts';
import { fixture, readTexts } from '../../../support/plugins.ts';
import { portOf, Remoting } from '../../../support/rocketmq-wire.ts';
import { PASSWORD, rule, secureNode } from '../../../support/secure-node.ts';

test('an interceptor sees the user, protocol and address of every publisher', async (t) => {
  const { cluster, admin, stop } = await startSecureCluster({
    'plugin.deadlineMs': 60_000,
    'plugin.folder': dirname(fixture('origin')),
  });
  t.teardown(stop);
  await using user = await connect({ servers: cluster.servers, tls: {}, user: 'native', password: PASSWORD });
  await t.throwsAsync(user.admin().addPlugin('origin.ts', { topics: [TOPIC] }), { code: 'ACCESS_DENIED' });
  t.is((await admin.admin().addPlugin('origin.ts', { topics: [TOPIC] })).length, 3);
  const audit = JSON.stringify(await admin.call({ call: 'auditLog', limit: 10 }));
  t.regex(audit, /origin\.ts.{1,20}options.{1,10}hidden/);

  const expected = new Map<string, string>();
  for (const [index, protocol] of PROTOCOLS.entries()) {
    const node = cluster.node(1 + (index % 3));
    const client = await CLIENTS[protocol]({ node, timeoutMs: 60_000, onMessage: String, onError: String });
    t.teardown(async () => void (await Promise.allSettled([client.close()])));
    await client.send({ key: protocol, payload: Buffer.from(protocol), headers: { protocol } });
    expected.set(protocol, `${protocol} ${protocol}`);
  }
  await user.schedule({ topic: TOPIC, value: 'delayed' }, { delayMs: 1 });
  const device = await connectAsync(`mqtts://127.0.0.1:${cluster.node(2).settings['mqtt.port']}`, {
    ...{ username: 'admin', password: PASSWORD, clientId: 'device', reconnectPeriod: 0 },
    will: { topic: `${TOPIC}/will`, payload: Buffer.from('will'), qos: 1 },
  });
  await device.publishAsync(`${TOPIC}/a`, 'qos1', { qos: 1 });
  device.stream.destroy();
  expected.set('delayed', 'native native').set('qos1', 'mqtt admin').set('will', 'mqtt admin');

  const origins = (await readTexts(admin, TOPIC, expected.size)).map((text) => JSON.parse(text ?? ''));
  const seen = origins.map(({ sent, protocol, user }) => [sent, `${protocol} ${user}`]);
  t.deepEqual(Object.fromEntries(seen), Object.fromEntries(expected));
  t.deepEqual([...new Set(origins.map(({ address }) => address))], ['127.0.0.1']);
  for (const { sent, clientId } of origins) t.true(clientId !== '' || sent === 'amqp', sent);
});

test('users who share a RocketMQ connection, and a client that enqueues, keep their own identity', async (t) => {
  const plugins = [{ file: fixture('origin'), options: { topics: ['t'] } }];
  const broker = await secureNode({ 'rocketmq.port': 0, 'plugin.deadlineMs': 60_000, plugins });
  t.teardown(() => broker.stop());
  await broker.admin.admin().createTopic('t', { partitions: 1 });
  const wire = await Remoting.open(portOf(broker.node), broker.tls);
  for (const user of ['ann', 'bob']) {
    await broker.access.addUser(user, { signingKey: PASSWORD });
    await broker.access.addRules([rule(user, 'write topic t')]);
  }
  for (const user of ['ann', 'bob', 'ann']) {
    wire.login = { user, secret: PASSWORD };
    await wire.send('t', user);
  }
  await broker.admin.admin().queues.declare('limited', { topics: 't', settings: { lengthMax: 10 } });
  await broker.admin.enqueue('limited', { topic: 't', value: 'admin' });
  const origins = (await readTexts(broker.admin, 't', 4)).map((text) => JSON.parse(text ?? ''));
  t.deepEqual(
    origins.map(({ protocol, user }) => `${protocol} ${user}`),
    ['rocketmq ann', 'rocketmq bob', 'rocketmq ann', 'native admin'],
  );
});
