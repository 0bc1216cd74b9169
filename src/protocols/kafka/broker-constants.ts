/** Values reported to Kafka clients that are constant on a single node without authorization. */
import type { Epoch } from '../../model/ids.ts';
import { type ErrorCode, errors } from './faults.ts';

/** Leader epoch of on-disk partitions, whose leader never changes. In-memory topics get a new epoch on each start. */
export const LEADER_EPOCH = 0 as Epoch;

/** Validates the client's leader epoch; an error makes it refresh its metadata. A negative epoch skips the check. */
export function checkLeaderEpoch(named: number, epoch: Epoch): ErrorCode | null {
  if (named < 0 || named === epoch) return null;
  return named < epoch ? errors.FENCED_LEADER_EPOCH : errors.UNKNOWN_LEADER_EPOCH;
}

/** The client's leader epoch for an internal request. The partition checks it again, because the metadata can lag. */
export const namedEpoch = (named: number): number | undefined => (named < 0 ? undefined : named);

/** Kafka's response to ACL requests when no authorizer is configured. */
export const NO_AUTHORIZER = {
  errorCode: errors.SECURITY_DISABLED,
  errorMessage: 'No Authorizer is configured.',
} as const;

/** Kafka's ConfigResource.Type ids. */
export const resourceTypes = { topic: 2, node: 4, logger: 8, group: 32 } as const;
