/**
 * Serves requests for classic groups: runs their effects and holds JoinGroup and SyncGroup requests in memory until the
 * rebalance phase completes.
 */

import type { Context } from '../../runtime/actor.ts';
import { assert, unreachable } from '../../src/base/assert.ts';
import type { Effect } from '../../src/core/group/classic/member.ts';
import { CONSUMER } from '../../src/core/group/classic/member.ts';
import { join, keepAlive, leave, sync } from '../../src/core/group/classic/requests.ts';
import { type ClientInfo, refreshGroup } from '../../src/core/group/consumer/heartbeat.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { freshUuid } from '../uuid.ts';
import type { GroupLog } from './log.ts';
import type { CoordinatorState, Incoming } from './parts.ts';

type Waiting = Incoming<RequestOf<'joinGroup'> | RequestOf<'syncGroup'>>;

export class ClassicCalls {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: CoordinatorState;
  /** Keyed by a local id, because request ids from different connections can collide. */
  readonly #waiting = new Map<number, Waiting>();
  #number = 0;

  constructor(context: Context<never>, log: GroupLog, state: CoordinatorState) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
  }

  join(incoming: Incoming<RequestOf<'joinGroup'>>, who: ClientInfo): void {
    const { ask } = incoming;
    const freshId = `${ask.instance ?? who.client}-${freshUuid(this.#context.random)}`;
    this.#wait(incoming, (request) => join(this.#state.groups, ask, { ...who, request, freshId }, this.#state.now));
  }

  sync(incoming: Incoming<RequestOf<'syncGroup'>>): void {
    this.#wait(incoming, (request) => sync(this.#state.groups, incoming.ask, request, this.#state.now));
  }

  /** Works while the log is not writable, so that a full disk does not expire sessions. */
  keepAlive(incoming: Incoming<RequestOf<'keepAlive'>>): void {
    const refused = keepAlive(this.#state.groups, incoming.ask, this.#state.now);
    this.#log.respond(incoming, refused ?? { call: 'keepAlive' });
  }

  leave(incoming: Incoming<RequestOf<'leaveGroup'>>): void {
    const { group, members } = incoming.ask;
    const refusal = this.#log.refusal;
    const left =
      refusal === null
        ? leave(this.#state.groups, group, members, this.#state.now)
        : ({ ok: false, fault: refusal } as const);
    this.#runEffects(group);
    this.#log.respond(incoming, left.ok ? { call: 'leaveGroup', members: left.value } : left.fault);
  }

  /** Clears a group's classic state after an upgrade to KIP-848. Waiting members must rejoin. */
  dissolve(group: string): void {
    this.#state.groups.classicGroups.get(group)?.dissolve();
    this.#runEffects(group);
  }

  /** Makes the consumers of a topic join again, so that they give up their positions and fetch the committed offsets. */
  evictReaders(topic: string): void {
    for (const classicGroup of [...this.#state.groups.classicGroups.all()]) {
      if (classicGroup.protocolType !== CONSUMER || !classicGroup.subscribes(topic)) continue;
      for (const member of [...classicGroup.members.keys()]) classicGroup.drop(member, this.#state.now);
      this.#runEffects(classicGroup.group);
    }
  }

  /** Enforces deadlines. The log must be writable. */
  tick(): void {
    for (const classicGroup of [...this.#state.groups.classicGroups.all()]) {
      classicGroup.tick(this.#state.now);
      this.#runEffects(classicGroup.group);
    }
  }

  refuseHeld(reason: Fault): void {
    for (const classicGroup of this.#state.groups.classicGroups.all()) {
      classicGroup.refuseAll(reason);
      this.#runEffects(classicGroup.group);
    }
    assert(this.#waiting.size === 0, 'a held request belongs to no classic group');
  }

  #wait(incoming: Waiting, step: (request: number) => Fault | null): void {
    const request = ++this.#number;
    this.#waiting.set(request, incoming);
    const refused = this.#log.refusal ?? step(request);
    if (refused !== null) {
      this.#waiting.delete(request);
      this.#log.respond(incoming, refused);
    }
    this.#runEffects(incoming.ask.group);
  }

  /** Runs a classic group's accumulated effects. */
  #runEffects(group: string): void {
    const { groups, topics } = this.#state;
    const effects = groups.classicGroups.take(group);
    for (const effect of effects) this.#runEffect(effect);
    if (effects.length > 0 && this.#log.refusal === null) this.#log.propose(refreshGroup(groups, topics, group));
  }

  #runEffect(effect: Effect): void {
    switch (effect.type) {
      case 'record': {
        const refused = this.#log.propose([effect.record]);
        assert(refused === null, 'a classic group changed while the log was not writable');
        break;
      }
      case 'joined':
        this.#log.respond(this.#take(effect.request), { call: 'joinGroup', ...effect.joined });
        break;
      case 'synced':
        this.#log.respond(this.#take(effect.request), { call: 'syncGroup', ...effect.synced });
        break;
      case 'refused':
        this.#log.respond(this.#take(effect.request), effect.fault);
        break;
      default:
        unreachable(effect);
    }
  }

  #take(request: number): Waiting {
    const incoming = this.#waiting.get(request);
    assert(incoming !== undefined, 'response effect without a pending request');
    this.#waiting.delete(request);
    return incoming;
  }
}
