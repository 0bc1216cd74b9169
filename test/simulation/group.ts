/**
 * A simulated native-protocol group member that joins, heartbeats and commits. It does not fetch: it derives offsets
 * from the end offsets that readers observed.
 */

import type { TopicPartitions as GroupPartitions } from '../../src/model/groups/group.ts';
import { id, type Offset } from '../../src/model/ids.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { PartitionHistory } from './checker.ts';
import type { OwnershipChecker } from './ownership-checker.ts';
import { CALL_MS_MAX, failureOf, Workload, type WorkloadContext } from './workload.ts';

export interface MemberOptions {
  readonly group: string;
  readonly owners: OwnershipChecker;
  /** Partitions of the subscribed topics. */
  readonly places: readonly PartitionHistory[];
  /** The group also has Kafka members. */
  readonly beside?: boolean;
}

const SESSION_MS = 12_000;
/** Long enough to learn of a revocation even if responses are lost. */
const REBALANCE_MS = 120_000;
const REJOIN: ReadonlySet<string> = new Set(['FENCED_MEMBER', 'UNKNOWN_MEMBER']);

export class Member extends Workload {
  readonly #options: MemberOptions;
  readonly #member: string;
  #epoch = 0;
  /** Position in each owned partition; -1 until the committed offset is fetched. */
  readonly #held = new Map<PartitionHistory, number>();
  #ownedChanged = false;
  #inFlight = 0;

  constructor(name: string, context: WorkloadContext, options: MemberOptions) {
    super(name, context);
    this.#options = options;
    this.#member = `${options.group}-${name}`;
  }

  get idle(): boolean {
    return this.#inFlight === 0;
  }

  get group(): string {
    return this.#options.group;
  }

  get held(): readonly PartitionHistory[] {
    return [...this.#held.keys()];
  }

  begin(): void {
    this.#heartbeat();
    this.#work();
  }

  // ---- membership

  #heartbeat(): void {
    if (this.ending) return;
    const owned = this.#ownedChanged ? { owned: this.#owned() } : {};
    this.#ownedChanged = false;
    const who = { call: 'heartbeat', group: this.#options.group, member: this.#member, epoch: this.#epoch } as const;
    const topics = [...new Set(this.#options.places.map(({ topic }) => topic.name))];
    const joining = {
      topics,
      assignor: 'sticky',
      sessionMs: SESSION_MS,
      rebalanceMs: REBALANCE_MS,
      waitMs: 0,
    } as const;
    const request: RequestOf<'heartbeat'> =
      this.#epoch === 0 ? { ...who, ...joining } : { ...who, ...owned, waitMs: this.random.below(5_000) };
    const asked = this.now();
    this.#inFlight += 1;
    this.client.call(request, request.waitMs + CALL_MS_MAX, (outcome) => {
      this.#inFlight -= 1;
      const rejection = failureOf(outcome, 'heartbeat');
      if (rejection === null) this.#onResponse((outcome as { readonly reply: ReplyOf<'heartbeat'> }).reply, asked);
      else {
        // The heartbeat may not have arrived, so report the owned partitions again.
        this.#ownedChanged = true;
        this.trace(`${this.name}: ${rejection} to a heartbeat`);
        if (REJOIN.has(rejection)) this.#start();
      }
      this.later(10, 4_500, () => this.#heartbeat());
    });
  }

  #start(): void {
    this.#epoch = 0;
    this.#held.clear();
    this.#ownedChanged = false;
    this.#options.owners.holdsNothing(this.#options.group, this.#member, this.#member);
  }

  #onResponse(reply: ReplyOf<'heartbeat'>, asked: number): void {
    this.checker.acked += 1;
    this.#epoch = reply.epoch;
    this.#assigned(reply);
    const { group, owners } = this.#options;
    owners.holds(group, this.#member, this.#member, this.held, asked + SESSION_MS);
  }

  #assigned({ assignment }: ReplyOf<'heartbeat'>): void {
    if (assignment === undefined) return;
    const given = new Set(
      assignment.flatMap(({ topic, partitions }) =>
        partitions.map((partition) => this.checker.place(topic, partition) as PartitionHistory),
      ),
    );
    for (const place of [...this.#held.keys()]) if (!given.has(place)) this.#revoke(place);
    for (const place of given) if (!this.#held.has(place)) this.#held.set(place, -1);
    this.#ownedChanged = true;
  }

  #revoke(place: PartitionHistory): void {
    this.#held.delete(place);
    if (this.#options.beside === true) this.mark('group: a native member revoked a partition in a mixed group');
  }

  #owned(): GroupPartitions[] {
    const topics = [...new Set(this.held.map(({ topic }) => topic.id))];
    return topics.map((topic) => ({
      topic,
      partitions: this.held.filter((place) => place.topic.id === topic).map(({ partition }) => partition),
    }));
  }

  // ---- offsets

  #work(): void {
    this.later(1_000, 15_000, () => {
      if (this.ending) return;
      const withoutOffset = this.held.filter((place) => this.#held.get(place) === -1);
      if (withoutOffset.length > 0 || this.random.chance(0.2)) this.#request();
      else if (this.#epoch > 0 && this.#held.size > 0) this.#commit();
      this.#work();
    });
  }

  #request(): void {
    const asked = this.now();
    const { group } = this.#options;
    this.client.call({ call: 'committed', group }, CALL_MS_MAX, (outcome) => {
      if (failureOf(outcome, 'committed') !== null) return;
      const { parts } = (outcome as { readonly reply: ReplyOf<'committed'> }).reply;
      this.checker.acked += 1;
      for (const place of this.#options.places) {
        const part = parts.find(({ topic, partition }) => topic === place.topic.id && partition === place.partition);
        const offset = part?.offset ?? -1;
        this.checker.committed(group, place, offset, asked);
        if (this.#held.get(place) === -1) this.#held.set(place, Math.max(0, offset));
      }
    });
  }

  #commit(): void {
    const { group } = this.#options;
    const offsets = [...this.#held].map(([place, position]) => {
      // Occasionally commit an older offset, which the node must ignore.
      const back = this.random.chance(0.1) ? this.random.below(20) : 0;
      const next = Math.min(Math.max(place.end, position), position + this.random.below(30));
      this.#held.set(place, next);
      return { place, offset: Math.max(0, next - back) };
    });
    const parts = offsets.map(({ place, offset }) => ({
      topic: place.topic.id,
      partition: place.partition,
      offset: id<Offset>(offset),
    }));
    for (const { place, offset } of offsets) this.checker.committing(group, place, offset);
    const request = { call: 'commit', group, member: this.#member, epoch: this.#epoch, offsets: parts } as const;
    this.client.call(request, CALL_MS_MAX, (outcome) => {
      const rejection = failureOf(outcome, 'commit');
      if (rejection !== null) this.trace(`${this.name}: ${rejection} to a commit`);
      if (rejection !== null) return;
      const reply = (outcome as { readonly reply: ReplyOf<'commit'> }).reply;
      this.checker.acked += 1;
      reply.parts.forEach(({ fault }, index) => {
        const { place, offset } = offsets[index] as { place: PartitionHistory; offset: number };
        if (fault === undefined) this.checker.hasCommitted(group, place, offset);
      });
    });
  }
}
