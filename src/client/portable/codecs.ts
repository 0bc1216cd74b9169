/** Replaces the codecs in a browser, and stands in for missing ones in Node. It reads all four, and writes gzip and snappy. */
import { Gunzip, gzipSync } from 'fflate';
import { Decompress as Unzstd } from 'fzstd';
import { compress, uncompress } from 'snappyjs';
import type { Compress, CompressionCodec } from '../../compression/compression.ts';
import { openLz4Frame } from '../../compression/lz4-frame.ts';
import { frameSnappy, unframeSnappy } from '../../compression/snappy-frame.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { KIB } from '../../model/limits.ts';
import type { Decompress } from '../../records/record.ts';

/** Input is fed in pieces, so that the size limit stops a stream early. */
const PIECE_BYTES = 4 * KIB;
const NEEDS = {
  lz4: 'Node with the package lz4-napi',
  zstd: 'Node 22.15, or an older one with @bokuweb/zstd-wasm@0.0.27',
};

export function compressorFor(codec: CompressionCodec): Result<Compress> {
  if (codec === 'gzip') return ok((bytes) => gzipSync(bytes));
  if (codec === 'snappy') return ok((bytes) => frameSnappy(bytes, compress));
  return failed(
    'UNSUPPORTED_BATCH',
    `compressing with ${codec} needs ${NEEDS[codec]}; gzip and snappy work everywhere`,
  );
}

export const decompress: Decompress = (codec, bytes, bytesMax) => {
  if (codec === 'none') return ok(bytes);
  try {
    if (codec === 'lz4') return openLz4Frame(bytes, bytesMax);
    if (codec === 'snappy') return unframeSnappy(bytes, bytesMax, uncompress);
    const chunks: Uint8Array[] = [];
    let length = 0;
    const collect = (chunk: Uint8Array): void => {
      length += chunk.length;
      if (length <= bytesMax) chunks.push(chunk.slice());
    };
    const stream = codec === 'gzip' ? new Gunzip(collect) : new Unzstd(collect);
    for (let at = 0; at < bytes.length && length <= bytesMax; at += PIECE_BYTES)
      stream.push(new Uint8Array(bytes.subarray(at, at + PIECE_BYTES)), at + PIECE_BYTES >= bytes.length);
    return length > bytesMax
      ? failed('BATCH_TOO_LARGE', `${codec}: more than ${bytesMax} bytes when decompressed`)
      : ok(Buffer.concat(chunks));
  } catch (error) {
    return failed('CORRUPT_BATCH', `${codec}: ${(error as Error).message}`);
  }
};
