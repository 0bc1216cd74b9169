/** CRC-32C for record batches. This is the client's only import of the native package. */
import { crc32c as native } from '@node-rs/crc32';
import type { Crc32c } from '../base/crc.ts';

export const crc32c: Crc32c = (bytes, seed) => native(bytes, seed);
