/** Lets the running queue coordinators hand over before the controller commits a record that ends their epochs. */
import type { Address, Context, Message } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { supports } from '../../src/model/features.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import { type ClusterRecord, type ClusterState, writeQuorum } from '../../src/model/metadata/cluster.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { resume } from '../messaging/continuation.ts';
import { type Answer, RequestTracker, type RequestTrackerMessage } from '../messaging/request-tracker.ts';
import { HAND_OVER_STEP_MS, type HandOverRequest, queueCoordinatorAddress } from '../queue-coordinator/contract.ts';
import { gather } from '../requests/request-context.ts';

interface Move {
  readonly log: PartitionId;
  readonly leader: NodeId;
  readonly epoch: number;
}

export class PlannedMoves {
  readonly #context: Context;
  readonly #tracker: RequestTracker;

  constructor(context: Context) {
    this.#context = context;
    this.#tracker = new RequestTracker(context);
  }

  /** Returns true if the message was meant for this object. */
  receive(message: Message, from: Address): boolean {
    const isCoordinator = from.name.startsWith('queue-coordinator/');
    if (message.type === 'writable' || (message.type === 'down' && isCoordinator))
      this.#tracker.receive(message as RequestTrackerMessage);
    else if (message.type === 'handedOver') this.#tracker.answered(message as Answer);
    else return false;
    return true;
  }

  /** All coordinators finish their requests before the first one stops, because they need each other for that. */
  prepare(metadata: Pick<ShardMetadata, 'cluster' | 'documents'>, record: ClusterRecord, then: () => void): void {
    const logs = supports(metadata.cluster, 'handOver') ? queueLogsInUse(metadata) : [];
    const moves = logs.flatMap((log) => this.#moveOf(metadata.cluster, record, log) ?? []);
    if (moves.length === 0) then();
    else this.#askAll(moves, 'finish', () => this.#askAll(moves, 'leave', then));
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

  #askAll(moves: readonly Move[], step: HandOverRequest['step'], then: () => void): void {
    const context = this.#context;
    const deadline = context.monotonic() + HAND_OVER_STEP_MS;
    const answered = gather<void>(moves.length, then);
    for (const [index, { log, leader, epoch }] of moves.entries())
      this.#tracker.ask<HandOverRequest, Answer>(
        onNode(context.node, queueCoordinatorAddress(leader, log)),
        (request) => ({ type: 'handOver', request, step, epoch }),
        () => answered(index),
        deadline,
      );
    context.after(
      HAND_OVER_STEP_MS,
      resume(() => this.#tracker.tick(deadline)),
    );
  }
}
