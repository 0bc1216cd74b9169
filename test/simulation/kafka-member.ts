/**
 * Base class for simulated Kafka group members. They commit offsets, leave, crash, stall and return under new member
 * ids. Static members (KIP-345) keep their instance id, which a duplicate may share.
 */
import type { Offset } from '../../src/model/ids.ts';
import { offsetCommit } from '../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../src/protocols/kafka/calls/offset-fetch.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import type { PartitionHistory } from './checker.ts';
import type { MemberOptions } from './group.ts';
import { KafkaWorkload } from './kafka-workload.ts';
import { CALL_MS_MAX, type WorkloadContext } from './workload.ts';

const STEP_MS = [1_500, 7_000] as const;
const AWAY_MS_LEAST = 500;
/** Length of a simulated process suspension, longer than any session. */
const STALL_MS = [46_000, 60_000] as const;

/** Commit errors from which Kafka's Java consumer recovers by retrying or rejoining. */
const RECOVERABLE: readonly number[] = [
  ...[errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR],
  ...[errors.UNKNOWN_TOPIC_OR_PARTITION, errors.REQUEST_TIMED_OUT, errors.UNKNOWN_MEMBER_ID],
];

export interface KafkaMemberOptions extends MemberOptions {
  /** Maximum absence before the member returns. */
  readonly awayMsMax?: number;
  /** The instance id of a static member. */
  readonly instance?: string;
  /** This member duplicates another's instance id. It leaves when the faults are healed. */
  readonly double?: boolean;
}

export abstract class KafkaMember extends KafkaWorkload {
  readonly topics: readonly string[];
  /** Position in each owned partition; -1 until the committed offset is fetched. */
  readonly positions = new Map<PartitionHistory, number>();
  readonly #options: KafkaMemberOptions;
  #incarnation = 0;
  /** Range of the delay before the next step. */
  #pauseMs: readonly [number, number] = STEP_MS;
  #idle = false;
  /** Stops the member from leaving or crashing. */
  stays = false;

  constructor(name: string, context: WorkloadContext, options: KafkaMemberOptions) {
    super(name, context);
    this.#options = options;
    this.topics = [...new Set(options.places.map(({ topic }) => topic.name))];
  }

  get idle(): boolean {
    return this.#idle;
  }

  get group(): string {
    return this.#options.group;
  }

  /** Null for a dynamic member. */
  protected get instance(): string | null {
    return this.#options.instance ?? null;
  }

  get places(): readonly PartitionHistory[] {
    return this.#options.places;
  }

  get held(): readonly PartitionHistory[] {
    return [...this.positions.keys()];
  }

  /** Whether the member believes that it is in the group. */
  protected abstract get joined(): boolean;
  /** The member's identity in OffsetCommit. */
  protected abstract get credentials(): { readonly memberId: string; readonly generationIdOrMemberEpoch: number };
  /** The owner name for the ownership checker: the instance id, for members that a duplicate can replace. */
  protected abstract get holder(): string;
  /** Additional recoverable commit errors of this protocol. */
  protected abstract readonly recoverableErrors: readonly number[];
  protected abstract join(): void;
  protected abstract sendHeartbeat(): void;
  /** Leaves the group and calls `done`, whatever the outcome. */
  protected abstract leave(done: () => void): void;
  /** Resets the membership state. */
  protected abstract forget(): void;
  /** Called when the member restarts as a new incarnation. */
  protected onRestart(): void {}
  /** Handles the error code of a heartbeat or commit. */
  protected abstract refused(error: number | undefined): void;

  begin(): void {
    const pauseMs = this.#pauseMs;
    this.#pauseMs = STEP_MS;
    this.later(...pauseMs, () => this.#step());
  }

  #step(): void {
    if (this.ending) this.#idle = true;
    else if (this.stays && this.#options.double === true) this.#retire();
    else if (!this.joined) this.join();
    else if (this.stays || this.random.chance(0.98)) this.sendHeartbeat();
    else if (this.random.chance(0.4)) this.leave(() => this.#restart());
    else if (this.random.chance(0.6)) this.#vanish();
    else this.later(...STALL_MS, () => this.#step());
  }

  /** A name unique to this incarnation of the member. */
  get incarnationName(): string {
    return `${this.name}-${this.#incarnation}`;
  }

  protected releaseAll(): void {
    this.positions.clear();
    this.#options.owners.holdsNothing(this.group, this.holder, this.incarnationName);
    this.forget();
  }

  /** After a successful heartbeat, claims the owned partitions for one session from the time it was sent. */
  protected holds(asked: number, sessionMs: number): void {
    this.#options.owners.holds(this.group, this.holder, this.incarnationName, this.held, asked + sessionMs);
  }

  /** Simulates a crash: restarts without leaving the group. */
  #vanish(): void {
    this.releaseAll();
    this.disconnect();
    this.#restart();
  }

  protected disconnect(): void {
    this.kafka.leave();
  }

  #restart(): void {
    this.#nextIncarnation();
    this.begin();
  }

  #nextIncarnation(): void {
    this.#incarnation += 1;
    this.onRestart();
    this.pause();
  }

