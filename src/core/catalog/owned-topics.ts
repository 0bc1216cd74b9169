/** Refuses the changes of a topic that would break the plugin, connector or keyed actors that own it. */
import { type Component, componentsOf, stopCommandOf, titleOf } from '../../model/components.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { whileRunning } from '../../model/ownership.ts';
import { STORE_SOURCE } from '../../model/plugins.ts';
import { isCompacted, mayExpire, type Topic, type TopicSettings } from '../../model/topic.ts';
import type { Catalog } from './catalog.ts';

/** Returns the reason if a client must not make this change. */
export function checkOwnedChange(catalog: Catalog, type: 'create' | 'alter' | 'remove', after: Topic): Fault | null {
  const { name } = after;
  const components = componentsOf(catalog.shared.documents);
  const owner = type === 'remove' ? components.ownerOfTopic(name) : components.ownerOfState(name);
  const before = catalog.topic(name);
  if (!owner?.isEnabled || before === undefined) return null;
  if (type === 'remove') return whileRunning('INVALID_REQUEST', `topic ${name}`, owner);
  return endangersState(owner, before.settings, after.settings)
    ? whileRunning('INVALID_SETTING', `topic ${name}`, owner)
    : null;
}

/** A component's state must neither expire nor, if it is a log of messages, be compacted. */
function endangersState(owner: Component, settings: TopicSettings, after: TopicSettings): boolean {
  // A connector lets its state expire with its targets' records.
  const beginsToExpire = mayExpire(after) && !mayExpire(settings) && owner.kind !== 'connector';
  const dropsUnread =
    settings.keepUnconsumed === true &&
    (!after.keepUnconsumed || (after.unconsumedOverflow === 'drop-oldest' && settings.unconsumedOverflow === 'refuse'));
  return isCompacted(after) !== isCompacted(settings) || beginsToExpire || dropsUnread;
}

/** More partitions move keys away from their values in a plugin's store. Growing the state topic first accepts that. */
export function checkGrowth(catalog: Catalog, { name, partitions }: Topic, count: number): Fault | null {
  if (count <= partitions.length) return null;
  const components = componentsOf(catalog.shared.documents);
  const actors = components.ownerOfState(name);
  if (actors?.kind === 'actors')
    return {
      ...fault('INVALID_SETTING', `${name} belongs to the keyed actors ${actors.name}, whose partitions cannot change`),
      hint: 'Each actor stays in the partition that has its state. For more partitions, add the actors under a new name.',
    };
  for (const store of catalog.topics()) {
    if (store.configText?.[STORE_SOURCE] !== name || store.partitions.length >= count) continue;
    const owner = components.ownerOfState(store.name);
    const stop = owner?.isEnabled ? `run "${stopCommandOf(owner)}" and ` : '';
    return fault(
      'INVALID_SETTING',
      `${owner ? titleOf(owner) : 'a plugin'} keeps a store for each partition of ${name}, and keys that move would lose their values; to accept that, first give ${store.name} ${count} partitions, or ${stop}delete it`,
    );
  }
  return null;
}
