/** Per-record checks for keys and timestamp bounds. */
import test from 'ava';
import { writeInt64 } from '../../../src/base/bytes.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { RECORD_FAULTS_MAX } from '../../../src/model/limits.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../../src/records/batch.ts';
import { batchPolicyOf, checkBatchPolicy } from '../../../src/records/batch-policy.ts';
import { batchOf } from '../../support/batches.ts';

const NOW = 1_000_000;
const compacted: TopicSettings = { ...TOPIC_DEFAULTS, cleanup: 'compact', timestampBeforeMsMax: 1_000 };

interface Short {
  readonly key: string | null;
  readonly timestamp: number;
}
function validate(records: readonly Short[], settings = compacted, batches = 1): Fault | null {
  const batch = batchOf(records.map((one) => ({ ...one, value: 'v', headers: [] })));
  const policy = batchPolicyOf(settings, NOW, batches);
  return policy === null ? null : checkBatchPolicy(batch, batch.subarray(BATCH_HEADER_BYTES), policy);
}

test('each invalid record is reported, and a timestamp error decides the code', (t) => {
  const wrong = validate([
    { key: 'k', timestamp: NOW },
    { key: null, timestamp: NOW },
    { key: 'k', timestamp: NOW - 1_001 },
    { key: null, timestamp: 1 },
  ]);
  t.like(wrong, {
    code: 'INVALID_TIMESTAMP',
    message: 'record 1 has no key, and the topic is compacted; 2 more are invalid',
  });
  t.deepEqual(wrong?.records, {
    count: 3,
    named: [
      { at: 1, why: 'no key' },
      { at: 2, why: 'time', timestamp: NOW - 1_001, least: NOW - 1_000, most: Number.POSITIVE_INFINITY },
      { at: 3, why: 'no key' },
    ],
  });
});

test('all invalid records are counted, but details are limited per request', (t) => {
  const many = Array.from({ length: RECORD_FAULTS_MAX + 5 }, () => ({ key: null, timestamp: NOW }));
  for (const [batches, named] of [
    [1, RECORD_FAULTS_MAX],
    [10, RECORD_FAULTS_MAX / 10],
    [100_000, 1],
  ] as const) {
    const wrong = validate(many, compacted, batches);
    t.is(wrong?.code, 'INVALID_RECORD');
    t.is(wrong?.records?.count, many.length);
    t.is(wrong?.records?.named.length, named);
  }
});

test('timestamp bounds do not apply to records without a timestamp', (t) => {
  const batch = batchOf([{ key: 'k', timestamp: 5, value: 'v', headers: [] }]);
  const policy = batchPolicyOf(compacted, NOW, 1);
  const code = (baseTimestamp: number): string | undefined => {
    writeInt64(batch, 27, baseTimestamp);
    if (policy === null) throw new Error('expected a policy');
    return checkBatchPolicy(batch, batch.subarray(BATCH_HEADER_BYTES), policy)?.code;
  };
  t.is(code(-1), undefined);
  t.is(code(0), 'INVALID_TIMESTAMP');
});
