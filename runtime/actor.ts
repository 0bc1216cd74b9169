/**
 * The actor API. An actor handles one message at a time, synchronously; disk, network and timer results arrive as later
 * messages. A handler that throws crashes its actor: the kernel frees its resources and applies its supervision policy.
 */

import type { EmitMetric } from '../src/model/activity/metrics.ts';
import type { NodeId, ShardId } from '../src/model/ids.ts';
import type { Asker } from './ask.ts';
import type { BrokerTime } from './broker-time.ts';
import type { Address, ArenaRef, Down, Message, Sent } from './message.ts';
import type {
  ClientTls,
  CounterName,
  DiskEntry,
  DiskError,
  DiskFile,
  DiskSpace,
  GaugeName,
  Listening,
  ListenOptions,
  Logger,
  OpenOptions,
  Random,
  Socket,
  SocketHandlers,
} from './ports.ts';

export type { Address, ArenaRef, Down, Message, Sent };

/**
 * Asks an actor to finish its pending work and call `context.stop()`. Sent on the reply lane during graceful shutdown,
 * after every shard has completed the phases before {@link Kind.stops}. Actors that miss the deadline are terminated.
 */
export interface Drain extends Message {
  readonly type: 'drain';
  /** An earlier incarnation crashed and may have left work for this one to recover. */
  readonly afterCrash?: true;
}

export interface Actor<In extends Message = Message> {
  receive(message: In, from: Address): void;
  /**
   * Handles a message of {@link Context.call} in place of `receive`, while its sender waits. It must be short. Returns whether
   * {@link afterTurn} has to follow.
   */
  takeCall?(message: In, from: Address): boolean;
  /** Limits {@link takeCall} to these types of messages. */
  readonly callTypes?: readonly string[];
  /** Called after each run of messages, for work that is cheaper in batches. May do anything that `receive` may. */
  afterTurn?(): void;
  /** Called after a stop or a crash, to free resources that the kernel does not track. Must not send requests. */
  stopped?(): void;
  /**
   * Asserts the invariants that are too costly for production, such as a count that must equal the sum of its parts. Only
   * seeded simulations call it, after each turn. It must change nothing.
   */
  checkInvariants?(): void;
  /** Returns a small, structured-cloneable snapshot for diagnostics. Called between messages. */
  inspect?(inDetail?: boolean): unknown;
  /** Reports the current values of labelled metrics. Called between messages. */
  metrics?(emit: EmitMetric): void;
}
export type ActorFactory<Init> = (context: Context, key: string, init: Init) => Actor;

export interface Timer {
  /** If the timer has already fired, its message is still delivered. */
  cancel(): void;
}

export interface Context<In extends Message = Message> extends Asker {
  readonly self: Address<In>;
  readonly node: NodeId;
  readonly shard: ShardId;
  readonly shards: number;
  readonly random: Random;
  readonly log: Logger;
  /** Null on a standalone node. */
  readonly peers: Peers | null;
  /** Says how to treat the steps of {@link now}. */
  readonly time: BrokerTime;
  /** The broker's time of day, in Unix ms. The nodes of a cluster agree on it, and it seldom steps. */
  now(): number;
  /** Monotonic clock, ms. */
  monotonic(): number;
  /** How long the shard's thread has worked since its start, ms. */
  busyMs(): number;

