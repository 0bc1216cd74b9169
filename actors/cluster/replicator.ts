/**
 * Carries the replication requests of a shard's partitions to one peer. It gives them turns when the link is full, and
 * tells them when the peer is back or messages may have been lost, so that they need no timers for it. It has no durable
 * state: after its restart, the leaders probe their followers again.
 * Kind `replicator`, keyed by shard and peer, started on demand. Lives on: every shard. View: one peer.
 */
import type { Actor, Address, Context, Down, Message } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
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
  readonly #queue: { readonly from: Address; readonly message: PeerMessage }[] = [];
  /** The peer's watched replicas, by the name of the local partition. */
  readonly #replicas = new Map<string, Address<PeerMessage>>();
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
      this.#replicas.delete(replicaAddress(this.#peer, partition).name);
      this.#lost.add(partition);
    } else this.#queue.push({ from, message });
  }

  afterTurn(): void {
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

  #transmit(): void {
    let count = 0;
    let bytes = 0;
    for (const { from, message } of this.#queue) {
      const replica = this.#replicaOf(from);
      if (this.#context.send(replica, message) === 'full') {
        this.#isLinkFull = true;
        this.#context.whenWritable(
          replica,
          resume(() => {
            this.#isLinkFull = false;
          }),
        );
        break;
      }
      count++;
      bytes += (message as Message).bytes?.length ?? 0;
    }
    this.#queue.splice(0, count);
    this.#shard.queuedBytes.set(this.#peer, Math.max(0, this.#queuedBytes - bytes));
    this.#context.count('replication_requests', count);
    this.#context.count('replication_bytes', bytes);
  }

  #replicaOf(partition: Address): Address<PeerMessage> {
    const known = this.#replicas.get(partition.name);
    if (known !== undefined) return known;
    const replica = onNode(this.#context.node, replicaAddress(this.#peer, partitionOf(partition)));
    this.#replicas.set(partition.name, replica);
    this.#context.watch(replica);
    return replica;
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
