/** Compares the WebAssembly zstd fallback with Node's built-in zstd. */
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import test from 'ava';
import fc from 'fast-check';
import { compressZstd, decompressZstd } from '../../../src/compression/zstd-wasm.ts';
import { seedOf } from '../../support/seeds.ts';

test('the fallback interoperates with zlib, enforces the exact limit and rejects truncated frames', (t) => {
  const patterns = fc.uint8Array({ minLength: 1, maxLength: 2_000, size: 'max' });
  const inputs = fc.tuple(patterns, fc.integer({ min: 1, max: 400_000 }), fc.nat(1));
  for (const [pattern, length, statesSize] of fc.sample(inputs, { seed: seedOf(1), numRuns: 50 })) {
    const plain = Buffer.alloc(length, pattern);
    const frame = zstdCompressSync(plain, { params: { [constants.ZSTD_c_contentSizeFlag]: statesSize } });
    t.true(plain.equals(zstdDecompressSync(compressZstd(plain))));
    t.true(plain.equals(decompressZstd(frame, length) ?? Buffer.alloc(0)));
    t.is(decompressZstd(frame, length - 1), null);
    t.throws(() => decompressZstd(frame.subarray(0, -1), length), { message: /libzstd error/ });
  }
});
