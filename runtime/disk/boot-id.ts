import { existsSync, readFileSync } from 'node:fs';

const PATH = '/proc/sys/kernel/random/boot_id';

/** Changes whenever the host starts, and so loses its page cache. Null where the operating system has no such id. */
export const bootId = (): string | null => (existsSync(PATH) ? readFileSync(PATH, 'utf8').trim() : null);
