/**
 * Dispatches the coordinator's requests, timers and topic changes to the group state machines, writes the resulting
 * records and responds once they are committed.
 */

import type { Address, Context } from '../../runtime/actor.ts';
import { unreachable } from '../../src/base/assert.ts';
import { takeNext } from '../../src/base/take-next.ts';
import {
  type ClientInfo,
  expel,
  handleHeartbeat,
  JOIN,
  reconcileHeld,
  refreshGroup,
  releases,
} from '../../src/core/group/consumer/heartbeat.ts';
import { dependsOnRights, wants } from '../../src/core/group/consumer/reconcile.ts';
import { overdue, touch } from '../../src/core/group/consumer/timeouts.ts';
import type { Group } from '../../src/core/group/group.ts';
import { Groups, type Migration } from '../../src/core/group/groups.ts';
import { evictUnused, expire } from '../../src/core/group/offsets/expiry.ts';
import {
  commitKafkaOffsets,
  commitRestoredOffsets,
  dropOffsets,
  type Moment,
} from '../../src/core/group/offsets/kafka-commits.ts';
import { commitMirroredOffsets, countMirroredOffsets } from '../../src/core/group/offsets/mirrored.ts';
import {
  type CommitDecision,
  commit,
  forgetTopics,
  inheritOffsets,
  resetMemoryTopicOffsets,
  startAddedPartitions,
} from '../../src/core/group/offsets/offsets.ts';
import { type PartitionKey, partitionOf, topicOf } from '../../src/core/group/partition-sets.ts';
import type { GroupRecord } from '../../src/core/group/record.ts';
import { ShareGroups } from '../../src/core/group/share-groups.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { GroupBounds } from '../../src/model/groups/group-settings.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { isRestoreId } from '../../src/model/mirror/link.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { WithMetadata } from '../messaging/leaders.ts';
import type { ConnectionSecurity } from '../requests/security.ts';
import type { StateLog } from '../state/log.ts';
import { freshUuid } from '../uuid.ts';
import { GroupAdministration } from './administration.ts';
import { ClassicCalls } from './classic-calls.ts';
import { CommittedOffsets } from './committed.ts';
import type { CoordinatorRequest } from './contract.ts';
import { Heartbeats, type Held, isMember, leaveResponse } from './heartbeats.ts';
import { GroupLog } from './log.ts';
import { MixedGroupCalls } from './mixed-group-calls.ts';
import type { Incoming } from './parts.ts';
import { RunningTime } from './running-time.ts';
import { serveShareCall } from './share-calls.ts';
import { GroupTopics } from './topics.ts';
import { GroupTransactions } from './transactions.ts';

type ClassicCall = RequestOf<'joinGroup'> | RequestOf<'syncGroup'> | RequestOf<'keepAlive'> | RequestOf<'leaveGroup'>;

export interface GroupRules extends WithMetadata {
  readonly requests: { readonly security: ConnectionSecurity };
  /** How long the first rebalance of an empty classic group waits for more members. */
  readonly initialRebalanceMs: number;
  /** How long unused committed offsets are kept. */
  readonly offsetRetentionMs: number;
  /** A user has chosen that time. Otherwise a group that is not Kafka's stays, because messages may arrive for it later. */
  readonly expiresAllGroups: boolean;
  readonly migration: Migration;
  /** Defaults and limits for the timeouts of KIP-848 members. */
  readonly groupBounds: GroupBounds;
  /** Process start, in Unix ms. In-memory topics have no older records. */
  readonly startedAt: number;
  /** The leader epoch of a standalone node's in-memory topics, which rises with each start. */
  readonly memoryEpoch: number;
  /** Memory budget shared by the shard's group coordinators. */
  readonly groupBudget: HeapBudget;
}

const GROUPS_PER_EXPIRY_STEP = 500;

const emptyGroups = ({ initialRebalanceMs, migration, groupBounds, groupBudget }: GroupRules): Groups =>
  new Groups(initialRebalanceMs, migration, groupBounds, groupBudget);

