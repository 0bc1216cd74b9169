/**
 * Serves offset fetches. After a power failure, a topic with `interval` durability may have lost records that a group
 * had already committed. Each offset from before the restart is therefore checked once against the partition's
 * recovered end offset, and rewound to it if necessary. Otherwise the group would skip the new records written at those
 * offsets.
 *
 * In a cluster, only an unclean recovery can lose records. Offsets of `interval` and `memory` topics are stored with a
 * leader epoch, and are checked against its end offset if such a recovery has followed. A clean failover must not start
 * the check: a coordinator whose metadata lags stores an older epoch than the one in which the group has read.
 */

import type { Context } from '../../runtime/actor.ts';
import { type Committed, entryOf, type Group } from '../../src/core/group/group.ts';
import type { Groups } from '../../src/core/group/groups.ts';
import type { CommitDecision } from '../../src/core/group/offsets/offsets.ts';
import { checkOffsetFetch } from '../../src/core/group/offsets/offsets.ts';
import { type PartitionKey, partitionKey, partitionOf, topicOf } from '../../src/core/group/partition-sets.ts';
import { type CommittedEntry, splitRecord } from '../../src/core/group/record.ts';
import { fault, ok, type Result } from '../../src/model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { losslessSince, type PartitionPlacement } from '../../src/model/metadata/cluster.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { GroupLog } from './log.ts';
import type { PartitionQueries, PartitionQuery, QueryResponses } from './partition-queries.ts';
import type { CoordinatorState, Incoming } from './parts.ts';

type Ask = Incoming<RequestOf<'committed'>>;
type OffsetCheck = readonly [key: PartitionKey, committed: Committed, question: PartitionQuery];

/** How long to wait for a partition to start, so that a broken one cannot block the group's other offsets. */
const VERIFY_TIMEOUT_MS = 60_000;
/** Marks an unverified offset that no request has waited for yet. */
const NEVER = Number.POSITIVE_INFINITY;

const NOTHING: Committed = { offset: -1 as Committed['offset'], metadata: '', leaderEpoch: -1, at: 0 };

export class CommittedOffsets {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: CoordinatorState;
  readonly #queries: PartitionQueries;
  /** Unverified offsets from before the restart, with the monotonic time at which a request first waited for each. */
  #unverified = new WeakMap<Committed, number>();
  /** The state that was last scanned for unverified offsets. */
  #known: Groups | null = null;

