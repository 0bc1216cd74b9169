/** The identity of a client, or of the user that an object records. */

export const ACTIONS = [
  'read',
  'write',
  'create',
  'delete',
  'alter',
  'describe',
  'clusterAction',
  'describeConfigs',
  'alterConfigs',
  'idempotentWrite',
] as const;
export type Action = (typeof ACTIONS)[number];

export const RESOURCE_TYPES = [
  'topic',
  'group',
  'transaction',
  'queue',
  'mqtt',
  'mqttClient',
  'exchange',
  'cluster',
] as const;
export type ResourceType = (typeof RESOURCE_TYPES)[number];

/** A rule without the user and the address to which it applies. */
export interface LoginRule {
  readonly effect: 'allow' | 'deny';
  readonly action: Action | 'all';
  readonly type: ResourceType;
  /**
   * A resource name, or `*` for all. For `mqtt` it is a topic filter. There and for `mqttClient`, `%u` stands for the user and
   * `%c` for the client id.
   */
  readonly name: string;
  /** The rule covers every name that starts with `name`. */
  readonly prefix: boolean;
}

/** What precedes the names of an OpenID Connect provider's users and groups, so that none is taken for an account. */
export const SSO_USER = 'sso:';
export const SSO_GROUP = 'sso-group:';

/** An authenticated identity. Plain data without secrets. */
export interface Principal {
  readonly user: string;
  /** The client's IP address. */
  readonly address: string;
  /** The account's stamp at login. Absent if a certificate, token or plugin vouched for the user. */
  readonly stamp?: string;
  /** The MQTT client id, for which `%c` stands in rules. */
  readonly client?: string;
  /** Granted by an outside authenticator. The first that covers a request decides, unless a stored rule denies it. */
  readonly rules?: readonly LoginRule[];
  /** Only after single sign-on: the groups whose rules and bans also apply, each as `sso-group:NAME`. */
  readonly groups?: readonly string[];
  /** Only after single sign-on: the digests of its remaining groups, so that a later ban of one applies too. */
  readonly otherGroups?: string;
  /** When the login expires, in Unix ms. */
  readonly expiresAt?: number;
  /** One of the node's own services, which has every right. */
  readonly internal?: true;
  /** Only in a recorded user, in place of `stamp`: the account must exist, but its password may change. */
  readonly account?: true;
  /** Only in a recorded user: others who have declared the same object. The rights of any one of them suffice. */
  readonly coDeclarers?: readonly Principal[];
}

/** For a write that was accepted and then had to wait. Its client may have renewed the login meanwhile. */
export const withoutExpiry = ({ expiresAt: _, ...principal }: Principal): Principal => principal;
