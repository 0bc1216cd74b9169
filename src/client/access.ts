/** Manages accounts, ACL rules, bans and topic modes. Changes apply to all nodes and to open connections. */

import type { AclRule, Ban, TopicMode } from '../model/access/access.ts';
import type { DelegationReport, Findings } from '../model/access/delegations.ts';
import type { Impact } from '../model/operations/impact.ts';
import type { AuditEntry, AuditSearch, TopicAccess, UserDescription, UserOptions } from '../requests/calls/access.ts';
import type { ReplyOf, Request } from '../requests/request.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { type DestructiveOptions, operate } from './operation.ts';
import { CALL_OPTIONS, checkOptions, LENIENT_DESTRUCTIVE_OPTIONS } from './option-check.ts';

export type { UserOptions };

/** By default a rule allows, from any address, on the topic with exactly this name. */
export type RuleOptions = Pick<AclRule, 'user' | 'action' | 'name'> & Partial<AclRule>;

export type DelegationSelection = Partial<Pick<DelegationReport, 'type' | 'name'>>;
export type Delegations = Findings;

const withDefaults = (rule: RuleOptions): AclRule => ({
  effect: 'allow',
  address: '*',
  type: 'topic',
  prefix: false,
  ...rule,
});

/** Manages accounts, ACL rules, bans and topic modes. Changes apply to all nodes and to open connections. */
export class Access {
  readonly #connection: ReconnectingConnection;

  /** Use `client.access()` instead. */
  constructor(connection: ReconnectingConnection) {
    this.#connection = connection;
  }

  /** Lists the accounts. */
  async users(options?: CallOptions): Promise<readonly UserDescription[]> {
    return (await this.#call('users', { call: 'users' }, options)).users;
  }

  /**
   * Creates an account.
   * @throws USER_EXISTS
   */
  async addUser(name: string, user: UserOptions, options?: CallOptions): Promise<void> {
    await this.#call('addUser', { ...user, call: 'alterUser', name, create: true }, options);
  }

  /** Replacing a password or signing key ends the user's logins, at once or after `graceMs`. @throws UNKNOWN_USER */
  async alterUser(name: string, change: UserOptions, options?: CallOptions): Promise<void> {
    await this.#call('alterUser', { ...change, call: 'alterUser', name, create: false }, options);
  }

  /** Also deletes the user's rules. @throws UNKNOWN_USER */
  async deleteUser(name: string, options?: DestructiveOptions): Promise<Impact> {
    checkOptions(this.#connection.reporter, 'access.deleteUser()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    return (await operate(this.#connection, { call: 'deleteUser', name }, options)).impact;
  }

  /** Lists the ACL rules. */
  async rules(options?: CallOptions): Promise<readonly AclRule[]> {
    return (await this.#call('rules', { call: 'acls' }, options)).rules;
  }

  /** Adds up to 1,000 rules atomically, such as `{ user: 'billing', action: 'read', name: 'orders', prefix: true }`. */
  async addRules(rules: readonly RuleOptions[], options?: CallOptions): Promise<void> {
    await this.#call('addRules', { call: 'alterAcls', add: rules.map(withDefaults), remove: [] }, options);
  }

  /** Returns how many of the rules existed. */
  async removeRules(rules: readonly RuleOptions[], options?: DestructiveOptions): Promise<number> {
    checkOptions(this.#connection.reporter, 'access.removeRules()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    const remove = rules.map(withDefaults);
    return (await operate(this.#connection, { call: 'alterAcls', add: [], remove }, options)).removed;
  }

  /** Lists the bans. */
  async bans(options?: CallOptions): Promise<readonly Ban[]> {
    return (await this.#call('bans', { call: 'bans' }, options)).bans;
  }

  /** Adds a ban, or changes when it ends. */
  async ban(ban: Ban, options?: CallOptions): Promise<void> {
    await this.#call('ban', { call: 'alterBan', ban }, options);
  }

  /** Ends a ban. */
  async unban(ban: Omit<Ban, 'until'>, options?: DestructiveOptions): Promise<void> {
    checkOptions(this.#connection.reporter, 'access.unban()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    await operate(this.#connection, { call: 'alterBan', ban: { ...ban, until: 0 } }, options);
  }

  /** Returns the topic's mode and the users who may produce to it or consume from it. */
  async topic(name: string, options?: CallOptions): Promise<TopicAccess> {
    const { call: _, ...access } = await this.#call('topic', { call: 'topicAccess', name }, options);
    return access;
  }

  /** The mode binds administrators too, and also works without authentication. */
  async setTopicMode(name: string, mode: TopicMode, options?: CallOptions): Promise<void> {
    await this.#call('setTopicMode', { call: 'topicAccess', name, mode }, options);
  }

  /**
   * Lists the dead-letter settings, bindings, mappings and delayed messages whose recorded user is missing or lacks a
   * right. With `name`, lists that object in any case.
   */
  async delegations(selection: DelegationSelection = {}, options?: CallOptions): Promise<Delegations> {
    const { items, more } = await this.#call('delegations', { ...selection, call: 'delegations' }, options);
    return { items, more };
  }

  /**
   * Records the user in all objects that have none, or with `name` in that object. An object for which the user lacks
   * a right stays as it is, and is returned with a `refusal`.
   */
  async assign(user: string, selection: DelegationSelection = {}, options?: CallOptions): Promise<Delegations> {
    const { items, more } = await this.#call('assign', { ...selection, call: 'delegations', assign: user }, options);
    return { items, more };
  }

  /** Returns the connected node's newest entries, oldest first. `limit` is at most 1,000. */
  async auditLog(limit = 100, options?: CallOptions): Promise<readonly AuditEntry[]> {
    return (await this.#call('auditLog', { call: 'auditLog', limit }, options)).entries;
  }

  /**
   * Searches the whole audit logs of all nodes for a text, in any case. Returns the newest `limit` matches, at most 1,000.
   * @throws CallboardError if the connected node has not been upgraded to a release that can search.
   * @example const { entries, more, missing } = await client.access().searchAuditLog('user:alice');
   */
  async searchAuditLog(search: string, limit = 100, options?: CallOptions): Promise<AuditSearch> {
    checkOptions(this.#connection.reporter, 'access.searchAuditLog()', options, CALL_OPTIONS);
    const request = { call: 'auditLog', limit, search } as const;
    const { entries, more, missing } = (await this.#connection.call(request, options)) as AuditSearch;
    return { entries: entries.slice(-limit), more: more || entries.length > limit, missing };
  }

  /** Checks the options of a method that has only those of any call, and sends its request. */
  #call<R extends Request>(method: string, request: R, options?: CallOptions): Promise<ReplyOf<R['call']>> {
    checkOptions(this.#connection.reporter, `access.${method}()`, options, CALL_OPTIONS);
    return this.#connection.call(request, options);
  }
}
