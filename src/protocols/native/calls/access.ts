/** The calls for logins, accounts, ACL rules, bans, topic modes and the audit log. */
import {
  ACTIONS,
  type AclRule,
  type Ban,
  RESOURCE_TYPES,
  SASL_MECHANISMS,
  SCRAM_MECHANISMS,
  TOPIC_MODES,
} from '../../../model/access.ts';
import { DELEGATION_TYPES, type DelegationReport } from '../../../model/delegations.ts';
import type { AuditEntry, UserDescription } from '../../../requests/access.ts';
import { define } from '../call.ts';
import { many } from '../common-shapes.ts';
import { anyString, flag, integer, list, name, natural, oneOf, optional, struct, text } from '../shape.ts';

const RULES_PER_REQUEST_MAX = 1_000;
const AUDIT_ENTRIES_MAX = 1_000;

const label = text(1, 255);
const mode = oneOf(...TOPIC_MODES);
const rule = struct<AclRule>({
  effect: oneOf('allow', 'deny'),
  user: label,
  address: label,
  action: oneOf(...ACTIONS, 'all'),
  type: oneOf(...RESOURCE_TYPES),
  name: label,
  prefix: flag,
});
const ban = struct<Ban>({ type: oneOf('address', 'user'), name: label, until: optional(natural()) });
const user = struct<UserDescription>({
  name: anyString,
  admin: flag,
  hasSigningKey: flag,
  previousSecretsUntil: optional(natural()),
  mechanisms: many(
    struct<UserDescription['mechanisms'][number]>({ mechanism: oneOf(...SCRAM_MECHANISMS), iterations: natural() }),
  ),
});
const entry = struct<AuditEntry>({
  time: anyString,
  user: anyString,
  address: anyString,
  operation: anyString,
  resource: anyString,
  details: optional(anyString),
  error: optional(anyString),
});
const delegation = struct<DelegationReport>({
  type: oneOf(...DELEGATION_TYPES),
  name: anyString,
  user: optional(anyString),
  refusal: optional(anyString),
});

export const accessCalls = {
  authenticate: define(
    'authenticate',
    70,
    { mechanism: oneOf(...SASL_MECHANISMS), message: anyString },
    { message: anyString, user: optional(anyString), lifetimeMs: optional(natural()) },
  ),
  users: define('users', 71, {}, { users: many(user) }),
  alterUser: define(
    'alterUser',
    72,
    {
      name: label,
      create: flag,
      password: optional(anyString),
      passwordHash: optional(anyString),
      signingKey: optional(anyString),
      admin: optional(flag),
      graceMs: optional(natural()),
    },
    {},
  ),
  deleteUser: define('deleteUser', 73, { name: label, validateOnly: optional(flag) }, {}),
  acls: define('acls', 74, {}, { rules: many(rule) }),
  alterAcls: define(
    'alterAcls',
    75,
    { add: list(rule, RULES_PER_REQUEST_MAX), remove: list(rule, RULES_PER_REQUEST_MAX), validateOnly: optional(flag) },
    { removed: natural() },
  ),
  bans: define('bans', 76, {}, { bans: many(ban) }),
  alterBan: define('alterBan', 77, { ban, validateOnly: optional(flag) }, {}),
  topicAccess: define(
    'topicAccess',
    78,
    { name: name('topic'), mode: optional(mode) },
    { mode, producers: many(anyString), consumers: many(anyString) },
  ),
  auditLog: define('auditLog', 79, { limit: integer(1, AUDIT_ENTRIES_MAX) }, { entries: many(entry) }),
  delegations: define(
    'delegations',
    81,
    {
      type: optional(oneOf(...DELEGATION_TYPES)),
      name: optional(anyString),
      ofUser: optional(label),
      assign: optional(label),
      endUser: optional(label),
    },
    { items: many(delegation), more: flag },
  ),
};
