import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { Selections } from '../../../actors/queue-coordinator/selections.ts';
import { writeInt64 } from '../../../src/base/bytes.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { decodeSpan, type LogRead, spanOfEncoded } from '../../../src/core/delivery/record-decoding.ts';
import { decodeSelection, SelectionBuilder } from '../../../src/core/delivery/selection.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { FIRST_QUEUE_PARTITION } from '../../../src/model/queues/queue.ts';
import { headerOf } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { stampTime } from '../../../src/records/batch-policy.ts';
import { seedOf } from '../../support/seeds.ts';

const FIRST = 2 ** 40;
const bytes = fc.option(fc.uint8Array({ maxLength: 300 }));
const number = fc.maxSafeNat();
const content = fc.record({
  timestamp: fc.oneof(number, fc.constant(-1)),
  key: bytes,
  value: bytes,
  headers: fc.array(fc.record({ key: fc.string({ unit: 'grapheme' }), value: bytes }, { noNullPrototype: true })),
  producer: fc.oneof(number, fc.constant(-1)),
  topicSequence: fc.option(
    fc.record({ epoch: number, since: number, serial: number, ends: fc.array(number) }, { noNullPrototype: true }),
  ),
});

function messageAt(offset: number, fields: object): StoredMessage {
  const place = { topic: 7, partition: 0, log: 70, offset, logOffset: offset, batch: new Uint8Array(0) };
  return {
    timestamp: 1,
    key: null,
    value: null,
    headers: [],
    producer: -1,
    topicSequence: null,
    ...place,
    ...fields,
  } as never;
}

const decoded = (builder: SelectionBuilder, next: number) =>
  decodeSelection({ log: id(70), epoch: 0, ...builder.upTo(next) }, id(7), id(0));

test('the records of a selection arrive unchanged', (t) => {
  const runs = fc.array(fc.tuple(content, fc.array(fc.integer({ min: 1, max: 1_000 }), { maxLength: 3 })));
  const property = fc.property(runs, (given) => {
    const builder = new SelectionBuilder(FIRST);
    let offset = FIRST - 1;
    const messages = given.flatMap(([fields, steps]) => {
      const batch = new Uint8Array(0);
      return steps.map((step) => {
        offset += step;
        return messageAt(offset, { ...fields, batch });
      });
    });
    for (const message of messages) builder.add(message, true);
    t.like(decoded(builder, offset + 5), { first: FIRST, next: offset + 5, lost: false });
    t.deepEqual(decoded(builder, offset + 5).messages, messages);
  });
  fc.assert(property, { seed: seedOf(1) });
});

for (const [reason, fields, hasRoom] of [
  ['is large', { value: new Uint8Array(40_000) }, true],
  ['finds no room', {}, false],
] as const)
  test(`a selection ends before a record that ${reason}`, (t) => {
    const builder = new SelectionBuilder(0);
    builder.add(messageAt(1, {}), true);
    builder.add(messageAt(3, fields), hasRoom);
    builder.add(messageAt(5, {}), true);
    const { next, messages } = decoded(builder, 9);
    t.deepEqual([next, messages.map(({ offset }) => offset)], [3, [1]]);
  });

test("a coordinator's selection is hidden from the shard's other readers, which would take its gaps for real", (t) => {
  const cache = new RecordCache(new HeapBudget(2 ** 20));
  const builder = new SelectionBuilder(FIRST);
  builder.add(messageAt(FIRST + 1, {}), true);
  cache.selectedFor(0).add(decoded(builder, FIRST + 2), true);
  t.like(cache.selectedFor(0).get(id(70), FIRST), { next: FIRST + 1 });
  for (const other of [cache, cache.uncommitted, cache.selectedFor(1)]) t.is(other.get(id(70), FIRST), undefined);
});

test('a coordinator on the same shard gets runs of offsets instead of copies', (t) => {
  const builder = new SelectionBuilder(10, true);
  for (const offset of [11, 12, 12, 15]) builder.add(messageAt(offset, {}), true);
  builder.add(messageAt(17, {}), false);
  t.like(builder.upTo(20), { first: 10, next: 17, runs: [11, 13, 15, 16], bytes: { length: 0 } });
});

/** The selections of a coordinator that follows log 70 for one extension. */
function selectionsIn(epoch: number) {
  const engine = {
    log: FIRST_QUEUE_PARTITION,
    client: { topics: { ownerOf: () => ({ topic: { id: 7 }, index: 0 }) } },
    state: { epochs: new Map([[70, epoch]]), followers: new Map([[7, new Set(['mqtt'])]]) },
    reader: { mayRead: () => true, noteWidth() {} },
    init: { recordCache: new RecordCache(new HeapBudget(1e6)) },
    extensions: new Map([['mqtt', { selector: { select: () => 'end' } }]]),
  };
  const selections = new Selections(engine as never);
  return {
    accept: (epoch: number, first: number, next: number, runs: number[]) =>
      selections.accept({ log: id(70), epoch, first, next, runs, bytes: new Uint8Array(0) }),
    find: (offset: number) => selections.find(id(70), offset, { wake() {} }),
  };
}

test('routing passes several selections in turn, and skips nothing that none of them covers', (t) => {
  const { accept, find } = selectionsIn(0);
  accept(0, 0, 4, [1, 3]);
  accept(0, 4, 5, []);
  accept(0, 6, 8, [6, 7]);
  const skip = (next: number) => ({ next, lost: false });
  t.deepEqual([0, 1, 3, 4, 5, 6, 7, 8].map(find), [skip(1), 3, skip(4), skip(5), 'end', 7, skip(8), 'end']);
});

test('a late notice from a deposed leader skips nothing, because its successor may have reused the offsets', (t) => {
  const { accept, find } = selectionsIn(2);
  accept(1, 0, 4, []);
  t.is(find(0), 'end');
});

test('the records that a batcher has offered equal those that decoding gives', (t) => {
  const record = fc.record({ message: content, timestamp: fc.nat() });
  fc.assert(
    fc.property(fc.array(record, { minLength: 1 }), (records) => {
      const builder = new BatchBuilder();
      for (const { timestamp, message } of records) builder.add(timestamp, message.key, message.value, message.headers);
      const bytes = builder.finish(crc32c);
      const encoded = { header: headerOf(bytes), records, topicSequence: null };
      writeInt64(bytes, 0, FIRST);
      const read = { log: id(70), topic: id(7), partition: id(0), first: FIRST, bytes, aborted: [] } as LogRead;
      const { memoryBytes, ...expected } = decodeSpan(read);
      const span = spanOfEncoded(read, encoded, true);
      t.deepEqual({ ...span, memoryBytes }, { ...expected, memoryBytes });
      t.true((span?.memoryBytes ?? 0) >= memoryBytes);
      t.is(spanOfEncoded({ ...read, first: FIRST + 1 }, encoded), undefined);
      stampTime(bytes, id(5), crc32c);
      t.is(spanOfEncoded(read, encoded), undefined);
    }),
    { seed: seedOf(1), numRuns: 50 },
  );
});
