/** One version of the accounts, rules, bans and topic modes, parsed from their metadata documents. Makes all access decisions. */

import { parseAddress, UNKNOWN_ADDRESS } from '../../base/address-range.ts';
import {
  type AclRule,
  type Action,
  type Allowance,
  type Ban,
  type Principal,
  patternOf,
  type Resource,
  type ResourceType,
  ruleKey,
  type StoredSecret,
  type TopicMode,
  type WildcardClients,
} from '../../model/access/access.ts';
import type { ScramCredentials } from '../../model/access/password-hash.ts';
import { SSO_GROUP, SSO_USER } from '../../model/access/principal.ts';
import { ownerRules } from '../../model/components/actor-owners.ts';
import { type Fault, type FaultCode, fault } from '../../model/faults.ts';
import type { MetadataDocument } from '../../model/metadata/documents.ts';
import { isStateTopic } from '../../model/mirror/link.ts';
import { ApplicableRules } from './applicable-rules.ts';
import { BanIndex, endOf } from './bans.ts';
import { decide, denyingRule } from './rules.ts';
import { VersionedMap } from './versioned-map.ts';

export { AUTH_NAMESPACE } from '../../model/access/access.ts';

export interface Secrets {
  /** A random value. It is replaced together with a credential, which ends existing logins. */
  readonly stamp: string;
  readonly scram: ScramCredentials;
  /** From another broker. It stands in for `scram` until the password is set again. */
  readonly passwordHash?: string | undefined;
  readonly signingKey?: StoredSecret | undefined;
  /** The password was too long to guess when it was set, so the failures of other clients do not delay a login with it. */
  readonly hasLongPassword?: true | undefined;
}

export interface Account extends Secrets {
  readonly name: string;
  readonly admin: boolean;
  /**
   * During a rotation, these secrets and their logins stay valid too. A node removes them at the time `until`, in Unix ms.
   * Both passwords have the same salt, because SCRAM sends it before the client shows which one it has.
   */
  readonly previous?: (Secrets & { readonly until: number }) | undefined;
  /** The hashes of passwords that were replaced, newest first. A configuration file cannot set these again. */
  readonly revoked?: readonly string[] | undefined;
}

/** The present secrets first. */
export const secretsOf = (account: Account | undefined): Secrets[] =>
  [account, account?.previous].filter((secrets) => secrets !== undefined);

export const documentKeys = {
  secret: 'secret',
  user: (name: string): string => `user/${name}`,
  topic: (name: string): string => `topic/${name}`,
  /** Holds the group, as `sso-group:NAME`. */
  team: (app: string): string => `team/${app}`,
  ban: ({ type, name }: Ban): string => `ban/${type}/${name}`,
  rule: ruleKey,
};

export interface PolicyOptions {
  readonly enabled: boolean;
  readonly superusers: readonly string[];
  /** The fraction of each shared budget that a user other than an administrator may fill. */
  readonly userShare: number;
  /** Reserves the names of the provider's users and groups. */
  readonly singleSignOn?: boolean;
  readonly wildcardClients?: WildcardClients;
  now(): number;
}

/** The part of the policy that concerns one principal. */
interface Grants {
  readonly superuser: boolean;
  readonly stale: boolean;
  readonly bannedUntil: number;
  /** The subject of the ban that lasts longest. */
  readonly banned: Ban['type'] | undefined;
  readonly rules: ApplicableRules;
}

const DENIED: Partial<Record<ResourceType, FaultCode>> = {
  topic: 'TOPIC_DENIED',
  group: 'GROUP_DENIED',
  transaction: 'TRANSACTION_DENIED',
};
const BLOCKING_MODE: Partial<Record<Action, TopicMode>> = { read: 'write-only', write: 'read-only' };

/** Null deletes an entry. */
type Changes<Value> = Map<string, Value | null>;
export type StoredAccount = Account & { readonly version: number };
type Team = { readonly app: string; readonly group: string };
type Owner = { readonly app: string; readonly rules: ReadonlyMap<string, AclRule> };

const ownerOf = (plugin: string, app: string): Owner => ({
  app,
  rules: new Map(ownerRules(app, plugin).map((rule) => [ruleKey(rule), rule])),
});

export class Policy {
  readonly version: number;
  /** Signs the tokens of the nodes' own services. Null until authentication has been enabled once. */
  readonly secret: StoredSecret | null;
  /** Each account with the version of its document. */
  readonly accounts: VersionedMap<StoredAccount>;
  /** The accounts that have previous secrets, with the time at which those end. */
  readonly rotations: VersionedMap<{ readonly name: string; readonly until: number }>;
  readonly topicModes: VersionedMap<TopicMode>;
  readonly #teams: VersionedMap<Team>;
  /** By the plugin whose keyed actors belong to an app. */
  readonly #owners: VersionedMap<Owner>;
  /** By document key, like each user's rules. */
  readonly #bans: VersionedMap<Ban>;
  #banIndex: BanIndex | undefined;
  readonly #rulesByUser: VersionedMap<ReadonlyMap<string, AclRule>>;
  readonly #grants = new WeakMap<Principal, Grants>();
  readonly #options: PolicyOptions;

