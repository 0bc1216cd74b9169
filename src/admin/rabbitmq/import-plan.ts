/** Reads a RabbitMQ definitions file, and decides without a broker what can be taken over. */

import { stringOfInput } from '../../base/text.ts';
import {
  type AmqpChange,
  isVhostName,
  type Policy,
  VHOST_RULE,
  type VhostRecord,
} from '../../model/amqp/management.ts';
import { checkSupported, exchangeArguments, queueArguments } from '../../protocols/amqp/arguments.ts';
import { AmqpError } from '../../protocols/amqp/errors.ts';
import { tableFromJson } from '../../protocols/amqp/json.ts';
import { checkPolicy } from '../../protocols/amqp/policies.ts';
import { badRequest, ManagementError } from './errors.ts';
import { bindingOf, exchangeOf, Fields, permissionOf, policyOf, queueOf, userOf, vhostOf } from './fields.ts';
import { narrowings, type Permission } from './rules.ts';
import type { UserChange } from './users.ts';

export interface Note {
  /** What it concerns, such as `queue 'jobs' in vhost '/'`. */
  readonly at: string;
  readonly message: string;
  /** No application works differently for it. */
  readonly harmless?: true;
}

export interface PlannedChange {
  readonly at: string;
  readonly vhost: string;
  readonly change: AmqpChange;
}

/** Names the rights that RabbitMQ limited to some routing keys, which may be none. */
export interface TopicPermission {
  readonly user: string;
  readonly vhost: string;
  readonly exchange: string;
  readonly limited: readonly ('read' | 'write')[];
}

export interface DefinitionsPlan {
  readonly clusterName: string | undefined;
  readonly vhosts: ReadonlyMap<string, Partial<VhostRecord>>;
  readonly users: readonly UserChange[];
  readonly permissions: readonly Permission[];
  readonly topicPermissions: readonly TopicPermission[];
  /** Policies, exchanges, queues and bindings. */
  readonly changes: readonly PlannedChange[];
  readonly notes: readonly Note[];
}

const SECTIONS = ['vhosts', 'users', 'permissions', 'policies', 'exchanges', 'queues', 'bindings'] as const;
/** A policy with such a key applies only to one type of queue, and must not reach others without it. */
const ONLY_FOR = new Map<string, Policy['applyTo']>([
  ['target-group-size', 'quorum_queues'],
  ['initial-cluster-size', 'streams'],
]);

/** Not `^.*$`, which refuses a routing key with a line break. */
const ANY_KEY = /^(\^?\.\*|\.\*\$)$/;

/** RabbitMQ's way to lock a user or a virtual host. */
const isLocked = (limits: unknown): boolean =>
  ['max-connections', 'max-channels'].some((limit) => [0, '0'].includes(Object(limits)[limit]));

class Planner {
  clusterName: string | undefined;
  readonly vhosts = new Map<string, Partial<VhostRecord>>();
  readonly users: UserChange[] = [];
  readonly permissions: Permission[] = [];
  readonly topicPermissions: TopicPermission[] = [];
  readonly changes: PlannedChange[] = [];
  readonly notes: Note[] = [];
  readonly #file: Fields;
  readonly #only: string | undefined;
  /** What is left out, so that what depends on it is too. */
  readonly #dropped = new Set<string>();
  readonly #lockedVhosts = new Set<string>();

  constructor(file: Fields, only: string | undefined) {
    this.#file = file;
    this.#only = only;
  }

