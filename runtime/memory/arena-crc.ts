/**
 * CRC-32C for large buffers in arenas. It is two to three times as fast as a single chain of CRC instructions, whose
 * latency limits it to 8 bytes per 3 cycles, and gives the same result.
 *
 * A CRC is the remainder of a polynomial over GF(2). Modulo the CRC-32C polynomial, x^(8·5843) equals x^(8·3359) +
 * x^(8·1367) + 1. A byte can therefore be dropped if it is XORed into the bytes 2,484, 4,476 and 5,843 positions later.
 * This "folding" runs with SIMD from the start of the buffer until a few KiB remain, which go through the plain CRC.
 * The input is not modified; folded bytes go to a per-thread scratch memory:
 *
 *     scratch:  last 5,888 bytes of earlier rounds | current round (16 KiB) | remaining bytes
 */
import type { Crc32c } from '../../src/base/crc.ts';
import { KIB } from '../../src/model/limits.ts';
import { foldingCode, STEP_BYTES } from './arena-crc-code.ts';
import type { ArenaMemory, SharedMemory } from './arena-memory.ts';

/** Fold distances in bytes. They are small but above 2 KiB, so that a load never stalls on a recent store. */
const [NEAR, MIDDLE, FAR] = [2_484, 4_476, 5_843] as const;
/** The longest fold distance, rounded up to whole loop iterations. */
const REACH_BYTES = Math.ceil(FAR / STEP_BYTES) * STEP_BYTES;
const ROUND_BYTES = 16 * KIB;
const LEFT_AT = REACH_BYTES + ROUND_BYTES;
/** Below this size the plain CRC is as fast. */
export const FOLDED_BYTES_MIN = 24 * KIB;
/** The seed that starts the plain CRC with a zero remainder. */
const NO_REMAINDER = 0xffff_ffff;

type Fold = (at: number, end: number, from: number, to: number) => void;

/** Declared here because TypeScript only has WebAssembly types in its DOM library. */
declare const WebAssembly: {
  readonly Memory: new (options: { readonly initial: number }) => { readonly buffer: ArrayBuffer };
  readonly Module: new (code: Uint8Array) => object;
  readonly Instance: new (module: object, imports: object) => { readonly exports: { readonly fold: Fold } };
  readonly validate: (code: Uint8Array) => boolean;
};

/**
 * Returns the fast CRC function. WebAssembly is initialized at the first large buffer, to save startup time and idle
 * memory.
 * @param plain the fallback for small buffers and those outside the arenas.
 * @param arenas this thread's views of the arenas.
 * @param borrow returns their WebAssembly memories, in the same order.
 */
export function crcInArenas(
  plain: Crc32c,
  arenas: readonly ArenaMemory[],
  borrow: () => readonly SharedMemory[],
): Crc32c {
  let foldings: ReadonlyMap<ArrayBufferLike, Folding> | null = null;
  return (bytes, seed) => {
    if (bytes.length < FOLDED_BYTES_MIN) return plain(bytes, seed);
    foldings ??= foldingsOf(plain, arenas, borrow());
    const folding = foldings.get(bytes.buffer);
    return folding === undefined ? plain(bytes, seed) : folding.crc(bytes, seed ?? 0);
  };
}

/** Creates one instance per arena, keyed by its buffer. The map is empty if SIMD is not supported. */
function foldingsOf(
  plain: Crc32c,
  arenas: readonly ArenaMemory[],
  memories: readonly SharedMemory[],
): ReadonlyMap<ArrayBufferLike, Folding> {
  const foldings = new Map<ArrayBufferLike, Folding>();
  const code = foldingCode(FAR - MIDDLE, FAR - NEAR);
  if (!WebAssembly.validate(code)) return foldings;
  const module = new WebAssembly.Module(code);
  const scratch = new WebAssembly.Memory({ initial: 1 });
  for (const [index, { pages }] of arenas.entries()) {
    const { fold } = new WebAssembly.Instance(module, { m: { scratch, data: memories[index] } }).exports;
    foldings.set(pages, new Folding(plain, fold, new Uint8Array(scratch.buffer)));
  }
  return foldings;
}

/** Computes CRCs of buffers in one arena. */
class Folding {
  readonly #plain: Crc32c;
  readonly #fold: Fold;
  readonly #scratch: Uint8Array;
  /** Holds the seed's remainder, which is XORed into the first four input bytes. */
  readonly #begin: DataView;
  readonly #left: Uint8Array;

  constructor(plain: Crc32c, fold: Fold, scratch: Uint8Array) {
    this.#plain = plain;
    this.#fold = fold;
    this.#scratch = scratch;
    this.#begin = new DataView(scratch.buffer, REACH_BYTES - FAR, 4);
    this.#left = scratch.subarray(LEFT_AT, LEFT_AT + REACH_BYTES);
  }

  crc(bytes: Uint8Array, seed: number): number {
    const folded = bytes.length - REACH_BYTES - (bytes.length % STEP_BYTES);
    const from = bytes.byteOffset;
    this.#scratch.fill(0, 0, REACH_BYTES);
    this.#begin.setUint32(0, ~seed, true);
    for (let at = 0; at < folded; at += ROUND_BYTES) this.#foldRound(from + at, Math.min(ROUND_BYTES, folded - at));
    // The remaining bytes receive the earlier folds but are not folded themselves.
    this.#scratch.fill(0, REACH_BYTES, 2 * REACH_BYTES);
    this.#fold(from + folded, from + folded + REACH_BYTES, REACH_BYTES - FAR, LEFT_AT);
    const crc = this.#plain(this.#left, NO_REMAINDER);
    const behind = folded + REACH_BYTES;
    return behind === bytes.length ? crc : this.#plain(bytes.subarray(behind), crc);
  }

  #foldRound(at: number, length: number): void {
    this.#fold(at, at + length, REACH_BYTES - FAR, REACH_BYTES);
    this.#scratch.copyWithin(0, length, length + REACH_BYTES);
  }
}
