/** Three nodes are backed up under the load of all five protocols and a transactional producer, and restored onto one. */

import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { freePorts } from '../../../../src/testing/free-ports.ts';
import { backup, contentsOf, temporaryFolder } from '../../../support/backup/support.ts';
import { CLIENTS } from '../../../support/cross-protocol/clients.ts';
import { PROTOCOLS, startSecureCluster, TOPIC } from '../../../support/cross-protocol/cluster.ts';
import { PASSWORD } from '../../../support/secure-node.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const LEDGERS = ['debit', 'credit'];
/** MQTT.js sends nothing if the user properties are empty. */
const HEADERS = { from: 'test' };
const loginAt = (server: string) => ({
  CALLBOARD_SERVER: `tls://${server}`,
  CALLBOARD_USER: 'admin',
  CALLBOARD_PASSWORD: PASSWORD,
});

test('everything that was acknowledged before the backup is there, and no consumer skips a message', async (t) => {
  const source = await startSecureCluster();
  t.teardown(source.stop);
  const folder = temporaryFolder(t);
  const acknowledged: string[] = [];
  const received = new Map(PROTOCOLS.map((protocol) => [protocol, new Set<string>()]));
  const connectAll = (nodeOf: (index: number) => (typeof source.cluster.nodes)[number]) =>
    Promise.all(
      PROTOCOLS.map((protocol, index) =>
        CLIENTS[protocol]({
          // The id names the client's group, session or queue.
          node: Object.assign(Object.create(null), { id: 1, ...addressesOf(nodeOf(index)) }),
          timeoutMs: 10_000,
          onMessage: ({ key }) => received.get(protocol)?.add(key),
          onError: () => undefined,
        }),
      ),
    );
  const clients = await connectAll((index) => source.cluster.node(1 + (index % 3)));
  let isRunning = true;
  const repeat = async (step: (count: number) => Promise<unknown>): Promise<void> => {
    for (let count = 0; isRunning; count++) await step(count);
  };
  const transactional = source.admin.transactionalProducer({ transactionalId: 'ledger' });
  let transfers = 0;
  const load = Promise.all([
    ...clients.map(({ send }, index) =>
      repeat(async (count) => {
        const key = `${PROTOCOLS[index]}-${count}`;
        await send({ key, payload: Buffer.from(key), headers: HEADERS });
        acknowledged.push(key);
      }),
    ),
    repeat(async (count) => {
      await transactional.transaction(async (transaction) => {
        for (const topic of LEDGERS) await transaction.send({ topic, key: String(count), value: '' });
      });
      transfers++;
    }),
  ]);
  await until(
    'the load',
    () =>
      transfers > 3 &&
      [...received.values()].every(({ size }) => size > 30) &&
      PROTOCOLS.every((protocol) => acknowledged.includes(`${protocol}-3`)),
  );

  const before = { keys: [...acknowledged], transfers };
  const created = await backup(['create', '--to', folder], loginAt(source.cluster.node(2).server));
  // Only what had arrived by now can count as consumed in the backup.
  const consumed = new Map([...received].map(([protocol, keys]) => [protocol, new Set(keys)]));
  isRunning = false;
  await load;
  t.is(created.code, 0, created.error);
  const original = await contentsOf(source.admin, TOPIC);
  await Promise.all(clients.map(({ close }) => close()));
  await source.stop();

  const security = Object.entries(source.cluster.node(1).settings).filter(([key]) => /^(auth|tls|groups)\./.test(key));
  const target = await startCluster({
    nodes: 1,
    settings: {
      ...Object.fromEntries(security),
      ...{
        'cluster.join': '',
        'cluster.advertised': '',
        data: join(temporaryFolder(t), 'data'),
        'admin.password': PASSWORD,
      },
      ...{ 'mqtt.port': 0, 'amqp.port': 0, 'rocketmq.port': 0, 'rocketmq.grpcPort': await freePorts() },
    },
  });
  t.teardown(() => target.stop());
  const node = target.node(1);
  const restored = await backup(['restore', '--from', folder], loginAt(node.server));
  t.is(restored.code, 0, restored.error);
  await using admin = await connect({ server: node.server, tls: {}, user: 'admin', password: PASSWORD });

  const stored = await contentsOf(admin, TOPIC);
  const keys = new Set(stored.map(({ key }) => key));
  t.deepEqual(
    before.keys.filter((key) => !keys.has(key)),
    [],
  );
  t.deepEqual(
    stored,
    original.filter(({ key }) => keys.has(key)),
  );
  const [debits = [], credits] = await Promise.all(
    LEDGERS.map(async (topic) => (await contentsOf(admin, topic)).map(({ key }) => key).sort()),
  );
  t.deepEqual(debits, credits);
  t.true(debits.length >= before.transfers);

  for (const [protocol, earlier] of consumed) received.set(protocol, earlier);
  const resumed = await connectAll(() => node);
  await Promise.all(
    resumed.map(({ send }, index) => send({ key: `new-${index}`, payload: Buffer.of(1), headers: HEADERS })),
  );
  const wanted = [...keys, ...resumed.map((_, index) => `new-${index}`)];
  for (const [protocol, arrived] of received)
    await until(`${protocol} to have every message`, () => wanted.every((key) => arrived.has(key)));
  await Promise.all(resumed.map(({ close }) => close()));
  t.is(node.log.match(/.*"level":"error".*/g), null);
});

const addressesOf = ({ server, broker, settings }: { server: string; broker: string; settings: object }) => ({
  server,
  broker,
  settings,
});