  /**
   * Enqueues a request; the receiver never runs inside this call. Returns `full` if its mailbox or the ring to its
   * shard is full. The sender then still owns the message and its arena reference, and must retry or reject the work.
   */
  send<To extends Message>(to: Address<To>, message: To): Sent;
  /**
   * Sends a response on the reply lane, which is never full because outstanding requests bound its size. A response to
   * an incarnation that has ended is dropped as undeliverable.
   */
  reply<Answer extends Message>(to: Address<never>, message: Answer): void;
  /**
   * Like {@link send}, but an idle actor of this shard that has {@link Actor.takeCall} handles the message at once, which saves
   * its mailbox and its turn. A call overtakes no message, except the replies of a kind that {@link Kind.gathers}, and never
   * enters an actor that is running. If the receiver throws, only the receiver crashes.
   */
  call<To extends Message>(to: Address<To>, message: To): Sent;
  /** The same for {@link reply}. */
  callBack<Answer extends Message>(to: Address<never>, message: Answer): void;
  /** Returns an equal address that is faster to send to, for one that is kept and used often. */
  bind<To extends Message>(address: Address<To>): Address<To>;
  /** Schedules {@link Actor.afterTurn} without a message. */
  wake(): void;
  /** After `send` returned `full`, delivers `message` to this actor when a retry may succeed. */
  whenWritable(to: Address<never>, message: In): void;
  /** Delivers a message, or a callback as a `resume` message, after at least `ms`. The timer is cancelled when the actor ends. */
  after(ms: number, due: In | (() => void)): Timer;
  /**
   * Requests one {@link Down} message when the target ends. Incarnation 0 means the current incarnation, or the next
   * one if a restart is pending. `down` arrives immediately if the target does not exist (`unknown`) or its shard is
   * down (`shard died`). It also arrives if a request from this actor overflows the mailbox of a restarting target.
   *
   * Watching is idempotent and starts an on-demand actor. A cross-shard watch costs a message, so keep it across
   * requests.
   */
  watch(address: Address<never>): void;
  /** A `down` message that is already in flight is still delivered. */
  unwatch(address: Address<never>): void;
  /**
   * Starts an actor on this shard. `kind` is either one of this kind's `children`, which ends with this actor, or a
   * top-level kind with `begins: 'spawn'`, which outlives it.
   */
  spawn<Child extends Message>(kind: string, key: string, init: unknown): Address<Child>;
  /**
   * Runs long work after the current message, and lets the shard's other actors run at each `yield`. Until it is done, this
   * actor gets no message and no `afterTurn`, so nothing else changes its state. A stop or a crash abandons it.
   */
  inSteps(work: Iterator<void>): void;
  /** Stops this actor after the current message. `moved` tells watchers that its successor takes their unanswered requests. */
  stop(reason?: 'moved'): void;

  /** Allocates shared memory from this shard's arena. Returns null if the arena is full, or if `spareBytes` in one piece would not remain. */
  allocate(length: number, spareBytes?: number): ArenaRef | null;
  /** After `allocate` returned null, delivers `message` to this actor when a retry may succeed. */
  whenAllocatable(message: In): void;

  readonly disk: ActorDisk<In>;
  readonly network: ActorNetwork<In>;
  /** Runs a CPU-heavy function in the thread pool. The callback converts the result into a message to this actor. */
  run(functionName: string, argument: unknown, toMessage: (error: string | null, result: unknown) => In): void;
  /** Starts an operation that calls back exactly once, and delivers its result to this actor as a message. */
  when<T>(begin: (done: (value: T) => void) => void, toMessage: (value: T) => In): void;
  count(counter: CounterName, by: number): void;
  gauge(counter: GaugeName, value: number): void;
  /** The live actors of this shard, for diagnostics. */
  listActors(): ActorSummary[];
  visitActors(visit: ActorVisitor): void;
}

/** Sees only the diagnostic methods of another actor, which do not change its state. */
export type ActorVisitor = (address: Address, actor: Pick<Actor, 'inspect' | 'metrics'>) => void;

export interface ActorSummary {
  readonly name: string;
  /** Empty for a top-level actor. */
  readonly parent: string;
  readonly state: string;
  readonly directive: Directive;
  readonly mailbox: number;
  readonly crashes: number;
}

type Answer<In> = (error: DiskError | null) => In;
type AnswerWith<T, In> = (error: DiskError | null, value: T | undefined) => In;
/**
 * The disk port, with results delivered as messages on the reply lane. If the actor crashes, the kernel waits for its
 * pending I/O and closes its files before restarting it.
 */
