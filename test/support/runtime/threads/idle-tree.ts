/** A supervision tree whose actors stay idle. */

import type { Composition } from '../../../../runtime/threads/shard-host.ts';
import { undeliverableLog } from '../../../../runtime/undeliverable.ts';

export function compose(): Composition {
  return { tree: { 'dead-letters': undeliverableLog }, init: null };
}
