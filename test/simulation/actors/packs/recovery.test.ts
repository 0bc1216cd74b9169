/** Packs under crashes, disk errors and corruption. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16 } from '../../../../src/base/bytes.ts';
import { ENTRY_BYTES } from '../../../../src/core/log/format/entry.ts';
import { id } from '../../../../src/model/ids.ts';
import { stampProducer, TRANSACTIONAL_FLAG } from '../../../../src/records/batch.ts';
import { FIRST, PARTITIONS, PackWorld } from '../../../support/actors/packs/world.ts';
import { batch } from '../../../support/storage-world.ts';

const isPack = (path: string): boolean => path.includes('.pack');
const INDEX = `partitions/${FIRST}/00000000000000000000.entries`;

test('a power failure at any moment of packing and merging loses nothing', (t) => {
  const world = new PackWorld({ packs: { countMax: 2 } });
  for (let cut = 0; cut < 40; cut++) {
    for (let round = 0; round < 3 + (cut % 5); round++) world.round();
    world.run((7 * cut) % 60);
    world.restart('power');
  }
  t.deepEqual(world.wrong(), []);
  t.false(world.logged.some((line) => /damaged|crashed/.test(line)));
});

test('a partition that restarts while its pack is being written keeps its records', (t) => {
  const world = new PackWorld({ packs: { countMax: 3 } });
  world.pack();
  world.disk.faults.add({ operations: ['sync'], path: isPack, effect: { kind: 'slow', ms: 500 }, times: 1 });
  for (let rounds = 0; !world.names('journal').includes('0.pack.new'); rounds++) {
    if (rounds > 100) throw new Error('no pack was being fsynced');
    world.round();
    world.run(40);
  }
  world.crashActor(`partition/${FIRST}`);
  world.run(6_000);
  for (let again = 0; again < 3; again++) {
    world.pack();
    world.idle();
    t.deepEqual(world.wrong([FIRST]), []);
    world.crashActor(`partition/${FIRST}`);
    world.run(100);
  }
});

for (const operation of ['open', 'write', 'sync', 'rename'] as const)
  test(`the partitions flush to their segments if a pack's ${operation} fails`, (t) => {
    const world = new PackWorld();
    world.disk.faults.add({ operations: [operation], path: isPack, effect: { kind: 'error', code: 'EIO' }, times: 99 });
    for (let round = 0; round < 20; round++) world.round();
    world.run(500);
    t.regex(world.logged.join(), /failed to write a pack/);
    t.deepEqual(world.names('journal').filter(isPack), []);
    world.restart('power');
    t.deepEqual(world.wrong(), []);
  });

test('a read error of a pack is not damage, and postpones the merge', (t) => {
  const world = new PackWorld({ packs: { ageMsMax: 30_000 } });
  world.pack(2);
  world.idle();
  world.disk.faults.add({ operations: ['read'], path: isPack, effect: { kind: 'error', code: 'EIO' }, times: 9_999 });
  t.is(world.readAll(FIRST), 'STORAGE_FAILED');
  world.run(30_000);
  t.is(world.packs().length, 2);
  world.disk.faults.clear();
  world.run(10_000);
  t.deepEqual(world.packs(), []);
  t.deepEqual(world.wrong(), []);
});

for (const part of ['entry', 'batch'] as const)
  for (const finder of ['a read', 'a merge', 'recovery'] as const)
    test(`a corrupt ${part} in a pack that ${finder} finds costs only its own batch`, (t) => {
      const world = new PackWorld({ packs: { ageMsMax: 60_000 } });
      world.pack(3);
      world.idle();
      const path = world.packs()[1] as string;
      const { extent, at } = world.rowIn(path);
      world.disk.flip(path, at + (part === 'entry' ? 9 : extent.count * ENTRY_BYTES + 100), 3);
      if (finder === 'a merge') world.run(60_000);
      if (finder === 'recovery') world.restart('process');
      const check = (): void => {
        t.is(world.readAll(FIRST, extent.base), 'DATA_DAMAGED');
        t.deepEqual(world.described(FIRST).damaged, [[extent.base, extent.base]]);
        t.deepEqual(world.readAll(FIRST, extent.base + 1), world.expected.get(FIRST)?.slice(extent.base + 1));
        t.like(world.ask(FIRST, { type: 'read', offset: id(0), bytesMax: 1 }), { next: 1 });
      };
      check();
      world.run(60_000);
      world.round();
      world.restart('power');
      check();
      t.deepEqual(world.wrong(PARTITIONS.slice(1)), []);
    });

for (const copy of [0, 1])
  test(`a pack is read with only copy ${copy + 1} of its directory`, (t) => {
    const world = new PackWorld();
    world.pack(2);
    const path = world.packs()[0] as string;
    world.disk.flip(path, (world.rowIn(path).directories[1 - copy] as number) + 30, 0);
    world.restart('process');
    t.deepEqual(world.wrong(), []);
  });

test('a pack without an intact directory is set aside, and its offsets are reported as damaged', (t) => {
  const world = new PackWorld();
  world.pack(5);
  const path = world.packs()[1] as string;
  const { extent, directories } = world.rowIn(path);
  for (const position of directories) world.disk.flip(path, position + 30, 0);
  world.disk.flip(path.replace('journal/', 'pack-directories/'), 30, 0);
  world.restart('process');
  t.is(world.readAll(FIRST, extent.base), 'DATA_DAMAGED');
  const [[, last] = [0, 0]] = world.described(FIRST).damaged;
  t.deepEqual(world.readAll(FIRST, last + 1), world.expected.get(FIRST)?.slice(last + 1));
  t.true(world.names('journal').includes(`${path.slice('journal/'.length)}.damaged`));
  world.round();
});

test('merged extents do not hide the index entries that follow a corrupt one', (t) => {
  const world = new PackWorld();
  world.pack(1);
  // These exceed a pack's share, so they are flushed with the packed ones, and are in no pack.
  for (let round = 0; round < 3; round++) world.round([FIRST], 60_000);
  world.pack(4);
  world.disk.flip(INDEX, 2 * ENTRY_BYTES + 9, 3);
  world.restart('process');
  t.deepEqual(world.readAll(FIRST, 3), world.expected.get(FIRST)?.slice(3));
});

function idempotent(sequence: number): Uint8Array {
  const bytes = batch([`sequence ${sequence}`]);
  stampProducer(bytes, { producerId: id(7), producerEpoch: id(0), baseSequence: sequence }, crc32c);
  return bytes;
}

for (const where of ['in a pack', 'merged while its pack remains', 'merged'] as const)
  test(`a retry is recognized after a restart when its batch is ${where}`, (t) => {
    const world = new PackWorld({ packs: { ageMsMax: 60_000 } });
    const others = PARTITIONS.slice(1);
    for (let sequence = 0; sequence < 3; sequence++) t.is(world.appended(FIRST, idempotent(sequence)), sequence);
    world.pack(5, others);
    if (where === 'merged') world.run(65_000);
    // A deletion in a partition without segments makes it merge, without a flush request from the journal.
    if (where === 'merged while its pack remains') world.ask(FIRST, { type: 'trim', offset: id(1) });
    world.run(500);
    t.is(world.segments().length, where === 'in a pack' ? 0 : 1);
    world.restart('power');
    t.is(world.appended(FIRST, idempotent(2)), 2);
    t.is(world.appended(FIRST, idempotent(5)), 'OUT_OF_ORDER_SEQUENCE');
    t.is(world.appended(FIRST, idempotent(3)), 3);
  });

test('packed records return to a new segment after their own has failed and was deleted', (t) => {
  const world = new PackWorld({ packs: { ageMsMax: 30_000 } });
  world.pack();
  world.run(40_000);
  const merged = world.disk.peek(INDEX).length / ENTRY_BYTES;
  world.pack();
  t.like(world.ask(FIRST, { type: 'trim', offset: id(merged) }), { begin: merged });
  world.expected.get(FIRST)?.splice(0, merged);
  const path = (name: string): boolean => name.startsWith(`partitions/${FIRST}/`) && name.endsWith('.log');
  world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'error', code: 'EIO' }, times: 2 });
  world.run(60_000);
  t.deepEqual(world.wrong(), []);
  t.deepEqual(world.packs(), []);
  t.false(world.logged.some((line) => /AssertionError|damaged/.test(line)));
});

test('the offsets of a missing newest pack are damaged, and are not assigned again', (t) => {
  const world = new PackWorld();
  world.pack(2, PARTITIONS);
  const [last, ...others] = PARTITIONS.toReversed() as [number, ...number[]];
  // Only packs have the records of the last partition once the journal has moved on.
  world.pack(3, others);
  const path = world.packs().findLast((pack) => world.has(pack, last)) as string;
  const { extent } = world.rowIn(path, last);
  world.stop();
  world.disk.remove(path, () => {});
  world.run(5);
  world.start();
  t.is(world.readAll(last, extent.base), 'DATA_DAMAGED');
  t.regex(world.logged.join(), /a pack is missing/);
  t.is(world.appended(last, batch(['next'])), world.expected.get(last)?.length ?? -1);
  world.run(610_000);
  t.deepEqual(world.names('pack-directories'), []);
});

test('a pack whose end is corrupt is read with the copy of its directory', (t) => {
  const world = new PackWorld();
  world.pack(5);
  const path = world.packs()[1] as string;
  for (const position of world.rowIn(path).directories) world.disk.flip(path, position + 30, 0);
  world.restart('process');
  t.deepEqual(world.wrong(), []);
});

for (const part of ['entry', 'batch'] as const)
  test(`a transaction stays aborted if the ${part} of its packed marker is corrupt`, (t) => {
    const world = new PackWorld();
    const transact = (baseSequence: number, commit: boolean): void => {
      const bytes = batch(['x']);
      writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
      stampProducer(bytes, { producerId: id(7), producerEpoch: id(0), baseSequence }, crc32c);
      world.written(FIRST, bytes);
      world.ask(FIRST, { type: 'mark', producer: 7, epoch: 0, commit, coordinatorEpoch: 0 });
    };
    transact(0, false);
    transact(1, true);
    world.pack(4, PARTITIONS.slice(1));
    const path = world.packs()[0] as string;
    const { extent, at } = world.rowIn(path);
    const marker = at + extent.count * ENTRY_BYTES + batch(['x']).length;
    world.disk.flip(path, part === 'entry' ? at + ENTRY_BYTES + 9 : marker + 50, 0);
    world.restart('process');
    t.like(world.ask(FIRST, { type: 'read', offset: id(0), bytesMax: 1 }), { next: 1, aborted: [[7, 0]] });
    t.is(world.readAll(FIRST, 1), 'DATA_DAMAGED');
    t.like(world.ask(FIRST, { type: 'read', offset: id(2), bytesMax: 1 }), { next: 3, stable: 4, aborted: undefined });
  });
