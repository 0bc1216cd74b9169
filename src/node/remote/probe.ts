/** Reads from the store regularly, so that an outage shows even while no partition needs the store. */
import { BroadcastChannel } from 'node:worker_threads';
import type { StoreProblem } from '../../model/topics/store-problem.ts';
import { openStore } from '../../object-stores/open.ts';
import { nullIfMissing } from '../../object-stores/store.ts';
import type { RemoteSettings } from '../../settings/remote.ts';
import { probeChannelOf } from './failures.ts';

const PROBE_MS = 5_000;
/** No object has this key. A write would cost more, and would leave a version in a versioned bucket. */
const PROBE_KEY = 'probe/absent';

/**
 * Tells the shards the outcome until `ending` is aborted. The probe has its own connections, so that it does not wait
 * behind the transfers of a store that is merely busy.
 */
export async function probeStore(settings: RemoteSettings, remoteChannel: string, ending: AbortSignal): Promise<void> {
  const store = await openStore(settings, ending);
  const shards = new BroadcastChannel(probeChannelOf(remoteChannel));
  shards.unref();
  /** Null once the latest probe has succeeded. */
  let failure: { readonly since: number; error: string } | null = null;
  let isWaiting = false;
  const probe = async (): Promise<void> => {
    failure ??= { since: performance.now(), error: 'the store does not respond' };
    const current = failure;
    isWaiting = true;
    try {
      await store.get(PROBE_KEY).catch(nullIfMissing);
      failure = null;
    } catch (error) {
      current.error = (error as Error).message;
    }
    isWaiting = false;
  };
  const timer = setInterval(() => {
    const problem = failure && { failingMs: Math.round(performance.now() - failure.since), error: failure.error };
    shards.postMessage(problem satisfies StoreProblem | null);
    if (!isWaiting) void probe();
  }, PROBE_MS).unref();
  ending.addEventListener('abort', () => {
    clearInterval(timer);
    shards.close();
  });
}
