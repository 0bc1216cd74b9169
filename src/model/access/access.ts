/** Identities, rights and the security hooks that every protocol calls. */
import type { Fault, Result } from '../faults.ts';
import type { TopicId } from '../ids.ts';
import type { Topic } from '../topics/topic.ts';
import type { Action, LoginRule, Principal, ResourceType } from './principal.ts';

/** Largest frame that a client may send before it has logged in. */
export const LOGIN_FRAME_BYTES_MAX = 32 * 1024;

export const SCRAM_MECHANISMS = ['SCRAM-SHA-256', 'SCRAM-SHA-512'] as const;
export type ScramMechanism = (typeof SCRAM_MECHANISMS)[number];
export const SASL_MECHANISMS = ['PLAIN', ...SCRAM_MECHANISMS, 'OAUTHBEARER'] as const;
export type SaslMechanism = (typeof SASL_MECHANISMS)[number];

export interface Resource {
  readonly type: ResourceType;
  readonly name: string;
  /** For an MQTT filter: the right to any of the names that it matches suffices. */
  readonly partly?: boolean;
}

export const CLUSTER: Resource = { type: 'cluster', name: 'cluster' };

/** Allows or denies one action. A matching `deny` rule overrides every `allow` rule. */
export interface AclRule extends LoginRule {
  /** A user name, or `*` for every authenticated user. */
  readonly user: string;
  /** An IP address, a CIDR range, or `*`. */
  readonly address: string;
}

/** A rule's name as it is shown to people. */
export function patternOf({ name, prefix }: Pick<AclRule, 'name' | 'prefix'>): string {
  if (prefix) return `${name}*`;
  return name !== '*' && name.endsWith('*') ? `${name} (literal)` : name;
}

/** Shuts out an address range or a user. */
export interface Ban {
  readonly type: 'address' | 'user';
  /** An IP address, a CIDR range or a user name. */
  readonly name: string;
  /** End of the ban in Unix ms. If absent, the ban is permanent. */
  readonly until?: number;
}

export const TOPIC_MODES = ['read-write', 'read-only', 'write-only'] as const;
/** Whether clients may read a topic, write to it, or both. */
export type TopicMode = (typeof TOPIC_MODES)[number];

export { ACTIONS, RESOURCE_TYPES } from './principal.ts';
export type { Action, LoginRule, Principal, ResourceType };

export interface Right extends Resource {
  readonly action: Action;
  /** Another right stands in for an allow rule. Deny rules and topic modes still apply. */
  readonly implied?: boolean;
}

/** Work that the broker does later, with the rights that its recorded user must have then. Part of the storage format. */
export interface Delegation {
  readonly runAs: Principal;
  readonly rights: readonly Right[];
}

/** The user who is charged for a new object, and the fraction of each shared budget that this user may fill. */
export interface Allowance {
  readonly user: string;
  readonly share: number;
}

export const ANONYMOUS = 'ANONYMOUS';

/** Where a login comes from. */
export interface Origin {
  readonly address: string;
  readonly encrypted: boolean;
  /** Common name of a verified client certificate. */
  readonly certificate?: string | undefined;
  /** For MQTT: the client id, and the user name in the CONNECT packet, which may come without a password. */
  readonly clientId?: string | undefined;
  readonly username?: string | undefined;
  /** For MQTT: the listener's proxy terminates TLS, though this client may have bypassed it. */
  readonly expectsTls?: true;
  /** The login asks for a bearer token, as the portal's does. */
  readonly isPortal?: true;
}

/** @param socket has `remote` in the form `address:port`. */
export function originOf(
  socket: { readonly remote: string } & Partial<Pick<Origin, 'encrypted' | 'certificate'>>,
): Origin {
  const address = socket.remote.replace(/^\[|\]?:\d+$/g, '');
  return { address, encrypted: socket.encrypted === true, certificate: socket.certificate };
}

/** Whether a secret sent over this connection is hidden from the network. */
export const isConfidential = ({ address, encrypted }: Origin): boolean =>
  encrypted || /^((::ffff:)?127(\.\d+){3}|::1|localhost)$/.test(address);

export type Credentials =
  | { readonly type: 'password'; readonly user: string; readonly password: string }
  | { readonly type: 'token'; readonly token: string }
  /** RocketMQ: the HMAC-SHA1 of `content` under the account's signing key, in base64 or hex. */
  | { readonly type: 'signature'; readonly user: string; readonly content: Uint8Array; readonly signature: string }
  /** Only a client certificate can identify this client. */
  | { readonly type: 'none' };

