/** Asks the coordinators which offsets of a range are still needed. A missing answer keeps everything. */

import type { Address, Context } from '../../../runtime/actor.ts';
import {
  type HeldOffsets,
  hold,
  holdAll,
  noneHeld,
  type OffsetRange,
} from '../../../src/core/log/compaction/held-offsets.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { GROUP_PARTITIONS, id, type PartitionId } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { Holders } from '../../../src/model/topics/erasure.ts';
import { coordinatorAddress } from '../../coordinator/contract.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
import { coordinatorsOf, needsOf, routeNeeds, routersOf } from '../../delivery/work.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import { type Task, wait } from '../../messaging/task.ts';
import {
  queueCoordinatorAddress,
  type RetentionAnswer,
  type RetentionQuery,
} from '../../queue-coordinator/contract.ts';
import type { PartitionIdentity } from '../contract.ts';
import { PopGroups } from './pop-groups.ts';

interface Owner {
  readonly log: PartitionLog;
  readonly identity: PartitionIdentity | null;
  readonly metadata: ShardMetadata;
}

export interface Holdings extends HeldOffsets {
  /** Identifies the pages that were not read, whose offsets all count as held. 0 if there are none. */
  readonly unread: number;
}

const TIMEOUT_MS = 5_000;
const READING_TIMEOUT_MS = 60_000;

export class HolderQueries {
  readonly #context: Context<Continuation>;
  readonly #owner: Owner;
  readonly #popGroups = new PopGroups();
  /** Negative, to tell the answers from those for the rounds of retention. */
  #request = 0;
  readonly #onAnswer = new Map<number, (answer: RetentionAnswer) => void>();

  constructor(context: Context<Continuation>, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  answered(answer: RetentionAnswer): void {
    this.#onAnswer.get(answer.request)?.(answer);
  }

  /** Returns null if a coordinator has not answered, or if the deciding queue does not consume the records. */
  *ask(holders: Holders, range: OffsetRange, readsPages: boolean): Task<Holdings | null> {
    const { log, identity, metadata } = this.#owner;
    const coordinators = this.#coordinatorsOf(holders);
    if (coordinators.length === 0) return null;
    const query = {
      log: id<PartitionId>(range.log),
      begin: range.from,
      end: range.before,
      popGroups: this.#popGroups.beginRound(),
      erasure: { holders, readsPages, epoch: log.replicated && !holders.ofReports ? log.epoch : 0 },
    };
    const answers = yield* this.#collect(coordinators, query, readsPages ? READING_TIMEOUT_MS : TIMEOUT_MS);
    if (answers === null) return null;
    const held = { ...noneHeld(range), unread: 0 };
    for (const answer of answers) {
      this.#popGroups.answered(answer);
      hold(held, answer.lowest, range.before);
      if (answer.erasure?.bits) holdAll(held, answer.erasure.bits);
      held.unread += answer.erasure?.unread ?? 0;
    }
    const whole = { identity, end: range.before };
    const needs = holders.includesOthers ? [needsOf(metadata, whole, answers)] : routeNeeds(metadata, whole);
    // The range of reports is one of their jobs' log.
    for (const { lowest } of holders.ofReports ? [] : needs) hold(held, lowest, range.before);
    return answers.some(({ erasure }) => erasure?.isConsumed) && !this.#popGroups.hasLostQueue ? held : null;
  }

  /** The lowest offset that a queue, a component or an unresolved dead letter needs. */
  *lowestOfWork(): Task<number> {
    const { log, identity, metadata } = this.#owner;
    const end = log.highWatermark;
    const answers = yield* this.#collect(coordinatorsOf(metadata, 'work'), { begin: 0, end, isWorkOnly: true });
    return answers === null ? 0 : needsOf(metadata, { identity, end }, answers).lowest;
  }

  /** The offset below which all records have reached their indexed queues. */
  *routedTo(): Task<number> {
    const { log, metadata } = this.#owner;
    const end = log.highWatermark;
    const answers = yield* this.#collect(coordinatorsOf(metadata, 'none'), { begin: 0, end, isRoutingOnly: true });
    return answers === null ? 0 : Math.min(end, ...answers.map(({ lowest }) => lowest));
  }

  /** How many unfinished messages of queues and components these offsets had. Null if a coordinator has not answered. */
  *lost(begin: number, end: number): Task<number | null> {
    const { identity, metadata } = this.#owner;
    const query = { begin, end, isWorkOnly: true, countsLosses: true } as const;
    const answers = yield* this.#collect(coordinatorsOf(metadata, 'work'), query);
    if (answers === null) return null;
    const { unstarted } = needsOf(metadata, { identity, end }, answers);
    const ofRoutes = (routersOf(metadata, identity) ?? []).map(({ offset }) => end - Math.max(begin, offset));
    const counts = [unstarted.length * (end - begin), ...ofRoutes, ...answers.map(({ lost = 0 }) => lost)];
    return counts.reduce((sum, count) => sum + Math.max(0, count), 0);
  }

  *#collect(
    coordinators: readonly Address<never>[],
    fields: Partial<RetentionQuery> & Pick<RetentionQuery, 'begin' | 'end'>,
    timeoutMs = TIMEOUT_MS,
  ): Task<RetentionAnswer[] | null> {
    if (coordinators.length === 0) return [];
    const { log, identity } = this.#owner;
    const request = --this.#request;
    const dropsNothing = { before: 0, expiredBytes: 0, dropBefore: 0 };
    const query: RetentionQuery = {
      type: 'retentionQuery',
      request,
      log: log.partition,
      identity,
      ...dropsNothing,
      ...fields,
    };
    const answers: RetentionAnswer[] = [];
    yield* wait((then) => {
      const end = (): void => {
        if (!this.#onAnswer.delete(request)) return;
        timer.cancel();
        then();
      };
      const timer = this.#context.after(timeoutMs, end);
      this.#onAnswer.set(request, (answer) => {
        if (answers.push(answer) === coordinators.length) end();
      });
      for (const coordinator of coordinators) this.#context.send(coordinator as Address<RetentionQuery>, query);
    });
    return answers.length === coordinators.length ? answers : null;
  }

  #coordinatorsOf({ queue, includesOthers, ofReports }: Holders): Address<never>[] {
    const { log, metadata } = this.#owner;
    const home = ofReports ? coordinatorOfScope(queue ?? '') : coordinatorOfPartition(log.partition);
    const coordinators: Address<never>[] = queueLogsInUse(metadata)
      .filter((key) => includesOthers || key === home)
      .map((key) => leaderAddress(metadata, key, queueCoordinatorAddress));
    for (let key = 1; includesOthers && coordinators.length > 0 && key <= GROUP_PARTITIONS; key++)
      coordinators.push(leaderAddress(metadata, key, coordinatorAddress));
    return coordinators;
  }
}
