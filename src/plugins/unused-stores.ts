/** Reports state that a renamed, removed or changed plugin has left behind. */
import type { Broker } from './broker.ts';

/** Warns of the state topics of the plugins that `isUnused` selects. */
export async function warnOfStores(
  broker: Broker,
  isUnused: (plugin: string) => boolean,
  warn: (text: string) => void,
): Promise<void> {
  const stores = (await broker.topics()).flatMap(({ name }) => {
    const plugin = /^plugin\.([\w-]+)\.state(?:$|\.)/.exec(name)?.[1];
    return plugin !== undefined && isUnused(plugin) ? name : [];
  });
  if (stores.length > 0)
    warn(
      `no plugin reads or updates the stored values in ${stores.join(', ')}; a store belongs to the consumer or actors of the plugin in its name`,
    );
}
