/** The tree of pages, with an array in place of the relocation log. */
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { IndexedBacklog } from '../../../src/core/delivery/backlog.ts';
import { Block } from '../../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { Page, type StoredPiece, spillableRuns } from '../../../src/core/delivery/index/page.ts';
import { DeliveryWindow } from '../../../src/core/delivery/window.ts';
import { id } from '../../../src/model/ids.ts';
import { seedOf, seedsUpTo } from '../../support/seeds.ts';

class Spilling {
  readonly backlog = new IndexedBacklog();
  readonly window = new DeliveryWindow(this.backlog, false, true);
  readonly index = this.backlog.lane(0);
  records: StoredPiece[][] = [];
  reads = 0;

  add(fields: Partial<IndexEntry> = {}): IndexEntry {
    const position = this.index.end;
    const entry: IndexEntry = {
      position,
      log: id(64),
      logOffset: position,
      size: 16,
      expiresAt: 0,
      tag: 0,
      transient: false,
      ...fields,
    };
    this.window.add(entry);
    return entry;
  }

  spill(): void {
    for (const run of [...spillableRuns(this.index.pieces, () => false)]) {
      const page = Page.of(run, this.records.push(run.map((piece) => piece.stored())) - 1, 0);
      this.index.splice(this.index.spliceOf(page, [page.stored()]));
    }
  }

  at(position: number): IndexEntry | undefined {
    for (; ; this.reads++) {
      const [entry] = this.index.from(position);
      if (!(entry instanceof Page)) return entry;
      this.index.splice(this.index.spliceOf(entry, entry.unfold(this.records[entry.offset] ?? [])));
    }
  }
}

test('the memory of a spilled index and the reads for any entry grow with the logarithm of its length', (t) => {
  const spilling = new Spilling();
  const random = new SeededRandom(seedOf(1));
  let [piecesMax, readsMax] = [0, 0];
  for (let round = 1; round <= 4_096; round++) {
    for (let left = 10; left > 0; left--) spilling.add();
    spilling.reads = 0;
    if (round % 16 === 0) spilling.at(round % 32 === 0 ? 0 : random.below(10 * round));
    spilling.spill();
    piecesMax = Math.max(piecesMax, spilling.index.pieces.length);
    readsMax = Math.max(readsMax, spilling.reads);
  }
  t.true(piecesMax <= 2 * Math.log2(4_096), `${piecesMax} pieces`);
  t.true(readsMax <= 2 * Math.log2(4_096), `${readsMax} reads`);
});

test('an index agrees with a list while it spills and its logs lose records at both ends', (t) => {
  for (const seed of seedsUpTo(10)) {
    const random = new SeededRandom(seed);
    const spilling = new Spilling();
    const ends = [1, 1, 1];
    let model: IndexEntry[] = [];
    for (let step = 0; step < 1_500; step++) {
      const which = random.below(ends.length);
      const [log, end] = [id<IndexEntry['log']>(64 + which), ends[which] as number];
      if (random.chance(0.01)) {
        const isTruncation = random.chance(0.5);
        const [from, before] = isTruncation
          ? [Math.max(1, end - random.below(60)), Number.POSITIVE_INFINITY]
          : [0, random.below(end) >> 1];
        spilling.index.rewrite({ log, from, before }, null);
        model = model.filter((entry) => entry.log !== log || entry.logOffset < from || entry.logOffset >= before);
        if (isTruncation) ends[which] = from;
      } else if (random.chance(0.1)) spilling.spill();
      else if (random.chance(0.02)) spilling.at(random.below(step + 1));
      else {
        model.push(spilling.add({ log, logOffset: end, size: random.below(1e8), tag: random.uint32() * 2 ** 16 }));
        ends[which] = end + 1;
      }
    }
    const entries: IndexEntry[] = [];
    for (let entry = spilling.at(0); entry !== undefined; entry = spilling.at(entry.position + 1)) entries.push(entry);
    t.true(JSON.stringify(entries) === JSON.stringify(model), `seed ${seed}`);
    t.like(spilling.backlog, { length: model.length, bytes: model.reduce((sum, { size }) => sum + size, 0) });
  }
});

test('a snapshot keeps pages, but not the at-most-once messages in them', (t) => {
  const [before, after] = [new Spilling(), new Spilling()];
  for (const transient of [true, false]) before.add({ transient });
  before.spill();
  before.add();
  after.records = before.records;
  for (const change of before.window.snapshot()) {
    if ('type' in change) after.window.applyToIndex(change, true);
    else after.window.apply(change);
  }
  after.add({ transient: true });
  after.spill();
  t.is(before.at(0)?.position, 0);
  t.deepEqual(
    [0, 2, 3].map((position) => after.at(position)?.position),
    [1, 2, 3],
  );
});

test('planned moves keep the at-most-once messages in the window, in pages and in blocks', (t) => {
  let owner = new Spilling();
  const added = [true, true, false, true, false].map((transient) => owner.add({ transient }));
  owner.window.reach(2);
  owner.spill();
  added.push(owner.add({ transient: true }), owner.add());
  for (const successor of [new Spilling(), new Spilling()]) {
    successor.records = owner.records;
    for (const change of owner.window.snapshot()) {
      if ('type' in change) successor.window.applyToIndex(change, true);
      else successor.window.apply(change);
    }
    for (const note of owner.window.handOver()) successor.window.takeOver(note);
    owner = successor;
  }
  t.is(owner.window.length, added.length);
  t.deepEqual(
    added.map(({ position }) => owner.window.get(position)?.entry ?? owner.at(position)),
    added,
  );
});

test('a block that is being written takes no more entries', (t) => {
  const spilling = new Spilling();
  spilling.add();
  for (const piece of spilling.index.pieces) if (piece instanceof Block) piece.isSealed = true;
  spilling.add();
  t.like(spilling.index.pieces, [{ length: 1 }, { length: 1 }]);
});

test('removing single entries does not cut an index into more blocks', (t) => {
  const spilling = new Spilling();
  const { index } = spilling;
  const entries = Array.from({ length: 3_000 }, () => spilling.add());
  const blocks = index.pieces.length;
  for (let position = 0; position < entries.length; position += 3)
    index.splice(index.spliceOf({ position, last: position }, []));
  t.is(index.pieces.length, blocks);
  t.deepEqual(
    [...index.from(0)],
    entries.filter(({ position }) => position % 3 !== 0),
  );
});
