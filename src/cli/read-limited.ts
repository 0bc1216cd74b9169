/** Reads input that has a size limit. A pipe or a device has no size beforehand, so the limit counts what is read. */
import { closeSync, createReadStream, openSync, readSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { decodeText } from '../base/text-file.ts';
import { KIB, MIB } from '../model/limits.ts';

/** For secrets, certificates and options, which are far smaller. */
export const SMALL_FILE_BYTES_MAX = 16 * MIB;
const PIECE_BYTES = 64 * KIB;

export class TooLargeError extends Error {
  constructor(bytesMax: number) {
    super(`it is larger than ${bytesMax % MIB === 0 ? `${bytesMax / MIB} MiB` : `${bytesMax} bytes`}`);
  }
}

/** @throws TooLargeError, or the error of the file system. */
export function readLimitedFile(path: string, bytesMax: number): Buffer {
  const descriptor = openSync(path, 'r');
  try {
    const piece = Buffer.allocUnsafe(PIECE_BYTES);
    const pieces: Buffer[] = [];
    for (let bytes = 0; bytes <= bytesMax; ) {
      const count = readSync(descriptor, piece);
      if (count === 0) return Buffer.concat(pieces);
      pieces.push(Buffer.from(piece.subarray(0, count)));
      bytes += count;
    }
    throw new TooLargeError(bytesMax);
  } finally {
    closeSync(descriptor);
  }
}

/** @throws TooLargeError, or the error of the stream. */
export async function readLimitedStream(stream: AsyncIterable<Uint8Array | string>, bytesMax: number): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += Buffer.byteLength(chunk);
    if (bytes > bytesMax) throw new TooLargeError(bytesMax);
    pieces.push(Buffer.from(chunk));
  }
  return Buffer.concat(pieces);
}

/** Reads a file, or a stream such as standard input, as text. */
export const readLimitedText = async (source: string | Readable, bytesMax: number): Promise<string> =>
  decodeText(await readLimitedStream(typeof source === 'string' ? createReadStream(source) : source, bytesMax));
