/** Refuses the changes of a topic that would break the plugin, connector or keyed actors that own it. */

import { componentsOf, stopCommandOf, titleOf } from '../../model/components/components.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import { whileRunning } from '../../model/components/ownership.ts';
import { STORE_SOURCE } from '../../model/components/plugins.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { mayExpire, type Topic, type TopicSettings } from '../../model/topics/topic.ts';
import { topicLosses } from '../../model/topics/topic-losses.ts';
import type { Catalog } from './catalog.ts';

interface Change {
  readonly type: 'create' | 'alter' | 'remove';
  readonly byOwner?: true;
}

/** Returns the reason if only the topic's owner may make this change. */
export function checkOwnedChange(catalog: Catalog, { type, byOwner }: Change, after: Topic): Fault | null {
  const { name } = after;
  const components = componentsOf(catalog.shared.documents);
  const owner = type === 'remove' ? components.ownerOfTopic(name) : components.ownerOfState(name);
  const before = catalog.topic(name);
  if (!owner?.isEnabled || byOwner || before === undefined) return null;
  if (type === 'remove') return whileRunning('INVALID_REQUEST', `topic ${name}`, owner);
  return endangersState(before.settings, after.settings)
    ? whileRunning('INVALID_SETTING', `topic ${name}`, owner)
    : null;
}

/** Whether the change could delete records that the component still needs. */
function endangersState(before: TopicSettings, after: TopicSettings): boolean {
  if (after.cleanup !== before.cleanup) return true;
  if (!mayExpire(after)) return false;
  if (!before.keepUnconsumed) return topicLosses(before, after).length > 0;
  return (
    !after.keepUnconsumed || (after.unconsumedOverflow === 'drop-oldest' && before.unconsumedOverflow !== 'drop-oldest')
  );
}

/** The state topic and the repartition topic of keyed actors are marked as stores of each other. */
export function isOfActors({ name, configText }: Topic): boolean {
  const { state, repartition } = actorTopicsOf(name.split('.')[1] ?? '');
  const source = configText?.[STORE_SOURCE];
  return (name === state && source === repartition) || (name === repartition && source === state);
}

/** More partitions move keys away from their values in a plugin's store. Growing the state topic first accepts that. */
export function checkGrowth(catalog: Catalog, topic: Topic, count: number, growsFrom?: number): Fault | null {
  const { name, partitions } = topic;
  if (growsFrom !== undefined && growsFrom !== partitions.length)
    return fault('UNAVAILABLE', `${name} has ${partitions.length} partitions by now, not ${growsFrom}`);
  if (count <= partitions.length || growsFrom !== undefined) return null;
  const components = componentsOf(catalog.shared.documents);
  const actors = components.ownerOfState(name);
  if (actors?.kind === 'actors')
    return {
      ...fault(
        'INVALID_SETTING',
        `${name} belongs to the keyed actors ${actors.name}; set partitions in their defineActors to a multiple of ${partitions.length}, and run "callboard plugin reload ${actors.name}"`,
      ),
      hint: 'The actors then pause, and move to the new partitions with their state.',
    };
  for (const store of catalog.topics()) {
    if (store.configText?.[STORE_SOURCE] !== name || store.partitions.length >= count) continue;
    const owner = components.ownerOfState(store.name);
    const stop = owner?.isEnabled ? `run "${stopCommandOf(owner)}" and ` : '';
    const message = `${owner ? titleOf(owner) : 'a plugin'} keeps a store for each partition of ${name}, and keys that move would lose their values; to accept that, first give ${store.name} ${count} partitions, or ${stop}delete it`;
    return { ...fault('INVALID_SETTING', message), hint: 'To keep the values, leave the partitions as they are.' };
  }
  return null;
}
