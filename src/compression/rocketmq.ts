/** The checksums and codecs of RocketMQ message bodies. */
import { createHash } from 'node:crypto';
import { unzipSync } from 'node:zlib';
import { failed, ok, type Result } from '../model/faults.ts';
import { decompress } from './compression.ts';

export { crc32 } from '@node-rs/crc32';

export const md5 = (bytes: Uint8Array): string => createHash('md5').update(bytes).digest('hex');

/** `zlib` also accepts gzip, because gRPC clients label both as GZIP. */
export function decompressBody(
  codec: 'zlib' | 'lz4' | 'zstd',
  bytes: Uint8Array,
  bytesMax: number,
): Result<Uint8Array> {
  if (codec !== 'zlib') return decompress(codec, bytes, bytesMax);
  try {
    return ok(unzipSync(bytes, { maxOutputLength: Math.max(1, bytesMax) }));
  } catch (error) {
    return error instanceof RangeError
      ? failed('BATCH_TOO_LARGE', `the body has more than ${bytesMax} bytes when decompressed`)
      : failed('CORRUPT_BATCH', `zlib: ${(error as Error).message}`);
  }
}
