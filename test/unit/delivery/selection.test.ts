import test from 'ava';
import fc from 'fast-check';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { decodeSelection, SelectionBuilder } from '../../../src/core/delivery/selection.ts';
import { HeapBudget } from '../../../src/model/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';

const FIRST = 2 ** 40;
const bytes = fc.option(fc.uint8Array({ maxLength: 300 }));
const number = fc.maxSafeNat();
const content = fc.record({
  timestamp: fc.oneof(number, fc.constant(-1)),
  key: bytes,
  value: bytes,
  headers: fc.array(fc.record({ key: fc.string({ unit: 'grapheme' }), value: bytes }, { noNullPrototype: true })),
  producer: fc.oneof(number, fc.constant(-1)),
  ticket: fc.option(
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
    ticket: null,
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
  fc.assert(property, { seed: 1 });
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
