/**
 * AlterClientQuotas: sets produce, fetch and request-time quotas by user or client id. Other quotas are rejected, because they
 * would not be enforced.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { QuotaChange } from '../../../model/quota.ts';
import { type AlterClientQuotasRequest, alterClientQuotas } from '../calls/alter-client-quotas.ts';
import { checkQuota, clientOf, isQuotaKey, quotaKeys } from '../config/quota-entities.ts';
import { controllerErrorOf, errors } from '../faults.ts';
import { resultOf } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { service } from '../service.ts';

type Entry = AlterClientQuotasRequest['entries'][number];

export const serveAlterClientQuotas = service(alterClientQuotas, function* ({ entries: requested, validateOnly }) {
  const duplicates = findDuplicates(requested.map(keyOf));
  const entries = uniqueBy(requested, keyOf);
  const changes = entries.map((entry) => (duplicates.has(keyOf(entry)) ? DUPLICATE_ENTITY : changeOf(entry)));
  const valid = changes.flatMap((change) => (change.ok ? [change.value] : []));
  const replies =
    valid.length === 0 ? [] : yield valid.map((change) => ({ call: 'alterQuota' as const, change, validateOnly }));
  let next = 0;
  return {
    entries: entries.map(({ entity }, index) => {
      const change = changes[index];
      const outcome = change?.ok === true ? resultOf<'alterQuota'>('alterQuota', replies[next++]) : change;
      if (outcome === undefined || outcome.ok) return { errorCode: errors.NONE, entity };
      return { errorCode: controllerErrorOf(outcome.fault.code), errorMessage: outcome.fault.message, entity };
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
