/**
 * Decides how many bytes a link may have in flight, from the round trips of its probes. The window holds what the path
 * carries in an unloaded round trip plus an allowed delay. So it grows on a long fast path, and on a thin one the
 * heartbeats of other links do not wait behind it.
 *
 * A probe is a frame that the peer acknowledges at once. The allowed delay is a quarter of the failure timeout. A window
 * that is not used says nothing about the network, so it shrinks back to its initial size.
 *
 * Bytes in flight take memory, and a shard has many links, so each shard also has an allowance of 20 MiB, which it divides
 * equally among the other nodes. Beyond {@link USUAL_WINDOW_BYTES}, a link sends only while all of the shard's links to
 * the same node together have fewer bytes in flight than that node's part of the allowance.
 *
 * A NATS server forwards only whole frames. If the path to the server suddenly becomes slow, a link can therefore be
 * silent for a whole failure timeout. The link is then reset, and starts again with the smallest frames.
 */
import { KIB, MIB } from '../../src/model/limits.ts';

/** Needs no share of the shard's allowance. Also the fixed window for a peer that does not echo probes. */
export const USUAL_WINDOW_BYTES = MIB;
const FIRST_BYTES = 64 * KIB;
const BYTES_MIN = 16 * KIB;
/** A partition's 4 MiB in flight, with room for their envelopes and for other messages. */
const BYTES_MAX = 5 * MIB;
/** Limits on one step. A single pause of either process must not close the window. */
const GROWTH_MAX = 8;
const SHRINKAGE_MAX = 2;
/** The step between half of the allowed delay and all of it. */
const LAST_GROWTH_MAX = 1.25;
/** For a while after it has shrunk, a quick probe may only mean that the other links have paused. */
const CAUTION = { ms: 5_000, growthMax: 2.5 };
const DELAY_MS_MAX = 1_000;
const PROBE_MS = 2_000;
const UNLOADED_BYTES_MAX = 4 * KIB;
const UNUSED_MS = 5_000;
const PROBE_NUMBERS = 255;
const RECENT_PROBES = 3;

/** Belongs to one session. */
export class LinkWindow {
  bytes: number;
  /** The number of the latest probe, which every frame repeats. */
  probe = 0;
  readonly #delayMs: number;
  #probedAt = Number.NEGATIVE_INFINITY;
  /** The bytes that were in flight with the probe. Null after its echo. */
  #probedBytes: number | null = null;
  #shortestMs = Number.POSITIVE_INFINITY;
  /** The round trip of the latest probe that had next to nothing in front of it. */
  #unloadedMs = 0;
  #isProbeUnloaded = false;
  /** The most that has been in flight since `since`. */
  #peak = { bytes: 0, since: 0 };
  #shrunkAt = Number.NEGATIVE_INFINITY;
  #recentMs: readonly number[] = [];

  /** @param earlierBytes the window of the previous session, so that a thin path does not end each session in the same way. */
  constructor(failureTimeoutMs: number, earlierBytes = FIRST_BYTES) {
    this.bytes = Math.min(FIRST_BYTES, earlierBytes);
    this.#delayMs = Math.min(DELAY_MS_MAX, failureTimeoutMs / 4);
  }

  get roundTripMs(): number | undefined {
    return this.#recentMs.length === 0 ? undefined : Math.min(...this.#recentMs);
  }

  /** Makes the next frame a probe. Returns false if one is on its way already. */
  requestProbe(): boolean {
    if (this.#probedBytes === null) this.#probedAt = Number.NEGATIVE_INFINITY;
    return this.#probedBytes === null;
  }

  /** Call for each frame, which may become a probe. */
  sending(inFlightBytes: number, hasPayload: boolean, now: number): void {
    this.#dropUnused(inFlightBytes, now);
    const isIdleProbeDue = this.#probedBytes === null && now - this.#probedAt >= PROBE_MS;
    const startsLoad = hasPayload && this.#isLoad(inFlightBytes) && !this.#isLoad(this.#probedBytes ?? 0);
    if (!isIdleProbeDue && !startsLoad) return;
    this.probe = 1 + (this.probe % PROBE_NUMBERS);
    this.#probedAt = now;
    this.#isProbeUnloaded = inFlightBytes <= UNLOADED_BYTES_MAX;
    this.#probedBytes = hasPayload ? inFlightBytes : 0;
  }

  echoed(probe: number, now: number): void {
    const bytes = this.#probedBytes;
    if (probe !== this.probe || bytes === null) return;
    const ms = now - this.#probedAt;
    this.#probedBytes = null;
    this.#recentMs = [...this.#recentMs, ms].slice(-RECENT_PROBES);
    if (this.#isProbeUnloaded) this.#unloadedMs = ms;
    if (this.#isLoad(bytes)) this.#resize(bytes, ms, now);
    else this.#shortestMs = Math.min(this.#shortestMs, ms);
  }

  /** The session has ended. If that was during a transfer, the path may have become too thin for any larger window. */
  lost(inFlightBytes: number): void {
    if (this.#isLoad(inFlightBytes)) this.bytes = BYTES_MIN;
  }

  /** A window that is not used says nothing about the path, which may have become thin (as in RFC 7661). */
  #dropUnused(inFlightBytes: number, now: number): void {
    const peak = this.#peak;
    peak.bytes = Math.max(peak.bytes, inFlightBytes);
    if (now - peak.since < UNUSED_MS) return;
    this.bytes = Math.min(this.bytes, Math.max(FIRST_BYTES, GROWTH_MAX * peak.bytes));
    this.#peak = { bytes: 0, since: now };
  }

  /** The path may become longer. The rise is limited, because the transfers of other links look the same. */
  get #pathMs(): number {
    return Math.min(this.#unloadedMs, this.#shortestMs + this.#delayMs);
  }

  #isLoad(bytes: number): boolean {
    return 2 * bytes >= Math.min(this.bytes, USUAL_WINDOW_BYTES);
  }

  /** Quick growth aims at half of the allowed delay, because other links may be growing into the same path. */
  #resize(bytes: number, ms: number, now: number): void {
    const queuedMs = Math.max(1, ms - this.#pathMs);
    const factor = this.#delayMs / queuedMs;
    if (factor < 1) this.#shrunkAt = now;
    const growthMax = now - this.#shrunkAt < CAUTION.ms ? CAUTION.growthMax : GROWTH_MAX;
    const wanted =
      factor < 1
        ? this.bytes * Math.max(1 / SHRINKAGE_MAX, factor)
        : Math.max(this.bytes, bytes * Math.min(growthMax, Math.max(factor / 2, Math.min(factor, LAST_GROWTH_MAX))));
    this.bytes = Math.floor(Math.min(BYTES_MAX, Math.max(BYTES_MIN, wanted)));
  }
}
