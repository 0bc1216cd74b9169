/** Replaces ../checksum.ts in `callboard-client`, which has no native code. */
import { type Crc32c, shortCrc32c } from '../../base/crc.ts';

export const crc32c: Crc32c = (bytes, seed = 0) => shortCrc32c(bytes, 0, bytes.length, seed) >>> 0;
