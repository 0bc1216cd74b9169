/** Type of the checksum function used for batches and files. The runtime supplies the implementation. */

/**
 * CRC-32C (Castagnoli, reflected, as in RFC 3720) of `bytes`, as an unsigned 32-bit number. With `seed` it goes on from
 * the checksum of what came before: `crc(b, crc(a))` equals the checksum of a followed by b.
 */
export type Crc32c = (bytes: Uint8Array, seed?: number) => number;
