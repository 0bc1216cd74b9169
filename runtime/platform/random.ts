/** The real random source: Math.random for numbers, and the cryptographic generator for bytes. */
import { randomBytes } from 'node:crypto';
import { assert } from '../../src/base/assert.ts';
import type { Random } from '../ports.ts';

export class NodeRandom implements Random {
  next(): number {
    return Math.random();
  }

  below(bound: number): number {
    assert(Number.isSafeInteger(bound) && bound > 0, `bound must be a positive integer, got ${bound}`);
    return Math.floor(Math.random() * bound);
  }

  bytes(length: number): Uint8Array {
    return new Uint8Array(randomBytes(length));
  }
}
