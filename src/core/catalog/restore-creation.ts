/** Creates the read-only topic that a restore fills. */

import { ok, type Result } from '../../model/faults.ts';
import { restoreLink } from '../../model/mirror/link.ts';
import type { RestoredTopic } from '../../model/operations/backup.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { effectiveDefaults, namesOf, picked, withoutInheritedDiscarding } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import { decideChange, type TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';

export interface Decision {
  readonly records: readonly CatalogRecord[];
  readonly notes: readonly string[];
  readonly into?: RestoredTopic;
}

export interface Creation {
  readonly backup: string;
  readonly defaults: TopicDefaults;
  readonly now: number;
  readonly configText: Readonly<Record<string, string>>;
}

type Model = Pick<Topic, 'name' | 'partitions' | 'own' | 'grownAt'> & { readonly settings: Partial<TopicSettings> };

export const logsOf = ({ id, partitions }: Topic): RestoredTopic => ({ id, partitions });

export const withOwnSettings = (topic: Topic, settings: Partial<TopicSettings>): Topic => ({
  ...topic,
  settings: { ...topic.settings, ...settings },
  own: [...new Set([...(topic.own ?? []), ...namesOf(settings)])],
});

export function createRestored(
  catalog: Catalog,
  model: Model,
  { backup, defaults, now, configText }: Creation,
): Result<Topic> {
  const { name, partitions, own, grownAt } = model;
  const all = withoutInheritedDiscarding(model);
  const inherited = effectiveDefaults(defaults.settings, catalog.defaults);
  const settings = picked(
    all,
    namesOf(all).filter((key) => own?.includes(key) || all[key] !== inherited[key]),
  );
  const change = { name, partitions: partitions.length, settings, configText };
  const created = decideChange(catalog, { type: 'create', onDemand: false, isOwn: true, ...change }, defaults, now);
  if (!created.ok) return created;
  return ok({ ...created.value.topic, mirror: restoreLink(backup), ...(grownAt && { grownAt }) });
}
