/** Telling a log from one that has reused its offsets. */
import test from 'ava';
import { ReceivedMessage } from '../../../src/client/received-message.ts';
import type { SinkPartition } from '../../../src/connectors/kind.ts';
import { compareLog, fingerprintOf, markerOf } from '../../../src/connectors/log-mark.ts';

const messageOf = (offset: number, text: string, fields: object = {}) =>
  new ReceivedMessage({
    ...{ topic: 'a', partition: 0, offset, timestamp: 1, key: null, value: Buffer.from(text), headers: [] },
    ...fields,
  });

/** Each letter is a message, and `-` an offset without one. */
function partitionOf(log: string, offset: number, isCompacted: boolean): SinkPartition {
  const messages = [...log].flatMap((text, at) => (text === '-' ? [] : messageOf(at, text)));
  const firstMessage = async (from: number, until: number) =>
    messages.find((message) => message.offset >= from && message.offset < until);
  return { offset, isCompacted, firstMessage } as SinkPartition;
}

// The target has `abc-`, and its last write began at offset 1.
const markOf = (marksAll: boolean) => markerOf([messageOf(1, 'b'), messageOf(2, 'c')], marksAll)(4) ?? null;

for (const [title, log, offset, isCompacted, expected] of [
  ['a log that has grown is the same', 'abc-d', 1, false, 'same'],
  ['a log is the same after its group was moved back', 'abc-', 0, false, 'same'],
  ['a log is the same if retention has left nothing to skip', '----d', 1, false, 'same'],
  ['a log is the same if compaction has removed the end of the last write', 'ab--d', 1, true, 'same'],
  ['another message at the mark is noticed', 'abx-d', 1, true, 'different'],
  ['a message in place of a transaction marker is noticed', 'abcxd', 3, false, 'different'],
  ['a transaction marker in place of the message is noticed', 'ax--d', 1, false, 'different'],
  ['a compacted log that is several writes behind is not trusted', 'xy--d', 0, true, 'unknown'],
  ['a restored log is not trusted if compaction has removed the message at the mark', 'ax--d', 1, true, 'unknown'],
] as const)
  test(title, async (t) =>
    t.is(await compareLog(partitionOf(log, offset, isCompacted), 4, markOf(isCompacted)), expected),
  );

test('without a fingerprint of the last message that is left, no message is skipped', async (t) => {
  t.is(await compareLog(partitionOf('ab', 0, false), 2, null), 'different');
  t.is(await compareLog(partitionOf('ab--d', 1, true), 4, markOf(false)), 'unknown');
});

test('every part of a message changes its fingerprint', (t) => {
  const changes = [
    ...[{}, { timestamp: 2 }, { value: null }, { key: Buffer.of() }, { value: Buffer.of(1) }],
    ...[null, Buffer.of()].map((value) => ({ headers: [{ key: 'h', value }] })),
  ];
  t.is(new Set(changes.map((fields) => fingerprintOf(messageOf(0, '', fields)))).size, changes.length);
});
