/**
 * A simulated classic-protocol member with eager rebalancing: it revokes all partitions before joining. The leader
 * assigns, or the broker does if the group has KIP-848 members. Static members usually skip LeaveGroup.
 */
import { heartbeat } from '../../src/protocols/kafka/calls/heartbeat.ts';
import { type JoinGroupResponse, joinGroup } from '../../src/protocols/kafka/calls/join-group.ts';
import { leaveGroup } from '../../src/protocols/kafka/calls/leave-group.ts';
import { syncGroup } from '../../src/protocols/kafka/calls/sync-group.ts';
import { Writer } from '../../src/protocols/kafka/codec/writer.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import { readAssignment, writeAssignment } from '../../src/protocols/kafka/subscription.ts';
import type { PartitionHistory } from './checker.ts';
import { KafkaMember } from './kafka-member.ts';
import { CALL_MS_MAX } from './workload.ts';

const SESSION_MS = 12_000;
/** Longer than the session, so that a member that misses a rebalance sees its session expire first. */
const REBALANCE_MS = 30_000;
const CONSUMER = 'consumer';

export type MemberListName = JoinGroupResponse['members'];
/** The partitions assigned to each member, in member order. */
export type Shares = readonly (readonly PartitionHistory[])[];

export class ClassicMember extends KafkaMember {
  protected readonly recoverableErrors = [errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION];
  #member = '';
  /** -1 while the member needs to join. */
  #generation = -1;
  /** The last generation in which the member received an assignment. */
  #last = -1;
  #isBack = false;
  /** Whether the previous join returned no leader, which means that the broker assigned. */
  #wasBrokerAssigned: boolean | null = null;

  protected get joined(): boolean {
    return this.#generation >= 0;
  }

