/**
 * The queue coordinator extension that knows, cluster-wide, which clients belong to which group, and which
 * orderly consumer has locked which queue. Locks are logged. Members are not: connections register again after a failover.
 */

import type { Address } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { assert } from '../../src/base/assert.ts';
import type { HeapCharge } from '../../src/model/budgets/heap-charge.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { GROUP_MEMBERS_MAX } from '../../src/model/limits.ts';
import type { ExtensionHost, QueueExtension } from '../queue-coordinator/extension.ts';
import {
  type Member,
  type MemberListName,
  type RegistryCommand,
  type RegistryNotice,
  SESSION_MS,
  type Subscription,
} from './contract.ts';

/** `until` is in Unix ms; 0 unlocks. */
type LockRecord = readonly [key: string, clientId: string, until: number];

interface Registration {
  readonly member: Member;
  readonly connection: Address;
  readonly bytes: number;
  readonly until: number;
}

type MemberNote = Omit<Registration, 'until'> & { readonly roster: MemberListName };

/** Clients renew locks every 20 s and trust them for 30 s. */
const LOCK_MS = 60_000;
const SWEEP_MS = 10_000;
const MEMBER_BYTES = 1_024;
const SUBSCRIPTION_BYTES = 200;
const LOCK_BYTES = 300;

const lockBytes = (lock: LockRecord | undefined): number =>
  lock === undefined ? 0 : LOCK_BYTES + 2 * (lock[0].length + lock[1].length);

const normalized = ({ expressionType, subString }: Subscription): string =>
  expressionType === 'TAG'
    ? subString
        .split('||')
        .map((tag) => tag.trim() || '*')
        .sort()
        .join('||')
    : subString;

const filterKey = (subscription: Subscription): string => `${subscription.topic} ${normalized(subscription)}`;
const filtersOf = (member: Member): string => JSON.stringify(member.consumer?.subscriptions.map(filterKey).sort());

/** Dates a member and its filters. Those that it had before keep their earliest times. */
export function keepingTimes(member: Member, before: Member | undefined, now: number): Member {
  const joinedAt = Math.min(member.joinedAt ?? now, before?.joinedAt ?? now);
  if (member.consumer === undefined) return { ...member, joinedAt };
  const times = new Map(before?.consumer?.subscriptions.map((one) => [filterKey(one), one.since]));
  const subscriptions = member.consumer.subscriptions.map((one) => ({
    ...one,
    since: Math.min(one.since ?? now, times.get(filterKey(one)) ?? now),
  }));
  return { ...member, joinedAt, consumer: { ...member.consumer, subscriptions } };
}

/** Skipped messages count as consumed, so one filter must apply to all members. As in RocketMQ, it is the newest. */
function newestOfDisputed(registrations: Iterable<Registration>): Subscription[] {
  const newest = new Map<string, Subscription>();
  const disputed = new Set<string>();
  for (const { member } of registrations) {
    if (member.grpc || member.consumer?.messageModel === 'BROADCASTING') continue;
    for (const one of member.consumer?.subscriptions ?? []) {
      const other = newest.get(one.topic) ?? one;
      if (other.subString !== one.subString && normalized(other) !== normalized(one)) disputed.add(one.topic);
      if ((one.since ?? 0) >= (other.since ?? 0)) newest.set(one.topic, one);
    }
  }
  return [...newest.values()].filter(({ topic }) => disputed.has(topic));
}

export class RocketmqRegistry implements QueueExtension<LockRecord, RegistryCommand> {
  readonly #host: ExtensionHost;
  readonly #memberLists = new Map<MemberListName, Map<string, Registration>>();
  /** Only member lists whose members disagree have an entry. */
  readonly #newest = new Map<MemberListName, readonly Subscription[]>();
  readonly #locks = new Map<string, LockRecord>();
  /** Its margin lets clients register and lock again after a failover. */
  readonly #charge: HeapCharge;
  #sweeping = false;

