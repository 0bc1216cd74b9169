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
import type { Holders } from '../../../src/model/erasure.ts';
import { GROUP_PARTITIONS, id } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../../../src/model/queue.ts';
import { coordinatorAddress } from '../../coordinator/contract.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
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
  /** Negative, to tell the answers from those for `keepUnconsumed`. */
  #request = 0;
  #onAnswer: ((answer: RetentionAnswer) => void) | null = null;

  constructor(context: Context<Continuation>, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  answered(answer: RetentionAnswer): void {
    if (answer.request === this.#request) this.#onAnswer?.(answer);
  }

  /** Returns null if a coordinator has not answered, or if the deciding queue does not consume the records. */
  *ask(holders: Holders, range: OffsetRange, readsPages: boolean): Task<Holdings | null> {
    const { log, identity } = this.#owner;
    const coordinators = this.#coordinatorsOf(holders);
    if (coordinators.length === 0) return null;
    const query: RetentionQuery = {
      type: 'retentionQuery',
      request: --this.#request,
      log: id(range.log),
      identity,
      begin: range.from,
      end: range.before,
      before: 0,
      expiredBytes: 0,
      dropBefore: 0,
      popGroups: this.#popGroups.beginRound(),
      erasure: { holders, readsPages, epoch: log.replicated && !holders.ofReports ? log.epoch : 0 },
    };
    const held = { ...noneHeld(range), unread: 0 };
    let missing = coordinators.length;
    let isConsumed = false;
    yield* wait((then) => {
      const end = (): void => {
        if (this.#request !== query.request || this.#onAnswer === null) return;
        this.#onAnswer = null;
        timer.cancel();
        then();
      };
      const timer = this.#context.after(readsPages ? READING_TIMEOUT_MS : TIMEOUT_MS, end);
      this.#onAnswer = (answer) => {
        const { lowest, erasure } = answer;
        this.#popGroups.answered(answer);
        hold(held, lowest, range.before);
        if (erasure?.bits) holdAll(held, erasure.bits);
        held.unread += erasure?.unread ?? 0;
        isConsumed ||= erasure?.isConsumed === true;
        if (--missing === 0) end();
      };
      for (const coordinator of coordinators) this.#context.send(coordinator as Address<RetentionQuery>, query);
    });
    return missing === 0 && isConsumed && !this.#popGroups.hasLostQueue ? held : null;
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
