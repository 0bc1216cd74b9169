/** An abort marker that is destroyed together with its entry must not let the next commit cover the aborted records. */
import { crc32c } from '@node-rs/crc32';
import test, { type ExecutionContext } from 'ava';
import { writeInt16 } from '../../../../src/base/bytes.ts';
import { ENTRY_BYTES } from '../../../../src/core/log/format/entry.ts';
import { producersPath, segmentIndexPath, segmentPath } from '../../../../src/core/log/format/paths.ts';
import { id } from '../../../../src/model/ids.ts';
import { BLOCK_BYTES } from '../../../../src/model/limits.ts';
import { stampProducer, TRANSACTIONAL_FLAG } from '../../../../src/records/batch.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import { FIRST as P, PARTITIONS, PackWorld } from '../../../support/actors/packs/world.ts';
import { batch, records } from '../../../support/storage-world.ts';

const SEGMENT = segmentPath(id(P), id(0));

function keyed(key: string, value: string): Uint8Array {
  const builder = new BatchBuilder();
  builder.add(1_000, key, value);
  return builder.finish(crc32c);
}

class MarkerWorld extends PackWorld {
  #sequence = 0;

  begin(value: string, key = value): void {
    const bytes = keyed(key, value);
    writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
    stampProducer(bytes, { producerId: id(7), producerEpoch: id(0), baseSequence: this.#sequence++ }, crc32c);
    this.written(P, bytes);
  }

  end(commit: boolean): void {
    this.ask(P, { type: 'mark', producer: 7, epoch: 0, commit, coordinatorEpoch: 0 });
  }

  transact(value: 'aborted' | 'committed', key: string = value): void {
    this.begin(value, key);
    this.end(value === 'committed');
  }

  after(path: string, text: string): number {
    return Buffer.from(this.disk.peek(path)).lastIndexOf(text) + text.length + 1;
  }

  destroy(path: string, from: number, length = ENTRY_BYTES): void {
    for (let at = from; at < from + length; at++) this.disk.flip(path, at, 0);
  }

  /** The values of one read, or its fault. */
  read(offset: number, uncommitted = false): string[] | string {
    const response = this.ask(P, { type: 'read', offset: id(offset), bytesMax: 1_000, uncommitted });
    if (response.type === 'refused') return response.fault.code;
    const found = response.type === 'records' ? records(response.bytes) : [];
    return found.map(([, value]) => value).filter((value) => /^\w/.test(value));
  }
}

/** Each destroys the marker at offset 2 while the node is down. */
const PLACES = {
  'a segment'(world: MarkerWorld): void {
    world.stop();
    world.destroy(SEGMENT, world.after(SEGMENT, 'aborted'));
    world.destroy(segmentIndexPath(id(P), id(0)), 2 * ENTRY_BYTES);
    world.disk.cut(producersPath(id(P)), 0);
  },
  'a pack'(world: MarkerWorld): void {
    world.pack(4, PARTITIONS.slice(1));
    const path = world.packs()[0] as string;
    world.crash('process');
    world.destroy(path, world.after(path, 'aborted'));
    world.destroy(path, world.rowIn(path).at + 2 * ENTRY_BYTES);
  },
  'the journal'(world: MarkerWorld): void {
    for (const value of ['one', 'two']) world.appended(P + 1, batch([value]));
    const path = world.journals()[0] as string;
    world.crash('process');
    world.destroy(path, Math.ceil(world.after(path, 'aborted') / BLOCK_BYTES) * BLOCK_BYTES, BLOCK_BYTES);
  },
  'an idle journal'(world: MarkerWorld): void {
    const path = world.journals()[0] as string;
    world.run(100);
    world.crash('process');
    world.destroy(path, Math.ceil(world.after(path, 'aborted') / BLOCK_BYTES) * BLOCK_BYTES, BLOCK_BYTES);
  },
};

function check(t: ExecutionContext, world: MarkerWorld): void {
  t.deepEqual(
    [0, 1, 3].map((offset) => world.read(offset)),
    [['before'], 'DATA_DAMAGED', ['committed']],
  );
  t.deepEqual(world.read(1, true), ['aborted']);
  t.like(world.described(P), {
    end: 5,
    damaged: [
      [1, 1],
      [2, 2],
    ],
  });
}

for (const [place, destroy] of Object.entries(PLACES))
  for (const isLast of [false, true])
    test(`a marker is lost in ${place}, ${isLast ? 'at the end' : 'in the middle'} of its log`, (t) => {
      const world = new MarkerWorld();
      world.appended(P, batch(['before']));
      world.transact('aborted');
      if (!isLast) world.transact('committed');
      destroy(world);
      world.start();
      if (isLast) world.transact('committed');
      check(t, world);
      t.regex(world.logged.join(), /the outcome of their transaction is unknown/);
      world.restart('power');
      check(t, world);
      world.stop();
      world.start();
      check(t, world);
      world.ask(P, { type: 'trim', offset: id(3) });
      t.is(world.read(1), 'OFFSET_OUT_OF_RANGE');
      t.false(world.described(P).damaged.some(([first]) => first === 1));
    });

test('a transaction that begins after a lost journal write survives restarts', (t) => {
  const world = new MarkerWorld();
  world.appended(P, batch(['before']));
  world.transact('aborted');
  PLACES['the journal'](world);
  world.start();
  world.begin('committed');
  world.crashActor(`partition/${P}`);
  world.run(100);
  world.restart('process');
  world.end(true);
  check(t, world);
});

test('a damaged batch that cannot be a marker leaves an open transaction alone', (t) => {
  const world = new MarkerWorld();
  world.begin('committed');
  world.appended(P, batch(['other']));
  world.end(true);
  const path = world.journals()[0] as string;
  world.destroy(path, world.after(path, 'other') - 3, 1);
  world.restart('process');
  t.deepEqual([world.read(0), world.read(1)], [['committed'], 'DATA_DAMAGED']);
});

test('compaction neither trusts nor exposes the records of a lost marker', (t) => {
  const world = new MarkerWorld({ settings: { segmentMs: 1_000 } });
  world.appended(P, keyed('a', 'before'));
  world.appended(P, keyed('b', 'superseded'));
  world.begin('aborted', 'a');
  world.run(1_500);
  world.end(false);
  world.run(1_500);
  world.transact('committed', 'b');
  world.stop();
  for (const path of [segmentPath, segmentIndexPath]) world.destroy(path(id(P), id(3)), 0);
  world.disk.cut(producersPath(id(P)), 0);
  world.settings = { ...world.settings, cleanup: 'compact', dirtyRatioMin: 0 };
  world.start();
  world.run(20_000);
  t.deepEqual(world.read(0, true), ['before', 'aborted']);
  t.deepEqual([world.read(0), world.read(1)], [['before'], 'DATA_DAMAGED']);
  t.like(world.described(P), { damaged: [[1, 2]] });
});
