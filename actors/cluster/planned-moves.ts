/** Lets the running queue coordinators hand over before the controller commits a record that ends their epochs. */

import type { Address, Context } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { Answer } from '../../runtime/ask.ts';
import { lateFault } from '../../runtime/ask.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import { type ClusterRecord, type ClusterState, writeQuorum } from '../../src/model/metadata/cluster.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gather } from '../messaging/gather.ts';
import {
  HAND_OVER_MS_MAX,
  HAND_OVER_STEP_MS,
  type HandOverRequest,
  NO_REPLY,
  queueCoordinatorAddress,
} from '../queue-coordinator/contract.ts';

interface Move {
  readonly log: PartitionId;
  readonly leader: NodeId;
  readonly epoch: number;
}

/** A request that cannot finish must leave time for storing the sessions. */
const FINISH_MS_MAX = 0.6 * HAND_OVER_MS_MAX;

export class PlannedMoves {
  readonly #context: Context;
  /** Those of the latest record. */
  #moves: readonly Move[] = [];
  #isRepeating = false;
  #requests: readonly number[] = [];
  /** When the pending requests were sent; null without any. */
  #stepSince: number | null = null;

  constructor(context: Context) {
    this.#context = context;
  }

  /** All coordinators finish their requests before the first one stops, because they need each other for that. */
  prepare(metadata: Pick<ShardMetadata, 'cluster' | 'documents'>, record: ClusterRecord, then: () => void): void {
    const done = this.#isRepeating ? this.#moves : [];
    const moves = queueLogsInUse(metadata)
      .filter((log) => !done.some((move) => move.log === log))
      .flatMap((log) => this.#moveOf(metadata.cluster, record, log) ?? []);
    if (moves.length === 0) {
      then();
      return;
    }
    const since = this.#context.monotonic();
    this.#moves = [...done, ...moves];
    this.#askAll(moves, 'finish', since + FINISH_MS_MAX, () =>
      this.#askAll(moves, 'leave', since + HAND_OVER_MS_MAX, () => {
        const ms = Math.round(this.#context.monotonic() - since);
        this.#context.log.info({ coordinators: moves.length, ms }, 'waited for queue coordinators to hand over');
        then();
      }),
    );
  }

  /** A record that `decide` prepares replaces the latest one, whose coordinators are not asked again. */
  repeat(decide: () => void): void {
    this.#isRepeating = true;
    decide();
    this.#isRepeating = false;
  }

  /** Call several times a second. */
  tick(isUrgent: () => boolean): void {
    if (this.#stepSince === null) return;
    for (const move of this.#moves)
      this.#context.send(this.#addressOf(move), {
        type: 'handOver',
        request: NO_REPLY,
        step: 'wait',
        epoch: move.epoch,
      });
    if (this.#context.monotonic() < this.#stepSince + HAND_OVER_STEP_MS || !isUrgent()) return;
    for (const request of this.#requests) this.#context.fail(request, lateFault(true, 'a queue coordinator'));
  }

  /** This node is no longer the controller. */
  cancel(): void {
    for (const request of this.#requests) this.#context.forget(request);
    this.#stepSince = null;
  }

  /** Null if the epoch stays, or if the leader has failed, since a failover must not wait. */
  #moveOf(cluster: ClusterState, record: ClusterRecord, log: PartitionId): Move | null {
    const placement = cluster.placementOf(log);
    if (placement === undefined || placement.group.leader === null) return null;
    const { epoch, group } = placement;
    const { leader } = placement.group;
    const endsEpoch =
      record.groups.some((next) => next.id === group.id && next.epoch > epoch) ||
      record.assignments.some((next) => next.partition === log && next.minEpoch > epoch);
    const isSound = (id: NodeId): boolean => {
      const before = cluster.nodes.get(id);
      const after = record.nodes.find((node) => node.id === id) ?? before;
      const isRunning = before?.alive === true && before.incarnation === after?.incarnation;
      return isRunning && !after.impaired && this.#context.peers?.isReachable(id) === true;
    };
    const canWrite = isSound(leader) && group.members.filter(isSound).length >= writeQuorum(group.members.length);
    return endsEpoch && canWrite ? { log, leader, epoch } : null;
  }

  #addressOf({ leader, log }: Move): Address<HandOverRequest> {
    return onNode(this.#context.node, queueCoordinatorAddress(leader, log));
  }

  #askAll(moves: readonly Move[], step: HandOverRequest['step'], deadline: number, then: () => void): void {
    const answered = gather<void>(moves.length, () => {
      this.#stepSince = null;
      then();
    });
    this.#stepSince = this.#context.monotonic();
    this.#requests = moves.map((move, index) =>
      this.#context.ask<HandOverRequest, Answer>(
        this.#addressOf(move),
        { type: 'handOver', step, epoch: move.epoch },
        (response) => {
          if ('fault' in response && response.fault.code === 'TIMED_OUT')
            this.#context.log.warn({ ...move, step }, 'a queue coordinator did not hand over in time');
          answered(index);
        },
        deadline,
      ),
    );
  }
}
