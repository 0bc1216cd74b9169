/** Raw config requests: list operations, bounds, duplicates and parsing. Also endpoint types and telemetry. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { alterConfigs } from '../../../src/protocols/kafka/calls/alter-configs.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { describeCluster } from '../../../src/protocols/kafka/calls/describe-cluster.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { getTelemetrySubscriptions } from '../../../src/protocols/kafka/calls/get-telemetry-subscriptions.ts';
import { listConfigResources } from '../../../src/protocols/kafka/calls/list-config-resources.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { alter, altered, configValues, described, operations, resources } from '../../support/kafka/config-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, batch, newName, newTopic } from '../../support/kafka/requests.ts';

const own = inProcessNode();
const { wire } = own;
const { GROUP, NODE, TOPIC } = resources;
const { SET, DELETE, APPEND, SUBTRACT } = operations;
/** Kafka's CLIENT_METRICS resource type. */
const METRICS = 16;

test('APPEND and SUBTRACT work on cleanup.policy and fail on scalar configs', async (t) => {
  const client = await wire(t);
  const topic = 'listed';
  const local = [{ name: 'callboard.engine', value: 'local' }];
  const wanted = { name: topic, numPartitions: 1, replicationFactor: -1, assignments: [], configs: local };
  const made = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 1_000, validateOnly: false });
  t.is(made?.topics[0]?.errorCode, errors.NONE);
  const policy = () => configValues(client, TOPIC, topic, ['cleanup.policy']);
  t.is(await alter(client, TOPIC, topic, ['cleanup.policy', APPEND, 'compact']), errors.NONE);
  t.deepEqual(await policy(), { 'cleanup.policy': 'delete,compact' });
  t.is(await alter(client, TOPIC, topic, ['cleanup.policy', APPEND, 'delete']), errors.NONE, 'already in the list');
  t.deepEqual(await policy(), { 'cleanup.policy': 'delete,compact' });
  const replicas = 'leader.replication.throttled.replicas';
  for (const [operation, value, result] of [
    [APPEND, '2:1,0:1', '2:1,0:1'],
    [APPEND, '1:1,2:1', '2:1,0:1,1:1'],
    [SUBTRACT, '0:1', '2:1,1:1'],
  ] as const) {
    t.is(await alter(client, TOPIC, topic, [replicas, operation, value]), errors.NONE);
    t.deepEqual(await configValues(client, TOPIC, topic, [replicas]), { [replicas]: result });
  }
  t.is(await alter(client, TOPIC, topic, ['cleanup.policy', SUBTRACT, 'delete']), errors.NONE);
  t.deepEqual(await policy(), { 'cleanup.policy': 'compact' });
  t.is(
    await alter(client, TOPIC, topic, ['cleanup.policy', SUBTRACT, 'compact']),
    errors.NONE,
    'the list becomes empty',
  );
  t.is(await alter(client, TOPIC, topic, ['cleanup.policy', APPEND, 'other']), errors.INVALID_CONFIG);
  t.is(await alter(client, TOPIC, topic, ['retention.ms', APPEND, '5']), errors.INVALID_CONFIG);
  t.is(await alter(client, TOPIC, 'nowhere', ['cleanup.policy', APPEND, 'compact']), errors.UNKNOWN_TOPIC_OR_PARTITION);
  t.is(await alter(client, TOPIC, '', ['cleanup.policy', APPEND, 'compact']), errors.INVALID_REQUEST);
  t.is(await alter(client, TOPIC, topic, ['cleanup.policy', DELETE, null]), errors.NONE);
  t.deepEqual(await policy(), { 'cleanup.policy': 'delete' });
});

/** Kafka config name, native setting name, and two sample values as [Kafka form, native form]. */
const ALIKE = [
  ['retention.ms', 'retentionMs', ['86400001', 86_400_001], ['-1', -1]],
  ['retention.bytes', 'retentionBytes', ['1000000002', 1_000_000_002], ['-1', -1]],
  ['segment.bytes', 'segmentBytes', ['1048579', 1_048_579], ['2000000', 2_000_000]],
  ['segment.ms', 'segmentMs', ['86400004', 86_400_004], ['60000', 60_000]],
  ['max.message.bytes', 'batchBytesMax', ['100005', 100_005], ['200000', 200_000]],
  ['flush.ms', 'flushIntervalMs', ['1006', 1_006], ['20', 20]],
  ['flush.messages', 'durability', ['9223372036854775807', 'interval'], ['1', 'fsync']],
  ['cleanup.policy', 'cleanup', ['compact,delete', 'compact,delete'], ['compact', 'compact']],
  ['delete.retention.ms', 'tombstoneRetentionMs', ['86400007', 86_400_007], ['0', 0]],
  ['min.compaction.lag.ms', 'compactionLagMsMin', ['1008', 1_008], ['9', 9]],
  ['max.compaction.lag.ms', 'compactionLagMsMax', ['86400009', 86_400_009], ['9223372036854775807', -1]],
  ['min.cleanable.dirty.ratio', 'dirtyRatioMin', ['0.25', 0.25], ['1', 1]],
  ['compression.type', 'compression', ['uncompressed', 'none'], ['zstd', 'zstd']],
  ['message.timestamp.type', 'timestamps', ['LogAppendTime', 'append'], ['CreateTime', 'create']],
  ['message.timestamp.before.max.ms', 'timestampBeforeMsMax', ['1010', 1_010], ['9223372036854775807', -1]],
  ['message.timestamp.after.max.ms', 'timestampAfterMsMax', ['1011', 1_011], ['0', 0]],
] as const;

