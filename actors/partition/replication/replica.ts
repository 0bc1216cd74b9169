/** Runs the replication state machine of an open partition: feeds it metadata, messages and time, and routes requests. */
import type { Address, Context } from '../../../runtime/actor.ts';
import { assert } from '../../../src/base/assert.ts';
import type { LogOrigin } from '../../../src/core/log/format/checkpoint.ts';
import { type Mark, NO_MARK } from '../../../src/core/log/format/marks.ts';
import { Producers } from '../../../src/core/log/producers/producers.ts';
import type { Leader } from '../../../src/core/replication/leader.ts';
import { TICK_MS } from '../../../src/core/replication/progress.ts';
import { Replica } from '../../../src/core/replication/replica.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type ClusterInfo, nodesOf, type PartitionPlacement } from '../../../src/model/metadata/cluster.ts';
import type { NodeCommand } from '../../../src/model/metadata/cluster-commands.ts';
import { epochRefusal, NO_EPOCHS } from '../../../src/model/topics/epoch-history.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import type { StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import type { PartitionIdentity, PartitionRequest } from '../contract.ts';
import type { Parts, RequestHandler, RunningReplica } from '../parts.ts';
import {
  type ManagerRequest,
  type PeerMessage,
  type ReplicaNotice,
  replicaManagerAddress,
  ShardReplicas,
} from './contract.ts';
import { LeaderRequests } from './leader-requests.ts';
import { PartitionNetwork } from './network.ts';
import { PartitionRepair } from './repair.ts';
import { PartitionStore } from './store.ts';

/** How long a new high watermark waits for a batch to travel with. */
const ANNOUNCE_MS = 10;
/** How long the journal waits for a commit before the uncommitted batches move to a checkpoint. */
const COMMIT_WAIT_MS = 500;
/** A leader asks to be replaced when its disk has failed for this long. */
const FAILED_TICKS_MAX = 2_000 / TICK_MS;
/** An empty partition that no client has used stops after this long. */
const UNUSED_MS = 3_000;
const SHARD_INBOX_BYTES_MAX = 32 * MIB;
/** Limit on a partition's `catchUp` requests. The oldest are those that the manager has given up. */
const CATCH_UPS_MAX = 32;
const EMPTY: LogOrigin = {
  start: id(0),
  epochs: NO_EPOCHS,
  purgedTo: id(0),
  producers: new Producers().snapshot(id(0)),
};

/**
 * Connects an open partition to the replication protocol, whose rules R1 to R11 are in docs/contributing/replication.md.
 * The state machine in src/core/replication elects nothing itself: the controller names the leader and the epoch, and the
 * machine recovers, copies and commits. It changes the log through `PartitionStore`. `LeaderRequests` decides when a leader
 * serves or acknowledges a request, and `PartitionRepair` replaces damaged batches. This class owns the changes of role, the
 * timers, the mark that reveals lost data at the next start, and the requests to the controller.
 *
 * For each message, the partition actor first calls {@link refresh} to apply new metadata. It then passes a client's request to
 * {@link admit} or a peer's message to {@link receive}, and calls {@link advance} after the turn.
 *
 * States:
 * - Lost data (`#loss`): found at the start. The replica takes no role and reports the loss, until the metadata of a later
 *   epoch distrusts it or no longer assigns it (R9). It then drops its uncommitted batches.
 * - No role: there is no leader, the node is not registered or not assigned, or it needs a new epoch to lead again (R6).
 * - Follower: copies the leader's log, serves follower reads, and refuses writes with NOT_LEADER.
 * - Leader (`#requests`): holds requests while it recovers the log, and then serves them.
 * - Closed (`#closed`): final. The partition is stopping, deleted, or about to restart with a discarded log.
 *
 * Invariants:
 * - The replica never acts on an older epoch than its shard's metadata has (R1), and a leader appends in its own epoch.
 * - `#requests` exists exactly while the machine leads, and belongs to that leader. When an epoch ends, its waiting appends
 *   are rejected, and the requests that it has not served are admitted again.
 * - A replica that is closed or has an unaccounted loss neither leads nor follows, so it counts in no quorum.
 * - The mark never claims more than is durable under its checkpoint number, or the next start would report a false loss.
 */
