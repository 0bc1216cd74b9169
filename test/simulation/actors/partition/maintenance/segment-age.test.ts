/** Retention of records with old, missing, unverified or absurd timestamps, across restarts, compaction and upgrades. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { decodeManifest, encodeManifest } from '../../../../../src/core/log/format/manifest.ts';
import { manifestPath } from '../../../../../src/core/log/format/paths.ts';
import { id } from '../../../../../src/model/ids.ts';
import { KIB } from '../../../../../src/model/limits.ts';
import { stampProducer } from '../../../../../src/records/batch.ts';
import { datedBatch } from '../../../../support/batches.ts';
import { StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
const RETENTION_MS = 8_000;
const settings = { retentionMs: RETENTION_MS };
const nowOf = (world: StorageWorld): number => world.world.ports('clock').clock.now();
const logStart = (world: StorageWorld): number => world.described(P).begin;

/** Rewrites the manifest as older versions wrote it, without segment ages. */
function downgradeManifest(world: StorageWorld): void {
  const path = manifestPath(id(P));
  world.disk.readAll(path, (_error, bytes = new Uint8Array(0)) => {
    const manifest = decodeManifest(bytes, crc32c);
    if (typeof manifest === 'string') throw new Error(manifest);
    const segments = manifest.segments.map(({ agesFrom: _agesFrom, ...rest }) => rest);
    world.disk.replace(path, encodeManifest({ ...manifest, segments }, crc32c), (error) => {
      if (error !== null) throw new Error(error.message);
    });
  });
  world.run(200);
}

function restart(world: StorageWorld, whileStopped = (_world: StorageWorld): void => {}): void {
  world.stop();
  whileStopped(world);
  world.start();
}

const batches: Record<string, (now: number) => Uint8Array> = {
  'an old timestamp': (now) => datedBatch(now - 3_600_000),
  'no timestamp': () => datedBatch(-1),
  'no timestamp that bypasses the journal': () => datedBatch(-1, [0], { value: new Uint8Array(300 * KIB) }),
  'a timestamp before 1970': () => datedBatch(-5_000),
  'a timestamp in microseconds': (now) => datedBatch(now * 1_000),
  'an understated header': (now) => datedBatch(now - 50_000, [0, 50_000], { codec: 'gzip', max: now - 50_000 }),
};
const events: Record<string, (world: StorageWorld) => void> = {
  'no restart': () => {},
  'a clean restart': restart,
  'a power failure': (world) => world.restart('power'),
  'a flush and a crash': (world) => {
    world.fillJournalFile(P + 1);
    world.restart('process');
  },
  'an upgrade': (world) => restart(world, downgradeManifest),
  'a corrupt manifest': (world) => restart(world, () => world.disk.flip(manifestPath(id(P)), 40, 1)),
};

for (const [kind, build] of Object.entries(batches))
  test(`a batch with ${kind} ages from its append time`, (t) => {
    for (const [event, happen] of Object.entries(events)) {
      const world = new StorageWorld({ settings });
      world.appended(P, datedBatch(nowOf(world)));
      restart(world);
      world.run(0.75 * RETENTION_MS);
      t.is(world.appended(P, build(nowOf(world))), 1);
      happen(world);
      t.is(logStart(world), 0);
      world.run(0.8 * RETENTION_MS);
      t.is(logStart(world), 0, `deleted early after ${event}`);
      world.run(RETENTION_MS);
      t.true(logStart(world) > 1, `not deleted after ${event}`);
    }
  });

test('repeated restarts after an upgrade do not postpone retention', (t) => {
  const world = new StorageWorld({ settings });
  world.appended(P, datedBatch(-1));
  restart(world, downgradeManifest);
  for (let round = 0; round < 4; round++) {
    world.described(P);
    world.run(RETENTION_MS / 2);
    restart(world);
  }
  t.is(logStart(world), 1);
});

test('a compacted segment keeps the age of its youngest batch', (t) => {
  const world = new StorageWorld({
    settings: { ...settings, cleanup: 'compact,delete', segmentMs: 1_000, dirtyRatioMin: 0 },
  });
  world.appended(P, datedBatch(-1));
  world.run(0.6 * RETENTION_MS);
  world.appended(P, datedBatch(-1));
  world.run(0.9 * RETENTION_MS);
  t.deepEqual(world.readAll(P), [[1, 'value']]);
  world.run(RETENTION_MS / 2);
  t.is(logStart(world), 2);
});

test('a timestamp in the near future postpones retention', (t) => {
  for (const codec of ['none', 'gzip'] as const) {
    const world = new StorageWorld({ settings });
    world.appended(P, datedBatch(nowOf(world) + 3_600_000, [0], { codec }));
    world.run(2 * RETENTION_MS);
    t.is(logStart(world), 0);
  }
});

test('timestamps in the far future cause one warning', (t) => {
  const world = new StorageWorld({ settings });
  for (let count = 0; count < 3; count++) world.appended(P, datedBatch(nowOf(world) * 1_000));
  t.is(world.logged.length, 1);
  t.regex(world.logged[0] ?? '', /in the future/);
});

test('producer state with a timestamp before 1970 survives a restart', (t) => {
  const world = new StorageWorld();
  const batch = datedBatch(-5_000);
  stampProducer(batch, { producerId: id(7), producerEpoch: id(0), baseSequence: 0 }, crc32c);
  t.is(world.appended(P, batch), 0);
  restart(world);
  t.is(world.appended(P, batch), 0);
  t.deepEqual(world.logged, []);
});
