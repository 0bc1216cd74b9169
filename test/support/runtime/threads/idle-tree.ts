/** A supervision tree whose actors stay idle. */
import { deadLetters } from '../../../../runtime/dead-letters.ts';
import type { Composition } from '../../../../runtime/threads/shard-host.ts';

export function compose(): Composition {
  return { tree: { 'dead-letters': deadLetters }, init: null };
}