export class PartitionReplica implements RunningReplica {
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #handler: RequestHandler;
  readonly #init: StorageInit;
  readonly #shard: ShardReplicas;
  readonly #store: PartitionStore;
  readonly #network: PartitionNetwork;
  readonly #machine: Replica;
  readonly #repair: PartitionRepair;
  readonly #ticker: FirstDeadline;
  readonly #announcer: FirstDeadline;
  /** How far the log is known to be on disk. The replica manager saves it outside the partition's files; see marks.ts. */
  readonly #mark: Mark = { ...NO_MARK };
  /** The topic's own settings. The log's may have a stricter durability; see {@link configure}. */
  #topicSettings: TopicSettings;
  /** The metadata that `#placement` was taken from. */
  #seen: ClusterInfo | null = null;
  #placement: PartitionPlacement | undefined;
  #requests: LeaderRequests | null = null;
  /** The manager's requests to be told when a node has stored the log up to `goal`, its end at the first check. */
  #catchUps: { readonly request: number; readonly node: NodeId; goal: number | null }[] = [];
  /** R9: set from the discovery of a loss until the metadata accounts for it. `epoch` is the first one seen since. */
  #loss: { epoch: number | null } | null = null;
  /** The uncommitted batches are damaged, and the next checkpoint drops them. */
  #dropsTail = false;
  /** The fault with which a closed replica refuses requests. */
  #closed: Fault | null = null;
  /** What the next incarnation starts from, once the log has been discarded. */
  #origin: LogOrigin | null = null;
  /** The high watermark, and since when the log has been waiting for it to rise. */
  #uncommitted: { readonly from: number; readonly since: number } | null = null;
  /** Consecutive ticks in which this leader could not store its batches. */
  #failedTicks = 0;
  #notedInboxBytes = 0;
  #isUsed = false;