export class GroupCalls {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #classic: ClassicCalls;
  readonly #rules: GroupRules;
  readonly #mixed: MixedGroupCalls;
  readonly #administration: GroupAdministration;
  readonly transactions: GroupTransactions;
  readonly #committed: CommittedOffsets;
  readonly #time: RunningTime;
  #groups: Groups;
  /** The groups that the current expiry scan has yet to visit. */
  #unscanned: Iterator<Group> | null = null;
  #tickedAt = 0;
  #heartbeats: Heartbeats;
  #shares: ShareGroups;
  topics = new GroupTopics([]);
  readonly metadata: ShardMetadata;
  readonly security: ConnectionSecurity;
  /** The version of the access rules that the assignments reflect. */
  #rightsVersion: number | undefined;

  constructor(context: Context<never>, log: StateLog<GroupRecord>, rules: GroupRules) {
    this.#context = context;
    this.metadata = rules.metadata;
    this.security = rules.requests.security;
    this.#time = new RunningTime(() => context.monotonic());
    this.#log = new GroupLog(context, log);
    this.#rules = rules;
    this.#groups = emptyGroups(rules);
    this.#heartbeats = new Heartbeats(this.#groups, this.#rules.metadata);
    this.#shares = new ShareGroups(this.#groups);
    this.#classic = new ClassicCalls(context, this.#log, this);
    this.#mixed = new MixedGroupCalls(context, this.#log, this);
    this.#administration = new GroupAdministration(context, this.#log, this);
    this.transactions = new GroupTransactions(context, this.#log, this);
    this.#committed = new CommittedOffsets(context, this.#log, this, this.#administration.queries);
  }

  get groups(): Groups {
    return this.#groups;
  }

  /** The session clock, in ms; see {@link RunningTime}. */
  get now(): number {
    return this.#time.now;
  }

  /** Never before the process start, because older commits are checked for lost records. */
  get committedAt(): number {
    return Math.max(this.#context.now(), this.#rules.startedAt);
  }

  /** True while there are deadlines that need `tick` calls. */
  get waits(): boolean {
    const { classicGroups: barriers, occupied } = this.#groups;
    return this.transactions.busy || this.#heartbeats.size > 0 || occupied.size > 0 || barriers.size > 0;
  }

  /** Time until the next session or classic rebalance deadline has passed; Infinity if there is none. */
  msUntilDeadline(): number {
    let next = Infinity;
    const consider = (deadline: number): void => {
      // Earlier deadlines were seen by the last tick and are suspended, as for a member that waits in JoinGroup.
      if (deadline >= this.#tickedAt) next = Math.min(next, deadline);
    };
    for (const group of this.#groups.occupied) for (const member of group.members.values()) consider(member.dueAt);
    for (const group of this.#groups.classicGroups.all()) for (const deadline of group.deadlines()) consider(deadline);
    return Math.ceil(next - this.now) + 1;
  }

  counts(): unknown {
    return { groups: this.#groups.size, occupied: this.#groups.occupied.size, held: this.#heartbeats.size };
  }

  /** Rejects all held requests and clears the state before a replay. */
  reset(): void {
    this.refuseHeld(fault('UNAVAILABLE', 'the group coordinator is reloading its state'));
    // Finish queries before clearing the groups, or a pending offset reset would fail with UNKNOWN_GROUP.
    this.#administration.queries.reset();
    this.#groups.dispose();
    this.#unscanned = null;
    this.#groups = emptyGroups(this.#rules);
    this.#heartbeats = new Heartbeats(this.#groups, this.#rules.metadata);
    this.#shares = new ShareGroups(this.#groups);
  }

  refuseHeld(reason: Fault): void {
    for (const held of this.#heartbeats.all()) {
      this.#heartbeats.take(held.ask.group, held.member.id);
      this.#log.respond(held, reason);
    }
    this.#classic.refuseHeld(reason);
    this.transactions.refuseHeld(reason);
  }

  serve({ request, ask, client, host, principal, allowance, openedAt }: CoordinatorRequest, from: Address): void {
    if (this.#groups.unused.size > 0) this.#log.propose(evictUnused(this.#groups));
    const mayCreate = allowance !== undefined && 'group' in ask && ask.call !== 'alterGroup';
    const exceeded = mayCreate ? this.#checkShare(ask.group, allowance) : null;
    if (exceeded !== null) {
      this.#log.respond({ request, from }, exceeded);
      return;
    }
    switch (ask.call) {
      case 'heartbeat':
        this.#heartbeat({ request, ask, from }, { client, host, principal }, openedAt);
        if (principal) this.#administration.noteUser(ask, principal.user);
        break;
      case 'joinGroup':
      case 'syncGroup':
      case 'keepAlive':
      case 'leaveGroup':
        this.#classicCall({ request, ask, from }, { client, host });
        if (principal && 'member' in ask) this.#administration.noteUser(ask, principal.user);
        break;
      case 'shareHeartbeat':
      case 'describeShareGroup': {
        const reply = serveShareCall(this, this.#shares, ask, { client, host }, this.#context.monotonic());
        this.#log.respond({ request, from }, reply.ok ? reply.value : reply.fault);
        break;
      }
      case 'commitOffsets':
        this.#log.decided({ request, from }, 'commitOffsets', this.#commitOffsets(ask));
        break;
      case 'dropOffsets':
        this.#log.decided({ request, from }, 'dropOffsets', this.#dropOffsets(ask));
        break;
      case 'commitInTransaction':
        this.transactions.commit({ request, ask, from }, openedAt);
        break;
      case 'storeOffsets':
        this.transactions.store({ request, ask, from });
        break;
      case 'settleOffsets':
        this.transactions.settle({ request, ask, from });
        break;
      case 'commit':
        this.#commit({ request, ask, from });
        break;
      case 'committed':
        this.#committed.serve({ request, ask, from });
        break;
      case 'groups':
        if (ask.mirror === undefined) this.#administration.serve({ request, ask, from });
        else this.#log.respond({ request, from }, this.#mirroredGroups(ask.mirror));
        break;
      case 'describeGroup':
      case 'inspectGroup':
      case 'resetGroup':
      case 'deleteGroup':
      case 'groupSettings':
      case 'alteredGroups':
      case 'alterGroup':
        this.#administration.serve({ request, ask, from, allowance });
        break;
      default:
        unreachable(ask);
    }
  }

  #commitOffsets(ask: RequestOf<'commitOffsets'>): Result<CommitDecision> {
    if (ask.mirror === undefined)
      return this.#committed.withEpochs(
        commitKafkaOffsets(this.#groups, this.topics, ask, this.#moment),
        this.#rules.memoryEpoch,
      );
    if (isRestoreId(ask.mirror)) return commitRestoredOffsets(this.#groups, this.topics, ask, this.#moment);
    return commitMirroredOffsets(this.#groups, this.topics, ask, this.#moment, {
      retentionMs: this.#rules.offsetRetentionMs,
      isCopying: this.#copiedBy(ask.mirror),
    });
  }

  #copiedBy(mirror: string): (topic: TopicId) => boolean {
    return (topic) => {
      const link = this.metadata.topic(topic)?.mirror;
      return link?.state === 'copying' && link.id === mirror;
    };
  }

  #mirroredGroups(mirror: string): ReplyOf<'groups'> {
    const isCopying = this.#copiedBy(mirror);
    const counts = [...this.#groups.all()].map(
      ({ name }) => [name, countMirroredOffsets(this.#groups, name, isCopying)] as const,
    );
    return { call: 'groups', groups: [], mirrored: counts.filter(([, count]) => count > 0) };
  }

  #dropOffsets(ask: RequestOf<'dropOffsets'>): Result<CommitDecision> {
    if (ask.mirror === undefined) return dropOffsets(this.#groups, this.topics, ask);
    const isCopying = this.#copiedBy(ask.mirror);
    const follows = countMirroredOffsets(this.#groups, ask.group, isCopying) > 0;
    return dropOffsets(this.#groups, this.topics, {
      ...ask,
      places: ask.places.filter(({ topic }) => follows && isCopying(topic)),
    });
  }

  /** Unused groups make room, as they do at the coordinator's own limit. */
  #checkShare(name: string, allowance: Allowance): Fault | null {
    const groups = this.#groups;
    if (groups.admit(name, allowance) === null) return null;
    this.#log.propose(evictUnused(groups, true));
    return groups.admit(name, allowance);
  }

  /** Routes a classic-protocol request according to whether its group is classic or KIP-848. */
  #classicCall({ ask, ...incoming }: Incoming<ClassicCall>, who: ClientInfo): void {
    const group = this.#groups.get(ask.group);
    const assigned = group !== undefined && group.members.size > 0 ? group : undefined;
    switch (ask.call) {
      case 'joinGroup':
        this.#join({ ...incoming, ask }, who, assigned !== undefined);
        break;
      case 'syncGroup':
        if (assigned !== undefined) this.#mixed.sync({ ...incoming, ask }, assigned);
        else this.#classic.sync({ ...incoming, ask });
        break;
      case 'keepAlive':
        if (assigned !== undefined) this.#mixed.keepAlive({ ...incoming, ask }, assigned);
        else this.#classic.keepAlive({ ...incoming, ask });
        break;
      case 'leaveGroup':
        if (assigned !== undefined) this.#mixed.leave({ ...incoming, ask });
        else this.#classic.leave({ ...incoming, ask });
        break;
      default:
        unreachable(ask);
    }
  }

  #join(incoming: Incoming<RequestOf<'joinGroup'>>, who: ClientInfo, assigned: boolean): void {
    const member = assigned ? this.#mixed.join(incoming, who) : incoming.ask.member;
    if (member !== null) this.#classic.join({ ...incoming, ask: { ...incoming.ask, member } }, who);
  }

  // ---- replay, topic changes and timers

  /** Rebuilds in-memory state after a replay. Classic members get fresh sessions. */
  restore(): void {
    this.#committed.replayed(this.#rules.startedAt);
    this.#groups.classicGroups.restore(this.#groups.all(), this.now);
  }

  /** Catches up with the topic changes missed during a replay or while the log was not writable. */
  settleAll(): void {
    for (const group of [...this.#groups.all()]) {
      // In a cluster, this node's start says nothing about a topic's data; see committed.ts.
      if (!this.metadata.clustered)
        this.#log.propose(
          resetMemoryTopicOffsets(group, this.#rules.startedAt, (topic) => this.topics.inMemory(topic)),
        );
      this.#adapt(group);
    }
  }

  topicChanged(topic: Topic): void {
    const before = this.topics.byId(topic.id)?.partitions;
    this.topics.add(topic);
    // Skip changes to settings only: they do not affect groups, and can hit every topic at once.
    if (this.#log.refusal !== null || before === topic.partitions.length) return;
    // Classic consumers know a topic only by its name, and would go on at their offsets in the one that an undo has replaced.
    if (before === undefined && topic.absorbed !== undefined) this.#classic.evictReaders(topic.name);
    if (before !== undefined)
      for (const group of [...this.#groups.all()]) if (group.nativeTopics?.has(topic.id)) this.#adapt(group);
    for (const group of [...this.#groups.occupied]) if (wants(group, this.topics, topic.name)) this.#adapt(group);
  }

  topicGone(topic: TopicId): void {
    this.topics.drop(topic);
    if (this.#log.refusal !== null) return;
    // Update only the affected groups, since there may be very many.
    for (const group of [...this.#groups.all()])
      if (group.topics.has(topic) || group.hasCommitted(topic)) this.#adapt(group);
  }

  /** Expires unused offsets and empty groups. Returns true if the scan needs another step. */
  expire(): boolean {
    if (this.#log.refusal !== null) return false;
    this.#shares.expire(this.#context.monotonic());
    this.#unscanned ??= this.#groups.all();
    const step = takeNext(this.#unscanned, GROUPS_PER_EXPIRY_STEP);
    const asked = new Set<PartitionKey>();
    const undecided = new Set<Group>();
    for (const group of step)
      this.#expireOffsets(group, (key) => {
        undecided.add(group);
        asked.add(key);
        return true;
      });
    if (undecided.size > 0 && this.#rules.expiresAllGroups) this.#expireIfRead([...undecided], [...asked]);
    if (step.length < GROUPS_PER_EXPIRY_STEP) this.#unscanned = null;
    return this.#unscanned !== null;
  }

  #expireOffsets(group: Group, mayHaveUnread: (key: PartitionKey) => boolean): void {
    // The offsets in a topic that is kept for undo must last until it returns.
    if (this.#holdsKeptOffsets(group)) return;
    const { time } = this.#context;
    const { offsetRetentionMs: keptMs } = this.#rules;
    const owner = componentsOf(this.metadata.documents).declaredFor(group.name);
    this.#log.propose(
      expire(this.#groups, this.topics, group, time.now(), keptMs, time.expiryTime(keptMs), owner, mayHaveUnread),
    );
  }

  /** Asks the partitions what they store. If one does not respond, its groups are left to the next scan. */
  #expireIfRead(groups: readonly Group[], keys: readonly PartitionKey[]): void {
    const queries = keys.flatMap((key) => {
      const partition = this.topics.partition(topicOf(key), partitionOf(key));
      return partition === undefined ? [] : { key, partition, ask: { type: 'describe' } as const };
    });
    this.#administration.queries.ask(queries, (responses) => {
      const stored = new Map(queries.map(({ key }, index) => [key, responses[index]]));
      for (const group of groups)
        if (this.#log.refusal === null && this.#groups.get(group.name) === group)
          this.#expireOffsets(group, (key) => {
            const log = stored.get(key);
            return log?.type !== 'described' || Math.max(log.begin, group.offsets.get(key)?.offset ?? 0) < log.end;
          });
    });
  }

  #holdsKeptOffsets({ offsets }: Group): boolean {
    const { keptTopics } = this.metadata;
    return keptTopics.size > 0 && [...offsets.keys()].some((key) => keptTopics.has(topicOf(key)));
  }

  tick(): void {
    this.#tickedAt = this.now;
    this.transactions.tick();
    if (this.#log.refusal === null) {
      for (const group of [...this.#groups.occupied]) this.#expelOverdue(group);
      this.#classic.tick();
      this.#followRights();
    }
    const now = this.now;
    for (const held of this.#heartbeats.all())
      if (now >= held.until || this.#heartbeats.limitsChanged(held)) this.#answerHeld(held);
  }

  #followRights(): void {
    if (this.#rightsVersion === this.security.version) return;
    this.#rightsVersion = this.security.version;
    for (const group of [...this.#groups.occupied]) if (dependsOnRights(group)) this.#adapt(group);
  }

  /** Updates a group's offsets and target assignment to the current topics. */
  #adapt(group: Group): void {
    this.#log.propose(inheritOffsets(group, this.metadata, this.committedAt));
    this.#log.propose(
      forgetTopics(
        group,
        (topic) => this.topics.byId(topic) !== undefined || this.metadata.storedTopic(topic) !== undefined,
      ),
    );
    this.#log.propose(startAddedPartitions(this.#groups, this.topics, group, this.committedAt));
    this.#log.propose(refreshGroup(this.#groups, this.topics, group.name));
    this.changed(group.name);
  }

  #expelOverdue(group: Group): void {
    const members = overdue(this.#groups, group, this.now);
    if (members.length === 0) return;
    this.#context.log.info({ group: group.name, members: members.length }, 'removing group members that timed out');
    this.#log.propose(expel(this.#groups, this.topics, group, members));
    this.changed(group.name);
  }

  get #moment(): Moment {
    return { now: this.now, at: this.committedAt };
  }

  // ---- heartbeats

  #heartbeat(received: Incoming<RequestOf<'heartbeat'>>, who: ClientInfo, openedAt: number): void {
    const incoming = this.#withMemberId(received);
    const { ask } = incoming;
    if (this.#mayBeStale(incoming, openedAt)) {
      this.#log.respond(
        incoming,
        fault('OVERLOADED', 'the member has since used a newer connection; retry the request'),
      );
      return;
    }
    // Only one heartbeat of a member may be pending.
    const superseded = this.#heartbeats.take(ask.group, ask.member);
    if (superseded !== undefined) this.#answerTaken(superseded);
    const refused = this.#log.propose(handleHeartbeat(this.#groups, this.topics, ask, who));
    const member = this.#groups.get(ask.group)?.members.get(ask.member);
    // Renew the session even if the log is not writable, so that a full disk does not expire members.
    if (member !== undefined && refused !== null && refused === this.#log.refusal)
      touch(this.#groups, ask.group, member, this.now);
    if (refused !== null) this.#log.respond(incoming, refused);
    else if (member === undefined || ask.epoch < 0) this.#log.respond(incoming, leaveResponse(ask));
    else {
      touch(this.#groups, ask.group, member, this.now);
      this.#heartbeats.hear(member, openedAt);
      if (ask.waitMs > 0 && !this.#heartbeats.hasUpdate(incoming, member))
        this.#heartbeats.hold(incoming, member, this.now);
      else this.#log.respond(incoming, this.#heartbeats.reply(incoming, member));
    }
    this.changed(ask.group);
  }

  /** True if the heartbeat would release partitions and may have been delayed on an abandoned connection. */
  #mayBeStale({ ask, from: { name } }: Incoming<RequestOf<'heartbeat'>>, openedAt: number): boolean {
    const member = this.#groups.get(ask.group)?.members.get(ask.member);
    if (member === undefined || !releases(ask, member)) return false;
    return this.#heartbeats.requiresRetry(member, { name, openedAt });
  }

  /** Generates a member id for a client that joins without one. */
  #withMemberId(incoming: Incoming<RequestOf<'heartbeat'>>): Incoming<RequestOf<'heartbeat'>> {
    const { ask } = incoming;
    if (ask.member !== '' || ask.epoch !== JOIN) return incoming;
    return { ...incoming, ask: { ...ask, member: freshUuid(this.#context.random) } };
  }

  /** Drops or rebuilds the in-memory classic group after a possible upgrade or downgrade. */
  #syncClassicState(name: string): void {
    const group = this.#groups.get(name);
    if (group === undefined) return;
    if (group.members.size > 0) this.#classic.dissolve(name);
    else this.#groups.classicGroups.restore([group], this.now);
  }

  /** Reconciles the members with a held heartbeat, and responds to those that have an update. */
  changed(name: string): void {
    this.#syncClassicState(name);
    for (const held of this.#heartbeats.of(name)) {
      const group = this.#groups.get(name);
      if (group !== undefined && isMember(group, held) && this.#log.refusal === null)
        this.#log.propose(reconcileHeld(group, held.member));
      if (!isMember(group, held) || this.#heartbeats.hasUpdate(held, held.member)) this.#answerHeld(held);
    }
  }

  #answerHeld(held: Held): void {
    this.#heartbeats.take(held.ask.group, held.member.id);
    this.#answerTaken(held);
  }

  #answerTaken(held: Held): void {
    if (!isMember(this.#groups.get(held.ask.group), held))
      this.#log.respond(held, fault('FENCED_MEMBER', `${held.member.id} is no longer a member of ${held.ask.group}`));
    else {
      // Time spent in a held heartbeat does not count against the session.
      touch(this.#groups, held.ask.group, held.member, this.now);
      this.#log.respond(held, this.#heartbeats.reply(held, held.member));
    }
  }

  // ---- offsets

  #commit({ ask, ...incoming }: Incoming<RequestOf<'commit'>>): void {
    const { offsetRetentionMs } = this.#rules;
    const decision = commit(this.#groups, this.topics, ask, this.committedAt, offsetRetentionMs);
    this.#log.decided(incoming, 'commit', this.#committed.withEpochs(decision, this.#rules.memoryEpoch));
  }
}
