/** Checks the store regularly, so that an outage or a harmful rule shows even while no partition needs the store. */
import { BroadcastChannel } from 'node:worker_threads';
import type { AdminHost } from '../../admin/broker.ts';
import type { StoreProblem } from '../../model/topics/store-problem.ts';
import { openStore } from '../../object-stores/open.ts';
import { nullIfMissing, type ObjectStore } from '../../object-stores/store.ts';
import { probeChannelOf } from './failures.ts';

const PROBE_MS = 5_000;
const RULES_MS = 3_600_000;
/** No object has this key. A write would cost more, and would leave a version in a versioned bucket. */
const PROBE_KEY = 'probe/absent';

/** Many stores lack the request, and many users the right. A starting node also checks the expiry of its test object. */
async function warnOfRules(store: ObjectStore, logger: AdminHost['logger']): Promise<void> {
  for (const harmful of (await store.harmfulRules?.(['tier', 'archive']).catch(() => [])) ?? [])
    logger.warn({ ...harmful }, 'a lifecycle rule may delete tiered or archived records, or make them unreadable');
}

/**
 * Tells the shards the outcome until `ending` is aborted. The probe has its own connections, so that it does not wait
 * behind the transfers of a store that is merely busy.
 */
export async function probeStore(
  { settings, logger }: Pick<AdminHost, 'settings' | 'logger'>,
  remoteChannel: string,
  ending: AbortSignal,
): Promise<void> {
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
  const rulesTimer = setInterval(() => void warnOfRules(store, logger), RULES_MS).unref();
  void warnOfRules(store, logger);
  ending.addEventListener('abort', () => {
    clearInterval(rulesTimer);
    clearInterval(timer);
    shards.close();
  });
}
