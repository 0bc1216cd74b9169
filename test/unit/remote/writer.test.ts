/** Remote logs on an in-memory store: commits, fencing, orphans, merging, paging and checksums. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { decompress } from '../../../src/compression/compression.ts';
import { searchBatches } from '../../../src/core/log/search/search-batches.ts';
import { id } from '../../../src/model/ids.ts';
import type { ArchiveQuery, RemoteHead, SyncCall } from '../../../src/model/topics/remote.ts';
import { searchArchive } from '../../../src/node/remote/archive.ts';
import { frame, hashKey, uint32s, unframe } from '../../../src/node/remote/format.ts';
import { RemoteReader } from '../../../src/node/remote/reader.ts';
import { RemoteWriter } from '../../../src/node/remote/writer.ts';
import { type ObjectStore, StoreError } from '../../../src/object-stores/store.ts';
import { BATCH_HEADER_BYTES, stampBatch } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import { seedOf } from '../../support/seeds.ts';

const FOREVER = { retentionMs: -1, retentionBytes: -1 };

function batchAt(
  offset: number,
  key: Buffer | null = Buffer.from(`key-${offset}`),
  headers: RecordHeader[] = [],
): Uint8Array {
  const builder = new BatchBuilder(128);
  builder.add(1_000 + offset, key, Buffer.from('value'), headers);
  const batch = builder.finish(crc32c);
  stampBatch(batch, 0, id(offset), id(0));
  return batch;
}

class World {
  head = {
    kind: 'archive',
    topicName: 't',
    partition: 64,
    index: 0,
    sequence: 0,
    root: null,
    begin: 0,
    end: 0,
    bytes: 0,
    resumeAt: 0,
    version: 0,
  } as RemoteHead;
  /** Replace the default batches, by offset. */
  batches: Uint8Array[] = [];
  readonly objects = new Map<string, Buffer>();
  readonly store: ObjectStore = {
    put: async (key, bytes) => void this.objects.set(key, Buffer.from(bytes)),
    get: async (key, [at, length] = [0, 1e9]) =>
      this.objects.get(key)?.subarray(at, at + length) ?? Promise.reject(new StoreError('missing', key)),
    list: async (folder) => [...this.objects.keys()].map((key) => key.slice(folder.length + 1)),
    entries: () => Promise.reject(new Error('the writer needs only names')),
    delete: async (key) => void this.objects.delete(key),
  };
  readonly reader = new RemoteReader(this.store, 0);
  readonly writer = new RemoteWriter(this.store, this.reader, {
    read: async (_head, offset) => ({
      bytes: this.batches[offset] ?? batchAt(offset),
      aborted: [],
      next: id(offset + 1),
    }),
    commit: async (head) => {
      if (head.version !== this.head.version) throw new Error('conflict');
      this.head = { ...head, version: head.version + 1 };
      return this.head.version;
    },
    discard: (keys) => {
      for (const key of keys) this.objects.delete(key);
    },
  });

  sync(uploadTo: number, call: Partial<SyncCall> = {}): Promise<RemoteHead> {
    const bounds = { begin: 0, localBegin: 0, logEnd: uploadTo, uploadTo, keepFrom: uploadTo, backlogBytes: 0 };
    return this.writer.sync({
      type: 'sync',
      head: this.head,
      retention: FOREVER,
      appended: [[uploadTo, 0]],
      ...bounds,
      ...call,
    });
  }

  async offsets(query: Partial<ArchiveQuery> = {}): Promise<number[]> {
    const offsets: number[] = [];
    for (let cursor: string | null = '0:0'; cursor !== null; ) {
      const page = await searchArchive(this.reader, [this.head], { limit: 70, cursor, ...query });
      offsets.push(...page.items.map(({ message }) => message.offset));
      cursor = page.cursor;
    }
    return offsets;
  }
}

const upTo = (end: number): number[] => [...Array(end).keys()];

test('a deposed writer leaves only orphans, which are collected', async (t) => {
  const world = new World();
  const outdated = await world.sync(2);
  const files = new Map(world.objects);
  await world.sync(5);
  const live = [...world.objects.keys()];
  for (const [key, bytes] of files) world.objects.set(key, bytes);
  await t.throwsAsync(world.sync(3, { head: outdated }), { message: 'conflict' });
  await world.writer.collectOrphans(outdated);
  await world.writer.collectOrphans(world.head);
  t.deepEqual([...world.objects.keys()], live);
  t.deepEqual(await world.offsets(), upTo(5));
});

test('an upload that the store damages is not recorded', async (t) => {
  const world = new World();
  world.store.put = async (key, bytes) => void world.objects.set(key, Buffer.from(bytes.subarray(1)));
  await t.throwsAsync(world.sync(2), { message: /differs from what was uploaded/ });
  t.is(world.head.end, 0);
});

test('small objects are merged', async (t) => {
  const world = new World();
  for (const end of upTo(51)) await world.sync(end);
  t.true(world.objects.size <= 17);
  t.deepEqual(await world.offsets(), upTo(50));
});

test('retention by size and age works across index pages, and stops at records that must be kept', async (t) => {
  const world = new World();
  for (const end of upTo(301)) await world.sync(end, { localBegin: end - 1 });
  await world.writer.collectOrphans(world.head);
  t.deepEqual(await world.offsets(), upTo(300));
  await world.sync(300, { retention: { ...FOREVER, retentionBytes: 0 }, keepFrom: 150 });
  t.deepEqual(await world.offsets(), upTo(300).slice(150));
  await world.sync(300, { retention: { ...FOREVER, retentionMs: 1 } });
  t.is(world.objects.size, 0);
});

