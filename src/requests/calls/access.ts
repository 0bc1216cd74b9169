/** The calls for logins, accounts, ACL rules, bans, topic modes and the audit log. */
import {
  ACTIONS,
  type AclRule,
  type Ban,
  RESOURCE_TYPES,
  SASL_MECHANISMS,
  SCRAM_MECHANISMS,
  type ScramMechanism,
  TOPIC_MODES,
  type TopicMode,
} from '../../model/access/access.ts';
import { DELEGATION_TYPES, type DelegationReport } from '../../model/access/delegations.ts';
import { call, destructiveCall, internalCall, type RepliesOf, type RequestsOf } from '../call.ts';
import { loginOnly, onCluster, onTopic } from '../needs.ts';
import { many, topicName } from '../shapes/common.ts';
import {
  anyString,
  flag,
  integer,
  internal,
  list,
  natural,
  oneOf,
  optional,
  struct,
  structOf,
  type TypeOf,
  text,
} from '../shapes/shape.ts';

const RULES_PER_REQUEST_MAX = 1_000;
export const AUDIT_ENTRIES_MAX = 1_000;

export interface UserOptions {
  readonly password?: string;
  /** In place of `password`: an exported hash, `!` for no password, or a hash from Mosquitto or RabbitMQ, which does not allow SCRAM. */
  readonly passwordHash?: string;
  /** The secret key of RocketMQ clients; empty to remove it. */
  readonly signingKey?: string;
  readonly admin?: boolean;
  /**
   * With a new password or signing key: how long the old secrets and their logins stay valid, in ms. Default: 0. Without one,
   * it sets the remaining time of a rotation, and 0 ends it.
   */
  readonly graceMs?: number;
}

/** A password that the client has hashed itself (KIP-554). */
export interface SaltedPassword {
  readonly iterations: number;
  readonly salt: Uint8Array;
  readonly saltedPassword: Uint8Array;
}

export interface MissingNode {
  readonly node: number;
  /** An `outdated` node runs a release that cannot search its audit log. */
  readonly reason: 'unreachable' | 'outdated';
}

export interface AuditSearch {
  /** Oldest first. */
  readonly entries: readonly (AuditEntry & { readonly node: number })[];
  /** Older entries match too. */
  readonly more: boolean;
  /** The nodes whose entries are left out. */
  readonly missing: readonly MissingNode[];
}

export interface TopicAccess {
  readonly mode: TopicMode;
  /** Users with the right to write, from at least one address. `*` is every user without a deny rule. */
  readonly producers: readonly string[];
  readonly consumers: readonly string[];
}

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
const user = structOf({
  name: anyString,
  /** Administrators have every right. */
  admin: flag,
  hasSigningKey: flag,
  /** During a rotation: when the previous secrets stop working, in Unix ms. */
  previousSecretsUntil: optional(natural()),
  mechanisms: many(structOf({ mechanism: oneOf(...SCRAM_MECHANISMS), iterations: natural() })),
});
export interface UserDescription extends TypeOf<typeof user> {}

const entry = structOf({
  /** ISO 8601. */
  time: anyString,
  user: anyString,
  address: anyString,
  operation: anyString,
  /** Tells apart what one operation can do, such as `add ban` and `lift ban`. */
  action: optional(anyString),
  /** `type:name`. Several resources are separated by commas. */
  resource: anyString,
  /** JSON text, which is truncated if it is long. */
  details: optional(anyString),
  error: optional(anyString),
  /** In a search: the node that has recorded the entry. */
  node: optional(natural()),
});
export interface AuditEntry extends TypeOf<typeof entry> {}

const missingNode = struct<MissingNode>({ node: natural(), reason: oneOf('unreachable', 'outdated') });
const delegation = struct<DelegationReport>({
  type: oneOf(...DELEGATION_TYPES),
  name: anyString,
  user: optional(anyString),
  refusal: optional(anyString),
});
const rules = list(rule, RULES_PER_REQUEST_MAX);

