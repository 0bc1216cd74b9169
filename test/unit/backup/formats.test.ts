/** The parsers of backups and of a restore's requests accept what was written, and refuse the rest without crashing. */

import test from 'ava';
import fc from 'fast-check';
import { cipherOf } from '../../../src/backup/cipher.ts';
import { BackupDamaged, decodeManifest, encodeManifest, type Manifest } from '../../../src/backup/manifest.ts';
import { crc32c } from '../../../src/client/checksum.ts';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { decideChange } from '../../../src/core/catalog/decide.ts';
import { decideRestore, portableRecords, type RestoreStep } from '../../../src/core/catalog/restore.ts';
import { id } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { hasValidCrc, stampBatch } from '../../../src/records/batch.ts';
import { checkContinuation, checkRange, withoutCoordinatorEpoch } from '../../../src/records/batch-range.ts';
import { markerBatch, readCoordinatorEpoch, readMarker } from '../../../src/records/control.ts';
import { batchOf } from '../../simulation/workload.ts';
import { seedOf } from '../../support/seeds.ts';

const SEEDED = { seed: seedOf(1), numRuns: 300 };
const object = { hash: 'a'.repeat(64), bytes: 1 };
const log = { topic: id(1), log: id(64), begin: 3, end: 9, version: 1, pieces: [{ ...object, start: 2, end: 9 }] };
const MANIFEST = {
  format: 1,
  id: 'one',
  createdAt: 1,
  cluster: 'c',
  featureLevel: 4,
  topics: 1,
  metadata: object,
  logs: [log],
};
const encoded = (changes: object = {}): Buffer => Buffer.from(encodeManifest({ ...MANIFEST, ...changes } as Manifest));

test('a manifest round-trips, and every changed or missing byte is noticed', (t) => {
  const bytes = encoded();
  t.deepEqual(decodeManifest(bytes, 'one'), MANIFEST);
  for (let at = 0; at < bytes.length; at++)
    for (const damaged of [bytes.subarray(0, at), Buffer.from(bytes.with(at, (bytes[at] as number) ^ 4))])
      t.throws(() => decodeManifest(damaged, 'one'), { instanceOf: BackupDamaged });
});

test('a manifest with a hole, a path, another id or a newer format is refused', (t) => {
  const refuses = (changes: object, message: RegExp) =>
    t.throws(() => decodeManifest(encoded(changes), 'one'), { message });
  refuses({ logs: [{ ...log, end: 10 }] }, /lacks a part/);
  refuses({ logs: [{ ...log, begin: 1 }] }, /lacks a part/);
  refuses({ metadata: { hash: '../other', bytes: 1 } }, /not a SHA-256/);
  refuses({ id: 'two' }, /another backup/);
  refuses({ format: 3 }, /upgrade/);
});

test('encrypted contents open only unchanged, under their own name and with their key', (t) => {
  const [cipher, other] = [cipherOf('k'.repeat(32)), cipherOf('x'.repeat(32))];
  fc.assert(
    fc.property(fc.uint8Array(), fc.nat(), (content, position) => {
      const hash = cipher.hash(content);
      const stored = Buffer.from(cipher.seal(content, hash));
      const at = position % stored.length;
      t.deepEqual(cipher.open(stored, hash), Buffer.from(content));
      t.is(other.open(stored, hash) ?? cipher.open(stored, other.hash(content)), null);
      t.is(cipher.open(stored.subarray(0, at), hash), null);
      t.is(cipher.open(Buffer.from(stored.with(at, (stored[at] as number) ^ 1)), hash), null);
    }),
    SEEDED,
  );
  t.deepEqual(decodeManifest(Buffer.from(encodeManifest(MANIFEST as Manifest, cipher)), 'one', cipher), MANIFEST);
  t.throws(() => decodeManifest(encoded(), 'one', cipher), { message: /is not encrypted/ });
});

function batchAt(offset: number): Uint8Array {
  const batch = batchOf(['a ~1', 'b ~1'], 1);
  stampBatch(batch, 0, id(offset), id(7));
  return batch;
}

