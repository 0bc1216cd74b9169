/** Times durable writes with a temporary file. It blocks its thread, so that other work is not taken for the disk's. */
import { closeSync, fdatasyncSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { BLOCK_BYTES } from '../../src/model/limits.ts';

const WRITES_MAX = 4;
const TOTAL_MS_MAX = 200;

/** Returns the duration of the quickest write in ms, and stops at one below `quickMs`. Returns 0 if a write fails. */
export function timeDurableWrite(folder: string, quickMs: number): number {
  const path = join(folder, '.write-probe');
  const deadline = performance.now() + TOTAL_MS_MAX;
  let quickest = Number.POSITIVE_INFINITY;
  let file: number | undefined;
  try {
    file = openSync(path, 'w', 0o600);
    for (let count = 0; count < WRITES_MAX && quickest >= quickMs; count++) {
      const startedAt = performance.now();
      // The first write also creates the file, so it is never the only one.
      if (count > 1 && startedAt > deadline) break;
      writeSync(file, new Uint8Array(BLOCK_BYTES), 0, BLOCK_BYTES, 0);
      fdatasyncSync(file);
      quickest = Math.min(quickest, performance.now() - startedAt);
    }
    return quickest;
  } catch {
    // A node must start on a full disk, and reports that by itself.
    return 0;
  } finally {
    if (file !== undefined) {
      closeSync(file);
      rmSync(path, { force: true });
    }
  }
}