  /** @param base an earlier version, to which the documents and deletions are applied. It does not change. */
  constructor(
    options: PolicyOptions,
    version = 0,
    documents: readonly MetadataDocument[] = [],
    base?: { readonly policy: Policy; readonly deleted: readonly string[] },
  ) {
    const before = base?.policy;
    const accounts: Changes<StoredAccount> = new Map();
    const topicModes: Changes<TopicMode> = new Map();
    const teams: Changes<Team> = new Map();
    const owners: Changes<Owner> = new Map();
    const bans: Changes<Ban> = new Map();
    const rulesByUser: Changes<Map<string, AclRule>> = new Map();
    const rulesBefore = before === undefined ? new VersionedMap<ReadonlyMap<string, AclRule>>() : before.#rulesByUser;
    this.secret = before?.secret ?? null;
    const deletions = (base?.deleted ?? []).map((key) => ({ key, json: 'null', version }));
    for (const { key, json, version } of [...documents, ...deletions]) {
      const [kind = ''] = key.split('/', 1);
      const name = key.slice(kind.length + 1);
      const value = JSON.parse(json);
      if (kind === 'secret') this.secret = value;
      else if (kind === 'user') accounts.set(value?.name ?? name, value && { ...value, version });
      else if (kind === 'topic') topicModes.set(name, value);
      else if (kind === 'team') teams.set(name, value && { app: name, group: value });
      else if (kind === 'actors') owners.set(name, value && ownerOf(name, value));
      else if (kind === 'ban') bans.set(key, value);
      else if (kind === 'rule') {
        const user: string = value?.user ?? JSON.parse(name)[1];
        const rules = rulesByUser.get(user) ?? new Map(rulesBefore.get(user));
        if (value === null) rules.delete(key);
        else rules.set(key, value);
        rulesByUser.set(user, rules);
      }
    }
    for (const [user, rules] of rulesByUser) if (rules?.size === 0) rulesByUser.set(user, null);
    this.#options = options;
    this.version = version;
    this.accounts = (before?.accounts ?? new VersionedMap()).with(accounts);
    const rotated = [...accounts].filter(([name, account]) => account?.previous || before?.rotations.has(name));
    this.rotations = (before?.rotations ?? new VersionedMap()).with(
      new Map(
        rotated.map(([name, account]) => [name, account?.previous ? { name, until: account.previous.until } : null]),
      ),
    );
    this.topicModes = (before?.topicModes ?? new VersionedMap()).with(topicModes);
    this.#teams = (before === undefined ? new VersionedMap<Team>() : before.#teams).with(teams);
    this.#owners = (before === undefined ? new VersionedMap<Owner>() : before.#owners).with(owners);
    this.#bans = (before === undefined ? new VersionedMap<Ban>() : before.#bans).with(bans);
    if (before !== undefined && bans.size === 0) this.#banIndex = before.#banIndex;
    this.#rulesByUser = rulesBefore.with(rulesByUser);
  }