  protected get credentials() {
    return { memberId: this.#member, generationIdOrMemberEpoch: this.#generation };
  }

  protected get holder(): string {
    return this.instance ?? this.incarnationName;
  }

  /** The assignor name. */
  protected get protocolName(): string {
    return 'range';
  }

  protected forget(): void {
    this.rejoin();
  }

  protected override onRestart(): void {
    this.#member = '';
    this.#wasBrokerAssigned = null;
    this.#isBack = this.instance !== null;
  }

  /** Schedules a rejoin without revoking partitions. */
  protected rejoin(): void {
    this.#generation = -1;
  }

  /** Called before each join and on REBALANCE_IN_PROGRESS. */
  protected prepare(): void {
    this.releaseAll();
  }

  /** The subscription metadata for JoinGroup. */
  protected subscription(): Uint8Array {
    return subscriptionTo(0, this.topics, []);
  }

  /** Computes a round-robin assignment as the leader. */
  protected assign(members: MemberListName): Shares {
    return members.map((_, index) => this.places.filter((_place, at) => at % members.length === index));
  }

  /** Applies a new assignment. */
  protected given(places: readonly PartitionHistory[]): void {
    for (const place of places) this.positions.set(place, -1);
  }

  protected join(): void {
    this.prepare();
    if (this.#member === '' && this.instance !== null) this.comes();
    const protocols = [{ name: this.protocolName, metadata: this.subscription() }];
    const times = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS };
    const who = { groupId: this.group, memberId: this.#member, groupInstanceId: this.instance, protocolType: CONSUMER };
    this.ask(joinGroup, 9, { ...who, ...times, protocols }, REBALANCE_MS + 2 * CALL_MS_MAX, (response) => {
      if (response?.errorCode === errors.NONE) this.#sync(response);
      else {
        if (response?.errorCode === errors.MEMBER_ID_REQUIRED) this.#member = response.memberId;
        else this.#lost(response?.errorCode);
        this.begin();
      }
    });
  }

  #sync({ generationId, memberId, leader, members, skipAssignment }: JoinGroupResponse): void {
    this.#member = memberId;
    const brokerAssigns = leader === '';
    if (this.#wasBrokerAssigned === !brokerAssigns)
      this.mark(brokerAssigns ? 'group: upgraded to KIP-848' : 'group: downgraded to classic');
    this.#wasBrokerAssigned = brokerAssigns;
    const assigns = leader === memberId && skipAssignment !== true;
    const assignments = assigns ? written(members, this.assign(members)) : [];
    const asked = this.now();
    const kind = { protocolType: CONSUMER, protocolName: this.protocolName };
    const who = { groupId: this.group, generationId, memberId, groupInstanceId: this.instance, ...kind };
    this.ask(syncGroup, 5, { ...who, assignments }, REBALANCE_MS + 2 * CALL_MS_MAX, (response) => {
      if (response?.errorCode === errors.NONE) {
        this.checker.acked += 1;
        this.#generation = generationId;
        this.#told(response.assignment);
        this.holds(asked, SESSION_MS);
      } else this.#lost(response?.errorCode);
      this.begin();
    });
  }

  #told(assignment: Uint8Array): void {
    const named = readAssignment(assignment) ?? [];
    const isNamed = ({ topic: { name }, partition }: PartitionHistory): boolean =>
      named.some(({ topic, partitions }) => topic === name && partitions.includes(partition));
    const places = this.places.filter(isNamed);
    if (this.#isBack && places.length > 0 && this.#generation === this.#last)
      this.mark('group: a static classic member returned without a rebalance');
    this.#isBack = false;
    this.#last = this.#generation;
    this.given(places);
  }

  protected sendHeartbeat(): void {
    const asked = this.now();
    const generationId = this.#generation;
    const who = { groupId: this.group, generationId, memberId: this.#member, groupInstanceId: this.instance };
    this.ask(heartbeat, 4, who, CALL_MS_MAX, (response) => {
      if (response?.errorCode === errors.NONE) {
        this.checker.acked += 1;
        this.holds(asked, SESSION_MS);
        this.work();
        return;
      }
      this.refused(response?.errorCode);
      this.begin();
    });
  }

  protected refused(error: number | undefined): void {
    if (error === errors.REBALANCE_IN_PROGRESS) this.prepare();
    else this.#lost(error);
  }

  /** Drops the assignment if the error means that the member was fenced, removed or left behind by a new generation. */
  #lost(error: number | undefined): void {
    if (error === errors.FENCED_INSTANCE_ID) this.fenced();
    if (error === errors.UNKNOWN_MEMBER_ID) this.#member = '';
    if (error === errors.UNKNOWN_MEMBER_ID || error === errors.ILLEGAL_GENERATION) this.releaseAll();
  }

  /** A static member usually just disconnects; sometimes it is removed, as an admin would do. */
  protected leave(done: () => void): void {
    const members = [{ memberId: this.#member, groupInstanceId: this.instance }];
    this.releaseAll();
    if (this.instance === null || this.random.chance(0.2))
      this.ask(leaveGroup, 5, { groupId: this.group, members }, CALL_MS_MAX, done);
    else {
      this.disconnect();
      done();
    }
  }
}

/** Encodes the assignments for SyncGroup. */
function written(members: MemberListName, shares: Shares): { memberId: string; assignment: Uint8Array }[] {
  return members.map(({ memberId }, index) => ({
    memberId,
    assignment: writeAssignment(byTopic(shares[index] ?? [])),
  }));
}

function byTopic(places: readonly PartitionHistory[]): { topic: string; partitions: number[] }[] {
  const topics = [...new Set(places.map(({ topic }) => topic.name))];
  return topics.map((topic) => ({
    topic,
    partitions: places.filter((place) => place.topic.name === topic).map(({ partition }) => partition),
  }));
}

/** Encodes a consumer subscription. Version 1 includes the owned partitions. */
export function subscriptionTo(
  version: 0 | 1,
  topics: readonly string[],
  held: readonly PartitionHistory[],
): Uint8Array {
  const writing = new Writer();
  writing.begin();
  writing.int16(version);
  writing.int32(topics.length);
  for (const topic of topics) writing.string(false, topic);
  writing.int32(-1);
  if (version === 1) {
    const owned = byTopic(held);
    writing.int32(owned.length);
    for (const { topic, partitions } of owned) {
      writing.string(false, topic);
      writing.int32(partitions.length);
      for (const partition of partitions) writing.int32(partition);
    }
  }
  return Uint8Array.from(Buffer.concat(writing.finish()).subarray(4));
}
