/**
 * Internal request API for node-wide administration: client quotas, topic defaults, and the catalog log that stores
 * both.
 */
import type { Offset, Timestamp } from '../model/ids.ts';
import type { MoveThrottle } from '../model/metadata/throttles.ts';
import type { Quota, QuotaChange } from '../model/quota.ts';
import type { AlteredDefaults, DefaultsChange } from '../model/topic-defaults.ts';

// ---- client quotas

export interface QuotasRequest {
  readonly call: 'quotas';
}
export interface QuotasReply {
  readonly call: 'quotas';
  readonly quotas: readonly Quota[];
}
export interface AlterQuotaRequest {
  readonly call: 'alterQuota';
  readonly change: QuotaChange;
  /** Validate the change without applying it. */
  readonly validateOnly: boolean;
}
export interface AlterQuotaReply {
  readonly call: 'alterQuota';
}
/** Sent before each response to charge the request's processing time to the client's quota. */
export interface ThrottleRequest {
  readonly call: 'throttle';
}
export interface ThrottleReply {
  readonly call: 'throttle';
  /** How long the client must back off; 0 if it is within its quota. */
  readonly throttleMs: number;
}

// ---- topic defaults

export interface DefaultsRequest {
  readonly call: 'defaults';
}
export interface DefaultsReply {
  readonly call: 'defaults';
  readonly altered: AlteredDefaults;
  /** Kafka describes them together with the defaults, as broker configs. */
  readonly throttles: readonly MoveThrottle[];
}
export interface AlterDefaultsRequest {
  readonly call: 'alterDefaults';
  readonly change: DefaultsChange;
  /** Validate the change without applying it. */
  readonly validateOnly: boolean;
}
export interface AlterDefaultsReply {
  readonly call: 'alterDefaults';
}

// ---- catalog log

export interface CatalogLogRequest {
  readonly call: 'catalogLog';
}
export interface CatalogLogReply {
  readonly call: 'catalogLog';
  /** High watermark. */
  readonly end: Offset;
  /** Log end offset. */
  readonly appended: Offset;
  /** When the offsets were sampled. */
  readonly at: Timestamp;
}

export type AdministrationRequest =
  | QuotasRequest
  | AlterQuotaRequest
  | ThrottleRequest
  | DefaultsRequest
  | AlterDefaultsRequest
  | CatalogLogRequest;
export type AdministrationReply =
  | QuotasReply
  | AlterQuotaReply
  | ThrottleReply
  | DefaultsReply
  | AlterDefaultsReply
  | CatalogLogReply;
