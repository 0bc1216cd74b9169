/**
 * Subscriptions that involve several sessions, owned by the coordinator of their full text. A shared subscription
 * (section 4.8.2) is a queue that its members poll; an exclusive one is a group without a queue that admits one member.
 * The members' own coordinators have the last word on membership, so a lost `leave` is repaired by asking them.
 */

import type { Address, Timer } from '../../../runtime/actor.ts';
import { takeNext } from '../../../src/base/take-next.ts';
import type { Consumer, QueueTraits } from '../../../src/core/delivery/consumer.ts';
import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import { accountOf } from '../../../src/model/budgets/usage.ts';
import type { RecordOrigin } from '../../../src/model/components/plugins.ts';
import { failed, ok } from '../../../src/model/faults.ts';
import { OPTION, parseFilter } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope, type Delivery } from '../../../src/model/queues/queue.ts';
import { tagPrefix, tagQos, tagRetain } from '../../../src/protocols/mqtt/delivery-tag.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { RETURN_MS_MAX } from '../../queue-coordinator/contract.ts';
import { MQTT_EXTENSION } from '../contract.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import type { Outgoing } from './packet-sender.ts';
import type { Recipient, SessionStore } from './session.ts';
import { NO_PAYLOAD } from './session-feed.ts';
import type { Sources } from './sources.ts';
import { inNotes, type Unsent, VolatileQueue } from './volatile-queue.ts';

export type GroupRecord = { readonly group: string } & (
  | { readonly type: 'group'; readonly queue: number | null }
  | { readonly type: 'joined' | 'left'; readonly client: string; readonly user?: string }
);

type Sent = readonly (readonly [packetId: number, position: number])[];

export type GroupCommand = {
  readonly group: string;
} /** `join` → whether the client was admitted. `holds` goes to the client's coordinator → whether it is subscribed. */ & (
  | { readonly op: 'leave' | 'holds'; readonly client: string }
  /** The queue of a new shared subscription counts against the share of `user`. */
  | { readonly op: 'join'; readonly client: string; readonly user?: string | undefined }
  /** → `Outgoing[]`, as soon as there are any. `owner` identifies the leases. */
  | {
      readonly op: 'poll';
      readonly owner: string;
      readonly holder?: RecordOrigin | undefined;
      readonly messages: number;
      readonly bytes: number;
    }
  | { readonly op: 'ack'; readonly owner: string; readonly positions: readonly number[] }
  /** After a planned move → whether the owner is known. Its messages return to the queue unless they are `held`. */
  | { readonly op: 'rejoin'; readonly owner: string; readonly held: readonly number[] }
  /** A member waits for its fetch quota, so the queue has no length limit until the last member disconnects. */
  | { readonly op: 'paced' }
  /** Ends the poll. The owner keeps its messages. */
  | { readonly op: 'recall'; readonly owner: string }
  /** Ends the poll, and returns the owner's messages to the queue. */
  | { readonly op: 'release'; readonly owner: string; readonly sent: Sent }
  /** QoS 0 messages that a member could not take. They have no lease that `release` would end. */
  | { readonly op: 'return'; readonly messages: readonly Outgoing[] }
);

export type GroupNote = { readonly group: string } & (
  | Pick<Consumer, 'owner' | 'holder'>
  | { readonly unsent: readonly Unsent[] }
  | { readonly marks: Pick<Group, 'deliveredEnd' | 'repeatsBelow'> }
);

interface Poller extends Consumer {
  /** Empty from a planned move until the member rejoins. */
  coordinator: string;
  /** Releases the messages of a member that does not rejoin. */
  timeout: Timer | null;
  respond: Respond<Outgoing[]> | null;
}

interface Member {
  readonly user: string | undefined;
  /** Stays the same until the member leaves, as it does when its session ends. */
  readonly serial: number;
}

