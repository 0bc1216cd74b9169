/**
 * The queue coordinator extension that knows, cluster-wide, which remoting clients belong to which group, and which
 * orderly consumer has locked which queue. Locks are logged. Members are not: connections register again after a failover.
 */

import type { Address } from '../../runtime/actor.ts';
import { assert } from '../../src/model/assert.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { GROUP_MEMBERS_MAX } from '../../src/model/limits.ts';
import type { ExtensionHost, QueueExtension } from '../queue-coordinator/extension.ts';

/** A consumer group, a producer group, a client that waits for replies, or the connections that pop a topic for a group. */
export type Roster = `${'consumer' | 'producer' | 'requester' | 'pop'}:${string}`;

export interface Subscription {
  readonly topic: string;
  readonly expressionType: string;
  readonly subString: string;
  readonly subVersion: number;
}

export interface Member {
  readonly clientId: string;
  readonly clientAddr: string;
  readonly language?: string;
  readonly version?: number;
  readonly user: string;
  readonly consumer?: {
    readonly consumeType?: string;
    readonly messageModel?: string;
    readonly consumeFromWhere?: string;
    readonly subscriptions: readonly Subscription[];
  };
}

export type RegistryCommand = { readonly roster: Roster } & (
  | { readonly type: 'join'; readonly member: Member }
  | { readonly type: 'leave'; readonly clientId: string }
  | { readonly type: 'list' }
  | { readonly type: 'push'; readonly frame: Uint8Array }
  | { readonly type: 'lock' | 'unlock'; readonly clientId: string; readonly queues: readonly string[] }
);

export interface RegistryResults {
  join: null;
  leave: null;
  list: Member[];
  /** The number of recipients. */
  push: number;
  /** The queues that the client holds, or has released. */
  lock: string[];
  unlock: string[];
}

/** Sent to the connections of a roster. */
export type RegistryNotice =
  | { readonly type: 'rosterChanged'; readonly roster: Roster }
  | { readonly type: 'rosterPush'; readonly frame: Uint8Array };

/** `until` is in Unix ms; 0 unlocks. */
type LockRecord = readonly [key: string, clientId: string, until: number];

interface Registration {
  readonly member: Member;
  readonly connection: Address;
  readonly bytes: number;
  readonly until: number;
}

/** Clients renew locks every 20 s and trust them for 30 s, and send a heartbeat every 30 s. */
const LOCK_MS = 60_000;
const SESSION_MS = 120_000;
const SWEEP_MS = 10_000;
const ENTRY_BYTES = 1_024;

const FULL = failed('QUEUE_FULL', 'queue memory is full');

const normalized = ({ expressionType, subString }: Subscription): string =>
  expressionType === 'TAG'
    ? subString
        .split('||')
        .map((tag) => tag.trim() || '*')
        .sort()
        .join('||')
    : subString;

/** Skipped messages count as consumed, so the members that share a topic must agree on its filter. */
function findConflict({ clientId, consumer }: Member, others: Iterable<Registration>): string | null {
  if (consumer === undefined || consumer.messageModel === 'BROADCASTING') return null;
  const filters = new Map(consumer.subscriptions.map((one) => [one.topic, normalized(one)]));
  for (const { member } of others) {
    const different = member.consumer?.subscriptions.find(
      (one) => filters.has(one.topic) && filters.get(one.topic) !== normalized(one),
    );
    if (different !== undefined && member.clientId !== clientId)
      return `the group's member at ${member.clientAddr} has another filter for topic ${different.topic}`;
  }
  return null;
}

export class RocketmqRegistry implements QueueExtension<LockRecord, RegistryCommand> {
  readonly #host: ExtensionHost;
  readonly #rosters = new Map<Roster, Map<string, Registration>>();
  readonly #locks = new Map<string, LockRecord>();
  #sweeping = false;

  constructor(host: ExtensionHost) {
    this.#host = host;
  }

  apply(record: LockRecord): void {
    const [key, , until] = record;
    const before = this.#locks.size;
    if (until === 0) this.#locks.delete(key);
    else this.#locks.set(key, record);
    this.#host.charge((this.#locks.size - before) * ENTRY_BYTES);
  }

  snapshot(): Iterable<LockRecord> {
    return this.#locks.values();
  }

  loaded(): void {
    this.#scheduleSweep();
  }

