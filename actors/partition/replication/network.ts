/**
 * A partition's connection to its other replicas. Requests and acknowledgements go through the peer's replicator, which
 * batches them. Other responses go directly.
 */
import type { Address, Context, Message, PeerFlow } from '../../../runtime/actor.ts';
import { onNode } from '../../../runtime/address.ts';
import { type FreeSpace, needsSpace } from '../../../src/core/log/free-space.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { CopyPacer } from '../../../src/core/replication/copy-pacer.ts';
import { RANGE_BYTES_MAX, type ReplicaNetwork } from '../../../src/core/replication/protocol.ts';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import {
  type PeerMessage,
  QUEUED_BYTES_MAX,
  type ReplicatorRequest,
  replicaAddress,
  replicatorAddress,
  type ShardReplicas,
} from './contract.ts';

interface Route {
  readonly replicator: Address<ReplicatorRequest>;
  readonly replica: Address<PeerMessage>;
  /** `awaitPeer` was sent and not yet answered. */
  isWaiting: boolean;
  /** The replicator has given this partition its turn, so one message may exceed the limit. */
  hasTurn: boolean;
}

export class PartitionNetwork implements ReplicaNetwork {
  readonly node: NodeId;
  readonly #context: Context<Continuation>;
  readonly #partition: PartitionId;
  readonly #queuedBytes: Map<NodeId, number>;
  readonly #pacer: CopyPacer;
  readonly #space: FreeSpace | null;
  readonly #routes = new Map<NodeId, Route>();

  constructor(context: Context<Continuation>, log: PartitionLog, shard: ShardReplicas) {
    this.node = context.node;
    this.#context = context;
    this.#partition = log.partition;
    this.#space = needsSpace(log) ? shard.space : null;
    this.#queuedBytes = shard.queuedBytes;
    this.#pacer = shard.pacer;
  }

  readonly isReachable = (node: NodeId): boolean => this.#context.peers?.isReachable(node) ?? false;

  isFull(node: NodeId): boolean {
    return this.#space?.isFull(node) === true;
  }

  maySend(node: NodeId): boolean {
    const route = this.#route(node);
    if (this.isReachable(node) && (route.hasTurn || (this.#queuedBytes.get(node) ?? 0) < QUEUED_BYTES_MAX)) return true;
    this.awaitPeer(node);
    return false;
  }

  isCongested(node: NodeId): boolean {
    const flow = this.#flowTo(node);
    return flow?.isThin === true && flow.queuedBytes + (this.#queuedBytes.get(node) ?? 0) >= flow.windowBytes;
  }

  isTransferring(node: NodeId): boolean {
    return this.#flowTo(node)?.isTransferring === true;
  }

  rangeBytes(node: NodeId): number {
    return Math.min(RANGE_BYTES_MAX, this.#flowTo(node)?.windowBytes ?? RANGE_BYTES_MAX);
  }

  #flowTo(node: NodeId): PeerFlow | undefined {
    return this.#context.peers?.flowTo(this.#route(node).replica);
  }

  mayCopy(node: NodeId, isLarge: boolean): boolean {
    return this.#pacer.mayCopy(this.#partition, node, isLarge, this.#context.monotonic());
  }

  copied(node: NodeId, bytes: number, isLast: boolean): void {
    this.#pacer.sent(this.#partition, node, bytes, isLast);
  }

  awaitPeer(node: NodeId): void {
    const route = this.#route(node);
    route.isWaiting ||= this.#context.send(route.replicator, { type: 'awaitPeer' }) === 'sent';
  }

  writable(node: NodeId): void {
    Object.assign(this.#route(node), { isWaiting: false, hasTurn: true });
  }

  send(node: NodeId, message: PeerMessage): void {
    const { bytes, arenaRef } = message as Message;
    const route = this.#route(node);
    route.hasTurn = false;
    if (this.#context.send(route.replicator, message) === 'full') arenaRef?.release();
    else if (bytes !== undefined) this.#queuedBytes.set(node, (this.#queuedBytes.get(node) ?? 0) + bytes.length);
  }

  respond(node: NodeId, message: PeerMessage): void {
    const { replicator, replica } = this.#route(node);
    const isBatched = message.type === 'replicated' && this.#context.send(replicator, message) === 'sent';
    if (!isBatched) this.#context.reply(replica, message);
  }

  recycle(bytes: Uint8Array): void {
    this.#context.peers?.recycle(bytes);
  }

  /** Returns the peer if the terminated actor was its replicator. */
  down({ name }: Address): NodeId | undefined {
    const [node] = [...this.#routes].find(([, { replicator }]) => replicator.name === name) ?? [];
    if (node !== undefined) this.#routes.delete(node);
    return node;
  }

  #route(node: NodeId): Route {
    const known = this.#routes.get(node);
    if (known !== undefined) return known;
    const replicator = this.#context.bind(replicatorAddress(this.node, this.#context.shard, node));
    const replica = onNode(this.node, replicaAddress(node, this.#partition));
    const route = { replicator, replica, isWaiting: false, hasTurn: false };
    this.#context.watch(replicator);
    this.#routes.set(node, route);
    return route;
  }
}
