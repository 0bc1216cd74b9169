/** Kafka's topic configs are accepted over their whole range, stored, and returned as given. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { isCompacted, mayExpire, TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { alterConfigs } from '../../../src/protocols/kafka/calls/alter-configs.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { configSources } from '../../../src/protocols/kafka/config/configs.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { alter, configValues, described, operations, resources } from '../../support/kafka/config-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newName, newTopic } from '../../support/kafka/requests.ts';

const fixture = inProcessNode();
const { TOPIC } = resources;
const { SET, DELETE, APPEND, SUBTRACT } = operations;
const INT = 2n ** 31n - 1n;
const LONG = 2n ** 63n - 1n;

/** The integer configs and their ranges in Kafka 4.4's LogConfig. */
const RANGES = {
  'segment.bytes': [1_048_576n, INT],
  'segment.ms': [1n, LONG],
  'segment.jitter.ms': [0n, LONG],
  'segment.index.bytes': [4n, INT],
  'flush.messages': [1n, LONG],
  'flush.ms': [0n, LONG],
  'retention.bytes': [-LONG - 1n, LONG],
  'retention.ms': [-1n, LONG],
  'max.message.bytes': [0n, INT],
  'max.decompressed.message.bytes': [1n, INT - 8n],
  'index.interval.bytes': [0n, INT],
  'delete.retention.ms': [0n, LONG],
  'min.compaction.lag.ms': [0n, LONG],
  'max.compaction.lag.ms': [1n, LONG],
  'file.delete.delay.ms': [0n, LONG],
  'min.insync.replicas': [1n, INT],
  'compression.gzip.level': [-1n, 9n],
  'compression.lz4.level': [1n, 17n],
  'compression.zstd.level': [-131_072n, 22n],
  'message.timestamp.before.max.ms': [0n, LONG],
  'message.timestamp.after.max.ms': [0n, LONG],
  'local.retention.ms': [-2n, LONG],
  'local.retention.bytes': [-2n, LONG],
  'remote.copy.lag.ms': [-1n, LONG],
  'remote.copy.lag.bytes': [-1n, LONG],
  'internal.segment.bytes': [-INT - 1n, INT],
} as const;

test("integer configs accept exactly Kafka's range and are returned as given", async (t) => {
  const wire = await fixture.wire(t);
  const topic = await newTopic(wire);
  const defaults = await configValues(wire, TOPIC, topic);
  for (const [name, [min, max]] of Object.entries(RANGES)) {
    for (const value of [min, max - 1n, max].map(String)) {
      t.is(await alter(wire, TOPIC, topic, [name, SET, value]), errors.NONE, `${name}=${value}`);
      t.like(await described(wire, TOPIC, topic, [name]), [{ name, value, configSource: configSources.topic }]);
    }
    for (const value of [min - 1n, max + 1n, '', '1.5'].map(String))
      t.is(await alter(wire, TOPIC, topic, [name, SET, value]), errors.INVALID_CONFIG, `${name}=${value}`);
    t.is(await alter(wire, TOPIC, topic, [name, DELETE, null]), errors.NONE);
  }
  t.deepEqual(await configValues(wire, TOPIC, topic), defaults);
});

test('configs from CreateTopics are kept until a native change or AlterConfigs replaces them', async (t) => {
  const wire = await fixture.wire(t);
  const native = await connect({ server: fixture.node.native });
  t.teardown(() => native.close());
  const name = newName();
  const values = {
    'callboard.engine': 'local',
    'cleanup.policy': 'delete,compact',
    'min.cleanable.dirty.ratio': '1.0',
    'segment.ms': '500',
    'flush.messages': '100',
    preallocate: 'true',
  };
  const configs = Object.entries(values).map(([name, value]) => ({ name, value }));
  const topics = [{ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs }];
  await wire.request(createTopics, 7, { topics, timeoutMs: 60_000, validateOnly: false });
  t.like(await configValues(wire, TOPIC, name), values);
  t.like((await native.admin().describeTopic(name)).topic.settings, {
    cleanup: 'compact,delete',
    segmentMs: 1_000,
    durability: 'fsync',
  });
  await native.admin().alterTopic(name, { settings: { segmentMs: 2_000 } });
  t.like(await configValues(wire, TOPIC, name), { ...values, 'segment.ms': '2000' });
  await wire.request(alterConfigs, 2, {
    resources: [{ resourceType: TOPIC, resourceName: name, configs: [] }],
    validateOnly: false,
  });
  t.like(await configValues(wire, TOPIC, name), { 'cleanup.policy': 'delete', preallocate: 'false' });
});

test('an empty cleanup.policy disables retention and compaction', async (t) => {
  const wire = await fixture.wire(t);
  const native = await connect({ server: fixture.node.native });
  t.teardown(() => native.close());
  const topic = await newTopic(wire);
  t.is(await alter(wire, TOPIC, topic, ['cleanup.policy', SET, ''], ['retention.ms', SET, '1']), errors.NONE);
  t.like(await configValues(wire, TOPIC, topic), { 'cleanup.policy': '', 'retention.ms': '1' });
  t.like((await native.admin().describeTopic(topic)).topic.settings, { cleanup: 'delete', retentionMs: -1 });
  const settings = { ...TOPIC_DEFAULTS, cleanup: 'none' } as const;
  t.deepEqual([mayExpire(settings), isCompacted(settings)], [false, false]);
});

test('throttled replica lists support APPEND and SUBTRACT', async (t) => {
  const wire = await fixture.wire(t);
  const topic = await newTopic(wire);
  const name = 'leader.replication.throttled.replicas';
  await alter(wire, TOPIC, topic, [name, APPEND, '0:1, 1:1']);
  await alter(wire, TOPIC, topic, [name, SUBTRACT, '0:1']);
  t.is(await alter(wire, TOPIC, topic, [name, APPEND, 'x']), errors.INVALID_CONFIG);
  t.like(await configValues(wire, TOPIC, topic), { [name]: '1:1' });
});

test('the engine is read-only, so that MirrorMaker does not pass it on to Kafka', async (t) => {
  const wire = await fixture.wire(t);
  const name = newName();
  const configs = [{ name: 'callboard.engine', value: 'local' }];
  const topics = [{ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs }];
  const created = await wire.request(createTopics, 7, { topics, timeoutMs: 60_000, validateOnly: false });
  for (const shown of [created?.topics[0]?.configs, await described(wire, TOPIC, name)])
    t.deepEqual(Array.isArray(shown) && shown.filter((one) => one.readOnly).map((one) => one.name), [
      'callboard.engine',
    ]);
});
