/** Internal request API for logins, accounts, ACL rules, bans, topic modes and the audit log. */

import type { AclRule, Action, Ban, Resource, SaslMechanism, ScramMechanism, TopicMode } from '../model/access.ts';
import { ANONYMOUS } from '../model/access.ts';
import type { Fault } from '../model/faults.ts';
import type { ValidateOnly } from './validate-only.ts';

/** What a protocol session knows about its connection's login. */
export interface SessionAccess {
  /** Whether clients must log in. */
  readonly enabled: boolean;
  /** Undefined while the client has yet to log in. */
  readonly user: string | undefined;
  /** Null if the client has a valid login or needs none. */
  readonly rejection: Fault | null;
  /** The mechanisms offered on this connection. */
  readonly mechanisms: readonly SaslMechanism[];
  /** Returns null if the client has the right. */
  authorize(action: Action, resource: Resource): Fault | null;
}

export const OPEN_ACCESS: SessionAccess = {
  enabled: false,
  user: ANONYMOUS,
  rejection: null,
  mechanisms: [],
  authorize: () => null,
};

/** One step of a SASL exchange. */
export interface AuthenticateRequest {
  readonly call: 'authenticate';
  readonly mechanism: SaslMechanism;
  readonly message: string;
}
export interface AuthenticateReply {
  readonly call: 'authenticate';
  readonly message: string;
  /** Present once the login is complete. */
  readonly user?: string;
  /** Time until the login expires, if it does. */
  readonly lifetimeMs?: number;
}

export interface UserDescription {
  readonly name: string;
  /** Administrators have every right. */
  readonly admin: boolean;
  readonly mechanisms: readonly { readonly mechanism: ScramMechanism; readonly iterations: number }[];
  readonly hasSigningKey: boolean;
  /** During a rotation: when the previous secrets stop working, in Unix ms. */
  readonly previousSecretsUntil?: number;
}

/** A password that the client has hashed itself (KIP-554). */
export interface SaltedPassword {
  readonly iterations: number;
  readonly salt: Uint8Array;
  readonly saltedPassword: Uint8Array;
}

export interface AlterUserRequest {
  readonly call: 'alterUser';
  readonly name: string;
  /** If true the account must not exist yet; if false it must exist. */
  readonly create: boolean;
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

/** Creates the account if needed, and deletes it with its last credential. */
export interface AlterScramRequest {
  readonly call: 'alterScram';
  readonly name: string;
  readonly changes: readonly { readonly mechanism: ScramMechanism; readonly password: SaltedPassword | null }[];
}

export interface AuditEntry {
  /** ISO 8601. */
  readonly time: string;
  readonly user: string;
  readonly address: string;
  readonly operation: string;
  /** `type:name`. */
  readonly resource: string;
  /** JSON text, which is truncated if it is long. */
  readonly details?: string;
  readonly error?: string;
}

export interface TopicAccess {
  readonly mode: TopicMode;
  /** Users with the right to write, from at least one address. `*` is every user without a deny rule. */
  readonly producers: readonly string[];
  readonly consumers: readonly string[];
}

export type AccessRequest =
  | { readonly call: 'users' }
  | AlterUserRequest
  | AlterScramRequest
  /** Also deletes the user's ACL rules. */
  | ({ readonly call: 'deleteUser'; readonly name: string } & ValidateOnly)
  | { readonly call: 'acls' }
  | ({
      readonly call: 'alterAcls';
      readonly add: readonly AclRule[];
      readonly remove: readonly AclRule[];
    } & ValidateOnly)
  | { readonly call: 'bans' }
  /** A ban that ends in the past lifts the existing one. */
  | ({ readonly call: 'alterBan'; readonly ban: Ban } & ValidateOnly)
  /** Sets the mode first, if one is given. */
  | { readonly call: 'topicAccess'; readonly name: string; readonly mode?: TopicMode }
  /** The node's newest entries, oldest first. */
  | { readonly call: 'auditLog'; readonly limit: number };

export type AccessReply =
  | { readonly call: 'users'; readonly users: readonly UserDescription[] }
  | { readonly call: 'alterUser' }
  | { readonly call: 'alterScram' }
  | { readonly call: 'deleteUser' }
  | { readonly call: 'acls'; readonly rules: readonly AclRule[] }
  | { readonly call: 'alterAcls'; readonly removed: number }
  | { readonly call: 'bans'; readonly bans: readonly Ban[] }
  | { readonly call: 'alterBan' }
  | ({ readonly call: 'topicAccess' } & TopicAccess)
  | { readonly call: 'auditLog'; readonly entries: readonly AuditEntry[] };

const ACCESS_CALLS: Readonly<Record<AccessRequest['call'], true>> = {
  users: true,
  alterUser: true,
  alterScram: true,
  deleteUser: true,
  acls: true,
  alterAcls: true,
  bans: true,
  alterBan: true,
  topicAccess: true,
  auditLog: true,
};

export const isAccessRequest = (request: { readonly call: string }): request is AccessRequest =>
  Object.hasOwn(ACCESS_CALLS, request.call);
