/**
 * Serves offset fetches. After a power failure, a topic with `interval` durability may have lost records that a group
 * had already committed. Each offset from before the restart is therefore checked once against the partition's
 * recovered end offset, and rewound to it if necessary. Otherwise the group would skip the new records written at those
 * offsets.
 */
import type { Context } from '../../runtime/actor.ts';
import type { Committed, Group } from '../../src/group/group.ts';
import type { Groups } from '../../src/group/groups.ts';
import { mayAsk } from '../../src/group/offsets/offsets.ts';
import { type PartitionKey, partitionOf, placeKey, topicOf } from '../../src/group/partition-sets.ts';
import { type CommittedEntry, portions } from '../../src/group/record.ts';
import { fault } from '../../src/model/faults.ts';
import type { CommittedReply, CommittedRequest } from '../../src/protocols/groups.ts';
import type { GroupLog } from './log.ts';
import type { PartitionQueries, QueryResponses, Question } from './partition-queries.ts';
import type { Asked, CoordinatorState } from './parts.ts';

type Ask = Asked<CommittedRequest>;
type Doubt = readonly [key: PartitionKey, committed: Committed, question: Question];

/** How long to wait for a partition to start, so that a broken one cannot block the group's other offsets. */
const PATIENCE_MS = 60_000;
/** Marks an unverified offset that no request has waited for yet. */
const NEVER = Number.POSITIVE_INFINITY;

const NOTHING: Committed = { offset: -1 as Committed['offset'], metadata: '', leaderEpoch: -1, at: 0 };

export class CommittedOffsets {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: CoordinatorState;
  readonly #surveys: PartitionQueries;
  /** Unverified offsets from before the restart, with the monotonic time at which a request first waited for each. */
  #doubtful = new WeakMap<Committed, number>();
  /** The state that was last scanned for unverified offsets. */
  #known: Groups | null = null;

  constructor(context: Context<never>, log: GroupLog, state: CoordinatorState, surveys: PartitionQueries) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
    this.#surveys = surveys;
  }

  /**
   * Collects the offsets to verify after a replay.
   * @param startedAt process start, in Unix ms.
   */
  replayed(startedAt: number): void {
    const { groups, topics } = this.#state;
    if (this.#known === groups) return;
    this.#known = groups;
    this.#doubtful = new WeakMap();
    for (const group of groups.all())
      for (const [key, committed] of group.offsets)
        if (committed.at < startedAt && topics.byInterval(topicOf(key))) this.#doubtful.set(committed, NEVER);
  }

  serve(asked: Ask): void {
    const { groups } = this.#state;
    const stranger = mayAsk(groups, asked.ask);
    const group = groups.get(asked.ask.group);
    const doubts = group === undefined ? [] : this.#doubts(group, keysOf(asked, group));
    if (stranger !== null) this.#log.refuse(asked, stranger);
    else if (doubts.length === 0) this.#answer(asked);
    else
      this.#surveys.ask(
        doubts.map(([, , question]) => question),
        (answers) => this.#settle(asked, doubts, answers),
      );
  }

  #doubts(group: Group, keys: Iterable<PartitionKey>): Doubt[] {
    const doubts: Doubt[] = [];
    for (const key of keys) {
      const committed = group.offsets.get(key);
      if (committed === undefined || !this.#doubtful.has(committed)) continue;
      const partition = this.#state.topics.partition(topicOf(key), partitionOf(key));
      if (partition === undefined) continue;
      doubts.push([key, committed, { partition, ask: (request) => ({ type: 'describe', request }) }]);
    }
    return doubts;
  }

  #settle(asked: Ask, doubts: readonly Doubt[], answers: QueryResponses): void {
    const { group: name } = asked.ask;
    const offsets: CommittedEntry[] = [];
    let waits = false;
    for (const [index, [key, committed]] of doubts.entries()) {
      const answer = answers[index] ?? null;
      if (answer?.type !== 'described')
        waits ||= (answer?.type !== 'refused' || answer.fault.retryable) && this.#isPatient(committed);
      else if (committed.offset <= answer.opened) this.#doubtful.delete(committed);
      else if (this.#state.groups.get(name)?.offsets.get(key) === committed)
        offsets.push([topicOf(key), partitionOf(key), answer.opened, '', -1, this.#state.committedAt]);
    }
    const refused = offsets.length === 0 ? null : this.#goBack(name, offsets);
    if (refused !== null) this.#log.refuse(asked, refused);
    // OVERLOADED maps to COORDINATOR_LOAD_IN_PROGRESS, which older Kafka consumers retry on OffsetFetch.
    else if (waits) this.#log.refuse(asked, fault('OVERLOADED', `partitions that ${name} has read are starting`));
    else this.#answer(asked);
  }

  /** False once the wait has timed out. The offset is then returned as committed, and verified by a later fetch. */
  #isPatient(committed: Committed): boolean {
    const now = this.#context.monotonic();
    const since = Math.min(this.#doubtful.get(committed) ?? now, now);
    this.#doubtful.set(committed, since);
    return now - since < PATIENCE_MS;
  }

  #goBack(group: string, offsets: CommittedEntry[]): ReturnType<GroupLog['carryOut']> {
    const partitions = offsets.length;
    this.#context.log.warn(
      { group, partitions },
      'committed offsets rewound: records that the group had consumed were lost',
    );
    return this.#log.carryOut([...portions({ group, type: 'offsets', offsets })]);
  }

  #answer(asked: Ask): void {
    const group = this.#state.groups.get(asked.ask.group);
    const parts: CommittedReply['parts'][number][] = [];
    for (const key of keysOf(asked, group)) {
      const { offset, metadata, leaderEpoch } = group?.offsets.get(key) ?? NOTHING;
      const part = { topic: topicOf(key), partition: partitionOf(key), offset, metadata };
      const whole = leaderEpoch < 0 ? part : { ...part, leaderEpoch };
      parts.push(group?.pending.has(key) === true ? { ...whole, unstable: true } : whole);
    }
    this.#log.answer(asked, { call: 'committed', parts });
  }
}

/** The requested partitions, or all that have a committed offset. */
function keysOf({ ask: { places } }: Ask, group: Group | undefined): Iterable<PartitionKey> {
  return places?.map(({ topic, partition }) => placeKey(topic, partition)) ?? group?.offsets.keys() ?? [];
}
