/** The metrics of apps that the metadata alone gives, so that reading them measures no partition. */
import {
  APP_DOCUMENTS,
  APP_LIMITS,
  type AppLimits,
  appKey,
  appOfTopic,
  findApp,
  readAppDocument,
} from '../budgets/app.ts';
import { fullKey, reachesLimit, type StoredBytes } from '../budgets/app-storage.ts';
import { USER_MARK } from '../budgets/quota.ts';
import type { ShardMetadata } from '../metadata/shared-metadata.ts';
import type { Topic } from '../topics/topic.ts';
import type { EmitMetric } from './metrics.ts';

export function appMetrics(
  emit: EmitMetric,
  { documents, quotas }: Pick<ShardMetadata, 'documents' | 'quotas'>,
  topics: readonly Topic[],
): void {
  for (const { key } of documents.list(APP_DOCUMENTS)) {
    const app = key.startsWith(appKey('')) && findApp(documents, key.slice(appKey('').length));
    if (!app) continue;
    const { name } = app;
    const stored = readAppDocument<StoredBytes>(documents, fullKey(name));
    emit('app_state', [name, app.state], 1);
    emit('app_full', [name], Number(reachesLimit(app, stored?.storedBytes)));
    emit('app_partitions', [name], 0);
    const limits: Partial<AppLimits> = { ...quotas.get(USER_MARK + name), ...app };
    for (const limit of APP_LIMITS) {
      const value = limits[limit];
      if (typeof value === 'number') emit('app_limit', [name, limit], value);
    }
  }
  for (const { name, partitions } of topics) {
    const app = appOfTopic(documents, name);
    if (app !== undefined && name !== app.vhostTopic) emit('app_partitions', [app.name], partitions.length);
  }
}