/** The security service answers these. */
export const accountCalls = {
  users: call({
    kind: 71,
    effect: 'read',
    needs: onCluster('describe'),
    request: {},
    reply: { users: many<UserDescription>(user) },
  }),
  /** With `create`, the account must not exist yet. Otherwise it must exist. */
  alterUser: call({
    kind: 72,
    effect: 'change',
    needs: onCluster('alter'),
    audited: (r) => ({ subject: ['user', r.name], action: r.create ? 'create user' : 'change user' }),
    request: struct<UserOptions & { readonly name: string; readonly create: boolean }>({
      name: label,
      create: flag,
      password: optional(anyString),
      passwordHash: optional(anyString),
      signingKey: optional(anyString),
      admin: optional(flag),
      graceMs: optional(natural()),
    }),
    reply: {},
  }),
  /** Creates the account if needed, and deletes it with its last credential. */
  alterScram: internalCall<{
    name: string;
    changes: readonly { readonly mechanism: ScramMechanism; readonly password: SaltedPassword | null }[];
  }>({
    effect: 'change',
    needs: onCluster('alter'),
    audited: (r) => ({
      subject: ['user', r.name],
      action: r.changes.some(({ password }) => password) ? 'set password' : 'remove password',
    }),
    produces: null,
  }),
  /** Also deletes the user's ACL rules. */
  deleteUser: destructiveCall({
    kind: 73,
    effect: 'destroy',
    needs: onCluster('alter'),
    audited: (r) => ({ subject: ['user', r.name] }),
    request: { name: label },
    reply: {},
  }),
  acls: call({ kind: 74, effect: 'read', needs: onCluster('describe'), request: {}, reply: { rules: many(rule) } }),
  alterAcls: destructiveCall({
    kind: 75,
    effect: (r) => (r.remove.length > 0 ? 'destroy' : 'change'),
    needs: onCluster('alter'),
    audited: ({ add, remove }) => ({
      subject: ['user', [...add, ...remove].map(({ user }) => user)],
      action: remove.length === 0 ? 'add rule' : add.length === 0 ? 'remove rule' : 'add rule, remove rule',
    }),
    request: { add: rules, remove: rules },
    reply: { removed: natural() },
  }),
  bans: call({ kind: 76, effect: 'read', needs: onCluster('describe'), request: {}, reply: { bans: many(ban) } }),
  /** A ban that ends in the past lifts the existing one. */
  alterBan: destructiveCall({
    kind: 77,
    effect: (r) => (r.ban.until === 0 ? 'destroy' : 'change'),
    needs: onCluster('alter'),
    audited: ({ ban: { type, name, until } }, { now }) => ({
      subject: [type, name],
      action: until === undefined || until > now ? 'add ban' : 'lift ban',
    }),
    request: { ban },
    reply: {},
  }),
  /** Sets the mode first, if one is given. */
  topicAccess: call({
    kind: 78,
    effect: (r) => (r.mode === undefined ? 'read' : 'change'),
    needs: (r) => [...(r.mode === undefined ? [] : onTopic('alterConfigs')(r)), ...onCluster('describe')()],
    request: { name: topicName, mode: optional(mode) },
    reply: struct<TopicAccess>({ mode, producers: many(anyString), consumers: many(anyString) }),
  }),
  /** The node's newest entries, oldest first. With `search`, each node's newest entries that contain the text. */
  auditLog: call({
    kind: 79,
    effect: 'read',
    needs: onCluster('alter'),
    request: {
      limit: integer(1, AUDIT_ENTRIES_MAX),
      search: optional(text(0, 1_000)),
      /** Set by a monitor, which searches only its own node. */
      isLocal: internal<true>(),
    },
    reply: { entries: many<AuditEntry>(entry), more: optional(flag), missing: optional(many(missingNode)) },
  }),
};

export type AccessRequest = RequestsOf<typeof accountCalls>;
export type AccessReply = RepliesOf<typeof accountCalls>;

export const isAccessRequest = (request: { readonly call: string }): request is AccessRequest =>
  Object.hasOwn(accountCalls, request.call);

export const accessCalls = {
  ...accountCalls,
  /** One step of a SASL exchange. It is the only call that is served before the login. */
  authenticate: call({
    kind: 70,
    effect: 'change',
    audit: false,
    needs: loginOnly,
    request: { mechanism: oneOf(...SASL_MECHANISMS), message: anyString },
    reply: {
      message: anyString,
      /** Present once the login is complete. */
      user: optional(anyString),
      /** Time until the login expires, if it does. */
      lifetimeMs: optional(natural()),
    },
  }),
  /**
   * Lists or changes the recorded users of indirect access. Without `name`, a listing has the objects whose user is missing
   * or refused, and an assignment only the former.
   */
  delegations: destructiveCall({
    kind: 81,
    effect: (r) => (r.endUser !== undefined ? 'destroy' : r.assign !== undefined ? 'change' : 'read'),
    needs: onCluster('alter'),
    audited: (r) => ({
      subject: ['user', r.endUser ?? r.assign ?? []],
      action: r.endUser === undefined ? 'assign user' : 'end messages',
    }),
    request: {
      type: optional(oneOf(...DELEGATION_TYPES)),
      name: optional(anyString),
      /** Lists the objects that have this recorded user, whether or not it is refused. */
      ofUser: optional(label),
      /** Records this user in the selected objects, except in those for which it lacks a right. */
      assign: optional(label),
      /** Removes the repeating messages of this user, and takes its name from its delayed ones, which are then never sent. */
      endUser: optional(label),
    },
    reply: { items: many(delegation), more: flag },
  }),
};
