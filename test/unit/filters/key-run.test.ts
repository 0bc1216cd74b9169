/** The file format of the key index. */
import test from 'ava';
import fc from 'fast-check';
import { crc32c } from '../../../src/client/checksum.ts';
import {
  type ByteRange,
  bucketRange,
  chainFrom,
  encodeRun,
  offsetsIn,
  packEntries,
  runName,
  slotRange,
} from '../../../src/core/log/search/key-run.ts';
import { seedOf } from '../../support/seeds.ts';

const hashes = fc.array(
  fc.nat(40).map((n) => 2 ** 32 - 1 - n),
  { maxLength: 600, size: 'max' },
);
const BASE = 2 ** 40;
const packed = (list: number[], first: number) =>
  packEntries(list.flatMap((hash, index) => [hash, BASE + first + index]));

test('a merged run returns the exact offsets in order, or reports damage', (t) => {
  fc.assert(
    fc.property(hashes, hashes, fc.nat(), (older, newer, damagedAt) => {
      const all = [...older, ...newer];
      const run = { first: 0, next: 1, entries: older.length, lastCrc: 0 };
      const bytes = encodeRun({ files: [], added: [packed(older, 0)] }, crc32c) as Uint8Array;
      const file = encodeRun({ files: [{ run, bytes }], added: [packed(newer, older.length)] }, crc32c) as Uint8Array;
      const hash = all[0] ?? 7;
      const read = ({ position, length }: ByteRange) => file.subarray(position, position + length);
      const slot = read(slotRange(all.length, hash));
      const probe = () => offsetsIn(slot, read(bucketRange(all.length, slot)), hash, crc32c);
      const expected = all.flatMap((other, index) => (other === hash ? BASE + index : []));
      t.deepEqual(probe(), expected);
      file[damagedAt % file.length] = 0xa5;
      t.deepEqual(probe() ?? expected, expected);
      file.fill(0);
      t.is(probe(), null);
      t.is(encodeRun({ files: [{ run, bytes: bytes.fill(0) }], added: [] }, crc32c), null);
    }),
    { seed: seedOf(1) },
  );
});

test('a chain skips expired and merged runs, and ends at a gap', (t) => {
  const names = ['0-5', '5-8', '5-12', '8-10', '12-14', '15-20'].map((range) => `${range}-1-1.keys`);
  t.deepEqual(chainFrom([...names, '14-15-1-1.keys.new'], 6).map(runName), ['5-12-1-1.keys', '12-14-1-1.keys']);
});
