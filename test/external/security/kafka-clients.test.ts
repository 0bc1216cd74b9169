/** Kafka clients log in by every mechanism. */
import { join } from 'node:path';
import test from 'ava';
import kafkajs, { type KafkaConfig, type SASLOptions } from 'kafkajs';
import { alterClientQuotas } from '../../../src/protocols/kafka/calls/alter-client-quotas.ts';
import { describeClientQuotas } from '../../../src/protocols/kafka/calls/describe-client-quotas.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { append, batch, produceRequest } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { broker, identity, run, secure, token } from '../../support/security/kafka-clients.ts';

const PASSWORD_MECHANISMS = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'];

async function topicsSeenBy(config: Partial<KafkaConfig>): Promise<string[]> {
  const admin = new kafkajs.Kafka({
    brokers: [broker],
    ssl: secure.tls,
    logLevel: 0,
    connectionTimeout: 20_000,
    ...config,
  }).admin();
  return admin
    .connect()
    .then(() => admin.listTopics())
    .finally(() => admin.disconnect());
}

for (const mechanism of PASSWORD_MECHANISMS)
  test.serial(`kafkajs logs in with ${mechanism} only with the right password`, async (t) => {
    const sasl = (password: string) => ({ mechanism, username: 'app', password }) as SASLOptions;
    await t.throwsAsync(topicsSeenBy({ sasl: sasl('wrong') }), { message: /invalid user name or credentials/ });
    t.deepEqual(await topicsSeenBy({ sasl: sasl(PASSWORD) }), ['orders']);
  });

test.serial('kafkajs logs in with a token or a certificate', async (t) => {
  t.deepEqual(
    await topicsSeenBy({ sasl: { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: token }) } }),
    ['orders'],
  );
  t.deepEqual(await topicsSeenBy({ ssl: { ...secure.tls, ...identity } }), ['orders']);
});

needs('librdkafka').serial('librdkafka logs in by every mechanism', async (t) => {
  const password = { 'sasl.username': 'app', 'sasl.password': PASSWORD };
  const configs = [
    ...PASSWORD_MECHANISMS.map((mechanism) => ({ 'sasl.mechanism': mechanism, ...password })),
    { 'sasl.mechanism': 'OAUTHBEARER', token },
    { 'security.protocol': 'SSL', 'ssl.certificate.pem': identity.cert, 'ssl.key.pem': identity.key },
    { 'sasl.mechanism': 'SCRAM-SHA-256', ...password, 'sasl.username': 'stranger' },
  ].map((config) => ({
    'bootstrap.servers': broker,
    'broker.address.family': 'v4',
    'security.protocol': 'SASL_SSL',
    'ssl.ca.pem': secure.tls.ca,
    ...config,
  }));
  const { stdout } = await run(
    'python3',
    [join(import.meta.dirname, '../../support/security/sasl-client.py'), JSON.stringify(configs)],
    {
      timeout: 120_000,
    },
  );
  t.is(stdout, `${'ok\n'.repeat(5)}_AUTHENTICATION\n`);
});

test.serial('a version 0 handshake is followed by SASL messages without a header', async (t) => {
  const wire = await Wire.connect(secure.kafkaPort);
  await wire.request(saslHandshake, 0, { mechanism: 'SCRAM-SHA-256' });
  const message = Buffer.from('n,,n=app,r=nonce');
  wire.send(Buffer.concat([Buffer.from([0, 0, 0, message.length]), message]));
  t.regex(String(Buffer.from((await wire.nextResponse()) ?? []).subarray(4)), /^r=nonce\w+,s=/);
  wire.end();
});

test.serial('a large frame before the login closes the connection', async (t) => {
  const wire = await Wire.connect(secure.kafkaPort);
  t.is(await wire.request(saslAuthenticate, 2, { authBytes: new Uint8Array(40_000) }), null);
});

test.serial('a connection can log in again, but not as another user', async (t) => {
  const wire = await secure.kafkaAs('app');
  for (const [user, errorCode] of [
    ['app', errors.NONE],
    ['admin', errors.SASL_AUTHENTICATION_FAILED],
  ]) {
    t.is((await append(wire, 'orders', batch()))?.errorCode, errors.NONE);
    await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
    t.like(await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0${PASSWORD}`) }), {
      errorCode,
    });
  }
  await wire.closed;
});

test.serial('a produce request succeeds for its permitted topics only', async (t) => {
  await secure.addUser('partial', 'describe topic', 'write topic orders');
  await secure.admin.admin().createTopic('closed');
  const wire = await secure.kafkaAs('partial');
  const topicData = ['closed', 'orders'].flatMap((name) => produceRequest(name, batch()).topicData);
  const response = await wire.request(produce, 9, { ...produceRequest('', null), topicData });
  t.deepEqual(
    response?.responses.map(({ partitionResponses }) => partitionResponses[0]?.errorCode),
    [errors.TOPIC_AUTHORIZATION_FAILED, errors.NONE],
  );
  t.is(await wire.request(produce, 9, produceRequest('closed', batch(), 0, 0)), null);
  t.like(await secure.admin.admin().describeTopic('closed'), { partitions: [{ end: 0 }] });
});

test.serial("a user's quota throttles that user and no other with the same client id", async (t) => {
  await secure.addUser('limited', 'write topic orders');
  const [admin, limited] = [await secure.kafkaAs('admin'), await secure.kafkaAs('limited')];
  const entity = [{ entityType: 'user', entityName: 'limited' }];
  await admin.request(alterClientQuotas, 1, {
    entries: [{ entity, ops: [{ key: 'producer_byte_rate', value: 10_000, remove: false }] }],
    validateOnly: false,
  });
  t.like(await admin.request(describeClientQuotas, 1, { components: [], strict: false }), { entries: [{ entity }] });
  const request = produceRequest('orders', batch({ values: ['x'.repeat(5_000)] }));
  await append(limited, 'orders', batch());
  t.true(Number((await limited.request(produce, 9, request))?.throttleTimeMs) > 0);
  t.like(await admin.request(produce, 9, request), { throttleTimeMs: 0 });
  for (const wire of [admin, limited]) wire.end();
});
