/** Tracks which of a shard's calls to the store keep failing, for `callboard status` and the alerts. */
import type { Result } from '../../model/faults.ts';
import type { RemoteCall } from '../../model/topics/remote.ts';
import type { StoreProblem } from '../../model/topics/store-problem.ts';

/** A failure is forgotten if the call is not repeated for this long, as after its partition has moved. */
const FORGET_MS = 10_000;
const ERROR_CHARS_MAX = 1_000;

export const probeChannelOf = (remoteChannel: string): string => `${remoteChannel}.probe`;

interface Failure {
  readonly since: number;
  readonly error: string;
  /** Null while the call is being repeated. */
  failedAt: number | null;
}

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

  constructor(now = () => performance.now()) {
    this.#now = now;
  }

  /** The problem that has lasted longest. */
  get problem(): StoreProblem | null {
    let worst = this.#probed;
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
    const failure = this.#failures.get(keyOf(call));
    if (failure !== undefined) failure.failedAt = null;
  }

  ended(call: RemoteCall, result: Result<unknown>): void {
    const [key, failedAt] = [keyOf(call), this.#now()];
    if (result.ok) this.#failures.delete(key);
    else {
      const since = this.#failures.get(key)?.since ?? failedAt;
      this.#failures.set(key, { since, failedAt, error: `${describe(call)}: ${result.fault.message}` });
    }
  }
}
