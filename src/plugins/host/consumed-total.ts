/** Adds up what a node's plugins and connectors have consumed. The total keeps growing when one of them restarts. */
import type { Sample } from '../../model/activity/metrics.ts';
import type { Consumed, WorkerReport } from '../worker-protocol.ts';

type Reporter = { readonly report: WorkerReport };

export class ConsumedTotal {
  readonly #total: Consumed = { messages: 0, bytes: 0 };
  readonly #counted = new WeakMap<Reporter, Consumed>();

  /** @param instance the running instance of a plugin, if it has one. */
  add(instance: Reporter | null | undefined): void {
    const consumed = instance?.report.consumed;
    if (!instance || consumed === undefined) return;
    const before = this.#counted.get(instance);
    this.#counted.set(instance, consumed);
    this.#total.messages += consumed.messages - (before?.messages ?? 0);
    this.#total.bytes += consumed.bytes - (before?.bytes ?? 0);
  }

  get samples(): Sample[] {
    if (this.#total.messages === 0) return [];
    return [
      ['protocol_dequeued_messages', ['plugin'], this.#total.messages],
      ['protocol_dequeued_bytes', ['plugin'], this.#total.bytes],
    ];
  }
}
