/** Maps ACL rules to and from Kafka's bindings. Rules on resource types that Kafka lacks are invisible to its clients. */
import type { AclRule, Action, ResourceType } from '../../model/access/access.ts';
import { type Fault, failed, ok, type Result } from '../../model/faults.ts';
import type { SessionAccess } from '../../requests/session-access.ts';
import type { CreateAclsRequest } from './calls/create-acls.ts';
import type { DescribeAclsRequest } from './calls/describe-acls.ts';
import { controllerErrorOf, errorOf, errors } from './faults.ts';

const ANY = 1;
const PATTERNS = { match: 2, literal: 3, prefixed: 4 };
const TYPES: Partial<Record<ResourceType, number>> = { topic: 2, group: 3, cluster: 4, transaction: 5 };
const EFFECTS = { deny: 2, allow: 3 };
const OPERATIONS = {
  all: 2,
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
};
const CLUSTER_NAME = 'kafka-cluster';
const USER = 'User:';

const ACTIONS_OF = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describeConfigs', 'alterConfigs'],
  group: ['read', 'delete', 'describe', 'describeConfigs', 'alterConfigs'],
  cluster: ['create', 'alter', 'describe', 'clusterAction', 'describeConfigs', 'alterConfigs', 'idempotentWrite'],
} satisfies Record<string, Action[]>;

/** The bit mask of what the client may do with a resource (KIP-430). */
export function operationsOn(access: SessionAccess, type: keyof typeof ACTIONS_OF, name = ''): number {
  let mask = 0;
  for (const action of ACTIONS_OF[type])
    if (access.authorize(action, { type, name }) === null) mask |= 1 << OPERATIONS[action];
  return mask;
}

export const NO_ERROR = { errorCode: errors.NONE, errorMessage: null };

export const errorFields = ({ code, message }: Fault) => ({ errorCode: errorOf(code), errorMessage: message });

/** For changes of rules and accounts. */
export const controllerErrorFields = ({ code, message }: Fault) => ({
  errorCode: controllerErrorOf(code),
  errorMessage: message,
});

const nameOf = <K extends string>(codes: Partial<Record<K, number>>, code: number): K | undefined =>
  (Object.keys(codes) as K[]).find((name) => codes[name] === code);

export function ruleOf(binding: CreateAclsRequest['creations'][number]): Result<AclRule> {
  const {
    resourceType,
    resourceName: name,
    resourcePatternType: pattern,
    principal,
    operation,
    permissionType,
  } = binding;
  const type = nameOf(TYPES, resourceType);
  const action = nameOf(OPERATIONS, operation);
  const effect = nameOf(EFFECTS, permissionType);
  const invalid = (message: string) => failed('INVALID_REQUEST', message);
  if (type === undefined)
    return invalid(`the resource type must be Topic, Group, Cluster or TransactionalId, got ${resourceType}`);
  if (action === undefined) return invalid(`unsupported operation ${operation}`);
  if (effect === undefined) return invalid(`the permission must be Allow or Deny, got ${permissionType}`);
  if (pattern !== PATTERNS.literal && pattern !== PATTERNS.prefixed)
    return invalid(`the pattern type must be Literal or Prefixed, got ${pattern}`);
  if (type === 'cluster' && name !== CLUSTER_NAME) return invalid(`the cluster's name must be ${CLUSTER_NAME}`);
  if (!principal.startsWith(USER)) return invalid(`the principal must start with ${USER}`);
  return ok({
    effect,
    user: principal.slice(USER.length),
    address: binding.host,
    action,
    type,
    name,
    prefix: pattern === PATTERNS.prefixed,
  });
}

export const bindingOf = (rule: AclRule) => ({
  resourceType: TYPES[rule.type] ?? 0,
  resourceName: rule.type === 'cluster' ? CLUSTER_NAME : rule.name,
  patternType: rule.prefix ? PATTERNS.prefixed : PATTERNS.literal,
  principal: USER + rule.user,
  host: rule.address,
  operation: OPERATIONS[rule.action],
  permissionType: EFFECTS[rule.effect],
});

const fits = <T>(wanted: T | null, actual: T): boolean => wanted === null || wanted === ANY || wanted === actual;

export function matchesFilter(filter: DescribeAclsRequest, rule: AclRule): boolean {
  const { resourceType, resourceName, patternType, principal, host, operation, permissionType } = bindingOf(rule);
  const name = filter.resourceNameFilter;
  const nameFits =
    filter.patternTypeFilter === PATTERNS.match
      ? name === null || (rule.prefix ? name.startsWith(resourceName) : resourceName === '*' || resourceName === name)
      : fits(filter.patternTypeFilter, patternType) && fits(name, resourceName);
  return (
    rule.type in TYPES &&
    nameFits &&
    fits(filter.resourceTypeFilter, resourceType) &&
    fits(filter.principalFilter, principal) &&
    fits(filter.hostFilter, host) &&
    fits(filter.operation, operation) &&
    fits(filter.permissionType, permissionType)
  );
}
