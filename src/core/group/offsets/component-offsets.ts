/** How long the offsets of a plugin, a connector or keyed actors are needed. Their groups have no members to say so. */
import { type Component, consumesTopic } from '../../../model/components/components.ts';
import { matchesTopic } from '../../../model/components/plugins.ts';
import type { Topics } from '../groups.ts';

/**
 * Whether the component reads the topic, or did so within the retention of offsets. A mistake in a settings file
 * therefore does not cost a connector its position or its backlog.
 * @param expiredAt the latest time that is older than the retention, in Unix ms.
 */
export const isWanted = (component: Component, topic: string, expiredAt: number): boolean =>
  consumesTopic(component, topic) || component.changedAt > expiredAt;

/**
 * A plugin's store holds the result of the records before its offset. If the plugin came back without that offset, it
 * would count them again. A connector's state only describes its progress.
 */
export function hasResults({ kind, group, inputs }: Component, topic: string, topics: Topics): boolean {
  if (kind === 'connector') return false;
  const stores = [`${group}.state`, `${group}.state.${topic}`];
  // Redriven messages reach a store too.
  return matchesTopic(inputs, topic) || stores.some((store) => topics.byName(store) !== undefined);
}