export interface ActorDisk<In extends Message> {
  open(path: string, options: OpenOptions, toMessage: AnswerWith<DiskFile, In>): void;
  close(file: DiskFile, toMessage: Answer<In>): void;
  write(file: DiskFile, views: readonly Uint8Array[], position: number, toMessage: Answer<In>): void;
  read(file: DiskFile, into: Uint8Array, position: number, toMessage: AnswerWith<number, In>): void;
  sync(file: DiskFile, toMessage: Answer<In>): void;
  size(file: DiskFile, toMessage: AnswerWith<number, In>): void;
  truncate(file: DiskFile, length: number, toMessage: Answer<In>): void;
  makeFolder(path: string, toMessage: Answer<In>): void;
  syncFolder(path: string, toMessage: Answer<In>): void;
  rename(from: string, to: string, toMessage: Answer<In>): void;
  remove(path: string, toMessage: Answer<In>): void;
  list(path: string, toMessage: AnswerWith<readonly DiskEntry[], In>): void;
  readAll(path: string, toMessage: AnswerWith<Uint8Array, In>): void;
  replace(path: string, bytes: Uint8Array, toMessage: Answer<In>): void;
  space(toMessage: AnswerWith<DiskSpace, In>): void;
}

/** The network port, with results delivered as messages. Sockets and listeners close when their actor ends. */
export interface ActorNetwork<In extends Message> {
  /**
   * Delivers each new connection as the message that `accept` builds, or closes it if the mailbox is full. The socket
   * stays paused until an actor attaches to it: this one, or one that receives the socket in the `init` of `spawn`.
   */
  listen(
    options: ListenOptions,
    accept: (socket: Socket) => In,
    toMessage: (error: string | null, listening: Listening | undefined) => In,
  ): void;
  /** Opens a connection, which stays paused until this actor attaches to it. */
  connect(
    to: { readonly host: string; readonly port: number; readonly tls?: ClientTls | undefined },
    toMessage: (error: string | null, socket: Socket | undefined) => In,
  ): void;
  /** Stops accepting connections. Completes when the port is free. */
  close(listening: Listening, toMessage: (error: null) => In): void;
  /**
   * Takes ownership of the socket and starts reading. The handlers run in the socket's callback, outside `receive`.
   * They must copy the chunk, and may call `allocate`, pause the socket, `send`, `call`, `wake` and {@link deliver}. If they throw, the
   * actor crashes.
   */
  attach(socket: Socket, handlers: SocketHandlers): void;
  /** Sends a request to this actor from a socket handler. On `full`, pause the socket and retry at the next message. */
  deliver(message: In): Sent;
  /**
   * See {@link Socket.write}. The views and their arena references must stay valid until the write completes. After a
   * crash, the kernel waits for the write before releasing them.
   */
  write(socket: Socket, views: readonly Uint8Array[], toMessage: Answer<In>): void;
}

// ---- supervision

/**
 * What follows a crash: continue with the same state, restart, stop for good, or crash the parent. `elect` restarts, and
 * after too many crashes also asks for a replica on another node to take over.
 */
export type Directive = 'resume' | 'restart' | 'elect' | 'stop' | 'escalate';
export interface Supervision {
  readonly directive: Directive;
  /** More crashes than this within `windowMs` escalate, unless the directive is `stop` or `elect`. */
  readonly crashesMax: number;
  readonly windowMs: number;
  /** For `elect`: the kind, keyed by shard, that receives `{ type: 'elect' }` from the crashed actor's address. */
  readonly elector?: string;
  /** Initial and maximum restart delay. The delay doubles with each crash. */
  readonly backoffMs: readonly [first: number, most: number];
}
/** An actor type in the supervision tree. Its actors are named `kind` or `kind/key`. */
export interface Kind<Init = unknown> {
  /** An {@link ActorFactory}. Declared as a method so that TypeScript accepts a factory for any inbox type. */
  make(context: Context<never>, key: string, init: Init): Actor<never>;
  /** Returns a promise if `make` cannot be called yet. Messages wait in the mailbox until it resolves. */
  load?(): Promise<void> | undefined;
  readonly supervision: Supervision;
  /**
   * Maps a key to its shard. If absent, the actor runs on the shard that spawned it and its key starts with `<shard>.`.
   */
  readonly place?: (key: string, shards: number) => number;
  /**
   * When actors are created: at shard `start` (one per key in `keys`), on `demand` by the first message, or by `spawn`.
   */
  readonly begins: 'start' | 'demand' | 'spawn';
  /** The keys of the actors to create when `begins` is `start`. */
  readonly keys?: (shards: number) => readonly string[];
  /** Maximum number of queued requests. Replies do not count. */
  readonly mailboxMax: number;
  /**
   * For a kind that is keyed by shard: the spawned kind under which other nodes know its actors. Release 0.6.0 uses
   * these names.
   */
  readonly alias?: string;
  /** Schedules these actors last in each turn, so that they can batch the requests of the other actors. */
  readonly gathers?: true;
  /** For cluster control actors on shard 0. Their messages to each other use the control channel, and they get {@link PeersChanged}. */
  readonly control?: true;
  /**
   * The shutdown phase in which these actors receive {@link Drain}: 0 listeners, 1 connections, 3 coordinators and
   * catalog, 5 partitions, 9 journals. None is started from that phase on. If absent, they are terminated after the
   * last phase.
   */
  readonly stops?: number;
  /**
   * How often a crashed actor is still restarted during its shutdown phase, so that it can finish draining. One that
   * runs out of restarts is reported as unfinished. If absent, a crash during shutdown just ends the actor.
   */
  readonly drainRestarts?: number;
  /**
   * Child kinds, with names unique in the tree. A child ends with its parent, and crashes the parent if it escalates.
   */
  readonly children?: Tree<Init>;
}
/** A supervision tree, whose actors get `Init` unless they are spawned. The broker's tree is defined in actors/node.ts. */
export type Tree<Init = unknown> = Readonly<Record<string, Kind<Init>>>;