interface Group extends Recipient {
  /** Each join gets a new token, so that an older answer to `holds` cannot remove the member. */
  readonly members: Map<string, Member>;
  readonly pollers: Map<string, Poller>;
  /** Messages that are in no log, and whether they have the next poll if the queue has messages too. */
  readonly volatile: VolatileQueue;
  isVolatileTurn: boolean;
  /** The position after those delivered so far, and what it was when the coordinator of a member last failed. */
  deliveredEnd: number;
  repeatsBelow: number;
  /** The member that each returned message was last sent to, by position. An entry ends with the acknowledgement. */
  returned: Map<number, { readonly serial: number; readonly packetId: number }> | null;
}

interface Membership {
  readonly group: string;
  readonly client: string;
  readonly token: object;
}

/** With the part of a backlog that cannot spill. */
const GROUP_BYTES = 2_000;
/** With its poller. */
const MEMBER_BYTES = 1_000;
/** Every QoS 0 message passes through the group's queue, which therefore has this room even if memory is full. */
const VOLATILE_BYTES_MIN = 128 * 1024;
const CHECKS_PER_STEP = 64;
/** A started QoS 2 delivery may not move to another client [MQTT-4.8.2-5]. */
export const SHARED_QOS_MAX = 1;
/**
 * A member that resumes its session must get its unacknowledged messages again, even after their expiry [MQTT-4.4.0-1].
 * If another member's turn comes first (section 4.8.2), that member's packet sender drops an expired one
 * [MQTT-3.3.2-5].
 */
const QUEUE_TRAITS: QueueTraits = { keepsReturned: true };

export class Groups {
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #groups = new Map<string, Group>();
  readonly #undealt = new Set<Group>();
  #isSweeping = false;
  #lastSerial = 0;
  /** Joins that wait for their barrier. */
  joining = 0;

