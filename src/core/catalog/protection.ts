/** Applies the setting `protected` to the catalog's decisions. */
import type { Fault } from '../../model/faults.ts';
import { topicProtection } from '../../model/operations/protection.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { applyDefaults } from '../../model/topics/topic-defaults.ts';
import { topicLosses } from '../../model/topics/topic-losses.ts';
import type { Catalog } from './catalog.ts';

interface Change {
  readonly type: 'create' | 'alter' | 'remove';
  readonly byOwner?: true;
  readonly isHarmless?: boolean;
}

/** The protection before the change counts, so that one request cannot both switch it off and delete. */
export function checkProtectedChange(catalog: Catalog, change: Change, after: Topic): Fault | null {
  const before = catalog.topic(after.name);
  if (before === undefined || change.byOwner) return null;
  if (change.type === 'remove') return topicProtection(catalog.shared.documents, before, 'it cannot be deleted');
  return change.isHarmless ? null : checkLosses(catalog, before, after.settings);
}

export function checkProtectedDefaults(catalog: Catalog, changed: Partial<TopicSettings>): Fault | null {
  for (const topic of catalog.topics()) {
    const refusal = checkLosses(catalog, topic, applyDefaults(topic, changed).settings);
    if (refusal !== null) return refusal;
  }
  return null;
}

function checkLosses({ shared }: Catalog, before: Topic, after: TopicSettings): Fault | null {
  const [loss] = topicLosses(before.settings, after);
  return loss === undefined ? null : topicProtection(shared.documents, before, `no change may delete ${loss}`);
}
