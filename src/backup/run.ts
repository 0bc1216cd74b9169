/** What creating, verifying and restoring share: progress, limited concurrency, and requests that outlast a failover. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CallboardError, type Client } from '../client/index.ts';
import type { ReplyOf, Request } from '../requests/request.ts';

const CONCURRENCY = 4;
const RETRY_MS: readonly [least: number, most: number] = [50, 300];

/** The run updates it, and its owner shows it. */
export class RunProgress {
  phase = 'starting';
  done = 0;
  total = 0;

  begin(phase: string, total = 0): void {
    this.phase = phase;
    this.done = 0;
    this.total = total;
  }
}

export interface Run {
  readonly client: Pick<Client, 'call'>;
  readonly progress: RunProgress;
  /** How long one request is retried. */
  readonly timeoutMs: number;
  /** An attempt may take longer while its data is moving. */
  readonly awaitsTransfers?: boolean;
  readonly signal: AbortSignal;
}

/** Every request of a backup or restore can be repeated. */
export function call<R extends Request>(run: Run, request: R): Promise<ReplyOf<R['call']>> {
  const { client, timeoutMs, signal } = run;
  return retrying(run, () => client.call(request, run.awaitsTransfers ? { signal } : { timeoutMs, signal }));
}

/** Repeats an attempt that fails with a retryable error, until the run's timeout has passed. */
export async function retrying<T>(run: Run, attempt: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + run.timeoutMs;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof CallboardError && error.retryable) || performance.now() >= deadline) throw error;
    }
    await pause(run);
  }
}

export const pause = ({ signal }: Run): Promise<void> =>
  sleep(RETRY_MS[0] + Math.random() * (RETRY_MS[1] - RETRY_MS[0]), undefined, { signal });

/** Works on a few items at a time. The first failure aborts the signal, and is thrown once the others have ended. */
export async function inParallel<T, U>(
  items: readonly T[],
  outer: AbortSignal,
  work: (item: T, signal: AbortSignal) => Promise<U>,
): Promise<U[]> {
  const results: U[] = [];
  const failure = new AbortController();
  const signal = AbortSignal.any([outer, failure.signal]);
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let at = next++; at < items.length && !signal.aborted; at = next++)
      results[at] = await work(items[at] as T, signal);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, () => worker().catch((error) => failure.abort(error))));
  signal.throwIfAborted();
  return results;
}