test('Kafka configs and native settings reflect changes to each other', async (t) => {
  const client = await wire(t);
  const native = await connect({ server: own.node.native });
  t.teardown(() => native.close());
  const admin = native.admin();
  const topic = newName();
  await admin.createTopic(topic, { settings: { engine: 'local' } });
  const changes = ALIKE.map(([name, , [value]]) => [name, SET, value] as const);
  t.is(await alter(client, TOPIC, topic, ...changes), errors.NONE);
  const { settings } = (await admin.describeTopic(topic)).topic;
  t.like(settings, { engine: 'local', ...Object.fromEntries(ALIKE.map(([, name, [, value]]) => [name, value])) });
  await admin.alterTopic(topic, {
    settings: Object.fromEntries(ALIKE.map(([, name, , [, value]]) => [name, value])),
  });
  t.like(
    await configValues(client, TOPIC, topic),
    Object.fromEntries(ALIKE.map(([name, , , [value]]) => [name, value])),
  );
});

test('AlterConfigs resets omitted configs, except the storage engine', async (t) => {
  const client = await wire(t);
  const topic = newName();
  const configs = Object.entries({ 'callboard.engine': 'local', 'retention.ms': '60000', 'segment.ms': '70000' });
  const wanted = { name: topic, configs: configs.map(([name, value]) => ({ name, value })), assignments: [] };
  const made = { ...wanted, numPartitions: 1, replicationFactor: -1 };
  await client.request(createTopics, 7, { topics: [made], timeoutMs: 60_000, validateOnly: false });
  const named = { resourceType: TOPIC, resourceName: topic, configs: [{ name: 'segment.ms', value: '80000' }] };
  const altered = await client.request(alterConfigs, 2, { resources: [named], validateOnly: false });
  t.is(altered?.responses[0]?.errorCode, errors.NONE);
  t.like(await configValues(client, TOPIC, topic), {
    ...{ 'callboard.engine': 'local', 'segment.ms': '80000' },
    'retention.ms': '604800000',
  });
});

test('a change to max.message.bytes takes effect at once', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const large = batch({ values: ['x'.repeat(3_000)] });
  t.is((await append(client, topic, large))?.errorCode, errors.NONE);
  t.is(await alter(client, TOPIC, topic, ['max.message.bytes', SET, '2000']), errors.NONE);
  t.is((await append(client, topic, large))?.errorCode, errors.MESSAGE_TOO_LARGE);
  t.is((await append(client, topic, batch()))?.errorCode, errors.NONE);
  t.is(await alter(client, TOPIC, topic, ['max.message.bytes', DELETE, null]), errors.NONE);
  t.is((await append(client, topic, large))?.errorCode, errors.NONE);
});

test("the default batch size limit equals Kafka's", async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  for (const [bytes, code] of [
    [1_048_588, errors.NONE],
    [1_048_589, errors.MESSAGE_TOO_LARGE],
  ] as const) {
    const around = batch({ values: ['x'.repeat(1_000_000)] }).length - 1_000_000;
    const longest = batch({ values: ['x'.repeat(bytes - around)] });
    t.is(longest.length, bytes);
    t.is((await append(client, topic, longest))?.errorCode, code);
  }
});

test('DescribeConfigs includes documentation on request', async (t) => {
  const client = await wire(t);
  const named = [
    [TOPIC, await newTopic(client)],
    [GROUP, 'anybody'],
    [NODE, '1'],
  ] as const;
  const asked = named.map(([resourceType, resourceName]) => ({ resourceType, resourceName, configurationKeys: null }));
  for (const includeDocumentation of [true, false]) {
    const request = { resources: asked, includeSynonyms: false, includeDocumentation };
    for (const { configs, errorCode } of (await client.request(describeConfigs, 4, request))?.results ?? []) {
      t.deepEqual([errorCode, configs.length > 0], [errors.NONE, true]);
      for (const { name, documentation, synonyms } of configs)
        t.deepEqual([(documentation ?? '') !== '', synonyms], [includeDocumentation, []], name);
    }
  }
});

