/** The checksum of batches and files. The runtime supplies the implementation for all but short inputs. */

/**
 * CRC-32C (Castagnoli, reflected, as in RFC 3720) of `bytes`, as an unsigned 32-bit number. With `seed` it goes on from
 * the checksum of what came before: `crc(b, crc(a))` equals the checksum of a followed by b.
 */
export type Crc32c = (bytes: Uint8Array, seed?: number) => number;

/** The remainder of each byte value. */
const TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let remainder = byte;
  for (let bit = 0; bit < 8; bit++) remainder = (remainder >>> 1) ^ (remainder & 1 ? 0x82f63b78 : 0);
  return remainder;
});

/** The {@link Crc32c} of a range, as a signed number. For a few dozen bytes this is faster than a native call. */
export function shortCrc32c(bytes: Uint8Array, from: number, to: number, seed: number): number {
  let remainder = ~seed;
  for (let at = from; at < to; at++)
    remainder = (remainder >>> 8) ^ (TABLE[(remainder ^ (bytes[at] as number)) & 0xff] as number);
  return ~remainder;
}
