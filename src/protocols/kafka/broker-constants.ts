/** What holds for every topic and the whole node as Kafka's clients see them, while there is one node and no accounts. */
import type { Epoch } from '../../model/ids.ts';
import { type ErrorCode, errors } from './faults.ts';

/** Of what is on disk: there has been one leader, and it is this node. What is in memory has another with each start. */
export const LEADER_EPOCH = 0 as Epoch;

/** What is wrong with the epoch that a client takes for the leader's; it asks for metadata then. Negative: it names none. */
export function judgeEpoch(named: number, epoch: Epoch): ErrorCode | null {
  if (named < 0 || named === epoch) return null;
  return named < epoch ? errors.FENCED_LEADER_EPOCH : errors.UNKNOWN_LEADER_EPOCH;
}

/** What Kafka says of access rules where nobody minds them. */
export const NO_AUTHORIZER = {
  errorCode: errors.SECURITY_DISABLED,
  errorMessage: 'No Authorizer is configured.',
} as const;

/** Kafka's numbers for what has settings. */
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

/** Everybody may do everything: there are no accounts. */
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
