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

/** Kafka's response to ACL requests when no authorizer is configured. */
export const NO_AUTHORIZER = {
  errorCode: errors.SECURITY_DISABLED,
  errorMessage: 'No Authorizer is configured.',
} as const;

/** Kafka's ConfigResource.Type ids. */
export const resourceTypes = { topic: 2, node: 4, group: 32 } as const;

const operations = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  clusterAction: 9,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
} as const;
const bits = (...names: readonly (keyof typeof operations)[]): number =>
  names.reduce((sum, name) => sum | (1 << operations[name]), 0);

/** Authorized-operations bit masks. Without authorization, every operation is allowed. */
export const TOPIC_OPERATIONS: number = bits(
  'read',
  'write',
  'create',
  'delete',
  'alter',
  'describe',
  'describeConfigs',
  'alterConfigs',
);
export const GROUP_OPERATIONS: number = bits('read', 'delete', 'describe', 'describeConfigs', 'alterConfigs');
export const CLUSTER_OPERATIONS: number = bits(
  'create',
  'alter',
  'describe',
  'clusterAction',
  'describeConfigs',
  'alterConfigs',
  'idempotentWrite',
);
