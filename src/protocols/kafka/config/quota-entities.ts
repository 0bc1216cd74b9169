/** Kafka's quota entities and keys. A quota belongs to either a user or a client id. */

import { USER_MARK } from '../../../model/budgets/quota.ts';
import { failed, ok, type Result } from '../../../model/faults.ts';

const CLIENT = 'client-id';
/** All entity types that Kafka defines. Filters on `ip` are valid but match nothing. */
export const ENTITY_TYPES: ReadonlySet<string> = new Set([CLIENT, 'user', 'ip']);

export interface Entity {
  readonly entityType: string;
  /** Null selects the default entity. */
  readonly entityName: string | null;
}

/** Returns the `client` of the entity's quota. */
export function clientOf(entity: readonly Entity[]): Result<string | null> {
  const [first] = entity;
  if (first === undefined || entity.length > 1 || (first.entityType !== CLIENT && first.entityType !== 'user'))
    return failed('INVALID_REQUEST', `a quota must be for either a user or a ${CLIENT}, not both and not an ip`);
  const { entityType, entityName } = first;
  if (entityName === '' || entityName?.includes(USER_MARK))
    return failed('INVALID_REQUEST', `${entityType} must not be empty or contain a line break`);
  return ok(entityType === CLIENT ? entityName : USER_MARK + (entityName ?? ''));
}

export const entityOf = (client: string | null): Entity =>
  client?.startsWith(USER_MARK)
    ? { entityType: 'user', entityName: client.slice(USER_MARK.length) || null }
    : { entityType: CLIENT, entityName: client };

/** The supported quota keys and their internal names. */
export const quotaKeys = {
  producer_byte_rate: 'produceRate',
  consumer_byte_rate: 'fetchRate',
  request_percentage: 'requestPercentage',
} as const;

export const isQuotaKey = (key: string): key is keyof typeof quotaKeys => Object.hasOwn(quotaKeys, key);

/** Returns an error message, or null if the value is valid. */
export function checkQuota(key: keyof typeof quotaKeys, value: number): string | null {
  if (key === 'request_percentage')
    return Number.isFinite(value) && value > 0 ? null : `${key} must be greater than 0, got ${value}`;
  const isValid = Number.isSafeInteger(value) && value >= 1;
  return isValid ? null : `${key} must be a positive integer (bytes per second), got ${value}`;
}
