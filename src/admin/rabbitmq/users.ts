/**
 * RabbitMQ's view of users. Accounts and rules decide what a user may do. Documents keep the tags and patterns as they
 * were written, and count only while their rules exist.
 */
import { chunks } from '../../base/collections.ts';
import type { AclRule } from '../../model/access/access.ts';
import type { VhostListing } from '../../model/amqp/management.ts';
import type { UserDescription } from '../../requests/calls/access.ts';
import { missing } from './errors.ts';
import type { Management } from './management.ts';
import {
  clusterRule,
  denialOf,
  isInVhost,
  type Permission,
  policyRule,
  ruleKey,
  rulesOf,
  TAG_ACTIONS,
} from './rules.ts';

export interface User {
  readonly name: string;
  readonly tags: readonly string[];
}

/** Without a secret, an existing account keeps its own, and a new user has no account. */
export interface UserChange extends Partial<User> {
  readonly name: string;
  readonly secret?: { readonly password: string } | { readonly passwordHash: string } | undefined;
}

/** Part of the storage format. */
interface UserDocument {
  readonly tags: readonly string[];
  /** The user logs in with a certificate or a token. */
  readonly passwordless: boolean;
}

const RULES_PER_REQUEST = 500;

const userKey = (name: string): string => `user/${name}`;
const permissionKey = (user: string, vhost: string): string => `permission/${encodeURIComponent(vhost)}/${user}`;

export class Users {
  readonly #management: Management;
  readonly #accounts: Map<string, Pick<UserDescription, 'admin'> & Partial<UserDescription>>;
  readonly #rules: Map<string, AclRule>;
  readonly #documents: Map<string, unknown>;
  readonly #vhosts: readonly string[];

  private constructor(
    management: Management,
    accounts: readonly UserDescription[],
    rules: readonly AclRule[],
    { documents, topics }: VhostListing,
  ) {
    this.#management = management;
    this.#accounts = new Map(accounts.map((account) => [account.name, account]));
    this.#rules = new Map(rules.map((rule) => [ruleKey(rule), rule]));
    this.#documents = new Map(Object.entries(documents));
    this.#vhosts = Object.keys(topics).sort();
  }

  static async load(management: Management): Promise<Users> {
    const { access, options } = management;
    const parts = await Promise.all([access.users(options), access.rules(options), management.listing()]);
    return new Users(management, ...parts);
  }

