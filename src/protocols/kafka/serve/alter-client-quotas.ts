/**
 * AlterClientQuotas: sets produce, fetch and request-time quotas by user or client id. Other quotas are rejected, because they
 * would not be enforced.
 */

import type { QuotaChange } from '../../../model/budgets/quota.ts';
import { failed, ok, type Result } from '../../../model/faults.ts';
import { controllerErrorFields } from '../acls.ts';
import { type AlterClientQuotasRequest, alterClientQuotas } from '../calls/alter-client-quotas.ts';
import { checkQuota, clientOf, isQuotaKey, quotaKeys } from '../config/quota-entities.ts';
import { errors } from '../faults.ts';
import { askEach } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { service } from '../service.ts';

type Entry = AlterClientQuotasRequest['entries'][number];

export const serveAlterClientQuotas = service(alterClientQuotas, function* ({ entries: requested, validateOnly }) {
  const duplicates = findDuplicates(requested.map(keyOf));
  const entries = uniqueBy(requested, keyOf).map((entry) => ({
    entity: entry.entity,
    change: duplicates.has(keyOf(entry)) ? DUPLICATE_ENTITY : changeOf(entry),
  }));
  const valid = entries.flatMap(({ change }) => (change.ok ? [change.value] : []));
  const outcomes = new Map(yield* askEach(valid, (change) => ({ call: 'alterQuota', change, validateOnly })));
  return {
    entries: entries.map(({ entity, change }) => {
      const outcome = (change.ok && outcomes.get(change.value)) || change;
      return { entity, ...(outcome.ok ? { errorCode: errors.NONE } : controllerErrorFields(outcome.fault)) };
    }),
  };
});

const DUPLICATE_ENTITY = failed('INVALID_REQUEST', 'duplicate entity in the request');
const keyOf = ({ entity }: Entry): string =>
  JSON.stringify(entity.map(({ entityType, entityName }) => [entityType, entityName]).sort());

function changeOf({ entity, ops }: Entry): Result<QuotaChange> {
  const client = clientOf(entity);
  if (!client.ok) return client;
  const change: { -readonly [K in keyof QuotaChange]: QuotaChange[K] } = { client: client.value };
  for (const { key, value, remove } of ops) {
    if (!isQuotaKey(key))
      return failed('INVALID_REQUEST', `unsupported quota key ${key}; supported: ${Object.keys(quotaKeys).join(', ')}`);
    const name = quotaKeys[key];
    if (change[name] !== undefined) return failed('INVALID_REQUEST', `duplicate quota key ${key}`);
    const error = remove ? null : checkQuota(key, value);
    if (error !== null) return failed('INVALID_REQUEST', error);
    change[name] = remove ? null : value;
  }
  return ok(change);
}
