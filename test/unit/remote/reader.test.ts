/** Reads of a remote log: which requests they cause, and that reused memory never yields wrong bytes. */
import { setImmediate as turn } from 'node:timers/promises';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { id } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { RemoteHead } from '../../../src/model/topics/remote.ts';
import { DownloadRing, type Extent, returnLoan } from '../../../src/node/remote/download-ring.ts';
import { type DataObject, frame } from '../../../src/node/remote/format.ts';
import { buildObject } from '../../../src/node/remote/object-builder.ts';
import { RemoteReader } from '../../../src/node/remote/reader.ts';
import { type ObjectStore, StoreError } from '../../../src/object-stores/store.ts';
import { stampBatch } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { sized } from '../../support/long.ts';
import { seedOf } from '../../support/seeds.ts';

/** Each block has one batch of one record, so offsets count blocks. An object has nine. */
const BLOCKS = 63;
const head = { kind: 'tier', folder: 'log', root: 'root', begin: 0, end: BLOCKS } as RemoteHead;

const batches = Array.from({ length: BLOCKS }, (_, offset) => {
  const builder = new BatchBuilder();
  builder.add(1_000, null, Buffer.alloc(1_000 * KIB, `${offset};`));
  const batch = builder.finish(crc32c);
  stampBatch(batch, 0, id(offset), id(0));
  return Buffer.from(batch);
});

const stored = new Map<string, Buffer>();
const objects: DataObject[] = [];
for (let base = 0; base < BLOCKS; base = objects.at(-1)?.end ?? BLOCKS) {
  const { object, content } = await buildObject(
    head,
    `${base}.data`,
    async (_head, offset) => ({
      bytes: batches[offset] as Buffer,
      aborted: [],
      next: id(offset + 1),
    }),
    base,
    BLOCKS,
  );
  objects.push(object);
  stored.set(`log/${object.name}`, content);
}
stored.set('log/root', Buffer.concat(frame('log/root', 0, [Buffer.from(JSON.stringify({ pages: [], objects }))])));

class World {
  now = 0;
  /** The number of blocks in each request for data. */
  readonly requests: number[] = [];
  readonly buffers = new Set<ArrayBufferLike>();
  readonly reader: RemoteReader;
  /** May delay or damage the response, or throw. */
  respond = async (bytes: Buffer): Promise<Buffer> => bytes;

  constructor(ringBytes = 32 * MIB) {
    const get: ObjectStore['get'] = async (key, range, into) => {
      const object = stored.get(key) as Buffer;
      if (range === undefined) return object;
      const [at, length] = range;
      this.requests.push(Math.round(length / (1_000 * KIB)));
      const target = into ?? Buffer.alloc(length);
      this.buffers.add(target.buffer);
      // A real download overwrites the memory long before it ends.
      target.fill(0, 0, KIB);
      await turn();
      return this.respond(target.subarray(0, object.copy(target, 0, at, at + length)));
    };
    this.reader = new RemoteReader({ get } as ObjectStore, ringBytes, () => this.now);
  }

  get downloaded(): number {
    return this.requests.reduce((sum, count) => sum + count, 0);
  }

  /** Reads as a partition does, with a turn between the response and the copy. */
  async read(offset: number): Promise<void> {
    const { bytes, loan } = await this.reader.read(head, offset, MIB);
    await turn();
    if (!batches[offset]?.equals(bytes) || !returnLoan(loan)) throw new Error(`wrong bytes at offset ${offset}`);
  }

  async scan(from: number, to: number): Promise<void> {
    for (let offset = from; offset < to; offset++) await this.read(offset);
  }
}

test('a sequential read downloads each block once, in large requests and into one buffer', async (t) => {
  const world = new World();
  await world.scan(0, BLOCKS);
  t.is(world.downloaded, BLOCKS);
  t.true(world.requests.length <= BLOCKS / 3, String(world.requests));
  t.is(world.buffers.size, 1);
});

test('a random read downloads only its block, and a repeated one nothing', async (t) => {
  const world = new World();
  for (const offset of [40, 3, 22, 3, 3, 57, 40]) await world.read(offset);
  t.deepEqual(world.requests, [1, 1, 1, 1]);
});

test('a consumer that stops after two blocks has caused one more download', async (t) => {
  const world = new World();
  await world.scan(10, 12);
  t.is(world.downloaded, 3);
});

