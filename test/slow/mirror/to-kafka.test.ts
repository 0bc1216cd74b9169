/** Moves to Apache Kafka with MirrorMaker 2, with the settings of docs/guides/leaving.md. Needs Java and Maven. */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import mqtt from 'mqtt';
import { Broker } from '../../bench/kafka/broker.ts';
import { install, installMirrorMaker } from '../../bench/kafka/tools.ts';
import { ServerProcess } from '../../bench/server-process.ts';
import { site } from '../../support/mirror/support.ts';
import { freePort } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const test = needs('java');
const GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guides/leaving.md'), 'utf8');
const JAVA_FLAGS = ['-Xmx512m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];
const INTERNAL_TOPICS = [
  'config.storage',
  'offset.storage',
  'status.storage',
  'offset-syncs.topic',
  'checkpoints.topic',
];
const TOPIC_RESOURCE = 2;
const PATIENTLY = { retryErrors: true, timeoutMs: 240_000 };

class MirrorMaker extends ServerProcess<'mirror-maker'> {
  /** The test's Kafka has one broker, so no topic can have three replicas. */
  start(flags: readonly string[], from: string, to: string): Promise<number> {
    const file = join(this.folder, 'mm2.properties');
    const properties = (/```properties\n(.*?)```/s.exec(GUIDE)?.[1] ?? '')
      .replace('callboard-1:9092', from)
      .replace('kafka-1:9092', to)
      .replace('replication.factor = 3', 'replication.factor = 1');
    writeFileSync(file, properties + INTERNAL_TOPICS.map((name) => `${name}.replication.factor = 1\n`).join(''));
    const args = [...flags, 'org.apache.kafka.connect.mirror.MirrorMaker', file, '--clusters', 'kafka'];
    return this.run({ program: 'java', args, answers: async () => true, pollMs: 100 });
  }
}

const clientOf = (broker: string) =>
  new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING, connectionTimeout: 30_000 });

test('MirrorMaker 2 moves records, settings and offsets to Kafka', async (t) => {
  t.timeout(900_000);
  const cache = join(homedir(), '.cache', 'callboard-bench');
  const tools = install(cache, t.log);
  const java = [...JAVA_FLAGS, `-Dlog4j2.configurationFile=${tools.logging}`, '-cp'];
  const [kafka, maker] = [
    new Broker('kafka', { below: tmpdir(), tools, nodeFlags: [] }),
    new MirrorMaker('mirror-maker', tmpdir()),
  ];
  const mqttPort = await freePort();
  const [own] = await Promise.all([site({ 'mqtt.enabled': true, 'mqtt.port': mqttPort }), kafka.start()]);
  const [source, target] = [clientOf(own.from.join()), clientOf(kafka.address)];
  const [sourceAdmin, admin] = [source.admin(), target.admin()];
  const producer = source.producer({
    transactionalId: 'tx',
    idempotent: true,
    createPartitioner: Partitioners.DefaultPartitioner,
  });
  const reader = target.consumer({ groupId: 'reader' });
  t.teardown(async () => {
    await Promise.allSettled([sourceAdmin, admin, producer, reader].map((client) => client.disconnect()));
    await Promise.all([maker.dispose(), kafka.dispose(), own.stop()]);
  });
  await Promise.all([sourceAdmin.connect(), admin.connect(), producer.connect()]);

  await own.admin.createTopic('orders', { partitions: 1, settings: { retentionMs: '30d' } });
  const aborted = await producer.transaction();
  await aborted.send({ topic: 'orders', messages: [{ value: 'aborted' }] });
  await aborted.abort();
  const ahead = Date.now() + 7_200_000;
  const values = Array.from({ length: 50 }, (_, index) => `order ${index}`);
  await own.client
    .producer()
    .send({ topic: 'orders', key: 'k', value: 'ahead', timestamp: ahead, headers: { h: 'v' } });
  await own.send('orders', ...values);
  const [{ offset: end = 0 } = {}] = await own.admin.offsets('orders', 'end');
  for (const [groupId, offset] of [['finished', end] as const, ['behind', end - 20] as const])
    await sourceAdmin.setOffsets({ groupId, topic: 'orders', partitions: [{ partition: 0, offset: String(offset) }] });
  const device = await mqtt.connectAsync(`mqtt://127.0.0.1:${mqttPort}`);
  await device.publishAsync('lamp', 'on', { qos: 1, retain: true });
  await device.endAsync();
  await until(() => own.admin.describeTopic('mqtt.retained'), PATIENTLY);

  const command = /kafka-configs\.sh (.*?)```/s.exec(GUIDE)?.[1]?.replace('kafka-1:9092', kafka.address) ?? '';
  const words = command.split(/[\s\\]+/).filter(Boolean);
  await promisify(execFile)('java', [...java, tools.clients, 'kafka.admin.ConfigCommand', ...words]);
  await maker.start([...java, installMirrorMaker(cache, t.log)], own.from.join(), kafka.address);

  const offsetOf = async (groupId: string) =>
    Number((await admin.fetchOffsets({ groupId, topics: ['orders'] }))[0]?.partitions[0]?.offset);
  await until(async () => (await offsetOf('finished')) === 51, PATIENTLY);
  const behind = await until(() => offsetOf('behind'), { ...PATIENTLY, accept: (offset) => offset >= 0 });
  t.true(behind <= 31, `the group that is behind continues at ${behind}`);

  const found: string[] = [];
  await reader.connect();
  await reader.subscribe({ topic: 'orders', fromBeginning: true });
  await reader.run({
    eachMessage: async ({ message: { key, value, timestamp, headers } }) =>
      void found.push(key === null ? `${value}` : `${key} ${value} ${timestamp} ${headers?.h}`),
  });
  await until(() => found.length >= 51);
  t.deepEqual(found, [`k ahead ${ahead} v`, ...values]);

  const configOf = async (name: string, config: string) => {
    const resources = [{ type: TOPIC_RESOURCE, name, configNames: [config] }];
    return (await admin.describeConfigs({ resources, includeSynonyms: false })).resources[0]?.configEntries[0]
      ?.configValue;
  };
  t.is(await configOf('mqtt.retained', 'cleanup.policy'), 'compact');
  t.is(await configOf('orders', 'retention.ms'), String(30 * 86_400_000));
  t.deepEqual((await own.admin.listTopics()).map(({ name }) => name).sort(), ['mqtt', 'mqtt.retained', 'orders']);
});