  constructor(host: ExtensionHost) {
    this.#host = host;
    this.#charge = host.openCharge();
  }

  apply(record: LockRecord): void {
    const [key, , until] = record;
    const before = lockBytes(this.#locks.get(key));
    if (until === 0) this.#locks.delete(key);
    else this.#locks.set(key, record);
    this.#charge.add(lockBytes(this.#locks.get(key)) - before);
  }

  snapshot(): Iterable<LockRecord> {
    return this.#locks.values();
  }

  loaded(): void {
    this.#scheduleSweep();
  }

  /** A group that found some of its members missing would rebalance, and consume messages again. */
  *handOver(): Generator<MemberNote | MemberListName> {
    for (const [memberList, members] of this.#memberLists) {
      for (const { member, connection, bytes } of members.values())
        yield { roster: memberList, member, connection, bytes };
      if (this.#newest.has(memberList)) yield memberList;
    }
  }

  /** A member list by itself follows its members if their filters differ. */
  takeOver(note: MemberNote | MemberListName): void {
    if (typeof note === 'string') {
      this.#newest.set(note, newestOfDisputed(this.#memberLists.get(note)?.values() ?? []));
      return;
    }
    const { context } = this.#host;
    const { roster: memberList, member, bytes } = note;
    const connection = onNode(context.node, note.connection);
    const registration = { member, connection, bytes, until: context.monotonic() + SESSION_MS };
    this.#memberLists.set(
      memberList,
      (this.#memberLists.get(memberList) ?? new Map()).set(member.clientId, registration),
    );
    this.#charge.add(bytes);
    this.#host.context.watch(connection);
    this.#scheduleSweep();
  }

  command(command: RegistryCommand, from: Address, respond: (result: Result<unknown>) => void): void {
    const { roster: memberList } = command;
    const members = this.#memberLists.get(memberList);
    switch (command.type) {
      case 'join':
        respond(this.#join(memberList, command.member, from));
        break;
      case 'leave':
        if (members?.get(command.clientId)?.connection.name === from.name) this.#remove(memberList, command.clientId);
        respond(ok(null));
        break;
      case 'list':
        respond(
          ok(command.isPrefix ? this.#listAll(memberList) : [...(members?.values() ?? [])].map(({ member }) => member)),
        );
        break;
      case 'push':
        this.#notify(memberList, { type: 'rosterPush', roster: memberList, frame: command.frame });
        respond(ok(members?.size ?? 0));
        break;
      default: {
        const until = command.type === 'lock' ? this.#host.context.now() + LOCK_MS : 0;
        const granted = command.queues.filter((queue) =>
          this.#lock([`${memberList} ${queue}`, command.clientId, until]),
        );
        this.#host.whenCommitted(() => respond(ok(granted)));
        if (until === 0 && granted.length > 0) this.#changed(memberList);
      }
    }
    this.#scheduleSweep();
  }

  *occupiedGroups(): Generator<string> {
    for (const memberList of this.#memberLists.keys())
      if (memberList.startsWith('consumer:') || memberList.startsWith('pop:'))
        yield memberList.slice(memberList.indexOf(':') + 1);
  }

  down({ name }: Address): void {
    this.#removeWhere(({ connection }) => connection.name === name);
  }

  /** Omits the filters, which can be large. */
  #listAll(prefix: MemberListName): Member[] {
    const listed: Member[] = [];
    for (const [memberList, members] of this.#memberLists)
      for (const { member } of memberList.startsWith(prefix) ? members.values() : []) {
        const subscriptions = member.consumer?.subscriptions.map((one) => ({ ...one, subString: '' }));
        listed.push({ ...member, roster: memberList, ...(subscriptions && { consumer: { subscriptions } }) });
      }
    return listed;
  }

  #join(memberList: MemberListName, given: Member, connection: Address): Result<readonly Subscription[]> {
    const members = this.#memberLists.get(memberList) ?? new Map<string, Registration>();
    const known = members.get(given.clientId);
    const member = keepingTimes(given, known?.member, this.#host.context.now());
    const bytes =
      MEMBER_BYTES +
      SUBSCRIPTION_BYTES * (member.consumer?.subscriptions.length ?? 0) +
      2 * (memberList.length + JSON.stringify(member).length);
    const growth = bytes - (known?.bytes ?? 0);
    if (!this.#charge.mayGrow(growth))
      return { ok: false, fault: this.#host.refusal('another member or subscription') };
    if (known === undefined && members.size >= GROUP_MEMBERS_MAX)
      return failed('GROUP_FULL', `${memberList} has ${members.size} members`);
    if (known !== undefined && known.member.user !== member.user && known.connection.name !== connection.name)
      return failed('ACCESS_DENIED', `another user is connected as ${member.clientId}`);
    members.set(member.clientId, { member, connection, bytes, until: this.#host.context.monotonic() + SESSION_MS });
    this.#memberLists.set(memberList, members);
    this.#charge.add(growth);
    this.#host.context.watch(connection);
    if (known === undefined || filtersOf(known.member) !== filtersOf(member)) this.#changed(memberList);
    return ok(this.#newest.get(memberList) ?? []);
  }

  /** A lock that seems to last much too long was taken before a step back of the clock. */
  #hasEnded(until: number): boolean {
    const { time } = this.#host.context;
    return until <= time.expiryTime(LOCK_MS) || until > time.now() + 2 * LOCK_MS;
  }

  #lock(record: LockRecord): boolean {
    const [key, clientId, until] = record;
    const held = this.#locks.get(key);
    const allowed =
      held === undefined ? until > 0 && this.#hasRoomFor(record) : held[1] === clientId || this.#hasEnded(held[2]);
    if (allowed) this.#host.propose(record);
    assert(!allowed || until === 0 || this.#locks.get(key)?.[1] === clientId, 'a granted lock has another holder');
    return allowed;
  }

  #hasRoomFor(lock: LockRecord): boolean {
    const fits = this.#charge.mayGrow(lockBytes(lock));
    if (!fits) this.#host.refusal('another lock');
    return fits;
  }

  #remove(memberList: MemberListName, clientId: string): void {
    const members = this.#memberLists.get(memberList);
    const registration = members?.get(clientId);
    assert(members !== undefined && registration !== undefined, 'only a member can be removed from a member list');
    this.#charge.add(-registration.bytes);
    members.delete(clientId);
    if (members.size === 0) this.#memberLists.delete(memberList);
    this.#changed(memberList);
  }

  #removeWhere(matches: (registration: Registration) => boolean): void {
    for (const [memberList, members] of this.#memberLists)
      for (const [clientId, registration] of members) if (matches(registration)) this.#remove(memberList, clientId);
  }

  #changed(memberList: MemberListName): void {
    if (!memberList.startsWith('consumer:') && !memberList.startsWith('pop:')) return;
    const newest = newestOfDisputed(this.#memberLists.get(memberList)?.values() ?? []);
    const wasDisputed = this.#newest.delete(memberList);
    if (newest.length > 0) this.#newest.set(memberList, newest);
    if (memberList.startsWith('consumer:') || wasDisputed || newest.length > 0)
      this.#notify(memberList, { type: 'rosterChanged', roster: memberList, newest });
  }

  #notify(memberList: MemberListName, notice: RegistryNotice): void {
    for (const { connection } of this.#memberLists.get(memberList)?.values() ?? [])
      this.#host.context.reply(connection, notice);
  }

  #scheduleSweep(): void {
    if (this.#sweeping || this.#memberLists.size + this.#locks.size === 0) return;
    const { context } = this.#host;
    this.#sweeping = true;
    this.#host.after(SWEEP_MS, () => {
      this.#sweeping = false;
      this.#removeWhere(({ until }) => until <= context.monotonic());
      for (const [key, clientId, until] of this.#locks.values())
        if (this.#hasEnded(until)) this.#host.propose([key, clientId, 0]);
      this.#scheduleSweep();
    });
  }
}