  constructor(environment: Environment, sources: Sources, store: SessionStore) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
  }

  apply(record: GroupRecord): void {
    const { host } = this.#environment;
    const { table } = this.#store.matcher;
    let bytes = -table.bytes;
    if (record.type === 'group') {
      const queue = record.queue === null ? null : (host.queue(record.queue) ?? null);
      const group: Group = {
        queue,
        link: null,
        accountedSince: this.#environment.now,
        members: new Map(),
        pollers: new Map(),
        volatile: new VolatileQueue(this.#environment, queue?.runAs, VOLATILE_BYTES_MIN),
        isVolatileTurn: true,
        deliveredEnd: 0,
        repeatsBelow: 0,
        returned: null,
        firstSubscription: 0,
        subscriptionCount: 0,
      };
      const filter = parseFilter(record.group)?.filter ?? '';
      if (queue !== null) queue.traits = QUEUE_TRAITS;
      if (queue !== null) table.set(group, { filter, options: SHARED_QOS_MAX | OPTION.retainAsPublished, id: 0 });
      this.#groups.set(record.group, group);
      bytes += GROUP_BYTES + 6 * record.group.length;
    } else {
      const group = this.#groups.get(record.group) as Group;
      const { size } = group.members;
      const serial = group.members.get(record.client)?.serial ?? ++this.#lastSerial;
      if (record.type === 'joined') group.members.set(record.client, { user: record.user, serial });
      else group.members.delete(record.client);
      bytes += (group.members.size - size) * (MEMBER_BYTES + 2 * record.client.length);
      if (group.members.size === 0) {
        table.clear(group);
        group.volatile.clear();
        this.#groups.delete(record.group);
        bytes -= GROUP_BYTES + 6 * record.group.length;
      }
    }
    host.charge(bytes + table.bytes);
  }

  *snapshot(): Generator<GroupRecord> {
    for (const [group, { queue, members }] of this.#groups) {
      yield { type: 'group', group, queue: queue?.id ?? null };
      for (const [client, { user }] of members) yield { type: 'joined', group, client, ...(user && { user }) };
    }
  }

  *usersOf(group: string): Generator<string | undefined> {
    for (const { user } of this.#groups.get(group)?.members.values() ?? []) yield user;
  }

  command(command: GroupCommand, from: Address, respond: Respond): void {
    const group = this.#groups.get(command.group);
    switch (command.op) {
      case 'join':
        if (parseFilter(command.group)?.kind === 'shared')
          this.#joinShared(command.group, command.client, command.user, respond);
        else
          this.#verify(this.#membersOf([command.group]), () =>
            this.#admit(command.group, command.client, false, respond),
          );
        return;
      case 'holds':
        respond(ok(this.#store.sessions.get(command.client)?.groups?.has(command.group) === true));
        return;
      case 'poll':
        if (group === undefined) respond(failed('UNKNOWN_QUEUE', 'the shared subscription has ended'));
        else this.#poll(group, command, from, respond);
        return;
      case 'rejoin':
        respond(ok(group !== undefined && this.#rejoin(group, command, from)));
        return;
      case 'leave':
        this.#leave(command.group, command.client);
        break;
      case 'ack':
        for (const first of command.positions)
          if (group?.queue?.settle({ first, last: first, action: 'ack' }, command.owner).ok)
            group.returned?.delete(first);
        break;
      case 'return':
        if (group !== undefined) for (const message of command.messages) this.offerVolatile(group, message);
        this.dealVolatile();
        break;
      case 'recall': {
        const poller = group?.pollers.get(command.owner);
        if (poller !== undefined) answer(poller, []);
        break;
      }
      case 'release':
        if (group !== undefined) noteSent(group, command.owner, command.sent);
        if (group !== undefined) release(group, command.owner);
        if (group?.pollers.size === 0) this.#environment.limit(group.queue, false);
        break;
      case 'paced':
        if (group?.pollers.size) this.#environment.limit(group.queue, true);
        break;
    }
    respond(ok(null));
  }

  /** Call {@link Groups.dealVolatile} after a run of messages. */
  offerVolatile(recipient: Recipient, message: Outgoing): void {
    const group = recipient as Group;
    if (group.pollers.size === 0) return;
    if (group.volatile.push(message, 0, false)) this.#undealt.add(group);
    else this.#environment.totals.dropped++;
  }

  dealVolatile(): void {
    for (const group of this.#undealt) deal(group);
    this.#undealt.clear();
  }

  coordinatorDown({ name }: Address, hasMoved: boolean): void {
    for (const group of this.#groups.values())
      for (const poller of group.pollers.values()) {
        if (poller.coordinator !== name) continue;
        if (hasMoved) this.#awaitRejoin(group, poller);
        else releaseAfterFailure(group, poller);
      }
  }

  *handOver(): Generator<GroupNote> {
    for (const [group, { pollers, volatile, deliveredEnd, repeatsBelow }] of this.#groups) {
      if (deliveredEnd > 0) yield { group, marks: { deliveredEnd, repeatsBelow } };
      for (const { owner, holder } of pollers.values()) yield { group, owner, holder };
      for (const unsent of inNotes(volatile.all)) yield { group, unsent };
    }
  }

  takeOver(note: GroupNote): void {
    const group = this.#groups.get(note.group) as Group;
    if ('unsent' in note) group.volatile.takeOver(note.unsent);
    else if ('marks' in note) Object.assign(group, note.marks);
    else this.#awaitRejoin(group, this.#addPoller(group, note));
  }

  #awaitRejoin(group: Group, poller: Poller): void {
    answer(poller, []);
    poller.coordinator = '';
    poller.timeout = this.#environment.host.after(RETURN_MS_MAX, () => releaseAfterFailure(group, poller));
  }

  #rejoin(group: Group, { owner, held }: GroupCommand & { readonly op: 'rejoin' }, from: Address): boolean {
    const poller = group.pollers.get(owner);
    if (poller === undefined) return false;
    answer(poller, []);
    this.#follow(poller, from);
    group.queue?.undeliver(owner, new Set(held));
    return true;
  }

  #follow(poller: Poller, coordinator: Address): void {
    const { host } = this.#environment;
    poller.timeout?.cancel();
    poller.coordinator = coordinator.name;
    if (coordinator.name !== host.context.self.name) host.context.watch(coordinator);
  }

  /** Removes the members whose sessions have ended unnoticed. */
  sweep(): void {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    this.#verify(this.#membersOf(this.#groups.keys()), () => {
      this.#isSweeping = false;
    });
  }

  *#membersOf(groups: Iterable<string>): Generator<Membership> {
    for (const group of groups)
      for (const [client, token] of this.#groups.get(group)?.members ?? []) yield { group, client, token };
  }

  #verify(members: Iterator<Membership>, then: () => void): void {
    const step = takeNext(members, CHECKS_PER_STEP);
    const check = ({ group, client, token }: Membership, done: (result: null) => void): void =>
      this.#environment.ask<boolean>(
        coordinatorOfScope(client),
        { op: 'holds', group, client } satisfies GroupCommand,
        (holds) => {
          if (holds.ok && !holds.value && this.#groups.get(group)?.members.get(client) === token)
            this.#leave(group, client);
          done(null);
        },
      );
    gatherEach(step, check, () => (step.length < CHECKS_PER_STEP ? then() : this.#verify(members, then)));
  }

  #joinShared(group: string, client: string, user: string | undefined, respond: Respond<boolean>): void {
    this.#sources.whenReady((unready) => {
      if (unready !== null) return respond(refusal(unready));
      this.joining++;
      this.#environment.relays.wake([parseFilter(group)?.filter ?? ''], () =>
        this.#sources.follow((failure) => {
          this.joining--;
          if (failure === null) this.#admit(group, client, true, respond, user);
          else respond(refusal(failure));
        }),
      );
    });
  }

  #admit(group: string, client: string, isShared: boolean, respond: Respond<boolean>, user?: string): void {
    const { host, queueSettings } = this.#environment;
    const members = this.#groups.get(group)?.members;
    let isAdmitted = members?.has(client) || (!host.budget.full && (isShared || members === undefined));
    if (!isAdmitted && host.budget.full) host.refusal('another subscription');
    if (isAdmitted && members === undefined) {
      const queue = isShared
        ? host.declare({ name: 'shared', extension: MQTT_EXTENSION, scope: group }, queueSettings, {
            runAs: user === undefined ? undefined : accountOf(user),
          })
        : ok(null);
      if (queue.ok) host.propose({ type: 'group', group, queue: queue.value?.id ?? null } satisfies GroupRecord);
      isAdmitted = queue.ok;
    }
    if (isAdmitted) host.propose({ type: 'joined', group, client, ...(user && { user }) } satisfies GroupRecord);
    host.whenCommitted(() => respond(ok(isAdmitted)));
  }

  #leave(name: string, client: string): void {
    const { host } = this.#environment;
    const group = this.#groups.get(name);
    if (!group?.members.has(client)) return;
    host.propose({ type: 'left', group: name, client } satisfies GroupRecord);
    if (group.members.size > 0 || group.queue === null) return;
    for (const owner of group.pollers.keys()) release(group, owner);
    host.delete(group.queue);
  }

  /** A poller stays subscribed between polls, so that it keeps its turn and QoS 0 messages wait for it. */
  #poll(
    group: Group,
    { owner, holder, messages, bytes }: GroupCommand & { readonly op: 'poll' },
    from: Address,
    respond: Respond<Outgoing[]>,
  ): void {
    const known = group.pollers.get(owner);
    // The poll has overtaken the predecessor's `down`, so the `rejoin` that follows would not list its messages.
    if (known?.coordinator === '') {
      respond(ok([]));
      return;
    }
    const poller = known ?? this.#addPoller(group, { owner, holder });
    if (known === undefined) this.#follow(poller, from);
    Object.assign(poller.credit, { messages, bytes });
    poller.respond = respond;
    group.queue?.wake();
    group.isVolatileTurn = !group.isVolatileTurn;
    if (group.isVolatileTurn) deal(group);
  }

  #addPoller(group: Group, { owner, holder }: Pick<Consumer, 'owner' | 'holder'>): Poller {
    const poller: Poller = {
      owner,
      holder,
      coordinator: '',
      timeout: null,
      credit: { messages: 0, bytes: 0 },
      respond: null,
      deliver: (deliveries) =>
        answer(
          poller,
          deliveries.map((delivery) => this.#outgoing(group, poller, delivery)),
        ),
      drained: () => {
        if (group.queue?.isEmpty) group.returned = null;
        deal(group);
      },
      cancelled: () => release(group, owner),
    };
    group.pollers.set(owner, poller);
    group.queue?.subscribe(poller);
    return poller;
  }

  #outgoing(
    group: Group,
    poller: Poller,
    { topic: source, tag, key, value, headers, timestamp, position, redelivered, deliveryCount }: Delivery,
  ): Outgoing {
    const topic = this.#sources.nameOf(tagPrefix(tag), key)?.text ?? '';
    const qos = tagQos(tag);
    group.deliveredEnd = Math.max(group.deliveredEnd, position + 1);
    const last = group.returned?.get(position);
    const hadUnknownMember = deliveryCount > (last === undefined ? 1 : 2);
    const message = {
      topic,
      source,
      payload: value ?? NO_PAYLOAD,
      headers,
      qos,
      retain: tagRetain(tag),
      ids: NO_IDS,
      timestamp,
      position: qos === 0 ? -1 : position,
      isRepeated: redelivered,
      followsFailure: position < group.repeatsBelow || hadUnknownMember,
    };
    if (last !== undefined && last.serial === serialOf(group, poller))
      return { ...message, earlierId: last.packetId, hasBegun: true };
    const isLastMemberUnknown = last === undefined || position < group.repeatsBelow;
    return deliveryCount > 1 && isLastMemberUnknown ? { ...message, hasBegun: true } : message;
  }
}

