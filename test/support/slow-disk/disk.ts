/** An imitated disk for any dynamically linked program, whose speed can change while it runs. Needs Linux and `cc`. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

/** The 64-bit fields of the state in library.c. */
const FIELDS = ['durationNs', 'overlaps', 'operations', 'busyUntilNs'];

export class SlowDisk {
  /** The environment variables that put a program on this disk. */
  readonly env: Readonly<Record<string, string>>;
  readonly #state: string;

  /**
   * Starts without a delay.
   * @param below a folder for the library and the state, which the caller removes.
   */
  constructor(below: string) {
    const library = resolve(below, 'slow-disk.so');
    if (!existsSync(library))
      execFileSync('cc', ['-O2', '-shared', '-fPIC', '-o', library, join(import.meta.dirname, 'library.c'), '-ldl']);
    this.#state = join(mkdtempSync(resolve(below, 'slow-disk-')), 'state');
    writeFileSync(this.#state, new BigInt64Array(FIELDS.length));
    this.env = { LD_PRELOAD: library, SLOW_DISK_STATE: this.#state };
  }

  /** Makes each operation take `ms`. The disk serves one at a time, or any number with `overlaps`. */
  setDelay(ms: number, overlaps = false): void {
    writeFileSync(this.#state, BigInt64Array.of(BigInt(Math.round(1e6 * ms)), BigInt(overlaps)), { flag: 'r+' });
  }

  /** Syncs, direct writes and synchronous writes so far, also those without a delay. */
  get operations(): number {
    const fields = new BigInt64Array(Uint8Array.from(readFileSync(this.#state)).buffer);
    return Number(fields[FIELDS.indexOf('operations')]);
  }
}
