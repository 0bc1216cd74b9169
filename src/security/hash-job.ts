/** Entry point of the password hashing thread. The async `pbkdf2` would occupy the threads that write to disk. */
import { pbkdf2Sync } from 'node:crypto';

export const hashPassword = (parameters: Parameters<typeof pbkdf2Sync>): Uint8Array => pbkdf2Sync(...parameters);