test('config values are checked against their bounds', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  for (const [name, within, beyond] of [
    ['max.message.bytes', ['1024', '8388608'], ['-1', '2147483648']],
    ['segment.bytes', ['1048576', '1073741824'], ['1048575', '2147483648']],
    ['flush.ms', ['10', '3600000'], ['-1']],
    ['segment.ms', ['1000'], ['0']],
    ['max.compaction.lag.ms', ['1000'], ['0']],
    ['flush.messages', ['1'], ['0']],
  ] as const) {
    for (const value of within) t.is(await alter(client, TOPIC, topic, [name, SET, value]), errors.NONE, value);
    for (const value of beyond)
      t.is(await alter(client, TOPIC, topic, [name, SET, value]), errors.INVALID_CONFIG, value);
  }
});

test("DescribeConfigs reports Kafka's config types", async (t) => {
  const client = await wire(t);
  const configs = await described(client, TOPIC, await newTopic(client));
  const types = new Map(typeof configs === 'object' ? configs.map(({ name, configType }) => [name, configType]) : []);
  const [boolean, string, int, long, double, list] = [1, 2, 3, 5, 6, 7];
  for (const [name, type] of [
    ['preallocate', boolean],
    ['compression.type', string],
    ['segment.bytes', int],
    ['retention.ms', long],
    ['min.cleanable.dirty.ratio', double],
    ['cleanup.policy', list],
  ] as const)
    t.is(types.get(name), type, name);
});

test('inter.broker.protocol.version is high enough for tools that detect features by it', async (t) => {
  const client = await wire(t);
  const name = 'inter.broker.protocol.version';
  const { [name]: version } = Object(await configValues(client, NODE, '1', [name]));
  t.true(Number.parseFloat(version) >= 2.6, '2.6 has quotas, config documentation and incremental changes');
});

test('broker configs include the node id and the topic and offset defaults', async (t) => {
  t.like(await configValues(await wire(t), NODE, '1'), {
    ...{ 'node.id': '1', 'broker.id': '1', 'num.partitions': '2', 'offsets.retention.minutes': '10080' },
    ...{ 'default.replication.factor': '1', 'min.insync.replicas': '1' },
  });
});

test('values are parsed as in Kafka: case-insensitive booleans and Java number syntax', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const ratio = 'min.cleanable.dirty.ratio';
  for (const [text, value] of [
    ['.5', '0.5'],
    ['1.0E-4', '0.0001'],
    [' 0.25 ', '0.25'],
    ['1.', '1'],
  ] as const) {
    t.is(await alter(client, TOPIC, topic, [ratio, SET, text]), errors.NONE, text);
    t.deepEqual(await configValues(client, TOPIC, topic, [ratio]), { [ratio]: value });
  }
  for (const text of ['1.1', '-1.0E-4', 'E1', '.', '', '0x1'])
    t.is(await alter(client, TOPIC, topic, [ratio, SET, text]), errors.INVALID_CONFIG, text);
  for (const name of ['unclean.leader.election.enable', 'preallocate']) {
    t.is(await alter(client, TOPIC, topic, [name, SET, 'False']), errors.NONE);
    t.is(await alter(client, TOPIC, topic, [name, SET, 'True']), errors.NONE);
  }
});

test('a duplicate config, a null value or an unknown operation is rejected', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const twice = [
    ['retention.ms', SET, '60000'],
    ['retention.ms', SET, '70000'],
  ] as const;
  t.is(await alter(client, TOPIC, topic, ...twice), errors.INVALID_REQUEST);
  t.is(await alter(client, TOPIC, topic, ['retention.ms', SET, null]), errors.INVALID_REQUEST);
  t.is(await alter(client, TOPIC, topic, ['retention.ms', 9, '1']), errors.INVALID_REQUEST);
  t.deepEqual(await configValues(client, TOPIC, topic, ['retention.ms']), { 'retention.ms': '604800000' });
});

test('tiered storage needs a remote store, and min.insync.replicas must be positive', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const name = 'remote.storage.enable';
  t.is(await alter(client, TOPIC, topic, [name, SET, 'false']), errors.NONE, name);
  t.is(await alter(client, TOPIC, topic, [name, SET, 'true']), errors.INVALID_CONFIG, name);
  t.deepEqual(await configValues(client, TOPIC, topic, [name]), { [name]: 'false' });
  const replicas = 'min.insync.replicas';
  t.is(await alter(client, TOPIC, topic, [replicas, SET, '1']), errors.NONE);
  t.is(await alter(client, TOPIC, topic, [replicas, SET, '0']), errors.INVALID_CONFIG);
  t.deepEqual(await configValues(client, TOPIC, topic, [replicas]), { [replicas]: '1' });
});

