/**
 * A simulated KIP-848 member: heartbeats report its owned partitions and return its assignment. It may share a group
 * with native or classic members. Static members can leave temporarily.
 */
import { consumerGroupHeartbeat } from '../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { metadata } from '../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import type { PartitionHistory } from './checker.ts';
import { KafkaMember } from './kafka-member.ts';
import { CALL_MS_MAX } from './workload.ts';

/** The broker's default session timeout. */
const SESSION_MS = 45_000;
/** Long enough to learn of a revocation even if responses are lost. */
const REBALANCE_MS = 120_000;
const [LEAVES_FOR_A_WHILE, LEAVES, JOINS] = [-2, -1, 0] as const;
const REJOINS: readonly (number | undefined)[] = [errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH];

type Given = readonly { readonly topicId: string; readonly partitions: readonly number[] }[];

export class ConsumerMember extends KafkaMember {
  protected readonly recoverableErrors = [errors.STALE_MEMBER_EPOCH, errors.FENCED_MEMBER_EPOCH];
  #epoch: number = JOINS;
  /** The last heartbeat failed, so the next must carry all fields. */
  #sendAllFields = false;
  /** The owned partitions changed since the last heartbeat. */
  #ownedChanged = false;
  /** The latest member epoch, kept across restarts. */
  #last: number = JOINS;
  /** The member left temporarily (epoch -2) and is returning. */
  #isBack = false;
  /** Topic names by id, from Metadata. */
  readonly #names = new Map<string, string>();

  protected get joined(): boolean {
    return this.#epoch > JOINS;
  }

  protected get credentials() {
    return { memberId: this.incarnationName, generationIdOrMemberEpoch: this.#epoch };
  }

  /** KIP-848 rejects a second member with the same instance id, so each incarnation is a separate owner. */
  protected get holder(): string {
    return this.incarnationName;
  }

  protected forget(): void {
    this.#epoch = JOINS;
    this.#sendAllFields = false;
    this.#ownedChanged = false;
  }

  protected join(): void {
    if (this.#names.size === this.topics.length) this.sendHeartbeat();
    else this.#learnNames();
  }

  #learnNames(): void {
    const topics = this.topics.map((name) => ({ topicId: NO_UUID, name }));
    this.ask(metadata, 12, { topics }, CALL_MS_MAX, (response) => {
      for (const { errorCode, name, topicId } of response?.topics ?? [])
        if (errorCode === errors.NONE && name !== null) this.#names.set(topicId, name);
      this.begin();
    });
  }

  protected sendHeartbeat(): void {
    const asked = this.now();
    const joins = this.#epoch === JOINS;
    const tells = joins || this.#ownedChanged || this.#sendAllFields;
    const subscription =
      joins || this.#sendAllFields ? this.#subscription() : { rebalanceTimeoutMs: -1, ...NO_SUBSCRIPTION };
    const who = { groupId: this.group, ...this.#who(this.#epoch) };
    const request = { ...who, ...subscription, topicPartitions: tells ? this.#owned() : null };
    [this.#ownedChanged, this.#sendAllFields] = [false, false];
    this.ask(consumerGroupHeartbeat, 1, request, CALL_MS_MAX, (response) => {
      if (response?.errorCode === errors.NONE) {
        this.checker.acked += 1;
        if (joins) this.#isIn(response.memberEpoch, response.assignment?.topicPartitions ?? []);
        this.#epoch = response.memberEpoch;
        this.#last = this.#epoch;
        if (response.assignment !== null) this.#given(response.assignment.topicPartitions);
        this.holds(asked, SESSION_MS);
        this.work();
        return;
      }
      this.#sendAllFields = true;
      this.refused(response?.errorCode);
      this.begin();
    });
  }

  #who(memberEpoch: number) {
    return { memberId: this.incarnationName, memberEpoch, instanceId: this.instance };
  }

  #isIn(epoch: number, given: Given): void {
    if (this.#isBack && epoch === this.#last && given.length > 0)
      this.mark('group: a static consumer returned without a rebalance');
    this.#isBack = false;
  }

  /** Members whose name ends in "p" subscribe by regex. */
  #subscription() {
    const byPattern = this.name.endsWith('p');
    return {
      rebalanceTimeoutMs: REBALANCE_MS,
      subscribedTopicNames: byPattern ? null : this.topics,
      subscribedTopicRegex: byPattern ? this.topics.join('|') : null,
      serverAssignor: this.random.chance(0.5) ? 'uniform' : 'range',
    };
  }

  #owned(): { topicId: string; partitions: number[] }[] {
    const all = [...this.#names].map(([topicId, name]) => ({
      topicId,
      partitions: this.held.filter(({ topic }) => topic.name === name).map(({ partition }) => partition as number),
    }));
    return all.filter(({ partitions }) => partitions.length > 0);
  }

  #given(given: Given): void {
    const named = given.map(({ topicId, partitions }) => ({ topic: this.#names.get(topicId), partitions }));
    const isGiven = (topic: string, partition: number): boolean =>
      named.some((one) => one.topic === topic && one.partitions.includes(partition));
    for (const place of this.places)
      if (!isGiven(place.topic.name, place.partition)) this.#revoke(place);
      else if (!this.positions.has(place)) this.positions.set(place, -1);
    this.#ownedChanged = true;
  }

  #revoke(place: PartitionHistory): void {
    if (this.positions.delete(place)) this.mark('group: a consumer revoked a partition');
  }

  protected refused(error: number | undefined): void {
    if (error === errors.UNRELEASED_INSTANCE_ID) {
      this.mark('group: a duplicate static consumer was rejected');
      this.pause();
    }
    if (error === errors.FENCED_INSTANCE_ID) this.fenced();
    if (!REJOINS.includes(error)) return;
    this.mark('group: a consumer was removed');
    this.releaseAll();
  }

  protected leave(done: () => void): void {
    this.#isBack = this.instance !== null && this.random.chance(0.8);
    const who = { groupId: this.group, ...this.#who(this.#isBack ? LEAVES_FOR_A_WHILE : LEAVES) };
    this.releaseAll();
    const nothing = { rebalanceTimeoutMs: -1, ...NO_SUBSCRIPTION, topicPartitions: null };
    this.ask(consumerGroupHeartbeat, 1, { ...who, ...nothing }, CALL_MS_MAX, done);
  }
}

const NO_SUBSCRIPTION = { subscribedTopicNames: null, serverAssignor: null } as const;
