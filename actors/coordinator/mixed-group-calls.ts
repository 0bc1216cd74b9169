/** Serves classic-protocol requests in KIP-848 groups. These requests never wait for other members. */
import type { Context } from '../../runtime/actor.ts';
import {
  heartbeatMixedGroup,
  joinMixedGroup,
  leaving,
  mixedJoinResponse,
  syncMixedGroup,
} from '../../src/core/group/classic/mixed-group.ts';
import { type ClientInfo, expel } from '../../src/core/group/consumer/heartbeat.ts';
import { touch } from '../../src/core/group/consumer/timeouts.ts';
import type { Group } from '../../src/core/group/group.ts';
import { fault } from '../../src/model/faults.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { freshUuid } from '../uuid.ts';
import type { GroupLog } from './log.ts';
import type { CoordinatorState, Incoming } from './parts.ts';

interface Coordinating extends CoordinatorState {
  /** Propagates a group change to the members with a held heartbeat. */
  changed(group: string): void;
}

export class MixedGroupCalls {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: Coordinating;

  constructor(context: Context<never>, log: GroupLog, state: Coordinating) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
  }

  /** @returns the member id if the group was downgraded and the join must continue as a classic one; otherwise null. */
  join(incoming: Incoming<RequestOf<'joinGroup'>>, who: ClientInfo): string | null {
    const { ask } = incoming;
    const id = ask.member === '' ? `${ask.instance ?? who.client}-${freshUuid(this.#context.random)}` : ask.member;
    if (ask.member === '' && ask.instance === undefined && ask.twoSteps) {
      const nothing = { generation: -1, protocolType: '', protocol: '', leader: '', skip: false, members: [] };
      const named = { member: id, fault: fault('MEMBER_ID_REQUIRED', `join again as ${id}`) };
      this.#log.respond(incoming, { call: 'joinGroup', ...named, ...nothing });
      return null;
    }
    const { groups, topics } = this.#state;
    const refused = this.#log.propose(joinMixedGroup(groups, topics, ask, { id, ...who }));
    this.#state.changed(ask.group);
    const classicMember = groups.get(ask.group)?.members.get(id);
    if (refused !== null) this.#log.respond(incoming, refused);
    else if (classicMember === undefined) return id;
    else {
      touch(groups, ask.group, classicMember, this.#state.now);
      classicMember.unsynced = true;
      this.#log.respond(incoming, { call: 'joinGroup', ...mixedJoinResponse(classicMember) });
    }
    return null;
  }

  sync(incoming: Incoming<RequestOf<'syncGroup'>>, group: Group): void {
    const synced = syncMixedGroup(group, this.#state.topics, incoming.ask);
    if (!synced.ok) {
      this.#log.respond(incoming, synced.fault);
      return;
    }
    const classicMember = group.members.get(incoming.ask.member);
    if (classicMember !== undefined) {
      touch(this.#state.groups, group.name, classicMember, this.#state.now);
      classicMember.unsynced = false;
    }
    this.#log.respond(incoming, { call: 'syncGroup', ...synced.value });
  }

  /** Works while the log is not writable, so that a full disk does not expire sessions. */
  keepAlive(incoming: Incoming<RequestOf<'keepAlive'>>, group: Group): void {
    const kept = heartbeatMixedGroup(group, incoming.ask);
    const classicMember = group.members.get(incoming.ask.member);
    if (kept.ok && classicMember !== undefined) touch(this.#state.groups, group.name, classicMember, this.#state.now);
    const refused = kept.ok ? kept.value : kept.fault;
    this.#log.respond(incoming, refused ?? { call: 'keepAlive' });
  }

  /** Handles LeaveGroup from a classic member, or from an administrator removing members of either protocol. */
  leave(incoming: Incoming<RequestOf<'leaveGroup'>>): void {
    const { groups, topics } = this.#state;
    const { group: name, members } = incoming.ask;
    const left = members.map((named) => {
      const group = groups.get(name);
      if (group === undefined) return { ...named, fault: fault('UNKNOWN_MEMBER', `group ${name} does not exist`) };
      const found = leaving(group, named);
      if (!found.ok) return { ...named, fault: found.fault };
      const refused = this.#log.propose(expel(groups, topics, group, [found.value.id]));
      return refused === null ? named : { ...named, fault: refused };
    });
    this.#state.changed(name);
    this.#log.respond(incoming, { call: 'leaveGroup', members: left });
  }
}