test('after the loss of the root index, uploads resume once the records that are not local have been deleted', async (t) => {
  const world = new World();
  world.head = { ...world.head, kind: 'tier' };
  await world.sync(10);
  world.objects.clear();
  await t.throwsAsync(world.sync(12, { localBegin: 6 }), { message: /records before offset 6/ });
  await world.writer.trim(world.head, 6);
  await world.sync(12, { begin: 6, localBegin: 6, hides: { ...FOREVER, retentionBytes: 1e9 } });
  t.deepEqual(await world.offsets(), upTo(12).slice(6));
});

test('the deleted archive of a deleted topic ends although its index is lost', async (t) => {
  const world = new World();
  await world.sync(10);
  world.objects.clear();
  await t.throwsAsync(world.writer.expire(world.head), { message: /delete the archive/ });
  t.like(await world.writer.expire(await world.writer.trim(world.head, 10)), { root: null, bytes: 0 });
});

test('a lost page of the index does not stop uploads, and goes with its records', async (t) => {
  const world = new World();
  for (const end of upTo(151)) await world.sync(end, { localBegin: end - 1 });
  const [page] = (await world.reader.index(world.head, world.head.root)).pages;
  t.true(world.objects.delete(`${world.head.folder}/${page?.name}`));
  t.like(await world.sync(151, { localBegin: 150 }), { begin: 0, end: 151 });
  await world.writer.trim(world.head, 130);
  await world.sync(152, { localBegin: 151 });
  await world.writer.collectOrphans(world.head);
  t.deepEqual(await world.offsets(), upTo(152).slice(130));
  t.is(world.objects.size, 23);
});

test('a search by key and id agrees with one in the topic, also past undecodable batches', async (t) => {
  const term = fc.constantFrom('', 'a', 'b', 'a b', ' b  ü', 'ü');
  const bytes = fc.option(term.map((text) => Buffer.from(text)));
  const header = fc.record({ key: fc.constantFrom('keys', 'message-id', 'other'), value: bytes });
  const records = fc.array(fc.tuple(bytes, fc.array(header, { maxLength: 3 }), fc.nat(9)), { minLength: 4 });
  const queries = fc
    .record({ key: term, messageId: term }, { requiredKeys: [] })
    .filter((query) => Object.keys(query).length > 0);
  const property = fc.asyncProperty(records, fc.array(queries, { minLength: 5 }), async (all, asked) => {
    const world = new World();
    world.batches = all.map(([key, headers, health], offset) => {
      const batch = batchAt(offset, key, headers);
      return health === 0 ? batch.fill(255, BATCH_HEADER_BYTES) : batch;
    });
    for (const end of [1, 3, all.length]) await world.sync(end);
    for (const query of asked) {
      const { matches } = searchBatches(
        { bytes: Buffer.concat(world.batches), aborted: [], query, from: 0, countMax: 100 },
        decompress,
      );
      const binary = Object.fromEntries(Object.entries(query).map(([name, text]) => [name, Buffer.from(text)]));
      t.deepEqual(
        await world.offsets({ ...binary, limit: 1 }),
        matches.map(({ offset }) => offset),
      );
    }
  });
  await fc.assert(property, { seed: seedOf(1) });
});

test('a search skips an object by its hashes only if they cover the headers', async (t) => {
  const world = new World();
  const term = Buffer.from('A-17');
  world.batches = [
    batchAt(
      0,
      Buffer.from('key'),
      ['keys', 'message-id'].map((key) => ({ key, value: term })),
    ),
  ];
  const head = await world.sync(1);
  const [object] = (await world.reader.index(head, head.root)).objects;
  const [dataKey, position] = [`${head.folder}/${object?.name}`, Number(object?.keys?.[0])];
  // Like release 0.4.0, this hashes only the record key.
  const hashes = Buffer.concat(frame(dataKey, position, [uint32s([1, hashKey(Buffer.from('key'))])]));
  world.objects.set(dataKey, Buffer.concat([await world.store.get(dataKey, [0, position]), hashes]));
  for (const [root, hasAllTerms, offsets] of [
    ['old', undefined, [0]],
    ['new', true, []],
  ] as const) {
    const index = JSON.stringify({ pages: [], objects: [{ ...object, keys: [position, hashes.length], hasAllTerms }] });
    const key = `${head.folder}/${root}`;
    world.objects.set(key, Buffer.concat(frame(key, 0, [Buffer.from(index)])));
    world.head = { ...head, root };
    for (const query of [{ key: term }, { messageId: term }]) t.deepEqual(await world.offsets(query), [...offsets]);
  }
});

test('a frame that is changed, cut short or misplaced is rejected', (t) => {
  const property = fc.property(fc.uint8Array({ minLength: 1 }), fc.nat(), (content, choice) => {
    const bytes = Buffer.concat(frame('key', 8, [content]));
    const at = choice % bytes.length;
    t.true(unframe('key', 8, bytes).equals(content));
    t.throws(() => unframe('key', 9, bytes));
    t.throws(() => unframe('key', 8, bytes.subarray(0, at)));
    t.throws(() => unframe('key', 8, bytes.fill(bytes.readUInt8(at) ^ 1, at, at + 1)));
  });
  fc.assert(property, { seed: seedOf(1) });
});

test('an object of records with old timestamps ages from their append', async (t) => {
  const world = new World();
  const appendedAt = Date.now() - 60_000;
  await world.sync(2, { appended: [[2, appendedAt]] });
  t.like(await world.sync(2, { retention: { ...FOREVER, retentionMs: 3_600_000 } }), { begin: 0 });
  t.like(await world.sync(2, { retention: { ...FOREVER, retentionMs: 30_000 } }), { begin: 2 });
});