  command(command: RegistryCommand, from: Address, respond: (result: Result<unknown>) => void): void {
    const { roster } = command;
    const members = this.#rosters.get(roster);
    switch (command.type) {
      case 'join':
        respond(this.#join(roster, command.member, from));
        break;
      case 'leave':
        if (members?.get(command.clientId)?.connection.name === from.name) this.#remove(roster, command.clientId);
        respond(ok(null));
        break;
      case 'list':
        respond(ok([...(members?.values() ?? [])].map(({ member }) => member)));
        break;
      case 'push':
        this.#notify(roster, { type: 'rosterPush', frame: command.frame });
        respond(ok(members?.size ?? 0));
        break;
      default: {
        const until = command.type === 'lock' ? this.#host.context.now() + LOCK_MS : 0;
        const granted = command.queues.filter((queue) => this.#lock([`${roster} ${queue}`, command.clientId, until]));
        this.#host.whenCommitted(() => respond(ok(granted)));
        if (until === 0 && granted.length > 0) this.#changed(roster);
      }
    }
    this.#scheduleSweep();
  }

  down({ name }: Address): void {
    this.#removeWhere(({ connection }) => connection.name === name);
  }

  #join(roster: Roster, member: Member, connection: Address): Result<null> {
    const members = this.#rosters.get(roster) ?? new Map<string, Registration>();
    const known = members.get(member.clientId);
    const bytes = ENTRY_BYTES + 2 * JSON.stringify(member).length;
    const growth = bytes - (known?.bytes ?? 0);
    if (growth > 0 && this.#host.full) return FULL;
    if (known === undefined && members.size >= GROUP_MEMBERS_MAX)
      return failed('GROUP_FULL', `${roster} has ${members.size} members`);
    if (known !== undefined && known.member.user !== member.user && known.connection.name !== connection.name)
      return failed('ACCESS_DENIED', `another user is connected as ${member.clientId}`);
    const conflict = findConflict(member, members.values());
    if (conflict !== null) {
      // Members that change their filters one by one would otherwise block each other.
      if (known !== undefined) this.#remove(roster, member.clientId);
      return failed('INCONSISTENT_PROTOCOL', conflict);
    }
    members.set(member.clientId, { member, connection, bytes, until: this.#host.context.monotonic() + SESSION_MS });
    this.#rosters.set(roster, members);
    this.#host.charge(growth);
    this.#host.watch(connection);
    if (growth !== 0) this.#changed(roster);
    return ok(null);
  }

  #lock(record: LockRecord): boolean {
    const [key, clientId, until] = record;
    const held = this.#locks.get(key);
    const allowed =
      held === undefined ? until > 0 && !this.#host.full : held[1] === clientId || held[2] <= this.#host.context.now();
    if (allowed) this.#host.propose(record);
    assert(!allowed || until === 0 || this.#locks.get(key)?.[1] === clientId, 'a granted lock has another holder');
    return allowed;
  }

  #remove(roster: Roster, clientId: string): void {
    const members = this.#rosters.get(roster);
    const registration = members?.get(clientId);
    assert(members !== undefined && registration !== undefined, 'only a member can be removed from a roster');
    this.#host.charge(-registration.bytes);
    members.delete(clientId);
    if (members.size === 0) this.#rosters.delete(roster);
    this.#changed(roster);
  }

  #removeWhere(matches: (registration: Registration) => boolean): void {
    for (const [roster, members] of this.#rosters)
      for (const [clientId, registration] of members) if (matches(registration)) this.#remove(roster, clientId);
  }

  #changed(roster: Roster): void {
    if (roster.startsWith('consumer:')) this.#notify(roster, { type: 'rosterChanged', roster });
  }

  #notify(roster: Roster, notice: RegistryNotice): void {
    for (const { connection } of this.#rosters.get(roster)?.values() ?? [])
      this.#host.context.reply(connection, notice);
  }

  #scheduleSweep(): void {
    if (this.#sweeping || this.#rosters.size + this.#locks.size === 0) return;
    const { context } = this.#host;
    this.#sweeping = true;
    this.#host.after(SWEEP_MS, () => {
      this.#sweeping = false;
      this.#removeWhere(({ until }) => until <= context.monotonic());
      for (const [key, clientId, until] of this.#locks.values())
        if (until <= context.now()) this.#host.propose([key, clientId, 0]);
      this.#scheduleSweep();
    });
  }
}
