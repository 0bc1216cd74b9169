/** The interfaces through which the shard, its router, its cells and their contexts call each other. */

import type { NodeId, ShardId } from '../../src/model/ids.ts';
import type { ActorSummary, ActorVisitor, Address, Context, Down, Kind, Message, Peers, Sent } from '../actor.ts';
import type { BrokerTime } from '../broker-time.ts';
import type { Arena } from '../memory/arena.ts';
import type { Ports } from '../ports.ts';

/** One actor's watch on another, which may be on any shard. */
export interface Watch {
  readonly target: Address;
  /** Matches a `down` message to the watch that caused it. */
  readonly number: number;
  /** The actor has asked for it, and not only one of its requests. */
  isExplicit: boolean;
}

/** An actor's context, with the members that only the kernel uses. Implemented in context.ts. */
export interface KernelContext extends Context<Message> {
  watches: Map<string, Watch> | null;
  /** The number of the latest request or alarm. It outlasts `dropAsks`, so that a late reply cannot match a newer request. */
  lastRequest: number;
  dropAsks(): void;
  notify(message: Message): void;
}

/** The cell operations that a context needs. Implemented in cell.ts. */
export interface KernelCell {
  enqueueReply(message: Message, from: Address): void;
  runGuarded<A, B>(context: KernelContext, run: (a: A, b: B) => void, a: A, b: B): void;
  wake(): void;
  inSteps(context: KernelContext, work: Iterator<void>): void;
  stopSoon(context: KernelContext, reason: Down['reason']): void;
}

/** The routing operations that cells and contexts need. Implemented in router.ts. */
export interface KernelRouter {
  send(to: Address, message: Message, from: Address): Sent;
  reply(to: Address, message: Message, from: Address): void;
  /** Returns false if the receiver cannot handle the message at once. */
  call(to: Address, message: Message, from: Address, isReply: boolean): boolean;
  bind(address: Address): Address;
  whenWritable(to: Address, context: KernelContext, message: Message): void;
  dropUndeliverable(message: Message, to: Address, from: Address, reason: string): void;
  watch(context: KernelContext, target: Address, isExplicit?: boolean): void;
  unwatch(context: KernelContext, name: string): void;
  forget(context: KernelContext): void;
  notifyWatchers(cell: KernelCell, ended: Address, reason: Down['reason']): void;
}

/** The shard services that cells and contexts need. Implemented in shard.ts. */
export interface Host {
  readonly node: NodeId;
  readonly shard: ShardId;
  readonly shards: number;
  readonly ports: Ports;
  readonly time: BrokerTime;
  readonly arena: Arena;
  readonly router: KernelRouter;
  readonly remote: Peers | null;
  /** True after the shard has failed or been abandoned. */
  readonly dead: boolean;
  nextIncarnation(): number;
  listActors(): ActorSummary[];
  visitActors(visit: ActorVisitor): void;
  /** Adds the cell to the run queue. */
  ready(cell: KernelCell): void;
  /** Returns false once shutdown has reached this kind's phase. */
  starts(kind: Kind): boolean;
  spawn(parent: KernelCell, kind: string, key: string, init: unknown): Address;
  whenAllocatable(context: KernelContext, message: Message): void;
  /** Unregisters a cell that will not restart, which frees its name. */
  gone(cell: KernelCell): void;
  /** Fails the whole shard. Called when a top-level actor escalates. */
  failed(error: Error): void;
}