test('consumers share a small ring without evicting the blocks that were downloaded for each other', async (t) => {
  const world = new World(12 * MIB);
  await Promise.all([0, 21, 42].map((from) => world.scan(from, from + 21)));
  t.true(world.downloaded <= BLOCKS + 6, String(world.requests));
});

test('a slow consumer whose blocks a fast one evicts stops wasting downloads', async (t) => {
  const world = new World(16 * MIB);
  let forSlow = 0;
  for (let offset = 0; offset < 12; offset++) {
    const before = world.downloaded;
    await world.read(offset);
    forSlow += world.downloaded - before;
    await world.scan(43, BLOCKS);
  }
  t.true(forSlow <= 2 * 12, String(forSlow));
});

test('a damaged block in a large request fails alone, and is downloaded again', async (t) => {
  const world = new World();
  world.respond = async (bytes) => {
    if (bytes.length < 3 * MIB) return bytes;
    world.respond = async (intact) => intact;
    return bytes.fill(0, 1.5 * MIB, 1.5 * MIB + 1);
  };
  const failures: string[] = [];
  for (let offset = 0; offset < 30; offset++)
    await world.read(offset).catch((error: StoreError) => {
      failures.push(error.kind);
      return world.read(offset);
    });
  t.deepEqual(failures, ['corrupt']);
});

test('a response that is cut short does not pass for the bytes that the memory held before', async (t) => {
  const world = new World(1.5 * MIB);
  await world.read(5);
  world.respond = async (bytes) => bytes.subarray(0, -1);
  t.like(await t.throwsAsync(world.read(20)), { kind: 'corrupt' });
});

test('a store that refuses large requests is still read to the end', async (t) => {
  const world = new World();
  world.respond = async (bytes) =>
    bytes.length > MIB ? Promise.reject(new StoreError('unavailable', 'timeout')) : bytes;
  for (let offset = 0; offset < 20; offset++) await world.read(offset).catch(() => world.read(offset));
  t.true(world.requests.some((count) => count > 1));
});

test('lent records are not overwritten, until their shard is presumed dead', async (t) => {
  const world = new World(4 * MIB);
  const [early, late] = [await world.reader.read(head, 50, MIB), await world.reader.read(head, 60, MIB)];
  await world.scan(0, 10);
  t.true(batches[50]?.equals(early.bytes) && returnLoan(early.loan));
  world.now += 5_000;
  await world.scan(10, 20);
  t.false(batches[60]?.equals(late.bytes));
  t.false(returnLoan(late.loan));
});

test('concurrent consumers get the right bytes with a ring of any size', async (t) => {
  const consumers = fc.array(fc.tuple(fc.nat(BLOCKS - 8), fc.nat(8)), { minLength: 1, maxLength: 6 });
  const property = fc.asyncProperty(fc.nat(12), consumers, fc.array(fc.nat(4)), async (ringMib, scans, delays) => {
    const world = new World(ringMib * MIB);
    world.respond = async (bytes) => {
      for (let turns = delays.pop() ?? 0; turns > 0; turns--) await turn();
      return bytes;
    };
    await Promise.all(scans.map(([from, count]) => world.scan(from, from + count)));
  });
  await t.notThrowsAsync(fc.assert(property, { seed: seedOf(3), numRuns: sized(25, 1_000) }));
});

test('the ring never hands out memory that is in use, and reports each extent that it reuses', (t) => {
  const step = fc.tuple(fc.constantFrom('take', 'take', 'fill', 'lend', 'return'), fc.integer({ min: 1, max: 400 }));
  const property = fc.property(fc.array(step, { size: 'large' }), (steps) => {
    const ring = new DownloadRing(1_000, () => 0);
    const live = new Set<Extent>();
    const loans: Int32Array[] = [];
    for (const [action, number] of steps) {
      const chosen = [...live][number % live.size];
      if (action === 'fill') chosen?.filled();
      else if (action === 'lend' && chosen) loans.push(chosen.lend());
      else if (action === 'return') t.true(returnLoan(loans.pop()));
      else if (action === 'take') {
        const inUse = [...live].filter((extent) => extent.inUse);
        const taken: Extent | null = ring.take(number, () => live.delete(taken as Extent));
        t.true(inUse.every((extent) => live.has(extent)));
        if (taken === null) t.true(inUse.length > 0);
        else t.true([...live].every(({ start, end }) => end <= taken.start || start >= taken.end));
        if (taken !== null) live.add(taken);
      }
    }
  });
  fc.assert(property, { seed: seedOf(4), numRuns: sized(100, 10_000) });
});
