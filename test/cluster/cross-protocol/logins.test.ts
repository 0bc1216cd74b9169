/** Stock clients with logins on three nodes of three shards. The testing page gives this file as a model. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { shardsOr } from '../../support/shards.ts';
import { startCluster } from '../../support/start.ts';
import { addressOf, STOCK_CLIENTS } from '../../support/stock-clients/index.ts';
import { allProtocols, createTopic, TOPIC } from '../../support/traffic.ts';
import { until } from '../../support/until.ts';

const login = { user: 'admin', password: PASSWORD };

test('a Kafka client reads what an MQTT client has published to another node', async (t) => {
  const listeners = await Promise.all([1, 2, 3].map(allProtocols));
  const cluster = await startCluster({
    settings: (id) => ({ ...listeners[id - 1], shards: shardsOr(3), 'auth.enabled': true, 'admin.password': PASSWORD }),
  });
  t.teardown(() => cluster.stop());
  await using admin = await connect({ servers: cluster.servers, ...login, connectTimeoutMs: 60_000 });
  await createTopic(admin, 3);
  const open = async (protocol: 'kafka' | 'mqtt', id: number) => {
    const addresses = [addressOf(protocol, cluster.node(id).settings)];
    const client = await STOCK_CLIENTS[protocol]({
      addresses,
      login,
      topic: TOPIC,
      group: protocol,
      timeoutMs: 60_000,
      onError: t.log,
    });
    t.teardown(() => client.close());
    return client;
  };
  const [consumer, publisher] = [await open('kafka', 3), await open('mqtt', 1)];
  const received: string[] = [];
  await consumer.consume(({ payload }) => received.push(String(payload)));
  await publisher.send({ payload: Buffer.from('hello') });
  await until('the message', () => received.length > 0);
  t.deepEqual(received, ['hello']);
});