// ---- other nodes

export interface Member {
  readonly id: NodeId;
  readonly name: string;
}

export interface PeerStatus {
  readonly node: NodeId;
  readonly name: string;
  /** The cluster id from the peer's last handshake; empty if it had none. */
  readonly cluster: string;
  /** The control link is healthy. Only shard 0 has one. */
  readonly connected: boolean;
  /** The links to all of the peer's shards are healthy. */
  readonly reachable: boolean;
}

/** The present load of a link, by which a sender of bulk data leaves room for other messages. */
export interface PeerFlow {
  /** The bytes that may be in flight. */
  readonly windowBytes: number;
  /** The path is slow, or has not carried enough to show otherwise. */
  readonly isThin: boolean;
  readonly queuedBytes: number;
  /** A request or its response may be waiting behind other bytes. */
  readonly isTransferring: boolean;
}

/** A handshake that failed although the other node is running. */
export interface Dispute {
  /** The other node's name. */
  readonly name: string;
  /** `refusal`: it has refused this node. `claim`: it belongs to another cluster, which has this node as a member. */
  readonly kind: 'refusal' | 'claim';
  /** The reason of a refusal, or the id of the claiming cluster. */
  readonly detail: string;
}

/**
 * A shard's links to other nodes. `send`, `reply` and `watch` accept addresses on those nodes (see `onNode`). Messages
 * to an unreachable node are dropped, and watchers get `down` whenever a message may have been lost.
 */
export interface Peers {
  /**
   * Sets this node's cluster id, and connects to the seeds and the registered members. Links open with the first call.
   * @param outdated the members that last ran a release before the previous one.
   */
  connect(cluster: string, seeds: readonly string[], members?: readonly Member[], outdated?: readonly NodeId[]): void;
  status(): PeerStatus[];
  /** The disputes of the last few seconds. Only shard 0 has them. */
  disputes(): Dispute[];
  /** True for this node. */
  isReachable(node: NodeId): boolean;
  /** The node became unreachable within the last 1.5 s, so clients are probably still failing over. */
  wasJustLost(node: NodeId): boolean;
  /** The shortest of the last few seconds. Undefined for this node and an unreachable one. */
  roundTripMs(node: NodeId): number | undefined;
  /** The data link that carries messages to this actor. */
  flowTo(actor: Address<never>): PeerFlow | undefined;
  /** The control link, which only shard 0 has. */
  controlFlowTo(node: NodeId): PeerFlow | undefined;
  /** Resets this shard's data links to the node, so that every actor that waits for one of its actors gets `down`. */
  abandon(node: NodeId): void;
  /** Optionally hands back the `bytes` of a peer's message for reuse. The message must not be read afterwards. */
  recycle(bytes: Uint8Array): void;
}

export interface PeersChanged extends Message {
  readonly type: 'peersChanged';
}