  read(): void {
    for (const { component, vhost, value } of this.#file.list('parameters').map(Object))
      if (component === 'vhost-limits' && isLocked(value)) this.#lockedVhosts.add(vhost ?? this.#only);
    this.#each('vhosts', (entry) => `vhost '${entry.text('name')}'`, this.#vhost);
    this.#each('users', (entry) => `user '${entry.text('name')}'`, this.#user);
    this.#each(
      'topic_permissions',
      (entry) => this.#named('topic permission of', 'user', entry),
      this.#topicPermission,
    );
    this.#each('permissions', (entry) => this.#named('permission of', 'user', entry), this.#permission);
    this.#each('global_parameters', (entry) => `global parameter '${entry.text('name')}'`, this.#globalParameter);
    this.#each('parameters', (entry) => this.#named(entry.text('component'), 'name', entry), this.#parameter);
    this.#each('policies', (entry) => this.#named('policy', 'name', entry), this.#policy);
    this.#each('exchanges', (entry) => this.#named('exchange', 'name', entry), this.#exchange);
    this.#each('queues', (entry) => this.#named('queue', 'name', entry), this.#queue);
    this.#each(
      'bindings',
      (entry) => this.#named(`binding of '${entry.text('source')}' to`, 'destination', entry),
      this.#binding,
    );
  }

  #each(section: string, describe: (entry: Fields) => string, take: (entry: Fields, at: string) => void): void {
    for (const [index, given] of this.#file.list(section).entries()) {
      let at = `${section}[${index}]`;
      try {
        const entry = new Fields(given);
        at = describe(entry);
        take.call(this, entry, at);
      } catch (error) {
        if (!(error instanceof ManagementError || error instanceof AmqpError)) throw error;
        // Leaving out a restriction would grant more.
        if (section === 'topic_permissions') throw badRequest(`${at}: ${error.message}`);
        this.#dropped.add(at);
        this.notes.push({ at, message: `left out: ${error.message}` });
      }
    }
  }

  #vhostOf(entry: Fields): string {
    return this.#only ?? entry.text('vhost', '/');
  }

  #named(kind: string, field: string, entry: Fields): string {
    return `${kind} '${entry.text(field)}' in vhost '${this.#vhostOf(entry)}'`;
  }

  #needs(what: string): void {
    if (this.#dropped.has(what)) throw badRequest(`it needs ${what}`);
  }

  #add(entry: Fields, at: string, change: AmqpChange): void {
    const vhost = this.#vhostOf(entry);
    this.#needs(`vhost '${vhost}'`);
    this.changes.push({ at, vhost, change });
  }

  #limits(entry: Fields, at: string): void {
    const limits = Object.keys(entry.table('limits'));
    if (limits.length > 0) this.notes.push({ at, message: `its limits are left out: ${limits.join(', ')}` });
  }

  #vhost(entry: Fields, at: string): void {
    if (!isVhostName(entry.text('name'))) throw badRequest(VHOST_RULE);
    this.vhosts.set(entry.text('name'), vhostOf(entry));
    if (stringOfInput(entry.table('metadata').protected_from_deletion) === 'true')
      this.notes.push({ at, message: 'its protection from deletion is left out, so an administrator can delete it' });
  }

  #user(entry: Fields, at: string): void {
    // Before 3.6, all hashes were MD5.
    const isOld = /^3\.[0-5]\./.test(this.#file.text('rabbit_version', ''));
    const user = userOf(entry.text('name'), entry, isOld ? 'md5' : 'sha256');
    if (user.name === 'guest') {
      this.notes.push({
        at,
        message: 'left out with its permissions: an account cannot be limited to loopback',
        harmless: true,
      });
      return;
    }
    if (isLocked(entry.table('limits'))) throw badRequest('a limit of 0 locks it out');
    this.users.push({ tags: [], ...user });
    this.#limits(entry, at);
    if (user.tags?.includes('impersonator'))
      this.notes.push({ at, message: "the tag impersonator has no effect: user_id must be the publisher's name" });
  }

  /** Rules cannot tell routing keys apart, so a user who is limited to some loses the right on that exchange. */
  #topicPermission(entry: Fields, at: string): void {
    const limited = (['write', 'read'] as const).filter((kind) => !ANY_KEY.test(entry.text(kind, '')));
    const exchange = entry.text('exchange');
    if (!entry.has('vhost') && this.#only === undefined) throw badRequest("'vhost' is missing");
    // One from another virtual host is left out with its permission, and must not lift a denial in this one.
    const isForeign = entry.text('vhost', this.#only) !== this.#vhostOf(entry);
    if (!isForeign || limited.length > 0)
      this.topicPermissions.push({ user: entry.text('user'), vhost: this.#vhostOf(entry), exchange, limited });
    const isNearlyAny = limited.some((kind) => entry.text(kind, '') === '^.*$');
    const hint = isNearlyAny ? "; '^.*$' refuses keys with a line break, so write '.*' to allow every key" : '';
    const message = `left out: rules do not depend on routing keys, so ${limited.join(' and ')} on exchange '${exchange}' is denied${hint}`;
    this.notes.push(
      limited.length > 0 ? { at, message } : { at, message: 'left out: it limits nothing', harmless: true },
    );
  }

  #permission(entry: Fields, at: string): void {
    const permission = permissionOf(entry.text('user'), entry.text('vhost', this.#only), entry);
    if (permission.user === 'guest') return;
    if (permission.vhost !== this.#vhostOf(entry)) throw badRequest(`it was granted in vhost '${permission.vhost}'`);
    if (this.#lockedVhosts.has(permission.vhost)) throw badRequest('a limit of 0 locks the vhost');
    this.#needs(`user '${permission.user}'`);
    this.#needs(`vhost '${permission.vhost}'`);
    this.permissions.push(permission);
    for (const message of narrowings(permission)) this.notes.push({ at, message });
  }

  #globalParameter(entry: Fields, at: string): void {
    const name = entry.text('name');
    if (name === 'cluster_name') this.clusterName = entry.text('value');
    else if (['internal_cluster_id', 'cluster_tags'].includes(name))
      this.notes.push({ at, message: 'left out: it describes the old cluster', harmless: true });
    else throw badRequest('it has no equivalent');
  }

  #parameter(entry: Fields, at: string): void {
    if (entry.text('component') === 'shovel')
      throw badRequest('define it under "connectors" in the settings file; see docs/guides/bridges.md');
    if (entry.text('component') !== 'operator_policy') throw badRequest('it has no equivalent');
    this.#takePolicy(entry, at, policyOf(entry.text('name'), true, new Fields(entry.table('value'))));
  }

  #policy(entry: Fields, at: string): void {
    this.#takePolicy(entry, at, policyOf(entry.text('name'), false, entry));
  }

  /** Keeps the keys that can be honoured. A policy without any still hides those of lower priority. */
  #takePolicy(entry: Fields, at: string, policy: AmqpChange & { change: 'policy' }): void {
    const placeholder = { 'queue-version': 2 };
    let { applyTo } = policy;
    checkPolicy({ ...policy, definition: placeholder });
    const kept = Object.entries(policy.definition).filter(([key, value]) => {
      try {
        checkPolicy({ ...policy, definition: { [key]: value } });
        return true;
      } catch (error) {
        applyTo = ONLY_FOR.get(key) ?? applyTo;
        this.notes.push({ at, message: `'${key}' is left out: ${(error as Error).message}` });
        return false;
      }
    });
    this.#add(entry, at, { ...policy, applyTo, definition: kept.length > 0 ? Object.fromEntries(kept) : placeholder });
  }

  #exchange(entry: Fields, at: string): void {
    const exchange = exchangeOf(entry.text('name'), entry);
    if (exchange.name === '' || exchange.name.startsWith('amq.')) return;
    exchangeArguments(exchange.type, tableFromJson(exchange.arguments), 'it');
    this.#add(entry, at, exchange);
  }

  #queue(entry: Fields, at: string): void {
    const queue = queueOf(entry.text('name'), entry);
    const table = tableFromJson(queue.arguments);
    if (queue.name.startsWith('amq.')) throw badRequest('only the broker names queues amq.*');
    checkSupported(table, 'it');
    queueArguments(table, 'it', this.vhosts.get(this.#vhostOf(entry))?.defaultQueueType);
    this.#add(entry, at, queue);
  }

  #binding(entry: Fields, at: string): void {
    const destinationType = entry.choice('destination_type', ['queue', 'exchange']);
    const ends = { source: entry.text('source'), destinationType, destination: entry.text('destination') };
    if (ends.source === '') return;
    if (ends.source.startsWith('amq.rabbitmq.')) throw badRequest(`there is no exchange ${ends.source}`);
    this.#needs(this.#named('exchange', 'source', entry));
    this.#needs(this.#named(destinationType, 'destination', entry));
    this.#add(entry, at, bindingOf(ends, entry));
  }
}

/**
 * @param only the virtual host into which everything goes, for the export of a single one.
 * @throws ManagementError if the value is not a definitions file.
 */
export function planDefinitions(definitions: unknown, only?: string): DefinitionsPlan {
  const file = new Fields(definitions);
  if (![...SECTIONS, 'parameters', 'global_parameters', 'rabbit_version'].some((section) => file.has(section)))
    throw badRequest(`these are no definitions: they have none of ${SECTIONS.join(', ')}`);
  const planner = new Planner(file, only);
  planner.read();
  return planner;
}