  get rules(): AclRule[] {
    return [...this.#rulesByUser.values()].flatMap((rules) => [...rules.values()]);
  }

  /** The rules that name this user, by document key. */
  rulesNaming(user: string): ReadonlyMap<string, AclRule> {
    return this.#rulesByUser.get(user) ?? new Map();
  }

  /** Includes those that have ended. */
  get bans(): Ban[] {
    return [...this.#bans.values()];
  }

  /** False if every request is allowed. */
  get restricts(): boolean {
    return this.#options.enabled || this.topicModes.size > 0 || this.#bans.size > 0;
  }

  revoked(principal: Principal): Fault | null {
    if (!this.restricts || principal.internal) return null;
    const { user, expiresAt } = principal;
    const { bannedUntil, banned, stale } = this.#grantsOf(principal);
    if (bannedUntil > 0 && this.#options.now() < bannedUntil)
      return fault('BANNED', `${banned} ${banned === 'user' ? user : principal.address} is banned`);
    if (stale)
      return fault(
        'AUTHENTICATION_REQUIRED',
        this.accounts.has(user) ? `the credentials of ${user} were changed` : `user ${user} was deleted`,
      );
    if (expiresAt !== undefined && this.#options.now() >= expiresAt)
      return fault('AUTHENTICATION_REQUIRED', `the login of ${user} has expired`);
    return null;
  }

  authorize(principal: Principal, action: Action, resource: Resource, implied = false): Fault | null {
    if (!this.restricts) return null;
    const revoked = this.revoked(principal);
    if (revoked !== null) return revoked;
    const { type, name } = resource;
    const { superuser, rules } = this.#grantsOf(principal);
    // A mirror's copy of the state holds messages of all the source's topics, so no rule opens it.
    if (
      !superuser &&
      (!decide(rules, principal, action, resource, implied) || (type === 'topic' && isStateTopic(name)))
    ) {
      const target = type === 'cluster' ? 'the cluster' : `${type} ${name.slice(0, 255)}`;
      // A filter can be refused for a part of it, which its name does not reveal.
      const rule = type === 'mqtt' ? denyingRule(rules.stored(resource), principal, action, resource) : undefined;
      const cause = rule === undefined ? '' : `, because of the deny rule on ${patternOf(rule)}`;
      return fault(
        DENIED[type] ?? 'ACCESS_DENIED',
        `user ${principal.user} has no ${action} right on ${target}${cause}`,
      );
    }
    const mode = type === 'topic' ? this.topicModes.get(name) : undefined;
    return mode !== undefined && mode === BLOCKING_MODE[action]
      ? fault('TOPIC_DENIED', `topic ${name} is ${mode}`)
      : null;
  }

  allowance(principal: Principal): Allowance | undefined {
    const { enabled, userShare } = this.#options;
    if (!enabled || principal.internal) return undefined;
    return { user: principal.user, share: this.#grantsOf(principal).superuser ? 1 : userShare };
  }

  /** Whether a rule grants the action on at least one resource of the type (KIP-679) whose name has the prefix. */
  allowsAny(principal: Principal, action: Action, type: ResourceType, prefix = ''): boolean {
    const { superuser, rules } = this.#grantsOf(principal);
    const grants = ({ name }: { name: string }): boolean => decide(rules, principal, action, { type, name });
    return superuser || (prefix !== '' && grants({ name: prefix })) || rules.startingWith(type, prefix).some(grants);
  }

  /** Whether a stored rule allows the user something of this type, from some address. */
  hasAllowRule(user: string, type: ResourceType): boolean {
    return this.#rulesAnywhere(user)
      .startingWith(type, '')
      .some(({ effect }) => effect === 'allow');
  }

  /** Lists the known users who have the right from some address. */
  usersAllowed(action: Action, resource: Resource): string[] {
    const { superusers } = this.#options;
    const users = new Set([...this.accounts.keys(), ...this.#rulesByUser.keys(), ...superusers]);
    return [...users].sort().filter((user) => this.#hasRight(user, action, resource));
  }

  /** Whether the user has the right from some address, once any ban or topic mode has ended. */
  allowsUser(user: string, action: Action, resource: Resource): boolean {
    return !this.#options.enabled || this.#hasRight(user, action, resource);
  }

  #hasRight(user: string, action: Action, resource: Resource): boolean {
    if (this.#options.superusers.includes(user) || this.accounts.get(user)?.admin) return true;
    return decide(this.#rulesAnywhere(user), { user }, action, resource);
  }

  #rulesAnywhere(user: string): ApplicableRules {
    return new ApplicableRules(this.#rulesOf([user]), { user }, 'most favourable');
  }

  effectsOn(name: string): AclRule['effect'][] {
    if (this.#options.superusers.includes(name) || this.teamsOf({ groups: [name] }).length > 0) return ['allow'];
    return [...(this.#rulesByUser.get(name)?.values() ?? [])].map(({ effect }) => effect);
  }

  teamsOf({ groups }: Pick<Principal, 'groups'>): string[] {
    if (groups === undefined) return [];
    return [...this.#teams.values()].flatMap(({ app, group }) => (groups.includes(group) ? app : []));
  }

  /** The names whose rights the principal has. A token, certificate or account cannot pose as the provider's user or group. */
  #namesOf({ user, groups }: Principal): string[] {
    if (groups !== undefined) return [user, ...groups];
    return this.#options.singleSignOn && (user.startsWith(SSO_USER) || user.startsWith(SSO_GROUP)) ? [] : [user];
  }

  #rulesOf(names: readonly string[]): ReadonlyMap<string, AclRule>[] {
    const onActors = [...this.#owners.values()].flatMap(({ app, rules }) => (names.includes(app) ? [rules] : []));
    return [...[...names, '*'].flatMap((name) => this.#rulesByUser.get(name) ?? []), ...onActors];
  }

  #grantsOf(principal: Principal): Grants {
    const known = this.#grants.get(principal);
    if (known !== undefined) return known;
    const { user, stamp, internal } = principal;
    const { enabled, superusers, wildcardClients } = this.#options;
    const address = principal.address === UNKNOWN_ADDRESS ? 'unknown' : parseAddress(principal.address);
    // An identity provider that issues the name of an administrator's account does not confer its status.
    const account = stamp === undefined && !principal.account ? undefined : this.accounts.get(user);
    const names = this.#namesOf(principal);
    this.#banIndex ??= new BanIndex(this.bans);
    const ban = this.#banIndex.longest(principal, address);
    const grants = {
      superuser: Boolean(!enabled || internal || account?.admin || names.some((name) => superusers.includes(name))),
      stale: principal.account
        ? enabled && account === undefined
        : stamp !== undefined && !secretsOf(account).some((secrets) => secrets.stamp === stamp),
      bannedUntil: ban === undefined ? 0 : endOf(ban),
      banned: ban?.type,
      // A team has the rules of its app, but not its bans, so that it can still look into a banned app.
      rules: new ApplicableRules(
        this.#rulesOf([...names, ...this.teamsOf(principal)]),
        principal,
        address,
        wildcardClients,
      ),
    };
    this.#grants.set(principal, grants);
    return grants;
  }
}
