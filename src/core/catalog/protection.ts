/** Applies the setting `protected` to the catalog's decisions. */
import { type Fault, ok, type Result } from '../../model/faults.ts';
import { FEATURES, FORMATS_DOCUMENTS, isInUse, markerOf, notSupported, supports } from '../../model/features.ts';
import { topicProtection } from '../../model/protection.ts';
import type { Topic, TopicSettings } from '../../model/topic.ts';
import { applyDefaults } from '../../model/topic-defaults.ts';
import { topicLosses } from '../../model/topic-losses.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';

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

const protects = (record: CatalogRecord): boolean =>
  (record.type === 'topic' && record.topic.settings.protected === true) ||
  (record.type === 'defaults' && (record.settings.protected ?? record.changed?.protected) === true);

/** The first use keeps the nodes of earlier releases out of the cluster. */
export function markIfProtected(catalog: Catalog, records: readonly CatalogRecord[]): Result<readonly CatalogRecord[]> {
  const { cluster, documents } = catalog.shared;
  if (!records.some(protects) || isInUse(documents, FEATURES.protection)) return ok(records);
  if (!supports(cluster, 'protection')) return { ok: false, fault: notSupported('protection', 'INVALID_SETTING') };
  return withMarker(catalog, records);
}

/** A decision may have only one record of a namespace, so this one takes in the markers that it has already. */
function withMarker({ shared }: Catalog, records: readonly CatalogRecord[]): Result<readonly CatalogRecord[]> {
  const isMarker = (record: CatalogRecord) => record.type === 'documents' && record.namespace === FORMATS_DOCUMENTS;
  const others = records.flatMap((record) => (record.type === 'documents' && isMarker(record) ? record.written : []));
  const writes = [...others.map(({ key, json }) => ({ key, json })), markerOf('protection')];
  const marker = shared.documents.decide(FORMATS_DOCUMENTS, writes);
  return marker.ok ? ok([marker.value, ...records.filter((record) => !isMarker(record))]) : marker;
}