  get all(): User[] {
    const documented = [...this.#documents.keys()].filter((key) => key.startsWith(userKey('')));
    const names = new Set([...this.#accounts.keys(), ...documented.map((key) => key.slice(userKey('').length))]);
    return [...names].sort().flatMap((name) => this.find(name) ?? []);
  }

  get permissions(): Permission[] {
    return this.all.flatMap(({ name }) => this.#vhosts.flatMap((vhost) => this.permission(name, vhost) ?? []));
  }

  find(name: string): User | undefined {
    const account = this.#accounts.get(name);
    const document = this.#documents.get(userKey(name)) as UserDocument | undefined;
    if (account === undefined && !document?.passwordless) return undefined;
    const granted = [...TAG_ACTIONS].flatMap(([tag, action]) =>
      this.#has(clusterRule(name, action)) || (tag === 'administrator' && account?.admin) ? tag : [],
    );
    const written = document?.tags.filter((tag) => !TAG_ACTIONS.has(tag) || granted.includes(tag)) ?? [];
    return { name, tags: [...new Set([...written, ...granted])] };
  }

  /** @throws ManagementError */
  require(name: string): User {
    const user = this.find(name);
    if (user === undefined) throw missing(`user '${name}'`);
    return user;
  }

  /** Whether the account has credentials or powers that no import can have given it. */
  isNative(name: string): boolean {
    const account = this.#accounts.get(name);
    return account !== undefined && (account.admin || !!account.hasSigningKey || !!account.mechanisms?.length);
  }

  hasAccount(name: string): boolean {
    return this.#accounts.has(name);
  }

  /** The denials for topic permissions that are still in force, even if other rules of the permission have changed. */
  withheld(user: string, vhost: string): NonNullable<Permission['withheld']> {
    const stored = this.#documents.get(permissionKey(user, vhost)) as Permission | undefined;
    return stored?.withheld?.filter((right) => this.#has(denialOf(user, vhost, right))) ?? [];
  }

  permission(user: string, vhost: string): Permission | undefined {
    const stored = this.#documents.get(permissionKey(user, vhost)) as Permission | undefined;
    return stored && this.find(user) && rulesOf(stored).every((rule) => this.#has(rule)) ? stored : undefined;
  }

  /** Returns whether the user existed. */
  async put({ name, secret, tags: given }: UserChange): Promise<boolean> {
    const { access, options } = this.#management;
    const before = this.find(name);
    const account = this.#accounts.get(name);
    const tags = given ?? before?.tags ?? [];
    const admin = account?.admin === true && tags.includes('administrator');
    if (account === undefined && secret !== undefined) await access.addUser(name, secret, options);
    else if (account !== undefined && (secret !== undefined || admin !== account.admin))
      await access.alterUser(name, { ...secret, admin }, options);
    if (secret !== undefined || account !== undefined) this.#accounts.set(name, { ...account, admin });
    const policyRules = this.#vhosts.map((vhost) => policyRule(name, vhost));
    const permitted = this.#vhosts.filter((vhost) => before && this.permission(name, vhost));
    await this.#replace(
      [...[...TAG_ACTIONS.values()].map((action) => clusterRule(name, action)), ...policyRules],
      [
        ...[...TAG_ACTIONS].flatMap(([tag, action]) => (tags.includes(tag) && !admin ? clusterRule(name, action) : [])),
        ...(tags.includes('policymaker') ? permitted.map((vhost) => policyRule(name, vhost)) : []),
        ...(admin && tags.includes('monitoring') ? [clusterRule(name, 'describe')] : []),
      ],
    );
    await this.#write(userKey(name), { tags, passwordless: !this.#accounts.has(name) });
    return before !== undefined;
  }

  /** Ends the user's logins with a password. An account cannot exist without one, so it gets one that nobody knows. */
  async clearPassword(name: string): Promise<void> {
    const { access, options } = this.#management;
    if (this.#accounts.has(name)) await access.alterUser(name, { password: crypto.randomUUID() }, options);
  }

  /** The caller may be deleting itself, so its rights go last. */
  async delete(name: string): Promise<void> {
    const { access, options } = this.#management;
    this.require(name);
    const isAdmin = this.#accounts.get(name)?.admin;
    if (!isAdmin)
      await this.#replace(
        this.#rulesOf(name).filter(({ type }) => type !== 'cluster'),
        [],
      );
    for (const vhost of this.#vhosts) await this.#write(permissionKey(name, vhost), null);
    await this.#write(userKey(name), null);
    if (this.#accounts.has(name)) await access.deleteUser(name, options);
    else await this.#replace(this.#rulesOf(name), []);
  }

  /** Replaces the user's rules for the virtual host. Returns whether it had a permission there. */
  async permit(user: string, vhost: string, permission: Permission | null): Promise<boolean> {
    const { tags } = this.require(user);
    if (!this.#vhosts.includes(vhost)) throw missing(`vhost '${vhost}'`);
    const existed = this.permission(user, vhost) !== undefined;
    const policyRules = tags.includes('policymaker') ? [policyRule(user, vhost)] : [];
    await this.#replace(
      this.#rulesOf(user).filter((rule) => isInVhost(rule, vhost)),
      permission === null ? [] : [...rulesOf(permission), ...policyRules],
    );
    await this.#write(permissionKey(user, vhost), permission);
    return existed;
  }

  async forgetVhost(vhost: string): Promise<void> {
    await this.#replace(
      [...this.#rules.values()].filter((rule) => isInVhost(rule, vhost)),
      [],
    );
    for (const key of [...this.#documents.keys()])
      if (key.startsWith(permissionKey('', vhost))) await this.#write(key, null);
  }

  #has(rule: AclRule): boolean {
    return this.#rules.has(ruleKey(rule));
  }

  #rulesOf(name: string): AclRule[] {
    return [...this.#rules.values()].filter(({ user }) => user === name);
  }

  async #write(key: string, value: object | null): Promise<void> {
    if (JSON.stringify(this.#documents.get(key) ?? null) === JSON.stringify(value)) return;
    await this.#management.write(key, value);
    if (value === null) this.#documents.delete(key);
    else this.#documents.set(key, value);
  }

  /** Atomic up to 500 changes. Beyond that, the order ensures that no step grants more than the old or the new rules. */
  async #replace(before: readonly AclRule[], after: readonly AclRule[]): Promise<void> {
    const { client, options } = this.#management;
    const wanted = new Set(after.map(ruleKey));
    const steps = [
      ...before.filter((rule) => this.#has(rule) && !wanted.has(ruleKey(rule))).map((rule) => ({ rule, adds: false })),
      ...after.filter((rule) => !this.#has(rule)).map((rule) => ({ rule, adds: true })),
    ];
    const widens = ({ rule, adds }: (typeof steps)[number]): number => Number(adds === (rule.effect === 'allow'));
    for (const some of chunks(
      steps.sort((a, b) => widens(a) - widens(b)),
      RULES_PER_REQUEST,
    )) {
      const add = [
        ...new Map(some.flatMap(({ rule, adds }) => (adds ? [[ruleKey(rule), rule] as const] : []))).values(),
      ];
      const remove = some.flatMap(({ rule, adds }) => (adds ? [] : rule));
      await client.call({ call: 'alterAcls', add, remove }, options);
      for (const rule of remove) this.#rules.delete(ruleKey(rule));
      for (const rule of add) this.#rules.set(ruleKey(rule), rule);
    }
  }
}
