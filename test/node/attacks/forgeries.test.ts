/** Kafka requests with one false count or length, and requests that impersonate a broker, producer or operator. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16, writeInt32 } from '../../../src/base/bytes.ts';
import { compress } from '../../../src/compression/compression.ts';
import { MIB } from '../../../src/model/limits.ts';
import { alterConfigs } from '../../../src/protocols/kafka/calls/alter-configs.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { endTxn } from '../../../src/protocols/kafka/calls/end-txn.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { initProducerId } from '../../../src/protocols/kafka/calls/init-producer-id.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { pushTelemetry } from '../../../src/protocols/kafka/calls/push-telemetry.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { attacks, SMALL, type Target, targetOf } from '../../support/attacks/target.ts';
import { bodiesOf, withBadLengths } from '../../support/kafka/bad-lengths.ts';
import { calls } from '../../support/kafka/calls.ts';
import { requestFrame } from '../../support/kafka/frames.ts';
import { append, batch, fetched, fetchRequest, newTopic, produceRequest } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { sized } from '../../support/long.ts';

const target = targetOf(test);

async function withWire(on: Target, run: (wire: Wire) => Promise<void>): Promise<void> {
  const wire = await Wire.connect(on.node.kafkaPort);
  await run(wire).finally(() => wire.end());
}

async function remove(by: Wire, name: string): Promise<number | undefined> {
  const answer = await by.request(deleteTopics, 6, { topics: [{ name, topicId: NO_UUID }], timeoutMs: 60_000 });
  return answer?.responses[0]?.errorCode;
}

/** Allows for compiling the decoder of every API on first use. */
const FIRST = { peakMib: 96, leftMib: 96 };

test.serial(
  'a count or length that exceeds the remaining bytes closes the connection',
  attacks(target, FIRST, async (t, on) => {
    const asked = await Wire.connect(on.node.kafkaPort);
    const listed = await asked.request(apiVersions, 0, {});
    asked.end();
    let sent = 0;
    for (const call of calls.filter(({ key }) => listed?.apiKeys.some(({ apiKey }) => apiKey === key))) {
      // An invalid ApiVersions request gets a response with the supported versions.
      if (call === apiVersions) continue;
      const lies = bodiesOf(call).flatMap(([version, body]) =>
        withBadLengths(call, version, body).map(({ at, bytes }) => ({ version, at, bytes })),
      );
      const step = Math.ceil(lies.length / sized(10, 1_000));
      for (let index = call.key % step; index < lies.length; index += step) {
        const { version, at, bytes } = lies[index] as (typeof lies)[number];
        const wire = await Wire.connect(on.node.kafkaPort);
        wire.send(Buffer.concat([headOf(call.key, version, version >= call.flexible, bytes.length), bytes]));
        t.is(await wire.nextResponse(), null, `${call.name} ${version}, byte ${at}`);
        wire.end();
        sent++;
      }
    }
    t.true(sent > sized(250, 1_000), `${sent}`);
  }),
);

function headOf(key: number, version: number, flexible: boolean, bodyBytes: number): Buffer {
  const head = Buffer.from([0, 0, 0, 0, 0, key, 0, version, 0, 0, 0, 9, 0, 1, 0x78, ...(flexible ? [0] : [])]);
  head.writeInt32BE(head.length - 4 + bodyBytes, 0);
  return head;
}

test.serial(
  'pushed telemetry is rejected without being decompressed',
  attacks(target, SMALL, async (t, on) => {
    const metrics = compress('zstd', new Uint8Array(64 * MIB));
    for (const compressionType of [0, 1, 2, 3, 4])
      await withWire(on, async (wire) => {
        const pushed = { subscriptionId: 1, terminating: false, compressionType, metrics };
        const push = async (clientInstanceId: string, more = pushed) =>
          (await wire.request(pushTelemetry, 0, { ...more, clientInstanceId }))?.errorCode;
        t.is(await push('1'.repeat(32)), errors.UNKNOWN_SUBSCRIPTION_ID);
        t.is(await push(NO_UUID), errors.INVALID_REQUEST);
        t.is(await push('1'.repeat(32), { ...pushed, metrics: Buffer.alloc(2 * MIB) }), errors.TELEMETRY_TOO_LARGE);
      });
  }),
);