export interface AuditEvent {
  readonly operation: string;
  /** Tells apart what one operation can do, such as `add ban` and `lift ban`. */
  readonly action?: string | undefined;
  readonly resource: { readonly type: string; readonly name: string };
  /** JSON data. Members named like passwords, tokens or secrets are hidden. */
  readonly details?: unknown;
  /** The fault code, if the operation was denied or failed. */
  readonly error?: string | undefined;
  /** For a password login or its logout: the hourly budget of entries that it counts against. */
  readonly budget?: 'portal' | 'administrators' | 'clients' | undefined;
}

export interface Authorizer {
  /** Whether clients must log in. */
  readonly enabled: boolean;
  /** Changes whenever accounts, rules, bans or topic modes do. */
  readonly version: number;
  /**
   * Returns null if the action is allowed now. Includes the check of {@link revoked}.
   * @param implied another right stands in for an allow rule. Deny rules and topic modes still apply.
   */
  authorize(principal: Principal, action: Action, resource: Resource, implied?: boolean): Fault | null;
  /** Undefined without authentication, and for the node's own services. */
  allowance(principal: Principal): Allowance | undefined;
  /** Returns the reason if the login has expired, its credentials have changed, or it is banned. */
  revoked(principal: Principal): Fault | null;
  audit(principal: Principal, event: AuditEvent): void;
}

/** The hooks for actors. */
export interface Security extends Authorizer {
  /** Returns undefined if the topic does not exist. */
  topic(topic: string | TopicId): Topic | undefined;
  /** Calls `done` exactly once, possibly synchronously. Use it with `context.when`. */
  authenticate(credentials: Credentials, origin: Origin, done: (result: Result<Principal>) => void): void;
}

/** What an outside authenticator says about a client that it accepts. */
export interface Identity {
  readonly user: string;
  /** When the login expires, in Unix ms. */
  readonly expiresAt?: number;
  /**
   * Rights for this login, such as `{ action: 'write', type: 'mqtt', name: 'fleet/%c/#' }`. By default a rule allows, on the topic
   * with exactly this name. The first rule that covers a request decides, unless a stored rule denies it.
   * An `mqtt` rule also lets the client use its client id, unless another rule allows client ids to the user.
   */
  readonly rules?: readonly (Pick<LoginRule, 'action' | 'name'> & Partial<LoginRule>)[];
}

/** How long a login waits for an authenticator. */
export const AUTHENTICATOR_MS_MAX = 5_000;

/** Checks credentials against an external system. Null leaves them to the next authenticator; an exception denies. */
export type Authenticator = (credentials: Credentials, origin: Origin) => Promise<Identity | null>;

/** The hooks for async code on the main thread. */
export interface ServiceSecurity extends Authorizer {
  authenticate(credentials: Credentials, origin: Origin): Promise<Result<Principal>>;
  /** Resolves once the checks use the newest accounts, rules and bans that this node has. */
  refresh(): Promise<void>;
  /** Compares a password with a stored hash, on the threads that hash passwords. It is not a login. */
  isPasswordOf(hash: string, password: string): Promise<boolean>;
  /** The effects of the rules for exactly this name. Being in `auth.superusers` counts as `allow`. */
  effectsOn(name: string): LoginRule['effect'][];
  /** The apps whose team the principal is a member of. */
  teamsOf(principal: Principal): string[];
  /** Returns a function that removes the authenticator. */
  addAuthenticator(authenticator: Authenticator): () => void;
}

/** The longest time for which replaced secrets can stay valid. */
export const GRACE_MS_MAX = 90 * 86_400_000;

/** A secret as it is, or encrypted: the nonce, ciphertext and tag in base64. */
export type StoredSecret = string | { readonly keyId: string; readonly encrypted: string };

/** The values of the setting `mqtt.wildcardClients`. */
export type WildcardClients = 'all-rules' | 'own-rules' | 'plain-ids';

/** The documents of the accounts and rules. */
export const AUTH_NAMESPACE = 'auth';

export const ruleKey = ({ effect, user, address, action, type, name, prefix }: AclRule): string =>
  `rule/${JSON.stringify([effect, user, address, action, type, name, prefix])}`;
