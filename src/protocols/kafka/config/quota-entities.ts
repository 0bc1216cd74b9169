/** Kafka's quota entities and keys. Only client-id quotas are supported. */
import { failed, ok, type Result } from '../../../model/faults.ts';

export const CLIENT = 'client-id';
/** All entity types that Kafka defines. Filters on `user` or `ip` are valid but match nothing. */
export const ENTITY_TYPES: ReadonlySet<string> = new Set([CLIENT, 'user', 'ip']);

export interface Entity {
  readonly entityType: string;
  /** Null selects the default entity. */
  readonly entityName: string | null;
}

/** Returns the entity's client id, or null for the default client quota. */
export function clientOf(entity: readonly Entity[]): Result<string | null> {
  const [first] = entity;
  if (first === undefined || entity.length > 1 || first.entityType !== CLIENT)
    return failed('INVALID_REQUEST', `only ${CLIENT} quotas are supported, not user or ip quotas`);
  if (first.entityName === '') return failed('INVALID_REQUEST', 'client-id must not be empty');
  return ok(first.entityName);
}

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
