/** Replaces the codecs in `callboard-client` on Node: the fast ones where zlib or an installed package has them. */
import * as fast from '../../compression/compression.ts';
import type { Decompress } from '../../records/record.ts';
import * as portable from './codecs.ts';

const chosen = new Map<fast.CompressionCodec, typeof portable>();

function probe(codec: fast.CompressionCodec): typeof portable {
  try {
    fast.compress(codec, Uint8Array.of(0));
    return fast;
  } catch {
    // The codec's package is not installed.
    return portable;
  }
}

function codecsFor(codec: fast.CompressionCodec): typeof portable {
  const codecs = chosen.get(codec) ?? probe(codec);
  chosen.set(codec, codecs);
  return codecs;
}

export const compressorFor: typeof fast.compressorFor = (codec) => codecsFor(codec).compressorFor(codec);

export const decompress: Decompress = (codec, bytes, bytesMax) =>
  (codec === 'none' ? portable : codecsFor(codec)).decompress(codec, bytes, bytesMax);