test('a range may have gaps, but no batch that is damaged, out of order or outside of it', (t) => {
  const check = (...offsets: number[]) =>
    checkRange({ start: 5, end: 20, bytes: Buffer.concat(offsets.map(batchAt)) }, crc32c);
  for (const offsets of [[], [5, 7], [6, 18]]) t.is(check(...offsets), null);
  for (const offsets of [[4], [19], [8, 9], [10, 6]]) t.is(check(...offsets)?.code, 'CORRUPT_BATCH');
  const bytes = batchAt(5);
  t.truthy(checkContinuation({ start: 5, end: 7, bytes }, 6));
  fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, flip) => {
      const isEpoch = at >= 12 && at < 16;
      const damaged = bytes.with(at, (bytes[at] as number) ^ flip);
      return isEpoch || checkRange({ start: 5, end: 7, bytes: damaged }, crc32c) !== null;
    }),
    SEEDED,
  );
});

test('a copied marker keeps its outcome and loses its coordinator epoch', (t) => {
  const marker = markerBatch({ producer: 1, epoch: 2, commit: true, coordinatorEpoch: 99, at: 1 }, crc32c);
  const copy = withoutCoordinatorEpoch(marker, crc32c);
  t.deepEqual([readMarker(copy), readCoordinatorEpoch(copy), hasValidCrc(copy, 0, crc32c)], ['commit', 0, true]);
  t.is(readCoordinatorEpoch(marker), 99);
});

const DEFAULTS = { partitions: 2, settings: TOPIC_DEFAULTS };

function sourceRecords(): object[] {
  const catalog = new Catalog();
  const defaults = { ...DEFAULTS, hasRemoteStore: true };
  const settings = { replicas: 3, tiered: true };
  const created = decideChange(catalog, { type: 'create', name: 'orders', settings, onDemand: false }, defaults, 1);
  for (const record of created.ok ? created.value.records : []) catalog.apply(record);
  catalog.apply({ type: 'quota', quota: { client: null, fetchRate: 5 } });
  for (const namespace of ['a-later-feature', 'remote-tier'])
    catalog.apply({
      type: 'documents',
      namespace,
      version: 4,
      written: [{ key: 'k', json: '1', version: 3 }],
      deleted: [],
    });
  return JSON.parse(JSON.stringify(portableRecords(catalog)));
}

function restoring() {
  const catalog = new Catalog();
  const step = (taken: RestoreStep) => {
    const decision = decideRestore(catalog, taken, DEFAULTS, 1);
    for (const record of decision.ok ? decision.value.records : []) catalog.apply(record);
    return decision;
  };
  step({ action: 'begin', id: 'one', keyIds: [] });
  return { catalog, load: (records: readonly unknown[]) => step({ action: 'load', id: 'one', records }) };
}

test("a request's documents share one version, so that their readers get only the changes", (t) => {
  const { catalog, load } = restoring();
  const page = (first: number) =>
    Array.from({ length: 50 }, (_, index) => {
      const written = [{ key: `user/${first + index}`, json: '{}', version: 3 }];
      return { type: 'documents', namespace: 'auth', version: 7, written, deleted: [] };
    });
  load(page(0));
  load(page(50));
  const { documents } = catalog.shared;
  t.is(documents.list('auth').length, 100);
  t.is(documents.changesSince('auth', 7)?.written.length, 50);
});

test('a catalog takes over any namespace, and adapts topics to its nodes, also twice', (t) => {
  const { catalog, load } = restoring();
  for (const _ of [1, 2]) t.is(Object(load(sourceRecords())).value.notes.length, 2);
  t.like(catalog.topic('orders'), { id: 1, partitions: [64, 65], settings: { replicas: 0, tiered: false } });
  t.is(catalog.shared.documents.get('a-later-feature', 'k')?.json, '1');
  t.is(catalog.shared.documents.version('remote-tier'), 0);
  t.false(load([{ type: 'topic', topic: { ...catalog.topic('orders'), id: 2, name: 'other' } }]).ok);
});

test('a malformed catalog record is refused or harmless', (t) => {
  const replace = (value: unknown, path: readonly number[], by: unknown): unknown => {
    const keys = Object.keys(typeof value === 'object' ? (value ?? {}) : {});
    if (path.length === 0 || keys.length === 0) return by;
    const key = keys[(path[0] as number) % keys.length] as string;
    return Object.assign(structuredClone(value) as object, { [key]: replace(Object(value)[key], path.slice(1), by) });
  };
  const records = sourceRecords();
  fc.assert(
    fc.property(fc.array(fc.nat(), { minLength: 1, maxLength: 4 }), fc.jsonValue({ maxDepth: 1 }), (path, by) => {
      const { catalog, load } = restoring();
      load(replace(records, path, by) as unknown[]);
      t.true(portableRecords(catalog).length > 0);
    }),
    { ...SEEDED, numRuns: 1_000 },
  );
});
