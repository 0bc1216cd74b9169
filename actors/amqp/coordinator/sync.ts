/**
 * The messages between the coordinators of a virtual host.
 *
 * The primary owns the topology and routes each record first. A secondary holds some of the queues and a copy of the
 * topology, and routes the same records, but never past the primary. Each change of the topology names the offsets at
 * which the primary made it. All coordinators therefore route a record through the same bindings, and agree on whether
 * it goes to an alternate exchange or is returned.
 *
 * A sync brings the records that concern the secondary, which skips the others. It is sent at once if it has such records,
 * or if the secondary waits for its routing to advance. Otherwise it is sent once a second.
 */
import type { Unnumbered } from '../../../runtime/ask.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import type { ManagementAction } from '../../../src/model/amqp/management.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import {
  NO_REPLY,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../../queue-coordinator/contract.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import type { Congested } from './congestion.ts';
import type { Cut, RecordPosition } from './cut.ts';
import type { Environment } from './environment.ts';
import type { MappedSelection } from './peer-selections.ts';
import type { QueueCounts } from './traffic.ts';
import type { Change } from './virtual-host.ts';

export interface Step {
  readonly version: number;
  readonly cut: Cut;
  readonly change: Change;
  /** Set if the step is part of the first copy for these new secondaries. */
  readonly only?: readonly PartitionId[];
}

/** Whose publishers must wait: all, those of some users, or those of some queues. See congestion.ts. */
export interface Pressure {
  readonly full: boolean;
  readonly users: readonly string[];
  readonly queues: readonly string[];
  /** The reasons for `queues`. Absent from 0.6.0, which also leaves them out when it passes a pressure on. */
  readonly reasons?: readonly Congested[];
  /** Queues of secondaries that are at the limit of a `reject-publish` policy. Their new messages are refused. */
  readonly rejecting?: readonly string[];
}

/** Primary to secondary → {@link Synced}, once the steps are committed and the records are routed. */
export interface SyncCommand {
  readonly op: 'sync';
  readonly vhost: string;
  /** The leader epoch of the primary's state log. */
  readonly epoch: number;
  /** The secondary has every step up to this version, or needs none of them. */
  readonly after: number;
  readonly steps: readonly Step[];
  readonly upTo: Cut;
  /** The primary has stopped routing because its memory is full, so the secondary need not stop at `upTo`. */
  readonly stalled: boolean;
  /** The records from `rejectedFrom` to `upTo` that a queue of the primary has refused. Null if they are unknown. */
  readonly rejected: readonly RecordPosition[];
  readonly rejectedFrom: Cut | null;
  /** They replace those of the previous sync. */
  readonly selections: readonly MappedSelection[];
  /** The topics that all coordinators follow. Messages may be stored only in these. */
  readonly agreed: readonly TopicId[];
  readonly pressure: Pressure;
}

export interface Synced {
  readonly version: number;
  /** The secondary has stopped short of the command's steps or offsets, because its memory is full. */
  readonly stalled: boolean;
  /** It needs a sync whenever the primary has routed records, usually because confirms wait for its routing. */
  readonly publishing: boolean;
  readonly follows: readonly TopicId[];
  readonly pressure: Pressure;
}

/**
 * `touch` restarts the `x-expires` timer. With `purge`, `ready` is the number of dropped messages. `flush` waits until
 * the coordinator's dead letters are stored.
 */
export type QueueAction = 'count' | 'touch' | 'purge' | 'flush';

/** Primary to secondary → {@link QueueCounts} for each queue. */
export interface InspectCommand {
  readonly op: 'inspect';
  readonly vhost: string;
  readonly queues: readonly string[];
  readonly action: QueueAction;
  /** The id of the undo entry that keeps what a purge drops. */
  readonly undo?: string;
}

/** Primary to secondary, without a response: a get or consume for this queue is about to arrive. */
export interface ExpectCommand {
  readonly op: 'expect';
  readonly vhost: string;
  readonly queue: string;
}

/** Primary to secondary: the virtual host is deleted. The response follows the commit. See retirement.ts. */
export interface RetireCommand {
  readonly op: 'retire';
  readonly vhost: string;
  /** The version of the last step. */
  readonly version: number;
}

/** Secondary to primary: delete this queue if it is abandoned. */
export interface AbandonCommand {
  readonly op: 'abandon';
  readonly vhost: string;
  readonly queue: string;
}

/** Secondary to primary, without a response: it has begun to need syncs since it answered the last one. */
export interface WakeCommand {
  readonly op: 'wake';
  readonly vhost: string;
  readonly log: PartitionId;
  /** The offsets that it waits for. */
  readonly awaited: Cut;
  /** If set, it only reports that the steps up to this version are in effect. Its answer follows their commit. */
  readonly applied?: number;
}

/** From the request layer to the primary, which passes a `get` on to the secondary that holds the queue. */
export interface ManageCommand {
  readonly op: 'manage';
  readonly vhost: string;
  readonly principal: Principal;
  readonly action: ManagementAction;
  /** The changes are only checked. */
  readonly validateOnly?: true;
  /** The id for the undo entry of a single purge or deletion. By default the primary chooses one. */
  readonly undo?: string;
}

export type PeerCommand =
  | SyncCommand
  | InspectCommand
  | ExpectCommand
  | RetireCommand
  | AbandonCommand
  | WakeCommand
  | ManageCommand;

export const NO_PRESSURE: Pressure = { full: false, users: [], queues: [] };
export const NO_COUNTS: QueueCounts = { ready: 0, unacked: 0, consumers: 0, credit: 0, abandoned: false };
export const RETRY_MS = 100;
const TIMEOUT_MS = 10_000;

export const merged = (all: readonly Pressure[]): Pressure =>
  all.reduce((sum, { full, users, queues, reasons = [], rejecting = [] }) => {
    if (!full && users.length + queues.length + rejecting.length === 0) return sum;
    const union = (a: readonly string[], b: readonly string[]): string[] => [...new Set([...a, ...b])];
    return {
      full: sum.full || full,
      users: union(sum.users, users),
      queues: union(sum.queues, queues),
      reasons: [...new Map([...(sum.reasons ?? []), ...reasons])],
      rejecting: union(sum.rejecting ?? [], rejecting),
    };
  }, NO_PRESSURE);

export const epochOf = ({ metadata }: Environment, log: PartitionId): number =>
  metadata.cluster.placementOf(log)?.epoch ?? 0;

const requestOf = (command: PeerCommand): Unnumbered<QueueCoordinatorRequest> => ({
  type: 'queueRequest',
  ask: { call: 'queueCommand', extension: AMQP_EXTENSION, scope: command.vhost, command },
});

export function tellPeer({ host, metadata }: Environment, log: PartitionId, command: PeerCommand): void {
  host.context.tell(leaderAddress(metadata, log, queueCoordinatorAddress), {
    ...requestOf(command),
    request: NO_REPLY,
  });
}

export function askPeer<Answer>(
  { host, metadata }: Environment,
  log: PartitionId,
  command: PeerCommand,
  then: (answer: Result<Answer>) => void,
): void {
  host.context.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(metadata, log, queueCoordinatorAddress),
    requestOf(command),
    (response) =>
      then(
        response.type === 'refused'
          ? { ok: false, fault: response.fault }
          : ok((response.reply as { result: Answer }).result),
      ),
    host.context.monotonic() + TIMEOUT_MS,
  );
}
