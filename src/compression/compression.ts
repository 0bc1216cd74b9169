/**
 * Kafka's four batch codecs: gzip, snappy (xerial framing, or raw on input), LZ4 frames and zstd. Decompression
 * enforces its size limit before or while producing output. The snappy and LZ4 packages load on first use; zstd falls
 * back to WebAssembly before Node 22.15.
 */
import { createRequire } from 'node:module';
import * as zlib from 'node:zlib';
import { failed, ok, type Result } from '../model/faults.ts';
import { DECOMPRESSED_BYTES_MAX, KIB, MIB } from '../model/limits.ts';
import type { Codec } from '../records/batch.ts';
import type { Decompress } from '../records/record.ts';
import { lz4FrameContentBytes } from './lz4-frame.ts';
import { frameSnappy, unframeSnappy } from './snappy-frame.ts';
import { compressZstd, decompressZstd } from './zstd-wasm.ts';

export type CompressionCodec = Exclude<Codec, 'none'>;
export type Compress = (bytes: Uint8Array) => Uint8Array;

const require = createRequire(import.meta.url);
const ZLIB_HAS_ZSTD = typeof zlib.zstdCompressSync === 'function';

/** Returns the codec's compressor, or a fault if it is unavailable in this process. */
export function compressorFor(codec: CompressionCodec): Result<Compress> {
  const missing = missingCodec(codec);
  if (missing !== null) return failed('UNSUPPORTED_BATCH', missing);
  return ok((bytes) => compress(codec, bytes));
}

export const decompress: Decompress = (codec, bytes, bytesMax) => {
  if (codec === 'none') return ok(bytes);
  const missing = missingCodec(codec);
  if (missing !== null) return failed('UNSUPPORTED_BATCH', missing);
  try {
    const opened = decompressWith(codec, bytes, bytesMax);
    return opened.ok && opened.value.length > bytesMax ? tooLarge(codec, bytesMax) : opened;
  } catch (error) {
    if (isTooLarge(error)) return tooLarge(codec, bytesMax);
    return failed('CORRUPT_BATCH', `${codec}: ${error instanceof Error ? error.message : String(error)}`);
  }
};

/** Returns the reason why the codec is unavailable, or null. */
function missingCodec(codec: CompressionCodec): string | null {
  const name = codec === 'snappy' ? 'snappy' : codec === 'lz4' ? 'lz4-napi' : null;
  if (name === null) return null;
  try {
    require(name);
    return null;
  } catch (error) {
    return `${codec}: the package ${name} cannot be loaded: ${error instanceof Error ? error.message : String(error)}`;
  }
}

const snappy = (): typeof import('snappy') => require('snappy');
const lz4 = (): typeof import('lz4-napi') => require('lz4-napi');

/** @throws if the codec is unavailable in this process. */
export function compress(codec: CompressionCodec, bytes: Uint8Array): Uint8Array {
  switch (codec) {
    case 'gzip':
      return zlib.gzipSync(bytes);
    case 'snappy':
      return frameSnappy(bytes, (block) => snappy().compressSync(block));
    case 'lz4':
      return lz4().compressFrameSync(bufferOf(bytes));
    case 'zstd':
      return ZLIB_HAS_ZSTD ? zlib.zstdCompressSync(bytes) : compressZstd(bytes);
  }
}

function decompressWith(codec: CompressionCodec, bytes: Uint8Array, bytesMax: number): Result<Uint8Array> {
  switch (codec) {
    case 'gzip':
      return ok(inflate(zlib.gunzipSync, bytes, bytesMax));
    case 'snappy':
      return unframeSnappy(bytes, bytesMax, (block) => snappy().uncompressSync(block, { asBuffer: true }) as Buffer);
    case 'lz4': {
      const length = lz4FrameContentBytes(bytes, bytesMax);
      if (length < 0) return failed('CORRUPT_BATCH', 'lz4: malformed or truncated frame');
      return length > bytesMax ? tooLarge(codec, bytesMax) : ok(lz4().decompressFrameSync(bufferOf(bytes)));
    }
    case 'zstd': {
      if (ZLIB_HAS_ZSTD) return ok(inflate(zlib.zstdDecompressSync, bytes, bytesMax));
      const output = decompressZstd(bytes, bytesMax);
      return output === null ? tooLarge(codec, bytesMax) : ok(output);
    }
  }
}

/** Bounds on zlib's output chunk size. Chunks above its 16 KiB default mean fewer calls and less fragmentation. */
const PIECE_BYTES_MAX = 128 * KIB;
const PIECE_BYTES_MIN = 4 * KIB;
/** Assumed compression ratio. An oversized output chunk stays allocated as long as the result does. */
const GROWTH = 4;

const bounded = (bytes: Uint8Array, bytesMax: number) => ({
  // zlib rejects a limit of 0.
  maxOutputLength: Math.max(bytesMax, 1),
  chunkSize: Math.min(PIECE_BYTES_MAX, Math.max(PIECE_BYTES_MIN, GROWTH * bytes.length)),
});

/** The most output that is collected in small chunks, which the allocator keeps resident after they are freed. */
const CHUNKED_BYTES_MAX = 8 * MIB;

type ZlibLimits = ReturnType<typeof bounded>;
type ZlibDecoder = (bytes: Uint8Array, options: ZlibLimits & { info: true }) => unknown;

/**
 * Node's zlib engine lasts until a full garbage collection, and its undocumented `_outBuffer` would keep the output for as
 * long. Without that reference, the output can die young.
 */
function decodeWithin(decode: ZlibDecoder, bytes: Uint8Array, limits: ZlibLimits): Uint8Array {
  const { buffer, engine } = decode(bytes, { info: true, ...limits }) as {
    buffer: Uint8Array;
    engine: { _outBuffer: unknown };
  };
  engine._outBuffer = null;
  return buffer;
}

/**
 * Starts over with one huge chunk if the output is large. Only the used pages of that chunk become resident, it needs
 * no final copy, and freeing it returns it to the operating system.
 */
function inflate(decode: ZlibDecoder, bytes: Uint8Array, bytesMax: number): Uint8Array {
  try {
    return decodeWithin(decode, bytes, bounded(bytes, Math.min(bytesMax, CHUNKED_BYTES_MAX)));
  } catch (error) {
    if (bytesMax <= CHUNKED_BYTES_MAX || !isTooLarge(error)) throw error;
    return decodeWithin(decode, bytes, {
      maxOutputLength: bytesMax,
      chunkSize: Math.min(bytesMax, DECOMPRESSED_BYTES_MAX) + 1,
    });
  }
}

function tooLarge(codec: CompressionCodec, bytesMax: number): Result<never> {
  return failed('BATCH_TOO_LARGE', `${codec}: more than ${bytesMax} bytes when decompressed`);
}

function isTooLarge(error: unknown): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ERR_BUFFER_TOO_LARGE';
}

/** Wraps the bytes without copying, because the LZ4 package only accepts Buffers. */
function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
