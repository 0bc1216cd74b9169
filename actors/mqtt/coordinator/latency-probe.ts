/** Samples the time from publication to acknowledgement for one subscriber, one message at a time. */
import type { SessionReport } from '../../../src/model/mqtt/reports.ts';

/** How long a subscriber stays listed after a slow delivery. */
const LISTED_MS = 300_000;

export class LatencyProbe {
  readonly #thresholdMs: number;
  readonly #connectedAt: number;
  #topic = '';
  #since: number;
  /** 0 if the sampled message needs no acknowledgement. */
  #packetId = 0;
  #slowest: SessionReport['slow'] = null;
  #listedUntil = 0;

  constructor(thresholdMs: number, connectedAt: number) {
    this.#thresholdMs = thresholdMs;
    this.#connectedAt = connectedAt;
    this.#since = connectedAt;
  }

  sent(topic: string, packetId: number, publishedAt: number, now: number): void {
    if (this.#packetId !== 0) return;
    this.#topic = topic;
    this.#packetId = packetId;
    this.#since = Math.max(publishedAt, this.#connectedAt);
    this.#measure(now);
  }

  acknowledged(packetId: number, now: number): void {
    if (packetId !== this.#packetId) return;
    this.#packetId = 0;
    this.#measure(now);
  }

  /** @param isStalled the client has not read the last messages from its socket. */
  report(now: number, isStalled: boolean): SessionReport['slow'] {
    if (isStalled || this.#packetId !== 0) this.#measure(now);
    return now < this.#listedUntil ? this.#slowest : null;
  }

  #measure(now: number): void {
    const latencyMs = now - this.#since;
    if (latencyMs < this.#thresholdMs) return;
    if (now >= this.#listedUntil || latencyMs > (this.#slowest?.latencyMs ?? 0))
      this.#slowest = { topic: this.#topic, latencyMs };
    this.#listedUntil = now + LISTED_MS;
  }
}
