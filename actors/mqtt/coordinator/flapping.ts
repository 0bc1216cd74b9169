/** Bans client ids that reconnect too often. The counts live in memory, so a failover lifts the bans. */
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { MqttOptions } from '../../../src/model/mqtt/options.ts';

/** The oldest ids are forgotten beyond this size. */
const BYTES_MAX = 1024 * 1024;
const ENTRY_BYTES = 100;

export class FlappingDetector {
  readonly #options: MqttOptions;
  readonly #clients = new Map<string, { connects: number; until: number }>();
  #bytes = 0;

  constructor(options: MqttOptions) {
    this.#options = options;
  }

  /** Counts a connection attempt, and returns a fault while the client id is banned. */
  connecting(client: string, now: number): Fault | null {
    const { flappingConnectsMax, flappingWindowMs, flappingBanMs } = this.#options;
    if (flappingConnectsMax === 0) return null;
    const known = this.#clients.get(client);
    const entry = known !== undefined && known.until > now ? known : { connects: 0, until: now + flappingWindowMs };
    if (!this.#clients.delete(client)) this.#bytes += ENTRY_BYTES + client.length;
    this.#clients.set(client, entry);
    for (const oldest of this.#clients.keys()) {
      if (this.#bytes <= BYTES_MAX) break;
      this.#clients.delete(oldest);
      this.#bytes -= ENTRY_BYTES + oldest.length;
    }
    if (entry.connects++ === flappingConnectsMax) entry.until = now + flappingBanMs;
    if (entry.connects <= flappingConnectsMax) return null;
    return fault(
      'BANNED',
      `more than ${flappingConnectsMax} connections in ${flappingWindowMs} ms; retry in ${entry.until - now} ms`,
    );
  }
}
