/** Unicode text for property tests. */
import fc from 'fast-check';

const range = (min: number, max: number) => fc.integer({ min, max });

/**
 * Any code point except a surrogate, in every UTF-8 length. Use it as the `unit` of `fc.string` instead of 'binary',
 * for which fast-check spends about a second per process on a table of all code points.
 */
export const codePoint: fc.Arbitrary<string> = fc
  .oneof(range(0, 0x7f), range(0x80, 0x7ff), range(0x800, 0xd7ff), range(0xe000, 0xffff), range(0x1_0000, 0x10_ffff))
  .map((code) => String.fromCodePoint(code));
