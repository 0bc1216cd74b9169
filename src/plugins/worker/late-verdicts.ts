/**
 * Keeps the verdicts on the batches of a request that has timed out, for the producer's retry. Otherwise a request that
 * needs longer than its timeout would start again for ever.
 */
import { KIB } from '../../model/limits.ts';
import { type ChainedIntercept, machineMs } from '../worker-protocol.ts';

const KEPT_MS = 120_000;
/** The calls for one request, and the client's own timer, expire within this time of each other. */
const SLACK_MS = 1_000;
/** Work that ends within this share of the timeout is cheap enough to repeat. */
const QUICK_SHARE = 0.1;

type Call = Pick<ChainedIntercept, 'independent' | 'origins' | 'expiresAt' | 'timeoutMs'>;

const clientOf = ({ origins }: Call): string => JSON.stringify(origins);

export class LateVerdicts<Verdicts> {
  readonly #now: () => number;
  #freeBytes: number;
  /** By client and fingerprint. */
  readonly #kept = new Map<string, { readonly verdicts: Verdicts; readonly expiresAt: number }>();
  /** By client: when its first and its latest recent request timed out. */
  readonly #timeouts = new Map<string, { readonly first: number; last: number }>();

  constructor(bytesMax: number, now = machineMs) {
    this.#freeBytes = bytesMax;
    this.#now = now;
  }

  /** Returns whether the call's request has timed out, and remembers that. */
  noteExpiry(call: Call): boolean {
    const { expiresAt = Number.POSITIVE_INFINITY } = call;
    if (this.#now() <= expiresAt) return false;
    if (call.independent) return true;
    const known = this.#timeouts.get(clientOf(call));
    if (known) known.last = Math.max(known.last, expiresAt);
    else this.#hold(this.#timeouts, clientOf(call), { first: expiresAt, last: expiresAt }, KIB);
    return true;
  }

  /** A batch that is finished in time is kept too, because its request may still time out over another one. */
  keep(call: Call, describe: () => { fingerprint: string; verdicts: Verdicts; bytes: number }): void {
    const { expiresAt = Number.POSITIVE_INFINITY, timeoutMs = 0 } = call;
    if (call.independent || this.#now() < expiresAt - (1 - QUICK_SHARE) * timeoutMs) return;
    this.noteExpiry(call);
    const { fingerprint, verdicts, bytes } = describe();
    this.#hold(this.#kept, clientOf(call) + fingerprint, { verdicts, expiresAt }, KIB + bytes);
  }

  /** An equal batch counts as a retry only if it was sent after the earlier one's request timed out. */
  find(call: Call, fingerprint: () => string): Verdicts | undefined {
    if (this.#timeouts.size === 0 || call.independent) return undefined;
    const timeouts = this.#timeouts.get(clientOf(call));
    const kept = timeouts && this.#kept.get(clientOf(call) + fingerprint());
    if (timeouts === undefined || kept === undefined) return undefined;
    const sentAt = (call.expiresAt ?? 0) - (call.timeoutMs ?? 0);
    const isRetry =
      kept.expiresAt >= timeouts.first - SLACK_MS && kept.expiresAt <= Math.min(timeouts.last, sentAt) + SLACK_MS;
    return isRetry ? kept.verdicts : undefined;
  }

  #hold<T>(map: Map<string, T>, key: string, value: T, bytes: number): void {
    if (this.#freeBytes <= 0) return;
    this.#freeBytes -= bytes;
    map.set(key, value);
    setTimeout(() => {
      this.#freeBytes += bytes;
      if (map.get(key) === value) map.delete(key);
    }, KEPT_MS).unref();
  }
}
