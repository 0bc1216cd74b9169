import test from 'ava';
import { RECENT_TEXT_BYTES_MAX, readAscii } from '../../../src/base/recent-text.ts';

const read = (text: string) => readAscii(Buffer.from(`<${text}>`), 1, Buffer.byteLength(text));

test('names that share a cache slot are told apart', (t) => {
  // 'Aa' and 'BB' have one hash, and there are more names than slots.
  const names = ['Aa', 'BB', '', '\0', ...Array.from({ length: 10_000 }, (_, index) => `topic-${index}`)];
  const twice = [...names, ...names.toReversed()];
  t.deepEqual(twice.map(read), twice);
});

test('a name too long to cache is read, and one that is not ASCII is left to the caller', (t) => {
  const long = 'x'.repeat(RECENT_TEXT_BYTES_MAX + 1);
  t.is(read(long), long);
  t.is(read('café'), null);
});
