/** Exhausts a process's file descriptors. Start the process with a low `ulimit -n`. */
import { openSync } from 'node:fs';

/** Opens files until that fails, and returns their descriptors. */
export function takeDescriptors(): number[] {
  const taken: number[] = [];
  for (;;) {
    try {
      taken.push(openSync(import.meta.filename, 'r'));
    } catch {
      return taken;
    }
  }
}
