/** Seeded fault injection rules for the simulated disk: which operations fail, how often and how. */
import type { DiskError } from '../ports.ts';
import type { SeededRandom } from './random.ts';

export type DiskOperation =
  | 'open'
  | 'close'
  | 'write'
  | 'read'
  | 'sync'
  | 'size'
  | 'truncate'
  | 'makeFolder'
  | 'syncFolder'
  | 'rename'
  | 'remove'
  | 'list'
  | 'space';

export type DiskEffect =
  /** Fails with `code`. A failed write may be partly applied; a failed sync loses its dirty pages. */
  | { readonly kind: 'error'; readonly code: DiskError['code'] }
  | { readonly kind: 'slow'; readonly ms: number }
  /** Does not complete while `lasts` returns true. */
  | { readonly kind: 'hang'; readonly lasts: () => boolean }
  /** Silently flips one bit of the data written or read. */
  | { readonly kind: 'flip' }
  /** Silently writes to another block of the file, or to the same position in another file. */
  | { readonly kind: 'misdirect' };

export interface DiskFault {
  readonly operations: readonly DiskOperation[];
  readonly effect: DiskEffect;
  /** Default: every path. */
  readonly path?: (path: string) => boolean;
  /** The number of matching calls to let through before the first fault. */
  readonly skip?: number;
  /** The maximum number of faults. Default: unlimited. */
  readonly times?: number;
  /** Chance of each matching call to fail. Default: 1. */
  readonly probability?: number;
}

export class Faults {
  readonly #random: SeededRandom;
  readonly #rules = new Set<{ readonly fault: DiskFault; skip: number; times: number }>();

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  add(fault: DiskFault): { remove(): void } {
    const rule = { fault, skip: fault.skip ?? 0, times: fault.times ?? Number.POSITIVE_INFINITY };
    this.#rules.add(rule);
    return { remove: () => this.#rules.delete(rule) };
  }

  clear(): void {
    this.#rules.clear();
  }

  /** Returns the faults to inject into this call, in rule order. */
  take(operation: DiskOperation, path: string): DiskEffect[] {
    const effects: DiskEffect[] = [];
    for (const rule of this.#rules) {
      const { fault } = rule;
      if (!fault.operations.includes(operation) || fault.path?.(path) === false) continue;
      if (rule.skip > 0) rule.skip -= 1;
      else if (rule.times > 0 && this.#random.chance(fault.probability ?? 1)) {
        rule.times -= 1;
        effects.push(fault.effect);
      }
    }
    return effects;
  }
}
