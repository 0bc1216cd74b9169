/** Planning of segment, index and manifest writes. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { UnindexedBudget } from '../../../../src/core/log/budgets.ts';
import { decodeManifest } from '../../../../src/core/log/format/manifest.ts';
import type { Memory } from '../../../../src/core/log/partition/chunk.ts';
import { Flushing, type Work } from '../../../../src/core/log/partition/flushing.ts';
import { PartitionLog } from '../../../../src/core/log/partition/partition-log.ts';
import { id, type Offset, type PartitionId } from '../../../../src/model/ids.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { batchOf } from '../../../support/batches.ts';

/** An allocator that counts the allocated bytes. */
function countedMemory(): { readonly allocate: (length: number) => Memory; bytes: number } {
  const counted = {
    bytes: 0,
    allocate(length: number): Memory {
      const bytes = new Uint8Array(length);
      counted.bytes += length;
      const hold = (): Memory => ({ bytes, retain: hold, release: () => {} });
      const release = (): void => {
        counted.bytes -= length;
      };
      return { ...hold(), release };
    },
  };
  return counted;
}

test('a steady stream of large batches is indexed and its memory released', (t) => {
  const memory = countedMemory();
  const settings = { ...TOPIC_DEFAULTS, segmentBytes: 64 * MIB };
  const log = new PartitionLog(id<PartitionId>(100), settings, { crc32c, allocate: memory.allocate });
  const flushing = new Flushing(log, null, new UnindexedBudget(0));
  const batch = batchOf([{ timestamp: 1, key: null, value: new Uint8Array(500_000), headers: [] }]);
  const append = (): void => {
    const placed = log.append(batch, 1);
    t.true(typeof placed === 'object' && placed.ok);
    log.journaled(log.logEndOffset, true);
  };
  append();
  let most = 0;
  for (let round = 0; round < 400; round++) {
    const work = flushing.nextWrite();
    const proof = flushing.nextMetadataWork();
    t.truthy(work, 'a batch waits for its segment');
    // Append before completing the write, so that a batch is always pending.
    append();
    for (const one of [work, proof]) if (one !== null) flushing.done(one);
    most = Math.max(most, memory.bytes);
  }
  t.true(log.segments.length > 2);
  t.true(most < 32 * MIB, `${most / MIB} MiB were held`);
});

test('the manifest has no gap when a segment fails before its predecessor is fully indexed', (t) => {
  const settings = { ...TOPIC_DEFAULTS, segmentBytes: 1_000 };
  const log = new PartitionLog(id<PartitionId>(100), settings, { crc32c, allocate: countedMemory().allocate });
  const flushing = new Flushing(log, null, new UnindexedBudget(0));
  const batch = batchOf([{ timestamp: 1, key: null, value: 'v'.repeat(400), headers: [] }]);
  const append = (): void => {
    log.append(batch, 1);
    log.journaled(log.logEndOffset, true);
  };
  const manifests: Uint8Array[] = [];
  const finish = (work: Work | null): void => {
    if (work === null) return;
    flushing.done(work);
    if (work.kind === 'manifest') manifests.push(work.bytes);
  };
  append();
  flushing.want(1);
  for (let step = 0; step < 6; step++) finish(flushing.nextWrite() ?? flushing.nextMetadataWork());
  t.is(Number(log.indexedTo()), 1, 'the first batch is indexed');
  // The second batch goes to the same segment, the third opens another, whose file fails.
  append();
  append();
  t.deepEqual(
    log.segments.map(({ base, indexedTo: listedTo }) => [Number(base), Number(listedTo)]),
    [
      [0, 1],
      [2, 2],
    ],
  );
  const [, second] = log.segments;
  if (second === undefined) return t.fail('expected two segments');
  log.synced(second, second.bytes);
  flushing.fail(second);
  for (let step = 0; step < 6 && !flushing.over; step++) finish(flushing.nextMetadataWork());
  finish(flushing.over && manifests.length < 2 ? flushing.nextMetadataWork() : null);
  const last = manifests.at(-1);
  const manifest = last === undefined ? 'none' : decodeManifest(last, crc32c);
  if (typeof manifest === 'string') return t.fail(manifest);
  const named = manifest.segments.map(({ base, end, sealed }) => ({ base: Number(base), end: Number(end), sealed }));
  t.deepEqual(named, [{ base: 0, end: 1, sealed: false }], 'recovery replays the rest from the journal');
  t.is(Number(log.indexedTo()), 1 as Offset, 'the journal must keep the rest');
});
