/** Tracks which of a shard's calls to the store keep failing, for `callboard status` and the alerts. */
import type { Result } from '../../model/faults.ts';
import type { RemoteCall } from '../../model/topics/remote.ts';
import type { StoreProblem } from '../../model/topics/store-problem.ts';

/** A failure is forgotten if the call is not repeated for this long, as after its partition has moved. */
const FORGET_MS = 10_000;
/** Uploads queue behind each other, so they count as hanging only if none has ended for this long. */
const UPLOAD_MS_MAX = 25_000;
const ERROR_CHARS_MAX = 1_000;

export const probeChannelOf = (remoteChannel: string): string => `${remoteChannel}.probe`;

interface Failure {
  readonly since: number;
  readonly error: string;
  /** Null while the call is being repeated. */
  failedAt: number | null;
}

const isUpload = (call: RemoteCall): boolean => call.type === 'sync' && call.uploadTo > call.head.end;

function keyOf(call: RemoteCall): string {
  return `${call.head.kind}/${call.head.partition}/${call.type}/${call.type === 'read' ? call.offset : ''}`;
}

function describe(call: RemoteCall): string {
  const { kind, topicName, index } = call.head;
  const action = call.type === 'read' ? `read offset ${call.offset} of` : call.type === 'find' ? 'search' : 'update';
  return `cannot ${action} the ${kind} of ${topicName}, partition ${index}`;
}

export class StoreFailures {
  readonly #now: () => number;
  readonly #failures = new Map<string, Failure>();
  #probed: StoreProblem | null = null;
  #uploads = 0;
  #uploadsMovedAt = 0;

  constructor(now = () => performance.now()) {
    this.#now = now;
  }

  /** The problem that has lasted longest. */
  get problem(): StoreProblem | null {
    const hangingMs = this.#uploads > 0 ? Math.round(this.#now() - this.#uploadsMovedAt) : 0;
    let worst =
      this.#probed ?? (hangingMs > UPLOAD_MS_MAX ? { failingMs: hangingMs, error: 'uploads get no response' } : null);
    for (const { since, failedAt, error } of this.#failures.values()) {
      const failingMs = Math.round((failedAt ?? this.#now()) - since);
      if (worst === null || failingMs > worst.failingMs) worst = { failingMs, error };
    }
    return worst && { ...worst, error: worst.error.slice(0, ERROR_CHARS_MAX) };
  }

  /** The probe's regular reports also serve as the timer. */
  probed(problem: StoreProblem | null): void {
    this.#probed = problem;
    for (const [key, { failedAt }] of this.#failures)
      if (failedAt !== null && this.#now() - failedAt > FORGET_MS) this.#failures.delete(key);
  }

  started(call: RemoteCall): void {
    if (isUpload(call) && this.#uploads++ === 0) this.#uploadsMovedAt = this.#now();
    const failure = this.#failures.get(keyOf(call));
    if (failure !== undefined) failure.failedAt = null;
  }

  ended(call: RemoteCall, result: Result<unknown>): void {
    const [key, failedAt] = [keyOf(call), this.#now()];
    if (isUpload(call)) this.#uploads--;
    if (isUpload(call) && result.ok) this.#uploadsMovedAt = failedAt;
    if (result.ok) this.#failures.delete(key);
    else {
      const since = this.#failures.get(key)?.since ?? failedAt;
      this.#failures.set(key, { since, failedAt, error: `${describe(call)}: ${result.fault.message}` });
    }
  }
}