  /** Delays the next step by a random absence. */
  protected pause(): void {
    this.#pauseMs = [AWAY_MS_LEAST, this.#options.awayMsMax ?? STEP_MS[1]];
  }

  /** Notifies the ownership checker of a join that may fence another member with this instance id. */
  protected comes(): void {
    this.#options.owners.comes(this.group, this.holder, this.incarnationName);
  }

  /** Handles FENCED_INSTANCE_ID by restarting after a pause. */
  protected fenced(): void {
    this.mark('group: a static member was fenced by a duplicate');
    this.releaseAll();
    this.#nextIncarnation();
  }

  #retire(): void {
    if (this.joined) {
      this.leave(() => this.begin());
      return;
    }
    // A cooperative member still owns partitions while it waits to rejoin.
    this.releaseAll();
    this.begin();
  }

  // ---- offsets

  /** Fetches or commits offsets once between heartbeats. */
  protected work(): void {
    const needsOffsets = [...this.positions.values()].includes(-1);
    if (needsOffsets || this.random.chance(0.2)) this.#askCommitted();
    else if (this.positions.size > 0) this.#commit();
    else this.begin();
  }

  #askCommitted(): void {
    const asked = this.now();
    const groups = [{ groupId: this.group, topics: null }];
    this.ask(offsetFetch, 9, { groups, requireStable: true }, CALL_MS_MAX, (response) => {
      const [found] = response?.groups ?? [];
      if (found?.errorCode === errors.NONE) {
        this.checker.acked += 1;
        for (const place of this.places) {
          const topic = found.topics.find(({ name }) => name === place.topic.name);
          const part = topic?.partitions.find(({ partitionIndex }) => partitionIndex === place.partition);
          const offset = Number(part?.committedOffset ?? -1);
          this.checker.committed(this.group, place, offset, asked);
          if (this.positions.get(place) === -1) this.positions.set(place, Math.max(0, offset));
        }
      }
      this.begin();
    });
  }

  #commit(): void {
    const offsets = [...this.positions].map(([place, position]) => {
      const next = Math.min(Math.max(place.end, position), position + this.random.below(30));
      this.positions.set(place, next);
      this.checker.committing(this.group, place, next);
      return { place, offset: next as Offset };
    });
    const topics = this.topics.map((name) => ({
      name,
      topicId: NO_UUID,
      partitions: offsets
        .filter(({ place }) => place.topic.name === name)
        .map(({ place, offset }) => ({
          partitionIndex: place.partition,
          committedOffset: offset,
          committedMetadata: null,
        })),
    }));
    const who = { groupId: this.group, groupInstanceId: this.instance, ...this.credentials };
    const request = { ...who, topics };
    this.ask(offsetCommit, 9, request, CALL_MS_MAX, (response) => {
      const parts = (response?.topics ?? []).flatMap(({ name, partitions }) =>
        partitions.map((part) => ({ ...part, name })),
      );
      for (const { name, partitionIndex, errorCode } of parts) {
        const done = offsets.find(({ place }) => place.topic.name === name && place.partition === partitionIndex);
        if (errorCode === errors.NONE && done !== undefined)
          this.checker.hasCommitted(this.group, done.place, done.offset);
      }
      if (parts.length > 0) this.checker.acked += 1;
      const error = parts.find(({ errorCode }) => errorCode !== errors.NONE)?.errorCode;
      if (error !== undefined && !this.#isRecoverable(error))
        this.checker.violate(`${this.name}: commit error ${error} is fatal for Kafka consumers`);
      this.refused(error);
      this.begin();
    });
  }

  #isRecoverable(error: number): boolean {
    if (error === errors.FENCED_INSTANCE_ID) return this.instance !== null;
    return RECOVERABLE.includes(error) || this.recoverableErrors.includes(error) || this.checker.allowsUnavailability;
  }
}
