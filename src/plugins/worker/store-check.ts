/** Keeps changed code or options from continuing at the old offsets with an empty store. */
import { setTimeout } from 'node:timers/promises';
import { type Broker, faultOf } from '../broker.ts';
import { type ConsumePlan, stateTopicOf } from './consume-plan.ts';

const RETRY_MS = 100;

async function topicNames(broker: Broker): Promise<string[]> {
  for (;;)
    try {
      return (await broker.topics()).map(({ name }) => name);
    } catch (error) {
      if (!faultOf(error).retryable) throw error;
      await setTimeout(RETRY_MS);
    }
}

/**
 * Warns of the plugin's state topics that it does not use.
 * @throws if it has switched between one store and a store per partition.
 */
export async function checkStores(broker: Broker, plan: ConsumePlan, warn: (text: string) => void): Promise<void> {
  const single = `${plan.group}.state`;
  const stores = (await topicNames(broker)).filter((name) => name === single || name.startsWith(`${single}.`));
  const sourceOf = (store: string): string => store.slice(single.length + 1);
  const isRead = (store: string): boolean => store === single || plan.reads(sourceOf(store));
  const isWritten = (store: string): boolean =>
    [sourceOf(store), ...plan.patterns].some((topic) => stateTopicOf(plan, topic) === store);
  const unused = stores.filter((store) => !isRead(store) || !isWritten(store));
  if (unused.length === 0) return;
  const lost = unused.filter(isRead).join(', ');
  // A plugin that has stores of both kinds made the switch under an earlier release, and keeps running.
  if (plan.hasStore && lost !== '' && unused.length === stores.length)
    throw new Error(
      `its store would be empty, because its values are in ${lost}; ` +
        `undo the change of its kind of store, such as of consume.singleton, or disable the plugin and delete ${lost} to give the values up`,
    );
  warn(`the plugin no longer reads or updates its stored values in ${unused.join(', ')}`);
}
