/**
 * What a connection has measured about its network link: when bytes last moved, the round trip, and the request sizes
 * that suit it. Each new connection starts with small sizes again.
 */
import { KIB, MIB } from '../../model/limits.ts';
import type { Clock } from '../ports.ts';

/** Requests are sized to take this long, which bounds the wait of the heartbeats and acks behind them. */
const TARGET_MS = 2_000;
const BYTES_MIN = 16 * KIB;
const BYTES_INITIAL = 256 * KIB;
const BYTES_MAX = 64 * MIB;
/** A short burst may pass a rate limiter at full speed, so it proves only this multiple of its size. */
const GROWTH_MAX = 16;
const THIN_BYTES_MAX = MIB;
const LONG_MS_MIN = 10;
/** A frame that takes this long counts as a transfer. */
const TRANSFER_MS_MIN = 250;
/** The node reports an unfinished upload within this time. */
const FIRST_NOTICE_MS_MAX = 1_000;
/** Later reports can be this far apart while TCP repairs a loss behind a full router queue. */
const NOTICE_MS_MAX = 4_000;
const CONGESTED_MS_MAX = 30_000;

/** Shared by the connections of a client, because one of them can fill the link for all. */
export class Congestion {
  /** When a transfer last advanced on a thin link. */
  seenAtMs = -Infinity;

  /** Like `clock.after`, but waits longer while the link is congested. */
  after(clock: Clock, ms: number, run: () => void): () => void {
    const endsAtMs = clock.monotonicMs() + CONGESTED_MS_MAX;
    const check = (): void => {
      const leftMs = Math.min(this.seenAtMs + ms, endsAtMs) - clock.monotonicMs();
      if (leftMs >= 1) cancel = clock.after(leftMs, check);
      else run();
    };
    let cancel = clock.after(ms, check);
    return () => cancel();
  }
}

/** A request's place in the connection's output. */
export interface Written {
  readonly atMs: number;
  /** The number of bytes written up to its end. */
  readonly end: number;
  /** How many of those were not known to have arrived. */
  readonly queuedBytes: number;
  /** The link's total upload time until then. */
  readonly uploadMs: number;
}

export class Link {
  /** How much may be on its way to the node. */
  sendBytes = BYTES_INITIAL;
  /** How much to ask for in one response. */
  receiveBytes = BYTES_INITIAL;
  /** Output up to here has reached the node, since it has responded. */
  confirmedBytes = 0;
  heardAtMs = -Infinity;
  /** When the first bytes of the current response arrived. */
  frameAtMs = 0;
  /** When a transfer in either direction last advanced. */
  transferAtMs = -Infinity;
  readonly #congestion: Congestion;
  #roundTripMs: number | undefined;
  #writtenBytes = 0;
  #writtenAtMs = -Infinity;
  #noticeAtMs = -Infinity;
  /** For how long the node has reported advancing uploads. A pause of either side, or of the network, does not count. */
  #uploadMs = 0;

  constructor(congestion = new Congestion()) {
    this.#congestion = congestion;
  }

  /** The shortest round trip, or 0 if it is too short to matter. */
  get delayMs(): number {
    const ms = this.#roundTripMs ?? 0;
    return ms >= LONG_MS_MIN ? ms : 0;
  }

  /** Whether bulk data should wait. A request that has arrived but gets no response holds it up only briefly. */
  isFull(nowMs: number): boolean {
    if (2 * (this.#writtenBytes - this.confirmedBytes) <= this.sendBytes) return false;
    const heldUntilMs = Math.max(this.#writtenAtMs + FIRST_NOTICE_MS_MAX, this.#noticeAtMs + NOTICE_MS_MAX);
    return nowMs < heldUntilMs + 2 * this.delayMs;
  }

  /** When a request of this size would be answered, with a margin. Unless the link has proved thin, that is now. */
  answerAtMs(bytes: number, nowMs: number): number {
    if (this.sendBytes >= BYTES_INITIAL || nowMs - this.#noticeAtMs > NOTICE_MS_MAX) return nowMs;
    const queuedBytes = this.#writtenBytes - this.confirmedBytes + bytes;
    return nowMs + this.delayMs + TARGET_MS * (queuedBytes / this.sendBytes + 1);
  }

  /** Only for requests that get a response, since nothing would confirm the others. */
  wrote(views: readonly Uint8Array[], nowMs: number): Written {
    for (const { length } of views) this.#writtenBytes += length;
    this.#writtenAtMs = nowMs;
    const end = this.#writtenBytes;
    return { atMs: nowMs, end, queuedBytes: end - this.confirmedBytes, uploadMs: this.#uploadMs };
  }

  heard(continuesFrame: boolean, nowMs: number): void {
    this.heardAtMs = nowMs;
    if (!continuesFrame) this.frameAtMs = nowMs;
    else if (nowMs - this.frameAtMs >= TRANSFER_MS_MIN) this.#transferred(this.receiveBytes);
  }

  /** The node has said that a request is still arriving. */
  noticed(): void {
    const gapMs = this.heardAtMs - this.#noticeAtMs;
    this.#uploadMs += gapMs <= NOTICE_MS_MAX ? gapMs : TRANSFER_MS_MIN;
    this.#noticeAtMs = this.heardAtMs;
    this.#transferred(this.sendBytes);
  }

  /** Any response can raise the sizes. Only a transfer lowers them, because a slow node is no reason for small requests. */
  answered({ atMs, end, queuedBytes, uploadMs }: Written, responseBytes: number): void {
    const totalMs = this.heardAtMs - atMs;
    this.#roundTripMs = Math.min(this.#roundTripMs ?? totalMs, totalMs);
    if (end > this.confirmedBytes && queuedBytes >= BYTES_MIN / 4)
      this.sendBytes = this.#resize(this.sendBytes, queuedBytes, totalMs, this.#uploadMs - uploadMs);
    if (responseBytes >= BYTES_MIN / 4)
      this.receiveBytes = this.#resize(this.receiveBytes, responseBytes, totalMs, this.heardAtMs - this.frameAtMs);
    this.confirmedBytes = Math.max(this.confirmedBytes, end);
    this.frameAtMs = this.heardAtMs;
  }

  #resize(size: number, bytes: number, totalMs: number, transferMs: number): number {
    const targetMs = Math.max(TARGET_MS, 4 * this.delayMs);
    const fitting =
      transferMs > targetMs
        ? (bytes * targetMs) / transferMs
        : Math.max(size, bytes * Math.min(GROWTH_MAX, targetMs / totalMs));
    return Math.floor(Math.min(Math.max(fitting, BYTES_MIN), BYTES_MAX));
  }

  #transferred(size: number): void {
    this.transferAtMs = this.heardAtMs;
    if (size <= THIN_BYTES_MAX) this.#congestion.seenAtMs = this.heardAtMs;
  }
}