function answer(poller: Poller, messages: Outgoing[]): void {
  poller.credit.messages = 0;
  poller.respond?.(ok(messages));
  poller.respond = null;
}

/** Divides the unlogged messages among the members that are waiting. Those that get some move to the end of the line. */
function deal({ volatile, pollers }: Group): void {
  if (volatile.length === 0) return;
  const waiting = [...pollers.values()].filter(({ respond, credit }) => respond !== null && credit.messages > 0);
  const share = Math.ceil(volatile.length / waiting.length);
  for (const poller of waiting) {
    const messages: Outgoing[] = [];
    for (let bytes = 0; volatile.length > 0 && messages.length < share && bytes < poller.credit.bytes; ) {
      bytes += volatile.first?.bytes ?? 0;
      messages.push(volatile.shift());
    }
    if (messages.length === 0) return;
    pollers.delete(poller.owner);
    pollers.set(poller.owner, poller);
    answer(poller, messages);
  }
}

const serialOf = ({ members }: Group, { holder }: Poller): number => members.get(holder?.clientId ?? '')?.serial ?? 0;

/** Call before an owner is released. Its other messages have not reached the client, so their deliveries do not count. */
function noteSent(group: Group, owner: string, sent: Sent): void {
  const poller = group.pollers.get(owner);
  if (poller === undefined) return;
  const serial = serialOf(group, poller);
  group.queue?.undeliver(owner, new Set(sent.map(([, position]) => position)));
  for (const [packetId, position] of sent)
    group.returned = (group.returned ?? new Map()).set(position, { serial, packetId });
}

function releaseAfterFailure(group: Group, { owner }: Poller): void {
  group.repeatsBelow = group.deliveredEnd;
  release(group, owner);
}

function release({ pollers, queue }: Group, owner: string): void {
  const poller = pollers.get(owner);
  if (poller === undefined) return;
  pollers.delete(owner);
  poller.timeout?.cancel();
  queue?.unsubscribe(poller);
  queue?.release(owner);
  poller.respond?.(failed('UNAVAILABLE', 'the poll was cancelled'));
}