  constructor(context: Context<never>, log: GroupLog, state: CoordinatorState, queries: PartitionQueries) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
    this.#queries = queries;
  }

  /**
   * Collects the offsets to verify after a replay.
   * @param startedAt process start, in Unix ms.
   */
  replayed(startedAt: number): void {
    const { groups, topics } = this.#state;
    if (this.#known === groups || this.#state.metadata.clustered) return;
    this.#known = groups;
    this.#unverified = new WeakMap();
    for (const group of groups.all())
      for (const [key, committed] of group.offsets)
        if (committed.at < startedAt && topics.byInterval(topicOf(key))) this.#unverified.set(committed, NEVER);
  }

  /**
   * In a cluster, adds the current leader epoch to offsets that need one and came without. On a standalone node, a member
   * that outlives a restart may commit its position in the lost log of an in-memory topic, which then counts as 0.
   */
  withEpochs(decision: Result<CommitDecision>, memoryEpoch: number): Result<CommitDecision> {
    if (!decision.ok || decision.value.record?.type !== 'offsets') return decision;
    const { record } = decision.value;
    const { metadata, topics } = this.#state;
    const offsets = record.offsets.map((entry): CommittedEntry => {
      const [topic, partition, offset, text, given, at, exact] = entry;
      if (metadata.clustered && given < 0) {
        const leaderEpoch = this.#volatilePlacement(topic as TopicId, partition as PartitionIndex)?.epoch ?? -1;
        return entryOf(topic, partition, { offset: offset as Offset, metadata: text, leaderEpoch, exact }, at);
      }
      // Some clients send 0 for an unknown epoch. No in-memory log has that one.
      const isLost = !metadata.clustered && given > 0 && given < memoryEpoch && topics.inMemory(topic as TopicId);
      return isLost ? [topic, partition, 0, text, -1, at] : entry;
    });
    return ok({ ...decision.value, record: { ...record, offsets } });
  }

  /** Undefined unless the partition is replicated and does not fsync each write. */
  #volatilePlacement(topic: TopicId, index: PartitionIndex): PartitionPlacement | undefined {
    const partition = this.#state.topics.partition(topic, index);
    const placement = partition === undefined ? undefined : this.#state.metadata.cluster.placementOf(partition);
    return placement?.group.storage === 'fsync' ? undefined : placement;
  }

  serve(incoming: Ask): void {
    const { groups } = this.#state;
    const invalidMember = checkOffsetFetch(groups, incoming.ask);
    const group = groups.get(incoming.ask.group);
    const checks = group === undefined ? [] : this.#checksFor(group, keysOf(incoming, group));
    if (invalidMember !== null) this.#log.respond(incoming, invalidMember);
    else if (checks.length === 0) this.#respond(incoming);
    else
      this.#queries.ask(
        checks.map(([, , query]) => query),
        (responses) => this.#settle(incoming, checks, responses),
      );
  }

  #checksFor(group: Group, keys: Iterable<PartitionKey>): OffsetCheck[] {
    const checks: OffsetCheck[] = [];
    for (const key of keys) {
      const committed = group.offsets.get(key);
      if (committed === undefined) continue;
      const epoch = committed.leaderEpoch;
      const placement = epoch < 0 ? undefined : this.#volatilePlacement(topicOf(key), partitionOf(key));
      const mayBeLost = placement !== undefined && epoch < Math.min(placement.epoch, losslessSince(placement.group));
      if (!mayBeLost && !this.#unverified.has(committed)) continue;
      const partition = this.#state.topics.partition(topicOf(key), partitionOf(key));
      if (partition === undefined) continue;
      const ask: PartitionQuery['ask'] = mayBeLost ? { type: 'epochEnd', epoch } : { type: 'describe' };
      checks.push([key, committed, { partition, ask }]);
    }
    return checks;
  }

  #settle(incoming: Ask, checks: readonly OffsetCheck[], responses: QueryResponses): void {
    const { group: name } = incoming.ask;
    const offsets: CommittedEntry[] = [];
    let waits = false;
    for (const [index, [key, committed]] of checks.entries()) {
      const response = responses[index] ?? null;
      const end = response?.type === 'described' ? response.opened : response?.type === 'found' ? response.offset : -1;
      if (end < 0) waits ||= (response?.type !== 'refused' || response.fault.retryable) && this.#keepWaiting(committed);
      else if (committed.offset <= end) this.#unverified.delete(committed);
      else if (this.#state.groups.get(name)?.offsets.get(key) === committed)
        offsets.push([
          topicOf(key),
          partitionOf(key),
          end,
          '',
          response?.type === 'found' ? committed.leaderEpoch : -1,
          this.#state.committedAt,
        ]);
    }
    const refused = offsets.length === 0 ? null : this.#rewind(name, offsets);
    const failure = refused ?? checkOffsetFetch(this.#state.groups, incoming.ask);
    if (failure !== null) this.#log.respond(incoming, failure);
    // OVERLOADED maps to COORDINATOR_LOAD_IN_PROGRESS, which older Kafka consumers retry on OffsetFetch.
    else if (waits) this.#log.respond(incoming, fault('OVERLOADED', `partitions that ${name} has read are starting`));
    else this.#respond(incoming);
  }

  /** False once the wait has timed out. The offset is then returned as committed, and verified by a later fetch. */
  #keepWaiting(committed: Committed): boolean {
    const now = this.#context.monotonic();
    const since = Math.min(this.#unverified.get(committed) ?? now, now);
    this.#unverified.set(committed, since);
    return now - since < VERIFY_TIMEOUT_MS;
  }

  #rewind(group: string, offsets: CommittedEntry[]): ReturnType<GroupLog['propose']> {
    const partitions = offsets.length;
    this.#context.log.warn(
      { group, partitions },
      'committed offsets rewound: records that the group had consumed were lost',
    );
    return this.#log.propose([...splitRecord({ group, type: 'offsets', offsets })]);
  }

  #respond(incoming: Ask): void {
    const group = this.#state.groups.get(incoming.ask.group);
    const parts: ReplyOf<'committed'>['parts'][number][] = [];
    for (const key of keysOf(incoming, group)) {
      const isKept = this.#state.metadata.isKept(topicOf(key));
      if (isKept && incoming.ask.places === undefined) continue;
      const { offset, metadata, leaderEpoch, exact } = (isKept ? undefined : group?.offsets.get(key)) ?? NOTHING;
      const part = { topic: topicOf(key), partition: partitionOf(key), offset, metadata, ...(exact && { exact }) };
      const whole = leaderEpoch < 0 ? part : { ...part, leaderEpoch };
      parts.push(group?.pending.has(key) === true ? { ...whole, unstable: true } : whole);
    }
    const isVacant = !group?.members.size && !this.#state.groups.classicGroups.get(incoming.ask.group)?.members.size;
    this.#log.respondAsLeader(incoming, { call: 'committed', parts, ...(incoming.ask.reportsVacancy && { isVacant }) });
  }
}

/** The requested partitions, or all that have a committed offset. */
function keysOf({ ask: { places } }: Ask, group: Group | undefined): Iterable<PartitionKey> {
  return places?.map(({ topic, partition }) => partitionKey(topic, partition)) ?? group?.offsets.keys() ?? [];
}
