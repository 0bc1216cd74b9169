/** State log packing and replay: incomplete snapshots, trimmed logs and batch sizes. */
import test from 'ava';
import { type Packed, packSnapshot, packSteps, Replay } from '../../../../actors/state/record.ts';
import { id } from '../../../../src/model/ids.ts';
import { batchesIn, readNextOffset, stampBatch } from '../../../../src/records/batch.ts';
import { codec } from '../../../support/actors/state-world.ts';

/** A state machine that collects its records in a list. */
class Listed {
  records: string[] = [];
  reset(): void {
    this.records = [];
  }
  apply(record: string): void {
    this.records.push(record);
  }
  decode(value: unknown): string | null {
    return typeof value === 'string' ? value : null;
  }
}

/** Each record is a step of its own. */
const packRecords = (records: readonly unknown[]): Packed[] =>
  packSteps(
    records.map((record) => [record]),
    codec,
    1,
  );
const plain = (...records: string[]): Uint8Array[] => packRecords(records).map(({ bytes }) => bytes);
const snapshot = (...records: string[]): Uint8Array[] => packSnapshot(records, codec, 1).map(({ bytes }) => bytes);

/** Concatenates batches and assigns offsets as a log would. */
function logOf(...batches: Uint8Array[]): Uint8Array {
  let next = 0;
  for (const batch of batches) {
    stampBatch(batch, 0, id(next), id(0));
    next = readNextOffset(batch);
  }
  return Buffer.concat(batches);
}

function read(bytes: Uint8Array, trimmed = false): { readonly records: string[]; readonly whole: boolean } {
  const state = new Listed();
  const replay = new Replay(codec, state, trimmed);
  let next = 0;
  for (const batch of batchesIn(bytes)) {
    const wrong = replay.add(batch, next);
    if (wrong !== null) throw new Error(wrong.code);
    next = readNextOffset(batch);
  }
  return { records: state.records, whole: replay.complete };
}

test('records are replayed in order, skipping those before the start offset', (t) => {
  t.deepEqual(read(logOf(...plain('a', 'b'), ...plain('c'))).records, ['a', 'b', 'c']);
  const state = new Listed();
  new Replay(codec, state, false).add(logOf(...plain('a', 'b', 'c')), 2);
  t.deepEqual(state.records, ['c']);
});

test('replayed byte fields do not alias the read buffer', (t) => {
  const found: unknown[] = [];
  const state = { reset: () => {}, apply: (record: unknown) => found.push(record), decode: (value: unknown) => value };
  const bytes = Uint8Array.from(
    logOf(...packRecords([{ assignment: Uint8Array.of(1, 2, 3) }]).map((one) => one.bytes)),
  );
  new Replay<unknown>(codec, state, false).add(bytes, 0);
  bytes.fill(0xff);
  t.deepEqual(found, [{ assignment: Uint8Array.of(1, 2, 3) }]);
});

test('a snapshot replaces all earlier records', (t) => {
  t.deepEqual(read(logOf(...plain('a', 'b'), ...snapshot('ab'), ...plain('c'))).records, ['ab', 'c']);
});

test('a snapshot without an end marker is ignored', (t) => {
  const large = 'x'.repeat(300_000);
  const parts = snapshot(large, large, large);
  t.true(parts.length > 1, 'it takes several batches');
  const cut = parts.slice(0, -1);
  t.deepEqual(read(logOf(...plain('a'), ...cut)).records, ['a']);
  t.deepEqual(read(logOf(...plain('a'), ...cut, ...plain('b'))).records, ['a', 'b']);
  const again = snapshot('ab');
  t.deepEqual(read(logOf(...plain('a'), ...cut, ...plain('b'), ...again)).records, ['ab']);
});

test('a trimmed log requires a complete snapshot', (t) => {
  const tail = snapshot('x'.repeat(600_000), 'y').slice(-1);
  t.deepEqual(read(logOf(...plain('b')), true), { records: [], whole: false });
  t.deepEqual(read(logOf(...tail, ...plain('b')), true), { records: [], whole: false });
  t.deepEqual(read(logOf(...tail, ...plain('b'), ...snapshot('ab'), ...plain('c')), true), {
    records: ['ab', 'c'],
    whole: true,
  });
});

test('an empty snapshot clears the state', (t) => {
  t.deepEqual(read(logOf(...plain('a'), ...snapshot())).records, []);
});

test('an oversized record gets its own batch', (t) => {
  const records = ['a', 'x'.repeat(700_000), 'b', 'c'];
  const packed = packRecords(records);
  t.deepEqual(
    packed.map(({ count }) => count),
    [1, 1, 2],
  );
  t.deepEqual(read(logOf(...packed.map(({ bytes }) => bytes))).records, records);
});

test('the records of a step share one batch, up to the batch size limit', (t) => {
  const counts = (...steps: string[][]): number[] => packSteps(steps, codec, 1).map(({ count }) => count);
  const [small, large] = ['a', 'x'.repeat(300_000)];
  t.deepEqual(counts([small], [small, small], [small]), [4]);
  t.deepEqual(counts([large], [large, large], [small]), [1, 2, 1]);
  t.deepEqual(counts(Array(30).fill(large)), [24, 6]);
});

test('an unknown record fails the replay with UNSUPPORTED_VERSION', (t) => {
  const [batch] = packRecords([7]);
  const replay = new Replay(codec, new Listed(), false);
  t.is(replay.add(logOf(batch?.bytes as Uint8Array), 0)?.code, 'UNSUPPORTED_VERSION');
});

test('the snapshot of a trimmed log is applied as it is read', (t) => {
  const large = 'x'.repeat(300_000);
  const cut = snapshot(large, large, large).slice(0, -1);
  t.deepEqual(read(logOf(...cut), true), { records: [large, large], whole: false });
  t.deepEqual(read(logOf(...cut, ...plain('a'), ...snapshot('b')), true), { records: ['b'], whole: true });
});

test('a snapshot of several batches replaces earlier records', (t) => {
  const records = [...'abcde'].map((letter) => letter.repeat(300_000));
  t.deepEqual(read(logOf(...plain('z'), ...snapshot(...records))).records, records);
});
