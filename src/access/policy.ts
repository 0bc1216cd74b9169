/** One version of the accounts, rules, bans and topic modes, parsed from their metadata documents. Makes all access decisions. */
import type {
  AclRule,
  Action,
  Ban,
  Principal,
  Resource,
  ResourceType,
  ScramMechanism,
  TopicMode,
} from '../model/access.ts';
import { type Fault, type FaultCode, fault } from '../model/faults.ts';
import type { MetadataDocument } from '../model/metadata/documents.ts';
import { type AddressRange, inRange, parseAddress, parseRange } from './address-range.ts';
import { permits } from './rules.ts';

export const AUTH_NAMESPACE = 'auth';

/** What a server stores for a password (RFC 5802), in base64. */
export interface ScramCredential {
  readonly iterations: number;
  readonly salt: string;
  readonly storedKey: string;
  readonly serverKey: string;
}

export interface Account {
  readonly name: string;
  readonly admin: boolean;
  /** A random value. It is replaced together with a credential, which ends existing logins. */
  readonly stamp: string;
  readonly scram: Readonly<Partial<Record<ScramMechanism, ScramCredential>>>;
  readonly signingKey?: string | undefined;
}

export const documentKeys = {
  secret: 'secret',
  user: (name: string): string => `user/${name}`,
  topic: (name: string): string => `topic/${name}`,
  ban: ({ type, name }: Ban): string => `ban/${type}/${name}`,
  rule: ({ effect, user, address, action, type, name, prefix }: AclRule): string =>
    `rule/${JSON.stringify([effect, user, address, action, type, name, prefix])}`,
};

export interface PolicyOptions {
  readonly enabled: boolean;
  readonly superusers: readonly string[];
  now(): number;
}

/** The part of the policy that concerns one principal. */
interface Grants {
  readonly superuser: boolean;
  readonly stale: boolean;
  readonly bannedUntil: number;
  readonly rules: readonly AclRule[];
}

const DENIED: Partial<Record<ResourceType, FaultCode>> = {
  topic: 'TOPIC_DENIED',
  group: 'GROUP_DENIED',
  transaction: 'TRANSACTION_DENIED',
};
const BLOCKING_MODE: Partial<Record<Action, TopicMode>> = { read: 'write-only', write: 'read-only' };

export class Policy {
  readonly version: number;
  /** Each account with the version of its document. */
  readonly accounts = new Map<string, Account & { readonly version: number }>();
  readonly topicModes = new Map<string, TopicMode>();
  readonly bans = new Map<Ban, AddressRange | null>();
  /** Signs the tokens of the nodes' own services. Null until authentication has been enabled once. */
  readonly secret: string | null = null;
  readonly #rulesByUser = new Map<string, AclRule[]>();
  readonly #grants = new WeakMap<Principal, Grants>();
  readonly #options: PolicyOptions;

  constructor(options: PolicyOptions, version = 0, documents: readonly MetadataDocument[] = []) {
    this.#options = options;
    this.version = version;
    for (const document of documents) {
      const [kind, name = ''] = document.key.split('/');
      const value = JSON.parse(document.json);
      if (kind === 'secret') this.secret = value;
      else if (kind === 'user') this.accounts.set(value.name, { ...value, version: document.version });
      else if (kind === 'topic') this.topicModes.set(name, value);
      else if (kind === 'ban') this.bans.set(value, parseRange(value.name));
      else if (kind === 'rule') this.#addRule(value);
    }
  }

  #addRule(rule: AclRule): void {
    const rules = this.#rulesByUser.get(rule.user) ?? [];
    rules.push(rule);
    this.#rulesByUser.set(rule.user, rules);
  }

  get rules(): AclRule[] {
    return [...this.#rulesByUser.values()].flat();
  }

  /** False if every request is allowed. */
  get restricts(): boolean {
    return this.#options.enabled || this.topicModes.size > 0 || this.bans.size > 0;
  }

  revoked(principal: Principal): Fault | null {
    if (!this.restricts || principal.internal) return null;
    const { user, address, expiresAt } = principal;
    const { bannedUntil, stale } = this.#grantsOf(principal);
    if (bannedUntil > 0 && this.#options.now() < bannedUntil)
      return fault('BANNED', `user ${user} or address ${address} is banned`);
    if (stale) return fault('AUTHENTICATION_REQUIRED', `the credentials of ${user} were changed or deleted`);
    if (expiresAt !== undefined && this.#options.now() >= expiresAt)
      return fault('AUTHENTICATION_REQUIRED', `the login of ${user} has expired`);
    return null;
  }

  authorize(principal: Principal, action: Action, resource: Resource): Fault | null {
    if (!this.restricts) return null;
    const revoked = this.revoked(principal);
    if (revoked !== null) return revoked;
    const { type, name } = resource;
    const { superuser, rules } = this.#grantsOf(principal);
    if (!superuser && !permits(rules, principal.user, action, resource)) {
      const target = type === 'cluster' ? 'the cluster' : `${type} ${name.slice(0, 255)}`;
      return fault(DENIED[type] ?? 'ACCESS_DENIED', `user ${principal.user} has no ${action} right on ${target}`);
    }
    const mode = type === 'topic' ? this.topicModes.get(name) : undefined;
    return mode !== undefined && mode === BLOCKING_MODE[action]
      ? fault('TOPIC_DENIED', `topic ${name} is ${mode}`)
      : null;
  }

  /** Whether a rule grants the action on at least one resource of the type (KIP-679). */
  allowsAny(principal: Principal, action: Action, type: ResourceType): boolean {
    const { superuser, rules } = this.#grantsOf(principal);
    return superuser || rules.some((rule) => rule.type === type && permits(rules, principal.user, action, rule));
  }

  /** Lists the known users who have the right from some address. */
  usersAllowed(action: Action, resource: Resource): string[] {
    const { superusers } = this.#options;
    const users = new Set([...this.accounts.keys(), ...this.#rulesByUser.keys(), ...superusers]);
    return [...users].sort().filter((user) => {
      const rules = this.#rulesOf(user).filter(({ effect, address }) => effect === 'allow' || address === '*');
      return superusers.includes(user) || this.accounts.get(user)?.admin || permits(rules, user, action, resource);
    });
  }

  #rulesOf(user: string): AclRule[] {
    return [user, '*'].flatMap((name) => this.#rulesByUser.get(name) ?? []);
  }

  #grantsOf(principal: Principal): Grants {
    const known = this.#grants.get(principal);
    if (known !== undefined) return known;
    const { user, stamp, internal = false } = principal;
    const address = parseAddress(principal.address);
    // An identity provider that issues the name of an administrator's account does not confer its status.
    const account = stamp === undefined ? undefined : this.accounts.get(user);
    let bannedUntil = 0;
    for (const [{ type, name, until = Number.POSITIVE_INFINITY }, range] of this.bans)
      if (type === 'user' ? name === user : inRange(range, address)) bannedUntil = Math.max(bannedUntil, until);
    const grants = {
      superuser:
        !this.#options.enabled || internal || account?.admin === true || this.#options.superusers.includes(user),
      stale: account?.stamp !== stamp,
      bannedUntil,
      rules: this.#rulesOf(user).filter((rule) => rule.address === '*' || inRange(parseRange(rule.address), address)),
    };
    this.#grants.set(principal, grants);
    return grants;
  }
}
