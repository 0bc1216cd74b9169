/** Bans client ids that reconnect too often. The counts live in memory, so a failover lifts the bans. */

import type { HeapCharge } from '../../../src/model/budgets/heap-charge.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

/** The oldest ids are forgotten beyond this size. */
const BYTES_MAX = 1536 * 1024;
/** While memory is short, it shrinks to a part of what is free. */
const BYTES_MIN = 16 * 1024;
const FREE_MEMORY_SHARE = 1 / 64;
const ENTRY_BYTES = 140;

export class FlappingDetector {
  readonly #clients = new Map<string, { connects: number; until: number }>();
  readonly #host: ExtensionHost;
  readonly #charge: HeapCharge;

  constructor(host: ExtensionHost) {
    this.#host = host;
    this.#charge = host.openCharge();
  }

  trim(): void {
    const bytesMax = Math.max(BYTES_MIN, Math.min(BYTES_MAX, FREE_MEMORY_SHARE * this.#host.budget.freeBytes));
    for (const oldest of this.#clients.keys()) {
      if (this.#charge.bytes <= bytesMax) break;
      this.#clients.delete(oldest);
      this.#charge.add(-ENTRY_BYTES - 2 * oldest.length);
    }
  }

  /** Counts a connection attempt, and returns a fault while the client id is banned. */
  connecting(client: string, now: number): Fault | null {
    const { flappingConnectsMax, flappingWindowMs, flappingBanMs } = this.#host.init.mqtt;
    if (flappingConnectsMax === 0) return null;
    const known = this.#clients.get(client);
    const entry = known !== undefined && known.until > now ? known : { connects: 0, until: now + flappingWindowMs };
    if (!this.#clients.delete(client)) this.#charge.add(ENTRY_BYTES + 2 * client.length);
    this.#clients.set(client, entry);
    this.trim();
    if (entry.connects++ === flappingConnectsMax) entry.until = now + flappingBanMs;
    if (entry.connects <= flappingConnectsMax) return null;
    return fault(
      'BANNED',
      `more than ${flappingConnectsMax} connections in ${flappingWindowMs} ms; retry in ${entry.until - now} ms`,
    );
  }
}
