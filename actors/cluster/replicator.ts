/**
 * Carries the replication requests and acknowledgements of a shard's partitions to one peer. The small appends of a turn
 * share one message to each of the peer's shards, and so do the acknowledgements. It gives the partitions turns when the
 * link is full, and tells them when the peer is back or messages may have been lost, so that they need no timers for it.
 * It has no durable state: after its restart, the leaders probe their followers again.
 * Kind `replicator`, keyed by shard and peer, started on demand. Lives on: every shard. View: one peer.
 */
import type { Actor, Address, Context, Down, Message } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { Replicated } from '../../src/core/replication/protocol.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import type { StorageInit } from '../journal/contract.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import {
  type PeerMessage,
  partitionOf,
  QUEUED_BYTES_MAX,
  type ReplicatorRequest,
  replicaAddress,
  ShardReplicas,
} from '../partition/replication/contract.ts';
import {
  type ForPartition,
  groupRequests,
  packAcknowledgements,
  packAppends,
  receiverAddress,
} from './replication-batches.ts';

type Inbox = ReplicatorRequest | Down | Continuation;

const POLL_MS = 25;
/** Partitions notified at a time, which spreads the work after a peer's return. */
const TURNS_MAX = 8;
const LOSSES_MAX = 128;

export const makeReplicator = (context: Context<Inbox>, key: string, init: StorageInit): Actor<Inbox> =>
  new Replicator(context, Number(key.split('.')[1]) as NodeId, ShardReplicas.of(init));

class Replicator implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #peer: NodeId;
  readonly #shard: ShardReplicas;
  readonly #poll: FirstDeadline;
  #requests: ForPartition<PeerMessage>[] = [];
  #acknowledgements: ForPartition<Replicated>[] = [];
  /** Packed requests that wait for room on the link. */
  readonly #outgoing: { readonly to: Address; readonly message: Message }[] = [];
  /** The peer's watched replicas. */
  readonly #replicas = new Map<PartitionId, Address<PeerMessage>>();
  /** By the peer's shard. */
  readonly #receivers: Address[] = [];
  /** Both in arrival order. */
  readonly #waiting = new Set<PartitionId>();
  readonly #lost = new Set<PartitionId>();
  #isLinkFull = false;

  constructor(context: Context<Inbox>, peer: NodeId, shard: ShardReplicas) {
    this.#context = context;
    this.#peer = peer;
    this.#shard = shard;
    // The delay keeps a leader from spinning on a replica that cannot start.
    this.#poll = new FirstDeadline(context, () => this.#notify(this.#lost, 'peerLost', LOSSES_MAX));
    shard.queuedBytes.delete(peer);
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'resume') message.run();
    else if (message.type === 'awaitPeer') this.#waiting.add(partitionOf(from));
    else if (message.type === 'down') {
      const partition = partitionOf(message.address);
      this.#replicas.delete(partition);
      this.#lost.add(partition);
    } else if (message.type === 'replicated') this.#acknowledgements.push({ partition: partitionOf(from), message });
    else this.#requests.push({ partition: partitionOf(from), message });
  }

  afterTurn(): void {
    if (this.#acknowledgements.length > 0) this.#acknowledge();
    if (!this.#isLinkFull) this.#transmit();
    if (this.#waiting.size + this.#lost.size === 0) return;
    if (this.#queuedBytes < QUEUED_BYTES_MAX && this.#context.peers?.isReachable(this.#peer))
      this.#notify(this.#waiting, 'peerWritable', TURNS_MAX);
    this.#poll.within(POLL_MS);
  }

  inspect(): unknown {
    return { peer: this.#peer, queuedBytes: this.#queuedBytes, waiting: this.#waiting.size };
  }

  get #queuedBytes(): number {
    return this.#shard.queuedBytes.get(this.#peer) ?? 0;
  }

  /** These are responses, so they do not wait for room behind this node's own appends. */
  #acknowledge(): void {
    const shards = this.#shard.batchingShardsOf(this.#peer);
    const all = this.#acknowledgements;
    this.#acknowledgements = [];
    const byShard: ForPartition<Replicated>[][] = [];
    for (const one of all)
      if (shards === 0 || all.length === 1) this.#context.reply(this.#remoteReplica(one.partition), one.message);
      else {
        byShard[one.partition % shards] ??= [];
        byShard[one.partition % shards]?.push(one);
      }
    for (const [shard, some] of byShard.entries())
      if (some !== undefined) this.#context.reply(this.#receiver(shard), packAcknowledgements(some));
  }

  #transmit(): void {
    if (this.#requests.length > 0) this.#pack();
    let count = 0;
    let bytes = 0;
    for (const { to, message } of this.#outgoing) {
      if (this.#context.send(to, message) === 'full') {
        this.#isLinkFull = true;
        this.#context.whenWritable(
          to,
          resume(() => {
            this.#isLinkFull = false;
          }),
        );
        break;
      }
      count++;
      bytes += message.bytes?.length ?? 0;
    }
    this.#outgoing.splice(0, count);
    this.#shard.queuedBytes.set(this.#peer, Math.max(0, this.#queuedBytes - bytes));
    this.#context.count('replication_bytes', bytes);
  }

  #pack(): void {
    const requests = this.#requests;
    this.#requests = [];
    for (const { partition } of requests) this.#watch(partition);
    for (const group of groupRequests(requests, this.#shard.batchingShardsOf(this.#peer)))
      this.#outgoing.push(
        'appends' in group
          ? {
              to: this.#receiver(group.shard),
              message: packAppends(group.appends, (bytes) => this.#context.allocate(bytes)),
            }
          : { to: this.#remoteReplica(group.partition), message: group.message },
      );
    this.#context.count('replication_requests', requests.length);
  }

  #receiver(shard: number): Address {
    this.#receivers[shard] ??= onNode(this.#context.node, receiverAddress(this.#peer, shard)) as Address;
    return this.#receivers[shard];
  }

  #remoteReplica(partition: PartitionId): Address {
    return (this.#replicas.get(partition) ??
      onNode(this.#context.node, replicaAddress(this.#peer, partition))) as Address;
  }

  #watch(partition: PartitionId): void {
    if (this.#replicas.has(partition)) return;
    const replica = this.#remoteReplica(partition);
    this.#replicas.set(partition, replica);
    this.#context.watch(replica);
  }

  #notify(partitions: Set<PartitionId>, type: 'peerLost' | 'peerWritable', limit: number): void {
    let count = 0;
    for (const partition of partitions) {
      partitions.delete(partition);
      if (!this.#shard.open.has(partition)) continue;
      this.#context.reply(replicaAddress(this.#context.node, partition), { type, node: this.#peer });
      if (++count === limit) return;
    }
  }
}