  constructor(
    context: Context<Continuation>,
    parts: Parts,
    handler: RequestHandler,
    init: StorageInit,
    identity: PartitionIdentity | null,
    hasLostData: boolean,
  ) {
    const { log, maintenance } = parts;
    this.#context = context;
    this.#parts = parts;
    this.#handler = handler;
    this.#init = init;
    this.#shard = ShardReplicas.of(init);
    this.#topicSettings = log.settings;
    this.#store = new PartitionStore(context, parts, this.#shard, {
      restart: (origin) => this.#restart(origin),
      name: () => ({
        topic: (identity && init.metadata.storedTopic(identity.topic)?.name) ?? '',
        partition: identity?.index ?? log.partition,
      }),
    });
    this.#network = new PartitionNetwork(context, log, this.#shard);
    this.#machine = new Replica(this.#store, this.#network, this.#shard.ledEpochs.get(log.partition) ?? -1);
    this.#repair = new PartitionRepair(context, parts, this.#store, this.#network);
    this.#ticker = new FirstDeadline(context, () => this.#tick());
    this.#announcer = new FirstDeadline(context, () => {
      for (const follower of this.#machine.leader?.followers.values() ?? [])
        if (follower.lacksHighWatermark) follower.announce();
    });
    const isOnlyCopy = init.metadata.cluster.groupOf(log.partition)?.members.length === 1;
    if (hasLostData || (!isOnlyCopy && log.damaged.some(([, end]) => end > log.highWatermark)))
      this.#loss = { epoch: null };
    maintenance.compaction.isPostponed = () =>
      !this.#repair.idle || log.lastCompleteProducers !== null || this.#isBeingCopied;
    parts.reads.awaitsRepair = () => log.damaged.length > 0 && this.#mayRepair;
    if (log.logEndOffset === 0) this.#stopIfUnused();
    this.refresh();
  }

  get idle(): boolean {
    return (!this.#store.busy || this.#origin !== null) && this.#repair.idle;
  }

  get isServing(): boolean {
    return this.#machine.leader?.isServing === true && this.#parts.log.lastCompleteProducers === null;
  }

  get #mayRepair(): boolean {
    return !this.#repair.isHopeless && (this.#placement?.assigned.length ?? 0) > 1;
  }

  inspect(): object {
    const { leader, isFollowing } = this.#machine;
    const epoch = this.#placement?.epoch;
    if (leader === null) return { role: isFollowing ? 'follower' : 'none', epoch };
    const stored = Object.fromEntries(leader.placement.assigned.map((node) => [node, leader.storedBy(node)]));
    return { role: leader.isServing ? 'leader' : 'recovering', epoch, stored };
  }

  checkInvariants(): void {
    const { leader, isFollowing } = this.#machine;
    const { log } = this.#parts;
    assert((this.#requests?.leader ?? null) === leader, 'requests must go to the leader of the current epoch');
    assert(leader === null || !isFollowing, 'a replica must not lead and follow at once');
    assert(leader === null || this.#placement?.group.leader === this.#context.node, 'only the named leader leads');
    assert(
      (this.#closed === null && this.#loss === null) || (leader === null && !isFollowing),
      'a replica that is closed or has lost data must have no role',
    );
    assert(
      this.#mark.checkpoint !== log.checkpoint || this.#mark.durable <= log.durable,
      'the mark must not claim more than is durable',
    );
  }

  // ---- metadata

  /** While a change of durability waits for its move, the stricter of the old and the new one applies. */
  configure(settings: TopicSettings): void {
    const { group, move } = this.#placement ?? {};
    const destination = move && this.#init.metadata.cluster.groups.get(move.group);
    const isStricter =
      settings.durability !== 'fsync' && (group?.storage === 'fsync' || destination?.storage === 'fsync');
    this.#topicSettings = settings;
    this.#parts.log.settings = isStricter ? { ...settings, durability: 'fsync' } : settings;
  }

  /** R1: runs before every message, so the replica never acts on an older epoch than its shard knows. */
  refresh(): void {
    const { metadata } = this.#init;
    if (metadata.cluster.info === this.#seen) return;
    this.#seen = metadata.cluster.info;
    const placement =
      metadata.registered && this.#closed === null
        ? metadata.cluster.placementOf(this.#parts.log.partition)
        : undefined;
    this.#placement = placement;
    if (placement !== undefined) {
      this.configure(this.#topicSettings);
      this.#checkLoss(placement);
      this.#parts.log.epoch = placement.epoch;
    }
    this.#machine.place(this.#loss === null ? placement : undefined);
    if (this.#machine.leader !== (this.#requests?.leader ?? null)) this.#changeLeader(this.#machine.leader);
    this.#parts.reads.fenceWatches();
    this.#askController();
  }

  #checkLoss({ epoch, group, assigned }: PartitionPlacement): void {
    if (this.#loss === null) return;
    const { node } = this.#context;
    this.#loss.epoch ??= epoch;
    const isVoter = group.members.includes(node) || group.target?.includes(node);
    const isDistrusted = group.rebuilding.includes(node) || group.unclean || !isVoter;
    if (assigned.includes(node) && !(isDistrusted && epoch > this.#loss.epoch)) return;
    this.#loss = null;
    this.#dropsTail = true;
    this.#parts.log.needsCheckpoint = !this.#parts.log.inMemory;
  }

  #askController(): void {
    if (this.#placement === undefined || (this.#loss === null && !this.#machine.needsNewEpoch)) return;
    const { node } = this.#context;
    const { group, epoch } = this.#placement;
    const command: NodeCommand =
      this.#loss !== null && nodesOf(group).includes(node)
        ? { kind: 'dataLost', group: group.id, node }
        : { kind: 'newEpoch', partition: this.#parts.log.partition, epoch };
    this.#tellManager({ type: 'command', command });
    this.#ticker.within(TICK_MS);
  }

  #tellManager(message: ManagerRequest): void {
    this.#context.send(replicaManagerAddress(this.#context.node, this.#context.shard), message);
  }

  #changeLeader(leader: Leader | null): void {
    const { log, appends, reads, maintenance } = this.#parts;
    const reason = this.#notLeader();
    const unserved = this.#requests?.end(reason) ?? [];
    this.#requests = leader && new LeaderRequests(this.#context, leader, this.#parts, this.#handler, this.#init);
    appends.quorum = this.#requests;
    maintenance.expires = leader !== null;
    this.#catchUps = [];
    this.#shard.lagging.delete(log.partition);
    if (leader === null) reads.refuseWatches(reason);
    else this.#context.count('replication_recoveries', 1);
    for (const { message, from } of unserved) this.admit(message, from);
  }

  #notLeader(): Fault {
    if (this.#closed !== null) return this.#closed;
    const leader = this.#placement?.group.leader ?? null;
    if (leader === null) return fault('NOT_LEADER', `node ${this.#context.node} knows no leader of the partition`);
    const text =
      leader === this.#context.node
        ? 'the partition is changing to a new leader epoch'
        : `node ${leader} leads the partition`;
    return { ...fault('NOT_LEADER', text), leader };
  }

  // ---- messages

  admit(message: PartitionRequest, from: Address): void {
    const { type, leaderEpoch } = message;
    assert(
      this.#requests === null || this.#requests.leader.epoch === this.#parts.log.epoch,
      'a leader must append in its own epoch',
    );
    const wrongEpoch = epochRefusal(leaderEpoch, this.#placement?.epoch);
    this.#isUsed ||= type !== 'scrub';
    if (type === 'scrub' || type === 'taken') this.#handler.serve(message, from);
    else if (wrongEpoch !== null && type !== 'unwatch') this.#handler.refuse(message, from, wrongEpoch);
    else if (this.#parts.log.lastCompleteProducers !== null && type !== 'describe' && type !== 'unwatch')
      this.#handler.refuse(message, from, fault('UNAVAILABLE', 'the replica is repairing its most recent records'));
    else if (this.#requests !== null) this.#requests.admit(message, from);
    else this.#admitAsFollower(message, from);
  }

  #admitAsFollower(message: PartitionRequest, from: Address): void {
    const { log, reads } = this.#parts;
    const isForReplica = message.type === 'read' || message.type === 'watch' || message.type === 'producers';
    const mayRead = isForReplica && message.follower && this.#machine.isFollowing;
    // The offset may exist on the leader, so it must not be reported as out of range.
    if (mayRead && message.type === 'read' && message.offset > log.logEndOffset) reads.readNothing(message, from);
    else if (mayRead || message.type === 'describe' || message.type === 'unwatch') this.#handler.serve(message, from);
    else this.#handler.refuse(message, from, this.#notLeader());
  }

  receive(message: PeerMessage | ReplicaNotice, from: Address): void {
    if (this.#closed !== null) return;
    switch (message.type) {
      case 'placementChanged':
        break;
      case 'catchUp':
        if (this.#machine.leader !== null && !this.#catchUps.some(({ request }) => request === message.request))
          this.#catchUps = [...this.#catchUps, { ...message, goal: null }].slice(-CATCH_UPS_MAX);
        break;
      case 'peerWritable':
        this.#network.writable(message.node);
        break;
      case 'peerLost':
        this.#machine.leader?.lost(message.node);
        break;
      case 'repair':
      case 'repairData':
        this.#repair.receive(from.node, message);
        break;
      default:
        this.#isUsed ||= message.type === 'replicate' && message.round > 0;
        // On a thin link, the first batch can take longer than an unused replica stays.
        this.#isUsed ||= message.type === 'fence' && message.hasRecords === true;
        this.#machine.receive(message.peer ?? from.node, message, this.#shard.inboxBytes.total < SHARD_INBOX_BYTES_MAX);
    }
  }

  /** Returns true if the terminated actor was a replicator. */
  down(address: Address): boolean {
    const peer = this.#network.down(address);
    if (peer !== undefined) this.#machine.leader?.lost(peer);
    return peer !== undefined;
  }

  // ---- background work

  advance(): void {
    const { log } = this.#parts;
    if (this.#closed !== null || this.#loss !== null) return;
    if (this.#placement?.assigned.includes(this.#context.node) === false && log.logEndOffset > 0) {
      if (this.#store.busy) return;
      this.#context.log.info({ partition: log.partition }, 'deleting a replica that has moved to other nodes');
      this.#store.discard(EMPTY);
    } else if (log.needsCheckpoint) this.#store.checkpoint(this.#dropsTail ? log.highWatermark : log.logEndOffset);
    else this.#replicate();
    if (!this.#ticker.isSet && this.#isWaiting) this.#ticker.within(TICK_MS);
    if (!log.inMemory && !log.needsCheckpoint) this.#updateMark();
  }

  #updateMark(): void {
    const { log, flushing } = this.#parts;
    const mark = this.#mark;
    const flushed = flushing.settled ? log.flushedTo() : mark.flushed;
    const { durable, highWatermark, checkpoint } = log;
    const committed = Math.min(highWatermark, durable);
    if (
      durable === mark.durable &&
      committed === mark.committed &&
      flushed === mark.flushed &&
      checkpoint === mark.checkpoint
    )
      return;
    mark.durable = durable;
    mark.committed = committed;
    mark.flushed = flushed;
    mark.checkpoint = checkpoint;
    const { marks } = this.#shard;
    marks.byPartition.set(log.partition, mark);
    if (!marks.isWatched) this.#tellManager({ type: 'marked' });
    marks.isWatched = true;
  }

  get #isWaiting(): boolean {
    const requests = this.#requests;
    return (
      requests !== null && (requests.isWaiting || requests.leader.isWaiting || this.#parts.appends.failure !== null)
    );
  }

  #replicate(): void {
    const machine = this.#machine;
    do machine.advance();
    while (this.#requests?.advance());
    if (machine.inboxBytes !== this.#notedInboxBytes) this.#shard.inboxBytes.note(this, machine.inboxBytes);
    this.#notedInboxBytes = machine.inboxBytes;
    if (machine.leader?.isRecovered) this.#reportProgress(machine.leader);
    if (this.#store.busy) return;
    if (this.#parts.log.damaged.length > 0) this.#repair.advance(this.#placement?.assigned ?? []);
    this.#releaseJournal();
    this.#store.shrinkCheckpoint();
    if (this.#parts.log.lastCompleteProducers !== null) this.#completeProducers();
  }

  /** Without the skipped batches, a leader would refuse or repeat a producer's next batch and miss transaction markers. */
  #completeProducers(): void {
    const { log, flushing } = this.#parts;
    const from = log.lastCompleteProducers?.upTo ?? 0;
    if (this.#placement === undefined) return;
    if (log.damaged.some(([, end]) => end > from)) {
      if (!this.#mayRepair) log.lastCompleteProducers = null;
    } else if (flushing.settled && this.idle) this.#restart(null);
  }

  #reportProgress(leader: Leader): void {
    if (!this.#announcer.isSet)
      for (const follower of leader.followers.values())
        if (follower.lacksHighWatermark) this.#announcer.within(ANNOUNCE_MS);
    if (this.#catchUps.length === 0) return;
    for (const catchUp of this.#catchUps.splice(0)) {
      catchUp.goal ??= this.#parts.log.logEndOffset;
      // A slow copy reaches its goal long after the log has grown, and commits would then wait for the rest.
      if (leader.storedBy(catchUp.node) >= catchUp.goal && !leader.followers.get(catchUp.node)?.isCopying)
        this.#tellManager({ type: 'caughtUp', request: catchUp.request });
      else this.#catchUps.push(catchUp);
    }
  }

  /** Only committed batches are flushed to segments, so a partition without a quorum would block its shard's journal. */
  #releaseJournal(): void {
    const { log, claim } = this.#parts;
    const { highWatermark, logEndOffset } = log;
    if (highWatermark === logEndOffset) return;
    if (this.#uncommitted?.from !== highWatermark)
      this.#uncommitted = { from: highWatermark, since: this.#context.monotonic() };
    if (claim.wanted <= highWatermark) return;
    if (this.#context.monotonic() - this.#uncommitted.since >= COMMIT_WAIT_MS) this.#store.checkpoint(logEndOffset);
    else this.#ticker.within(TICK_MS);
  }

  #tick(): void {
    const { log, appends } = this.#parts;
    this.#askController();
    if (this.#requests === null) return;
    const { leader } = this.#requests;
    leader.tick();
    this.#requests.tick();
    const lagging: NodeId[] = [];
    for (const [node, { isLagging, isBehind }] of leader.followers) {
      if (isLagging) lagging.push(node);
      if (isBehind && !this.#network.isReachable(node)) this.#network.awaitPeer(node);
    }
    if (lagging.length > 0) this.#shard.lagging.set(log.partition, lagging);
    else this.#shard.lagging.delete(log.partition);
    if (lagging.some(this.#network.isReachable)) this.#ticker.within(TICK_MS);
    this.#failedTicks = appends.failure === null ? 0 : this.#failedTicks + 1;
    if (this.#failedTicks > FAILED_TICKS_MAX) this.#tellManager({ type: 'elect' });
  }

  /** Purging tombstones would make a follower that is copying the compacted range start over. */
  get #isBeingCopied(): boolean {
    const { cleanedTo } = this.#parts.log;
    return [...(this.#machine.leader?.followers ?? [])].some(
      ([node, { stored, position }]) => position !== null && stored < cleanedTo && this.#network.isReachable(node),
    );
  }

  // ---- stopping

  /** Catch-up opens every partition of a group. Those that were never used must not keep their memory afterwards. */
  #stopIfUnused(): void {
    const check = (): void => {
      if (this.#isUsed || this.#parts.log.logEndOffset > 0 || this.#closed !== null) return;
      if (this.#isWaiting || !this.idle || this.#loss !== null || this.#parts.log.needsCheckpoint) {
        this.#stopIfUnused();
        return;
      }
      // R6 does not apply, because nothing was appended or served in this epoch.
      if (this.#machine.leader !== null) this.#machine.ledEpoch = -1;
      this.close(this.#notLeader());
      this.#context.stop();
    };
    this.#context.after(UNUSED_MS, check);
  }

  #restart(origin: LogOrigin | null): void {
    this.#origin = origin;
    this.close(this.#notLeader());
    this.#tellManager({ type: 'reopen' });
    this.#context.stop();
  }

  close(reason: Fault): void {
    if (this.#closed !== null) return;
    this.#closed = reason;
    this.#seen = null;
    this.refresh();
    this.#parts.reads.refuseWatches(reason);
    this.#repair.stop();
  }

  saveTail(): boolean {
    const { log } = this.#parts;
    // A checkpoint would erase the evidence of a loss that the controller does not know of.
    const isSaved = this.#loss !== null || Math.max(log.highWatermark, log.checkpointEnd) >= log.logEndOffset;
    if (!isSaved) this.#store.checkpoint(log.logEndOffset);
    return isSaved && this.idle;
  }

  stopped(): void {
    const { partition, inMemory, logEndOffset } = this.#parts.log;
    const { ledEpochs, memoryOrigins, lagging, inboxBytes } = this.#shard;
    const { leader, ledEpoch } = this.#machine;
    // A crash can interrupt the state machine before it has noted the epoch.
    ledEpochs.set(partition, leader?.isRecovered && logEndOffset > 0 ? leader.epoch : ledEpoch);
    if (inMemory)
      memoryOrigins.set(partition, this.#origin ?? (logEndOffset > 0 || this.#loss !== null ? 'lost' : EMPTY));
    lagging.delete(partition);
    inboxBytes.note(this, 0);
    this.#requests?.releaseBudgets();
  }
}
