/** The broker serves exactly the APIs and versions that ApiVersions lists. */
import test from 'ava';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import {
  type ConsumerGroupHeartbeatResponse,
  consumerGroupHeartbeat,
} from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import type { AnyCall } from '../../../src/protocols/kafka/codec/call.ts';
import { Reader } from '../../../src/protocols/kafka/codec/reader.ts';
import type { WriteOf } from '../../../src/protocols/kafka/codec/schema.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { calls } from '../../support/kafka/calls.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';

const { wire } = inProcessNode();

/** A reader that decodes every number as 0 and every string and array as empty. */
class Nothing extends Reader {
  constructor() {
    super(new Uint8Array(0));
  }
  override int8(): number {
    return 0;
  }
  override int16(): number {
    return 0;
  }
  override int32(): number {
    return 0;
  }
  override int64(): number {
    return 0;
  }
  override float64(): number {
    return 0;
  }
  override stringLength(): number {
    return 0;
  }
  override length(): number {
    return 0;
  }
  override count(): number {
    return 0;
  }
  override view(): Uint8Array {
    return new Uint8Array(0);
  }
  override text(): string {
    return '';
  }
  override uuid(): string {
    return '0'.repeat(32);
  }
  override tagged(): void {}
}

test('every listed API version responds to an empty request', async (t) => {
  const client = await wire(t);
  const listed = (await client.request(apiVersions, 0, {}))?.apiKeys ?? [];
  t.deepEqual(
    listed.map(({ apiKey }) => apiKey),
    calls.map(({ key }) => key).sort((one, other) => one - other),
  );
  for (const { apiKey, minVersion, maxVersion } of listed) {
    const call = calls.find(({ key }) => key === apiKey);
    if (call === undefined) continue;
    t.deepEqual([minVersion, maxVersion], [...call.versions], call.name);
    for (let version = minVersion; version <= maxVersion; version++) {
      const nothing = call.request.at(version).read(new Nothing()) as object;
      // acks=0 would get no response.
      const request = call.name === 'Produce' ? { ...nothing, acks: 1 } : nothing;
      // The cast is safe because the request came from this API's own decoder.
      const answer = await client.request(
        call as typeof apiVersions,
        version,
        request as WriteOf<Record<string, never>>,
      );
      t.not(answer, null, `${call.name} ${version}`);
    }
  }
});

test('an unlisted API closes the connection', async (t) => {
  const opened = await wire(t);
  const listed = (await opened.request(apiVersions, 0, {}))?.apiKeys ?? [];
  const keys = new Set(listed.map(({ apiKey }) => apiKey));
  for (let key = 0; key <= Math.max(...keys) + 20; key++) {
    if (keys.has(key)) continue;
    const client = await wire(t);
    client.send(client.frame({ ...apiVersions, key, flexible: Number.POSITIVE_INFINITY }, 0, {}));
    t.is(await client.nextResponse(), null, `call ${key}`);
  }
});

/** Unsupported versions that close the connection, because the nearest response has no top-level error code. */
const ENDS_BELOW = [
  'AlterReplicaLogDirs 0',
  'CreateAcls 0, CreateTopics 1, DeleteAcls 0, DeleteTopics 0, DescribeConfigs 0, DescribeLogDirs 0, Fetch 3',
  'ListOffsets 0, OffsetCommit 1, OffsetFetch 0, OffsetForLeaderEpoch 1, ShareGroupDescribe 0, WriteTxnMarkers 0',
];
const ENDS_ABOVE = [
  'AlterClientQuotas 2, AlterConfigs 3, AlterReplicaLogDirs 3, AlterUserScramCredentials 1',
  'ConsumerGroupDescribe 2, CreateAcls 4, CreatePartitions 4, CreateTopics 8',
  'DeleteAcls 4, DeleteGroups 4, DeleteRecords 3, DeleteTopics 7, DescribeConfigs 5, DescribeGroups 7',
  'DescribeProducers 1, DescribeShareGroupOffsets 2, DescribeTopicPartitions 1, DescribeTransactions 1, FindCoordinator 7',
  'IncrementalAlterConfigs 2, ListOffsets 12, OffsetCommit 11, OffsetFetch 11, OffsetForLeaderEpoch 5, Produce 14',
  'ShareGroupDescribe 2, TxnOffsetCommit 7, WriteTxnMarkers 3',
];

/** A variant of `call` that sends an empty body and decodes the response in version `nearest`. */
const unread = (call: AnyCall, nearest: number): typeof apiVersions =>
  ({
    ...call,
    flexible: nearest >= call.flexible ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY,
    request: { at: () => apiVersions.request.at(0) },
    response: { at: () => call.response.at(nearest) },
  }) as unknown as typeof apiVersions;

test('an unsupported version gets an error in the nearest version, if that has a top-level error code', async (t) => {
  let client = await wire(t);
  const ended: string[] = [];
  const ask = async (call: AnyCall, version: number, nearest: number): Promise<void> => {
    const answer = await client.request(unread(call, nearest), version, {});
    if (answer !== null) t.is(answer.errorCode, errors.UNSUPPORTED_VERSION, `${call.name} ${version}`);
    else {
      ended.push(`${call.name} ${version}`);
      client = await wire(t);
    }
  };
  const others = calls.filter(({ key }) => key !== apiVersions.key);
  for (const call of others) if (call.versions[0] > 0) await ask(call, call.versions[0] - 1, call.versions[0]);
  for (const call of others) await ask(call, call.versions[1] + 1, call.versions[1]);
  t.deepEqual(ended, [...ENDS_BELOW, ...ENDS_ABOVE].join(', ').split(', '));
  t.is((await client.request(apiVersions, 0, {}))?.errorCode, errors.NONE, 'the connection stays open');
});

test('extreme version numbers get UNSUPPORTED_VERSION with a message', async (t) => {
  const client = await wire(t);
  for (const version of [-32_768, -1, 32_767]) {
    const nearest = version < 0 ? 0 : 1;
    const answer = await client.request(unread(consumerGroupHeartbeat, nearest), version, {});
    const { errorCode, errorMessage } = answer as unknown as ConsumerGroupHeartbeatResponse;
    t.is(errorCode, errors.UNSUPPORTED_VERSION);
    t.is(errorMessage, `unsupported ConsumerGroupHeartbeat version ${version}; supported: 0 to 1`);
  }
});