test.serial(
  'a client that claims to be a replica gets no data and cannot move the high watermark',
  attacks(target, SMALL, async (t, on) =>
    withWire(on, async (wire) => {
      const name = await newTopic(wire, 1, 'replicated');
      await append(wire, name, batch({ values: ['one', 'two'] }));
      for (const replicaId of [0, 1, 2 ** 31 - 1]) {
        const asked = fetchRequest(name, [{ partition: 0, fetchOffset: 1_000_000 }]);
        const answer = await wire.request(fetch, 12, { ...asked, replicaId });
        t.is(answer?.errorCode, errors.CLUSTER_AUTHORIZATION_FAILED);
        t.deepEqual(answer?.responses, []);
        const state = await wire.request(fetch, 15, {
          ...asked,
          topics: [],
          replicaState: { replicaId, replicaEpoch: 1 },
        });
        t.is(state?.errorCode, errors.CLUSTER_AUTHORIZATION_FAILED);
        const partitions = [{ partitionIndex: 0, timestamp: -1 }];
        const end = await wire.request(listOffsets, 7, {
          replicaId,
          isolationLevel: 0,
          topics: [{ name, partitions }],
        });
        t.is(end?.topics[0]?.partitions[0]?.offset, 2, 'the offset is the high watermark');
      }
      t.is((await fetched(wire, name, [{ partition: 0, fetchOffset: 0 }])).parts[0]?.highWatermark, 2);
      t.is(await remove(wire, name), errors.NONE);
    }),
  ),
);

interface Writer {
  readonly producerId: number;
  readonly producerEpoch: number;
}
function ofTransaction({ producerId, producerEpoch }: Writer, baseSequence: number): Uint8Array {
  const bytes = batch({ producer: { producerId, producerEpoch, baseSequence } as never });
  writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
  writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
  return bytes;
}

