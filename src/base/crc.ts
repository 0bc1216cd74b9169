/** The checksum of batches and files. The runtime supplies the implementation for all but short inputs. */

/**
 * CRC-32C (Castagnoli, reflected, as in RFC 3720) of `bytes`, as an unsigned 32-bit number. With `seed` it goes on from
 * the checksum of what came before: `crc(b, crc(a))` equals the checksum of a followed by b.
 */
export type Crc32c = (bytes: Uint8Array, seed?: number) => number;

/** Four tables: the remainder of each byte value that is followed by none to three zero bytes. */
const TABLE = Int32Array.from({ length: 4 * 256 }, (_, index) => {
  let remainder = index & 0xff;
  for (let bits = 8 + 8 * (index >> 8); bits > 0; bits--)
    remainder = (remainder >>> 1) ^ (remainder & 1 ? 0x82f63b78 : 0);
  return remainder;
});
const lookUp = (zeros: number, byte: number): number => TABLE[256 * zeros + (byte & 0xff)] as number;

/** The {@link Crc32c} of a range, as a signed number. For a few dozen bytes this is faster than a native call. */
export function shortCrc32c(bytes: Uint8Array, from: number, to: number, seed: number): number {
  let remainder = ~seed;
  let at = from;
  for (; at + 4 <= to; at += 4)
    remainder =
      lookUp(3, remainder ^ (bytes[at] as number)) ^
      lookUp(2, (remainder >>> 8) ^ (bytes[at + 1] as number)) ^
      lookUp(1, (remainder >>> 16) ^ (bytes[at + 2] as number)) ^
      lookUp(0, (remainder >>> 24) ^ (bytes[at + 3] as number));
  for (; at < to; at++) remainder = (remainder >>> 8) ^ lookUp(0, remainder ^ (bytes[at] as number));
  return ~remainder;
}