test('ListConfigResources filters by resource type', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const list = async (version: number, ...resourceTypes: number[]) => {
    const answer = await client.request(listConfigResources, version, { resourceTypes });
    t.is(answer?.errorCode, errors.NONE);
    return answer?.configResources.map((one) => `${one.resourceType} ${one.resourceName}`) ?? [];
  };
  t.deepEqual(await list(1, NODE), [`${NODE} 1`]);
  const topics = await list(1, TOPIC);
  t.true(topics.includes(`${TOPIC} ${topic}`) && topics.every((one) => one.startsWith(`${TOPIC} `)));
  const all = await list(1);
  for (const one of [`${NODE} 1`, `${TOPIC} ${topic}`]) t.true(all.includes(one), one);
  t.deepEqual([await list(1, METRICS), await list(0)], [[], []]);
});

test('replication throttles are described while they are set, and a broker overrides the default', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const [send, receive] = ['leader.replication.throttled.rate', 'follower.replication.throttled.rate'] as const;
  const logDirs = 'replica.alter.log.dirs.io.max.bytes.per.second';
  const rates = (broker: string) => configValues(client, NODE, broker, [send, receive]);
  t.is(await alter(client, TOPIC, topic, ['follower.replication.throttled.replicas', SET, '0:1']), errors.NONE);
  t.is(await alter(client, NODE, '', [send, SET, '9223372036854775807'], [receive, SET, '700']), errors.NONE);
  t.is(await alter(client, NODE, '1', [send, SET, ' 5 ']), errors.NONE);
  t.like(await altered(client, NODE, '1', [[send, SET, '6']], true), { errorCode: errors.NONE });
  for (const wrong of ['-1', 'fast', '1.5', '9007199254740993'])
    t.is(await alter(client, NODE, '1', [send, SET, wrong]), errors.INVALID_REQUEST);
  t.is(await alter(client, NODE, '1', [logDirs, SET, '7']), errors.NONE);
  t.like(await configValues(client, NODE, '1'), { [logDirs]: '7' });
  t.deepEqual(await rates('1'), { [send]: '5', [receive]: '700' });
  t.deepEqual(await rates(''), { [send]: '9223372036854775807', [receive]: '700' });
  for (const broker of ['', '1'])
    t.is(
      await alter(client, NODE, broker, [send, DELETE, null], [receive, DELETE, null], [logDirs, DELETE, null]),
      errors.NONE,
    );
  t.deepEqual(await rates('1'), {});
});

test('deleting an unsupported config does not fail the rest of the request', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const retention = ['retention.ms', SET, '86400000'] as const;
  t.is(await alter(client, TOPIC, topic, retention, ['no.such.config', DELETE, null]), errors.NONE);
  t.deepEqual(await configValues(client, TOPIC, topic, ['retention.ms']), { 'retention.ms': '86400000' });
  t.is(await alter(client, TOPIC, topic, ['no.such.config', SET, '4096']), errors.INVALID_CONFIG);
});

test('DescribeCluster rejects controller and unknown endpoint types', async (t) => {
  const client = await wire(t);
  const code = async (version: number, endpointType: number): Promise<number | undefined> => {
    const asked = { includeClusterAuthorizedOperations: false, endpointType, includeFencedBrokers: false };
    return (await client.request(describeCluster, version, asked))?.errorCode;
  };
  t.is(await code(1, 1), errors.NONE);
  t.is(await code(1, 2), errors.MISMATCHED_ENDPOINT_TYPE);
  t.is(await code(2, 7), errors.UNSUPPORTED_ENDPOINT_TYPE);
});

test('GetTelemetrySubscriptions assigns a unique instance id and requests no metrics', async (t) => {
  const client = await wire(t);
  const subscriptions = (clientInstanceId: string) =>
    client.request(getTelemetrySubscriptions, 0, { clientInstanceId });
  const [first, second] = [await subscriptions(NO_UUID), await subscriptions(NO_UUID)];
  t.like(first, { errorCode: errors.NONE, requestedMetrics: [] });
  t.regex(first?.clientInstanceId ?? '', /^[0-9a-f]{32}$/);
  t.false([NO_UUID, second?.clientInstanceId].includes(first?.clientInstanceId));
  t.deepEqual(await subscriptions(first?.clientInstanceId ?? ''), first);
});