test.serial(
  'a wrong epoch, producer id or transactional id cannot write into a transaction',
  attacks(target, SMALL, async (t, on) =>
    withWire(on, async (wire) => {
      const name = await newTopic(wire, 1, 'hijacked');
      const open = async (id: string): Promise<Writer> => {
        const asked = { transactionalId: id, transactionTimeoutMs: 60_000, producerId: -1, producerEpoch: -1 };
        const { producerId = -1, producerEpoch = -1 } = (await wire.request(initProducerId, 5, asked)) ?? {};
        return { producerId, producerEpoch };
      };
      const write = async (transactionalId: string | null, who: Writer, sequence: number) => {
        const request = { ...produceRequest(name, ofTransaction(who, sequence)), transactionalId };
        return (await wire.request(produce, 12, request))?.responses[0]?.partitionResponses[0]?.errorCode;
      };
      const before = await open('owned');
      const owner = await open('owned');
      t.is(await write('owned', owner, 0), errors.NONE);
      const { producerId, producerEpoch } = owner;
      t.not(await write('owned', before, 0), errors.NONE, 'an older epoch');
      t.not(
        await write('owned', { producerId, producerEpoch: producerEpoch + 1 }, 0),
        errors.NONE,
        'an epoch that was never issued',
      );
      t.not(
        await write('owned', { producerId: producerId + 1_000, producerEpoch: 0 }, 0),
        errors.NONE,
        'another producer id',
      );
      t.not(
        await write('another', { producerId: producerId + 1_000, producerEpoch: 0 }, 0),
        errors.NONE,
        'an unknown transactional id',
      );
      t.is(await write(null, owner, 1), errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
      for (const who of [before, { producerId, producerEpoch: producerEpoch + 1 }]) {
        const end = await wire.request(endTxn, 5, { transactionalId: 'owned', ...who, committed: true });
        t.not(end?.errorCode, errors.NONE);
      }
      t.is(
        (await wire.request(endTxn, 5, { transactionalId: 'owned', ...owner, committed: true }))?.errorCode,
        errors.NONE,
      );
      // The owner's record and the commit marker.
      t.is((await fetched(wire, name, [{ partition: 0, fetchOffset: 0 }])).parts[0]?.highWatermark, 2);
      t.is(await remove(wire, name), errors.NONE);
    }),
  ),
);

test.serial(
  'sequences wrap only at 2^31, and client-supplied base offsets are ignored',
  attacks(target, SMALL, async (t, on) =>
    withWire(on, async (wire) => {
      const name = await newTopic(wire, 1, 'numbered');
      const { producerId = -1 } =
        (await wire.request(initProducerId, 5, { transactionalId: null, transactionTimeoutMs: 0 })) ?? {};
      const code = async (baseSequence: number, values: readonly string[], producerEpoch = 0): Promise<unknown> => {
        const records = batch({ values, producer: { producerId, producerEpoch, baseSequence } as never });
        return (await append(wire, name, records))?.errorCode;
      };
      t.is(await code(2 ** 31 - 2, ['a']), errors.NONE, 'the first batch of an unknown producer');
      t.is(await code(2 ** 31 - 1, ['b', 'c']), errors.NONE, 'wraps around');
      t.is(await code(2 ** 31 - 1, ['b', 'c']), errors.NONE, 'a retry');
      t.is(await code(0, ['d']), errors.OUT_OF_ORDER_SEQUENCE_NUMBER, 'record c used sequence 0');
      t.is(await code(1, ['d']), errors.NONE);
      t.is(await code(-2, ['e']), errors.INVALID_RECORD);
      t.is(await code(2, ['e'], -1), errors.INVALID_RECORD);
      for (const [at, given] of [
        [0, 2n ** 63n - 1n],
        [0, -1n],
        [0, 2n ** 53n],
      ] as const) {
        const bytes = Buffer.from(batch({ values: ['f'] }));
        bytes.writeBigInt64BE(given, at);
        t.is((await append(wire, name, bytes))?.errorCode, errors.NONE, 'a base offset is outside of the checksum');
      }
      for (const timestamp of [2n ** 63n - 1n, -(2n ** 63n)]) {
        const bytes = Buffer.from(batch({ values: ['g'] }));
        bytes.writeBigInt64BE(timestamp, 27);
        bytes.writeUInt32BE(crc32c(bytes.subarray(21)), 17);
        t.is((await append(wire, name, bytes))?.errorCode, errors.INVALID_TIMESTAMP, `${timestamp}`);
      }
      t.is((await fetched(wire, name, [{ partition: 0, fetchOffset: 0 }])).parts[0]?.highWatermark, 7);
      t.is(await remove(wire, name), errors.NONE);
    }),
  ),
);

test.serial(
  'no topic, broker or group config accepts a path, URL or class name',
  attacks(target, SMALL, async (t, on) =>
    withWire(on, async (wire) => {
      const names = [
        'log.dirs',
        'sasl.jaas.config',
        'metric.reporters',
        'ssl.keystore.location',
        '__proto__',
        'constructor',
      ];
      const values = [
        'file:///etc/passwd',
        'ldap://127.0.0.1:1/x',
        '../../x',
        'com.sun.security.auth.module.JndiLoginModule',
      ];
      for (const [resourceType, resourceName] of [
        [2, 'honest'],
        [4, '1'],
        [4, ''],
        [32, 'some-group'],
      ] as const)
        for (const name of names)
          for (const value of values) {
            const resource = { resourceType, resourceName };
            const whole = [{ ...resource, configs: [{ name, value }] }];
            const altered = await wire.request(alterConfigs, 2, { resources: whole, validateOnly: false });
            t.not(altered?.responses[0]?.errorCode, errors.NONE, `${resourceType} ${name}`);
            const one = [{ ...resource, configs: [{ name, configOperation: 0, value }] }];
            const incremental = await wire.request(incrementalAlterConfigs, 1, { resources: one, validateOnly: false });
            t.not(incremental?.responses[0]?.errorCode, errors.NONE, `${resourceType} ${name}`);
          }
    }),
  ),
);

test.serial(
  'Object.prototype names work as group, transactional and client ids and as header keys',
  attacks(target, SMALL, async (t, on) =>
    withWire(on, async (wire) => {
      for (const name of ['__proto__', 'constructor', 'toString', 'hasOwnProperty']) {
        wire.send(requestFrame(produce, 9, produceRequest('honest', null), { client: name, correlation: 0 }));
        t.not(await wire.nextResponse(), null, `client ${name}`);
        const asked = { transactionalId: name, transactionTimeoutMs: 1_000, producerId: -1, producerEpoch: -1 };
        t.is((await wire.request(initProducerId, 5, asked))?.errorCode, errors.NONE, name);
        const partitions = [{ partitionIndex: 0, committedOffset: 7, committedMetadata: name }];
        const commit = { generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null };
        const topics = [{ name: 'honest', topicId: NO_UUID, partitions }];
        const committed = await wire.request(offsetCommit, 8, { groupId: name, ...commit, topics });
        t.is(committed?.topics[0]?.partitions[0]?.errorCode, errors.NONE, name);
        const groups = [{ groupId: name, memberId: null, memberEpoch: -1, topics: null }];
        const told = await wire.request(offsetFetch, 8, { groups, requireStable: false });
        t.like(told?.groups[0]?.topics[0]?.partitions[0], { committedOffset: 7, metadata: name });
        t.is((await wire.request(deleteGroups, 2, { groupsNames: [name] }))?.results[0]?.errorCode, errors.NONE, name);
        const builder = new BatchBuilder();
        builder.add(1, name, name, [{ key: name, value: new Uint8Array(1) }]);
        const topic = await newTopic(wire, 1, `with-headers-${name.length}`);
        t.is((await append(wire, topic, builder.finish(crc32c)))?.errorCode, errors.NONE, name);
        t.is(await remove(wire, topic), errors.NONE);
      }
    }),
  ),
);
