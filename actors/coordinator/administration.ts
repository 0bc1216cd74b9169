/** The coordinator's admin requests: list, describe, configure and delete groups, and reset their offsets. */

import type { Context } from '../../runtime/actor.ts';
import { summaries } from '../../src/core/group/describe.ts';
import { Group } from '../../src/core/group/group.ts';
import { inspect } from '../../src/core/group/inspect.ts';
import { emptyGroup } from '../../src/core/group/offsets/offsets.ts';
import { offsetBytes } from '../../src/core/group/offsets/pending.ts';
import { partitionKey, topicOf } from '../../src/core/group/partition-sets.ts';
import { alterSettings } from '../../src/core/group/settings.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import { resetMetadata } from '../../src/model/components/ownership.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import type { GroupTime } from '../../src/model/groups/group-settings.ts';
import { mirrorNamed } from '../../src/model/mirror/documents.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { groupBacklogs } from './backlogs.ts';
import type { GroupReply } from './contract.ts';
import type { GroupLog } from './log.ts';
import { PartitionQueries } from './partition-queries.ts';
import type { CoordinatorState, Incoming } from './parts.ts';
import { describeGroup } from './report.ts';
import { planReset } from './reset.ts';

type Ask = RequestOf<
  | 'groups'
  | 'describeGroup'
  | 'inspectGroup'
  | 'resetGroup'
  | 'deleteGroup'
  | 'groupSettings'
  | 'alteredGroups'
  | 'alterGroup'
>;

const unknownGroup = (name: string): Fault => fault('UNKNOWN_GROUP', `group ${name} does not exist`);

export class GroupAdministration {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: CoordinatorState;
  readonly queries: PartitionQueries;
  /** The user of each member. It is not persisted, because the member's next heartbeat tells it again. */
  readonly #users = new WeakMap<object, string>();

