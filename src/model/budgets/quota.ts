/** Types and limits for client quotas. */

/**
 * The quota of a client id, or the default quota if `client` is null. Rates are in bytes per second;
 * `requestPercentage` is a share of one thread's time. An absent field is unlimited.
 */
export interface Quota {
  readonly client: string | null;
  readonly produceRate?: number;
  readonly fetchRate?: number;
  readonly requestPercentage?: number;
}
/** Null removes a limit; an absent field is unchanged. */
export interface QuotaChange {
  readonly client: string | null;
  readonly produceRate?: number | null;
  readonly fetchRate?: number | null;
  readonly requestPercentage?: number | null;
}
/** Produce and fetch quotas count bytes; request quotas count milliseconds of processing. */
export type QuotaKind = 'produce' | 'fetch' | 'request';
/** Allowance per second, in bytes or milliseconds. Null is unlimited. */
export type QuotaLimits = { readonly [K in QuotaKind]: number | null };

/** Clients with their own quota. The full list must fit in one message. */
export const QUOTAS_MAX = 200;
/** Longest single throttle delay. */
export const THROTTLE_MS_MAX = 10_000;
/**
 * Cap on a client's accumulated overuse, as time at its quota rate. A burst over many connections is repaid through
 * successive throttle delays.
 */
export const DEBT_MS_MAX = 600_000;

/**
 * The `client` of a user's quota is this mark and the user name, or the mark alone for the default user. A connection
 * reports its usage as client id, mark and user name. Neither name can contain the mark.
 */
export const USER_MARK = '\n';

/** Whose quota this is, for the audit log. */
export const ownerOfQuota = (client: Quota['client']): readonly [type: string, name: string] =>
  client?.startsWith(USER_MARK) ? ['user', client.slice(1) || '(default)'] : ['client', client ?? '(default)'];
