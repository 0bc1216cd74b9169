/** Each record is in exactly one file, whatever fails between reading, planning, uploading and committing. */
import test from 'ava';
import fc from 'fast-check';
import { ReceivedMessage } from '../../../src/client/received-message.ts';
import type { ConnectorRecord, WriteContext } from '../../../src/connectors/kind.ts';
import { type FilesHost, PartitionFiles } from '../../../src/connectors/kinds/files/partition-files.ts';
import { StoreError } from '../../../src/object-stores/store.ts';
import { seedOf } from '../../support/seeds.ts';

const HOUR_MS = 3_600_000;

function recordOf(offset: number, hour: number, topic = 'events'): ConnectorRecord {
  const value = Buffer.from(String(offset));
  const message = new ReceivedMessage({
    topic,
    partition: 0,
    offset,
    timestamp: hour * HOUR_MS,
    key: null,
    value,
    headers: [],
  });
  return { message, topic, origin: { partition: 0, offset }, value, json: () => String(offset) } as ConnectorRecord;
}

class World {
  readonly objects = new Map<string, Uint8Array>();
  /** Uploads of writers that were replaced in the middle of them. */
  readonly late: (() => void)[] = [];
  readonly archived = new Set<string>();
  committed: { offset: number; state?: unknown } = { offset: 0 };
  /** The step of the present writer that fails, before or after it has taken effect. */
  #stepsLeft = 0;
  #now = 0;

  /** Runs one writer from the committed offset, with its own sizes of batches and windows. */
  async run(records: readonly ConnectorRecord[], steps: number, batch: number, intervalMs: number): Promise<void> {
    this.#stepsLeft = steps;
    const store = {
      put: async (key: string, bytes: Uint8Array) => {
        if (this.#stepsLeft === 0) {
          if (!this.objects.has(key)) this.objects.set(key, bytes.subarray(0, 5));
          this.late.push(() => this.objects.set(key, bytes));
        }
        this.#step(() => this.objects.set(key, bytes));
      },
      get: async (key: string, [position = 0, length = 0] = []) => {
        if (!this.objects.has(key)) throw new StoreError('missing', key);
        if (this.archived.has(key)) throw new StoreError('archived', key);
        return Buffer.from(this.objects.get(key)?.subarray(position, position + length) ?? []);
      },
      delete: async (key: string) => void this.objects.delete(key),
    };
    const host = { store, name: 'lake', format: 'jsonl', intervalMs, windowBytes: 1e9, now: () => this.#now++ };
    const partition = {
      topic: 'events',
      partition: 0,
      topicId: '1',
      begin: 0,
      end: records.length,
      confirmEnd: async () => records.length,
      isCompacted: false,
      firstMessage: async () => undefined,
      state: undefined,
      ...this.committed,
    };
    const writer = new PartitionFiles({ ...host, grew() {}, closed() {} } as unknown as FilesHost, partition);
    const checkpoint = async (offset: number, state?: unknown) =>
      this.#step(() => (this.committed = { offset, state }));
    const at = (next: number) => ({ next: Math.min(next, records.length), checkpoint }) as WriteContext;
    await writer.recover();
    for (let from = partition.offset; from < records.length; from += batch)
      await writer.write(records.slice(from, from + batch), at(from + batch));
    this.#now += intervalMs;
    await writer.idle(at(records.length));
  }

  #step(effect: () => unknown): void {
    if (this.#stepsLeft-- === 0) throw new Error('crash');
    effect();
    if (this.#stepsLeft-- === 0) throw new Error('crash');
  }
}

test('crashes, partial files and late uploads of replaced writers leave each record in one file', async (t) => {
  const attempt = fc.tuple(fc.nat(14), fc.integer({ min: 1, max: 9 }), fc.nat(6), fc.boolean());
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.nat(2), { minLength: 10, maxLength: 40 }),
      fc.array(attempt),
      async (hours, attempts) => {
        const records = hours.map((hour, offset) => recordOf(offset, hour));
        const world = new World();
        for (const [steps, batch, intervalMs, isLate] of attempts) {
          await world.run(records, steps, batch, intervalMs).catch((error) => t.is(error.message, 'crash'));
          if (isLate) world.late.shift()?.();
        }
        await world.run(records, Number.POSITIVE_INFINITY, 7, 3);
        const stored = (): string[] =>
          [...world.objects]
            .flatMap(([key, bytes]) =>
              Buffer.from(bytes)
                .toString()
                .trim()
                .split('\n')
                .map((line) => `${JSON.parse(line).value} ${/hour=0(\d)/.exec(key)?.[1]}`),
            )
            .sort();
        const expected = hours.map((hour, offset) => `${offset} ${hour}`).sort();
        t.deepEqual(stored(), expected);
        for (const upload of world.late) upload();
        t.deepEqual(stored(), expected);
        t.is(world.committed.offset, records.length);
      },
    ),
    { seed: seedOf(1), numRuns: 300 },
  );
});

test('a planned file that the store has archived meanwhile counts as written', async (t) => {
  const [world, records] = [new World(), [recordOf(0, 0)]];
  // The writer crashes between the upload and its commit.
  await t.throwsAsync(world.run(records, 3, 1, 5), { message: 'crash' });
  t.deepEqual([world.objects.size, world.committed.offset], [1, 0]);
  for (const key of world.objects.keys()) world.archived.add(key);
  await world.run(records, Number.POSITIVE_INFINITY, 1, 5);
  t.deepEqual([world.objects.size, world.committed.offset], [1, 1]);
});

test('a partial file is deleted if retention or a reset skips its records', async (t) => {
  const records = [recordOf(0, 0), recordOf(1, 1), recordOf(2, 1)];
  // The first offset is inside the planned window, and the second is after it.
  for (const offset of [1, 2]) {
    const world = new World();
    await t.throwsAsync(world.run(records, 2, 2, 0), { message: 'crash' });
    t.like([...world.objects.values()], [{ length: 5 }]);
    world.committed.offset = offset;
    await world.run(records, Number.POSITIVE_INFINITY, 2, 0);
    const lines = String(Buffer.concat([...world.objects.values()]))
      .trim()
      .split('\n');
    t.deepEqual(
      lines.map((line) => JSON.parse(line).offset),
      [0, 1, 2].slice(offset),
    );
  }
});

test("neither a record's time nor a dead letter's topic leads outside the prefix", async (t) => {
  const world = new World();
  const records = [recordOf(0, -1, '..'), recordOf(1, 1e9, '../../etc'), recordOf(2, 0, '')];
  await world.run(records, Number.POSITIVE_INFINITY, 3, 0);
  t.deepEqual(
    [...world.objects.keys()].map((key) => key.slice(0, key.lastIndexOf('/'))),
    [
      '%2e./record_date=1970-01-01/record_hour=00',
      '%2e.%2f..%2fetc/record_date=9999-12-31/record_hour=23',
      '%/record_date=1970-01-01/record_hour=00',
    ],
  );
});

test('files are not replaced when a restored log reuses their offsets', async (t) => {
  const world = new World();
  await world.run([recordOf(0, 0), recordOf(1, 0)], Number.POSITIVE_INFINITY, 2, 0);
  const before = [...world.objects];
  world.committed = { offset: 0 };
  await world.run([recordOf(0, 0)], Number.POSITIVE_INFINITY, 2, 0);
  t.is(world.objects.size, 2);
  t.deepEqual([...world.objects].slice(0, 1), before);
});
