/** Synchronous zstd for Node versions before 22.15, whose zlib lacks it. Loads libzstd as WebAssembly on first use. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

declare const WebAssembly: {
  Module: new (bytes: Uint8Array) => object;
  Instance: new (module: object, imports: object) => object;
};

/** The Emscripten module. Pointers are offsets into HEAPU8, and a negative size is a zstd error code. */
interface Libzstd {
  readonly HEAPU8: Uint8Array | undefined;
  instantiateWasm(imports: object, ready: (instance: object) => void): void;
  init(): void;
  _malloc(bytes: number): number;
  _free(pointer: number): void;
  _ZSTD_compressBound(bytes: number): number;
  _ZSTD_compress(output: number, capacity: number, input: number, bytes: number, level: number): number;
  _ZSTD_decompress(output: number, capacity: number, input: number, bytes: number): number;
}

const LEVEL = 3;
/** ZSTD_error_dstSize_tooSmall. */
const OUTPUT_TOO_SMALL = -70;

const require = createRequire(import.meta.url);
let loaded: Libzstd | undefined;

/**
 * The package's own wrapper initializes asynchronously and trusts the size in the frame header, so this uses its
 * Emscripten module directly. That is why package.json pins the exact version.
 */
function load(): Libzstd {
  const folder = dirname(require.resolve('@bokuweb/zstd-wasm'));
  const zstd: Libzstd = require(join(folder, 'zstd.js')).Module;
  if (zstd.HEAPU8 !== undefined) return zstd;
  const compiled = new WebAssembly.Module(readFileSync(join(folder, 'zstd.wasm')));
  zstd.instantiateWasm = (imports, ready) => ready(new WebAssembly.Instance(compiled, imports));
  zstd.init();
  return zstd;
}

export function compressZstd(bytes: Uint8Array): Uint8Array {
  loaded ??= load();
  return call(loaded, '_ZSTD_compress', bytes, loaded._ZSTD_compressBound(bytes.length)) as Uint8Array;
}

/**
 * Returns null if the output exceeds `bytesMax`.
 * @throws Error if the input is not valid zstd.
 */
export function decompressZstd(bytes: Uint8Array, bytesMax: number): Uint8Array | null {
  loaded ??= load();
  // Streamed frames do not state their size. Unused capacity is never touched, so it does not become resident.
  return call(loaded, '_ZSTD_decompress', bytes, Math.min(bytesMax, 2 ** 30));
}

function call(
  zstd: Libzstd,
  name: '_ZSTD_compress' | '_ZSTD_decompress',
  bytes: Uint8Array,
  capacity: number,
): Uint8Array | null {
  const input = zstd._malloc(bytes.length + capacity);
  if (input === 0) throw new Error('out of WebAssembly memory');
  // Any call may grow the memory, which replaces the view.
  const heap = (): Uint8Array => zstd.HEAPU8 as Uint8Array;
  try {
    heap().set(bytes, input);
    const output = input + bytes.length;
    const size = zstd[name](output, capacity, input, bytes.length, LEVEL);
    if (size === OUTPUT_TOO_SMALL) return null;
    if (size < 0) throw new Error(`libzstd error ${-size}`);
    return heap().slice(output, output + size);
  } finally {
    zstd._free(input);
  }
}
