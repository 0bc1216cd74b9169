/** Reports state that a renamed, removed or changed plugin has left behind. */
import { matchesTopic } from '../model/components/plugins.ts';
import type { Broker } from './broker.ts';

/** Warns of the state topics of a plugin that has no consumer any more. */
export async function warnOfStores(broker: Broker, group: string, warn: (text: string) => void): Promise<void> {
  const names = (await broker.topics()).map(({ name }) => name);
  const stores = names.filter((name) => matchesTopic([`${group}.state`, `${group}.state.*`], name));
  if (stores.length > 0)
    warn(
      `no plugin reads or updates the stored values in ${stores.join(', ')}; a store belongs to the consumer or actors of the plugin in its name`,
    );
}