  constructor(context: Context<never>, log: GroupLog, state: CoordinatorState) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
    this.queries = new PartitionQueries(context, state.metadata);
  }

  serve({ ask, ...incoming }: Incoming<Ask>): void {
    if (ask.call === 'describeGroup') this.#describe({ ...incoming, ask });
    else if (ask.call === 'resetGroup') this.#reset({ ...incoming, ask });
    else this.#log.respond(incoming, this.#answer(ask, incoming.allowance));
  }

  /** Serves the requests that need not query partitions. */
  #answer(ask: Exclude<Ask, RequestOf<'describeGroup' | 'resetGroup'>>, allowance?: Allowance): GroupReply | Fault {
    const { groups, topics } = this.#state;
    switch (ask.call) {
      case 'groups':
        return this.#list(ask);
      case 'inspectGroup': {
        const report = inspect(groups, topics, ask.group);
        return report === undefined ? unknownGroup(ask.group) : { call: ask.call, report };
      }
      case 'deleteGroup':
        return this.#delete(ask) ?? { call: ask.call, group: ask.group };
      // Also works for unknown groups, because settings can be made before a group exists.
      case 'groupSettings': {
        const own = Object.keys(groups.settingsOf(ask.group)) as GroupTime[];
        return { call: ask.call, inForce: groups.timesOf(ask.group), own };
      }
      case 'alteredGroups':
        return { call: ask.call, groups: [...groups.withSettings.keys()] };
      case 'alterGroup':
        return this.#alter(ask, allowance) ?? { call: ask.call };
    }
  }

  #list({ reading, backlogs: query }: RequestOf<'groups'>): ReplyOf<'groups'> {
    const { groups, topics, metadata } = this.#state;
    if (query !== undefined)
      return {
        call: 'groups',
        groups: [],
        backlogs: groupBacklogs(groups, topics, componentsOf(metadata.documents), query),
      };
    const reads = (name: string): boolean =>
      [...(groups.get(name)?.offsets.keys() ?? [])].some((key) => topicOf(key) === reading);
    return {
      call: 'groups',
      groups: [...summaries(groups)].filter(({ group }) => reading === undefined || reads(group)),
    };
  }

  noteUser(ask: { readonly group: string; readonly member: string }, user: string): void {
    const member = this.#member(ask.group, ask.member);
    if (member !== undefined) this.#users.set(member, user);
  }

  #member(group: string, id: string): object | undefined {
    const { groups } = this.#state;
    return groups.classicGroups.get(group)?.members.get(id) ?? groups.get(group)?.members.get(id);
  }

  #describe(incoming: Incoming<RequestOf<'describeGroup'>>): void {
    const { group: name, popped } = incoming.ask;
    const classicGroup = this.#state.groups.classicGroups.get(name);
    // A classic group has no persisted state until its first join phase completes, and a POP group may never have any.
    const group = this.#state.groups.get(name) ?? (classicGroup || popped ? new Group(name) : undefined);
    if (group === undefined) {
      this.#log.respond(incoming, unknownGroup(name));
      return;
    }
    const userOf = (id: string) => this.#users.get(this.#member(name, id) ?? {});
    const { questions: queries, reply } = describeGroup(group, classicGroup, this.#state.topics, popped, userOf);
    this.queries.ask(queries, (responses) => this.#log.respond(incoming, reply(responses, this.#context.now())));
  }

  #groupToReset({ group: name, creates }: RequestOf<'resetGroup'>): Result<Group> {
    const group = emptyGroup(this.#state.groups, name);
    if (group.ok || group.fault.code !== 'UNKNOWN_GROUP') return group;
    // A component holds back retention even if it has no offsets, and only a reset frees those records.
    if (!creates && componentsOf(this.#state.metadata.documents).declaredFor(name) === undefined) return group;
    const full = this.#state.groups.checkNew(name);
    return full === null ? ok(new Group(name)) : { ok: false, fault: full };
  }

  #reset(incoming: Incoming<RequestOf<'resetGroup'>>): void {
    const group = this.#groupToReset(incoming.ask);
    if (!group.ok) {
      this.#log.respond(incoming, group.fault);
      return;
    }
    const { places, dryRun } = incoming.ask;
    const plan = planReset(places, this.#state.topics);
    this.queries.ask(plan.questions, (responses) => {
      // Members may have joined while the partitions were queried.
      const still = this.#groupToReset(incoming.ask);
      if (!still.ok) {
        this.#log.respond(incoming, still.fault);
        return;
      }
      const { committedAt, metadata } = this.#state;
      const mark = resetMetadata(metadata.documents, incoming.ask.group, committedAt);
      const { record, parts } = plan.decide(still.value, responses, committedAt, mark);
      const added = places.filter(({ topic, partition }) => !still.value.offsets.has(partitionKey(topic, partition)));
      const refused =
        record === null || dryRun
          ? null
          : (this.#state.groups.checkGrowth(added.length * offsetBytes(''), 'OFFSETS_FULL', 'more offsets') ??
            this.#log.propose([record]));
      this.#log.respond(incoming, refused ?? { call: 'resetGroup', parts });
    });
  }

  #delete({ group: name, validateOnly }: RequestOf<'deleteGroup'>): Fault | null {
    const group = emptyGroup(this.#state.groups, name);
    const refused = group.ok ? this.#rehearsalRefusal(group.value) : group.fault;
    return refused ?? (validateOnly ? null : this.#log.propose([{ group: name, type: 'deleted' }]));
  }

  /** A mirror keeps the offsets from before its rehearsal in the group, under hidden topics. */
  #rehearsalRefusal({ name, offsets }: Group): Fault | null {
    const { metadata } = this.#state;
    for (const key of offsets.keys()) {
      const link = metadata.topic(topicOf(key))?.mirror;
      if (link?.replaces !== undefined && mirrorNamed(metadata.documents, link.name)?.rehearsal !== undefined)
        return fault(
          'GROUP_NOT_EMPTY',
          `group ${name} cannot be deleted during the rehearsal of the mirror ${link.name}`,
        );
    }
    return null;
  }

  #alter({ group, change, validateOnly }: RequestOf<'alterGroup'>, allowance?: Allowance): Fault | null {
    const { groups } = this.#state;
    const record = alterSettings(groups, group, change, allowance);
    if (!record.ok) return record.fault;
    if (record.value === null || validateOnly) return null;
    const refused = this.#log.propose([record.value]);
    if (refused === null && groups.withSettings.has(group)) groups.attributeSettings(group, allowance?.user);
    return refused;
  }
}
