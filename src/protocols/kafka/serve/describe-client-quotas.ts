/** DescribeClientQuotas: lists the user and client-id quotas that match a filter. */
import type { Quota } from '../../../model/budgets/quota.ts';
import { errorFields } from '../acls.ts';
import { type DescribeClientQuotasRequest, describeClientQuotas } from '../calls/describe-client-quotas.ts';
import { ENTITY_TYPES, entityOf, quotaKeys } from '../config/quota-entities.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

/** Values of the MatchType field. */
const EXACT = 0;
const DEFAULT = 1;
const ANY = 2;

export const serveDescribeClientQuotas = service(describeClientQuotas, function* (request) {
  const error = validate(request);
  if (error !== null) return { errorCode: errors.INVALID_REQUEST, errorMessage: error, entries: null };
  const unknown = request.components.find(({ entityType }) => !ENTITY_TYPES.has(entityType));
  if (unknown !== undefined)
    return {
      errorCode: errors.UNSUPPORTED_VERSION,
      errorMessage: `unknown entity type ${unknown.entityType}`,
      entries: null,
    };
  const reported = yield* ask<'quotas'>({ call: 'quotas' });
  if (!reported.ok) return { ...errorFields(reported.fault), entries: null };
  const entries = reported.value.quotas.filter((quota) => matches(quota, request)).map(entryOf);
  return { errorCode: errors.NONE, entries };
});

function validate({ components }: DescribeClientQuotasRequest): string | null {
  const types = new Set(components.map(({ entityType }) => entityType));
  if (types.has('')) return 'entity type must not be empty';
  if (types.size < components.length) return 'duplicate entity type in the filter';
  if (types.has('ip') && types.size > 1) return 'an ip filter cannot be combined with other entity types';
  const error = components.find(
    ({ matchType, match }) => matchType < EXACT || matchType > ANY || (matchType === EXACT) !== (match !== null),
  );
  return error === undefined ? null : `invalid MatchType or Match for ${error.entityType}`;
}

/** Every filter component must match. A strict filter must also cover every part of the entity. */
function matches({ client }: Quota, { components, strict }: DescribeClientQuotasRequest): boolean {
  if (strict && components.length === 0) return false;
  const entity = entityOf(client);
  return components.every(({ entityType, matchType, match }) => {
    if (entityType !== entity.entityType) return false;
    return matchType === ANY || entity.entityName === (matchType === DEFAULT ? null : match);
  });
}

function entryOf(quota: Quota) {
  const values = Object.entries(quotaKeys).flatMap(([key, name]) => {
    const value = quota[name];
    return value === undefined ? [] : [{ key, value }];
  });
  return { entity: [entityOf(quota.client)], values };
}
