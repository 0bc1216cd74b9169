/** Seeded checks of the delivery window against a plain model, and of the decoding of reads. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { IndexedBacklog } from '../../../src/core/delivery/backlog.ts';
import { Block } from '../../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { decodeSpan, type LogRead } from '../../../src/core/delivery/record-decoding.ts';
import { DeliveryWindow, type Slot, type WindowChange } from '../../../src/core/delivery/window.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { readNextOffset, stampBatch, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { markerBatch } from '../../../src/records/control.ts';
import { userHeaderName, userPropertyName } from '../../../src/records/properties.ts';
import { lookupsIn } from '../../support/lookups.ts';
import { seedOf, seedsUpTo } from '../../support/seeds.ts';

test('a window is rebuilt from its checkpoints, wherever a snapshot falls between them', (t) => {
  for (const seed of seedsUpTo(20)) {
    const random = new SeededRandom(seed);
    const backlog = new IndexedBacklog();
    const window = new DeliveryWindow(backlog, false, true);
    const model: { entry: IndexEntry; until: number }[] = [];
    let log: WindowChange[] = [];
    for (let step = 0; step < 3_000; step++) {
      const at = random.below(50);
      const chosen = model[at];
      if (chosen === undefined || random.chance(0.6)) {
        const entry: IndexEntry = {
          position: backlog.lane(255 * random.below(2)).end,
          log: id(random.below(100)),
          logOffset: random.uint32() * 2 ** 20,
          size: random.below(1e8),
          expiresAt: random.below(2) * Number.MAX_SAFE_INTEGER,
          tag: random.uint32() * 2 ** 16,
          transient: false,
        };
        window.add(entry);
        model.push({ entry, until: 0 });
      } else if (random.chance(0.5)) {
        chosen.until = step;
        window.transition(window.reach(chosen.entry.position) as Slot, 'leased', step);
      } else {
        window.finish(window.reach(chosen.entry.position) as Slot);
        model.splice(at, 1);
      }
      if (random.chance(0.01)) log.push(...window.takeChanges());
      if (random.chance(0.001)) log = [...window.snapshot()] as WindowChange[];
    }
    const rebuilt = new DeliveryWindow(new IndexedBacklog(), false, true);
    for (const change of [...log, ...window.takeChanges()]) rebuilt.apply(change);
    for (const one of [window, rebuilt]) one.checkInvariants();
    const actual = [...rebuilt.from(0)].map((entry) => ({ entry, until: rebuilt.get(entry.position)?.until ?? 0 }));
    model.sort((a, b) => a.entry.position - b.entry.position);
    t.true(JSON.stringify(actual) === JSON.stringify(model), `seed ${seed}`);
  }
});

test('a large window finds its first slot, a page and an offset as a walk would, with few probes', (t) => {
  const random = new SeededRandom(seedOf(1));
  const window = new DeliveryWindow(new IndexedBacklog(), false, false);
  const entryAt = (position: number): IndexEntry => {
    const place = { log: id<PartitionId>(position % 2), logOffset: position >> 1 };
    return { position, ...place, size: 1, expiresAt: 0, tag: 0, transient: false };
  };
  const positions = (slots: Iterable<Slot>) => [...slots].map(({ entry }) => entry.position).sort((a, b) => a - b);
  for (let position = 0; position < 2_000; position++) window.open(entryAt(position));
  t.deepEqual(positions(window.slotsAt([700])), [1_400, 1_401]);
  t.true(lookupsIn(() => [window.firstPosition, window.slotsAt([800]), window.from(900).next()]) < 10);
  for (let step = 0; step < 3_000; step++) {
    const all = positions(window.slots);
    // The window shrinks below the size at which it has an index, and grows again.
    if (step < 1_950)
      window.finish(window.get(all[random.below(random.chance(0.5) ? 1 : all.length)] as number) as Slot);
    else window.open(entryAt(random.below(4_000)));
    if (step % 20 !== 0) continue;
    const [now, from] = [positions(window.slots), random.below(2_000)];
    const isAtOffset = (position: number): boolean => position >> 1 === from >> 1;
    t.is(window.firstPosition, now[0] as number);
    t.deepEqual(positions(window.slotsAt([from >> 1])).filter(isAtOffset), now.filter(isAtOffset));
    const page = [...window.from(from, ({ entry }) => entry.position % 3 > 0, [])].map(({ position }) => position);
    t.is(page.join(), now.filter((position) => position >= from && position % 3 > 0).join());
  }
});

test('a block decodes its entries only up to the last one in a range of offsets', (t) => {
  const random = new SeededRandom(seedOf(1));
  const entries = Array.from({ length: 200 }, (_, position): IndexEntry => {
    const place = { position, log: id<PartitionId>(random.below(300)), logOffset: random.below(400) * 2 ** 30 };
    const hash = random.chance(0.5) && { idHash: random.uint32() };
    return { ...place, size: random.below(1e6), expiresAt: random.uint32(), tag: position, transient: false, ...hash };
  });
  const block = Block.of(entries);
  block.shift();
  entries.shift();
  for (let offset = 0; offset < 400 * 2 ** 30; offset += 2 ** 30) {
    const needed = 1 + entries.findLastIndex(({ logOffset }) => logOffset === offset);
    t.is(JSON.stringify(block.entriesFor(offset, offset)), JSON.stringify(entries.slice(0, needed)));
  }
});

function transactional(records: number): Uint8Array {
  const builder = new BatchBuilder();
  for (let index = 0; index < records; index++) builder.add(0, null, 'x');
  const batch = builder.finish(crc32c, { producer: { producerId: id(7), producerEpoch: id(0), baseSequence: 0 } });
  return batch.fill(TRANSACTIONAL_FLAG, 22, 23);
}

function readOf(batches: Uint8Array[], aborted: LogRead['aborted'] = []): LogRead {
  let offset = 0;
  for (const batch of batches) {
    stampBatch(batch, 0, id(offset), id(0));
    offset = readNextOffset(batch);
  }
  return { log: id(64), topic: id(1), partition: id(0), first: 0, bytes: Buffer.concat(batches), aborted };
}

test('markers and aborted records are gaps, and an unreadable batch is lost', (t) => {
  const marker = (commit: boolean) =>
    markerBatch({ producer: 7, epoch: 0, commit, coordinatorEpoch: 0, at: 0 }, crc32c);
  const read = readOf([transactional(1), marker(true), transactional(2), marker(false), transactional(1)], [[7, 2]]);
  const cache = new RecordCache(new HeapBudget(0));
  cache.add(decodeSpan(read));
  t.like(
    [0, 1, 5].map((offset) => cache.get(read.log, offset)),
    [{ offset: 0 }, { next: 5, lost: false }, { offset: 5 }],
  );
  t.like(decodeSpan(read, ['unreadable']), { next: 1, lost: true });
});

test('a batch of very many records is decoded in parts', (t) => {
  const read = readOf([transactional(10_000)]);
  const { next, messages } = decodeSpan(read);
  t.true(next < 10_000);
  t.is(messages.length + decodeSpan({ ...read, first: next }).messages.length, 10_000);
});

test('user properties cannot be mistaken for reserved headers', (t) => {
  const reserved = new Set(['reply-to']);
  for (const name of ['colour', 'reply-to', 'user.id', 'mqtt.qos', ''])
    t.is(userPropertyName(userHeaderName(name, reserved), reserved), name);
  for (const header of ['reply-to', 'mqtt.qos']) t.is(userPropertyName(header, reserved), null);
});
