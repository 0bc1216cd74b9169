/**
 * How a protocol adds its own matcher, state records and commands to the queue coordinator. An extension runs inside
 * the coordinator actor. If the state log fails or moves, the actor stops and pending callbacks never run.
 */

import type { Address, Context, Timer } from '../../runtime/actor.ts';
import type { Readers } from '../../src/core/access/foreign-consumers.ts';
import type { Review } from '../../src/core/access/review.ts';
import type { Consumer, Enqueued, EnqueueOptions, QueueTraits } from '../../src/core/delivery/consumer.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { TopicSizes } from '../../src/model/budgets/app-storage.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { HeapCharge } from '../../src/model/budgets/heap-charge.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import type { MessageContent, NewMessage, PublishOutcome, StoredMessage } from '../../src/model/message.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import type {
  DeadLetterReason,
  Delivery,
  IndexedQueueRef,
  QueueRef,
  QueueReport,
  QueueSettings,
  QueueTotals,
  Settlement,
} from '../../src/model/queues/queue.ts';
import type { Recipient, Whereabouts } from '../../src/model/queues/trace.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { Denials } from '../batcher/contract.ts';
import type { Mover } from '../delivery/mover.ts';
import type { RecordReader } from '../delivery/record-reader.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { TopicDirectory } from '../messaging/topic-directory.ts';
import type { WithServices } from '../requests/request-context.ts';
import type { Arrivals } from './hand-over/arrivals.ts';
import type { InterceptorGuard } from './interceptor-guard.ts';
import type { Selections, Selector } from './selections.ts';
import type { Keeper } from './undo/keeper.ts';

export interface QueueHandle {
  /** Set it if the extension itself consumes the queue, and logs the results. Its changes then share later writes. */
  isDerived: boolean;
  /** The durability of its leases and acks: the shortest flush interval among its messages, and 0 for `fsync`. */
  readonly flushIntervalMs: number;
  /** Never reused. */
  readonly id: number;
  readonly ref: QueueRef;
  readonly settings: QueueSettings;
  /** The recorded user. */
  readonly runAs: Principal | undefined;
  /** Messages that wait for delivery. */
  readonly ready: number;
  /** Those of them that later messages pass, because they wait for a failing remote store. */
  readonly stalled: number;
  /** No message waits, and none is leased. */
  readonly isEmpty: boolean;
  /** An undo could return messages to it, so it is not unused although it is empty. */
  readonly awaitsUndo: boolean;
  readonly readyBytes: number;
  readonly leasedCount: number;
  readonly leasedBytes: number;
  /** Bytes charged to queue memory, and to index memory. */
  readonly charged: number;
  readonly indexBytes: number;
  /** A single active consumer comes first. */
  readonly consumers: readonly Consumer[];
  /** The position that {@link enqueue} gives the next message that has no priority and is not urgent. */
  readonly nextPosition: number;
  /** How many messages the consumers can take now. */
  readonly credit: number;
  readonly totals: Readonly<QueueTotals>;
  /** Set while a deleted queue moves its last dead letters. */
  readonly remains: { readonly terms?: unknown } | undefined;
  traits: QueueTraits;
  /** Whether a length limit refuses a new message of this size. */
  refuses(size: number): boolean;
  /** Returns true before the first consumer without timed leases. A commit then makes redeliveries recognizable. */
  expectUnloggedConsumer(): boolean;
  /** Adds a message outside of routing. Returns false if a length limit refuses it. */
  enqueue(message: Enqueued, options?: EnqueueOptions): boolean;
  /** Deliveries start at the end of the actor's turn, never inside a call of this interface. */
  subscribe(consumer: Consumer): void;
  /** The consumer keeps its leases until {@link release}. */
  unsubscribe(consumer: Consumer): void;
  /** Call after adding credit. */
  wake(): void;
  /** Returns the lease id. Logged within 50 ms, or with the next `propose` or `whenCommitted`. */
  settle(settlement: Settlement, owner?: string): Result<number>;
  /** Returns the owner's leased messages to their positions. */
  release(owner: string): void;
  /** Like {@link release}, but the deliveries do not count, and the messages at the positions in `except` stay leased. */
  undeliver(owner: string, except?: ReadonlySet<number>): void;
  /** Call after a replay for a message that a client may still acknowledge, so that it is not spilled. */
  hold(position: number): void;
  /** Finishes a delivered or held message whatever its state. Returns false if it was finished already. */
  remove(position: number): boolean;
  /** Returns false if a purge must wait, because it would drop messages that are about to become dead letters. */
  preparePurge(): boolean;
  /** Drops the messages that are not leased, and returns their number. */
  purge(): number;
  /** An indexed queue ignores `end`. */
  report(end: number, bindings: readonly TopicId[]): QueueReport;
}

export interface DeclareOptions {
  /** Nothing about the queue is logged. */
  readonly transient?: boolean;
  readonly evenIfFull?: boolean;
  /** Replaces the recorded user. */
  readonly runAs?: Principal | undefined;
}

/** Logged with a deleted queue that still has dead letters. */
export interface DeadLetterConditions {
  readonly runAs: Principal | undefined;
  /** The extension's own conditions. The name is stored in the queue's remains. */
  readonly terms: unknown;
}

export interface DeadLetter {
  readonly message: StoredMessage;
  readonly reason: DeadLetterReason;
  readonly error: string;
  readonly deliveryCount: number;
}

/** A recipient whose state a trace should show. */
export interface Addressee {
  readonly recipient: Recipient;
  readonly queue: QueueHandle | null;
  /** Every message with a later timestamp was routed to the queue as it would be now. Null if this one would not be. */
  readonly since: number | null;
  /** The queue is deleted when it is empty, so its totals may lack acknowledgements. */
  readonly isRecreated?: boolean;
  /** Where its dead letters go, if not to the topic in its settings. */
  readonly deadLetterTopic?: string | undefined;
  /** The state if the queue does not have the message, in place of what its totals suggest. */
  readonly otherwise?: Whereabouts;
}

/** `queues` is false if no queue matched, and `rejected` is true if a length limit refused the message. */
export type RoutedOutcome = PublishOutcome & { readonly queues: boolean; readonly rejected: boolean };

export interface ExtensionInit extends WithServices {
  readonly startedAt: number;
  /** Identifies the host's latest start, if the operating system does. */
  readonly boot?: string | undefined;
  readonly mqtt: MqttOptions;
  readonly amqp: AmqpOptions;
}

export interface ExtensionHost<Entry = unknown> {
  readonly context: Context<Continuation>;
  readonly init: ExtensionInit;
  readonly log: PartitionId;
  readonly keeper: Pick<Keeper, 'store' | 'forget'>;
  readonly arrivals: Pick<Arrivals, 'expect' | 'forget'>;
  readonly selections: Pick<Selections, 'accept' | 'drop' | 'wake' | 'epochOf' | 'demandedIn' | 'isShared'>;
  /**
   * `move` appends a message exactly once, atomically with the other changes of this callback, unless it returns a fault.
   * Its callback is not called after a recovery, although the move still completes.
   */
  readonly mover: Pick<Mover, 'move' | 'isMovingTo' | 'whenMoved' | 'whenMovedOrRefused'>;
  /** Refuses a move that would take a record past an interceptor. */
  readonly guard: Pick<InterceptorGuard, 'deny'>;
  readonly reader: Pick<RecordReader, 'read'>;
  /** Queue memory. While it is full, refuse requests that add state. */
  readonly budget: Pick<HeapBudget, 'full' | 'freeBytes' | 'checkShare'>;
  readonly router: {
    /** Routing waits for consumers or for the disk, because memory is used up. */
    readonly paused: boolean;
    /**
     * Routes no record of a partition from this offset on; infinity lifts the limit. Not logged. The limits of an ordered
     * topic must be offsets at which another coordinator has been, and while partition 0 has one, the default is 0.
     */
    limit(partition: PartitionId, offset: number): void;
    /** The next record to route is only in a remote store that fails. */
    waitsForStore(partition: PartitionId): boolean;
  };
  readonly topics: Pick<TopicDirectory, 'get' | 'all' | 'ownerOf' | 'ensure' | 'alter'>;
  /** The fault for something that queue memory has no room for, such as `another session`. */
  refusal(subject: string): Fault;
  /** The records being routed may have been delivered before a recovery. */
  readonly rerouting: boolean;
  /** Charges the extension's own state to queue memory. A negative value frees it. */
  charge(bytes: number, user?: string): void;
  /** For state that may grow by a margin while queue memory is full. */
  openCharge(marginBytes?: number): HeapCharge;
  /** Returns a fault if the user has filled its share of queue memory, by default the share for new objects. */
  checkShare(principal: Principal | undefined, budget?: 'deliveryMemory'): Fault | null;
  /** Counts bytes against a user's share without charging them. */
  attribute(user: string | undefined, bytes: number): void;

  /**
   * Applies a record and logs it after a checkpoint. Everything logged in one callback is atomic.
   * @param flushIntervalMs if positive, the record may have `interval` durability. `DEFERRED` is for a record that a
   * recovery would derive again, and lets it share a later write.
   */
  propose(record: Entry, flushIntervalMs?: number): void;
  /** Packs the changes of queues for the log. Call it now and then while enqueuing many messages outside of routing. */
  checkpoint(): void;
  /** Raises the alert for QoS 1 and 2 messages that an MQTT session had no room for, and for those that could not be retained. */
  loseFromMqtt(store: 'sessions' | 'retained', messages: number): void;
  /** Calls back, in order, once all changes so far are committed. */
  whenCommitted(then: () => void): void;
  /** Like {@link whenCommitted}, but changes with `interval` durability need only be written. */
  whenLogged(then: () => void): void;
  after(ms: number, run: () => void): Timer;

  queue(ref: IndexedQueueRef | number): QueueHandle | undefined;
  /** The extension's own queues. */
  queues(): QueueHandle[];
  /** The tags of the entries of each own queue, including deleted and kept ones. Null stands for a spilled page. */
  tagsByQueue(): Iterable<readonly [QueueHandle, Iterable<number | null>]>;
  /** Creates a queue or changes its settings. */
  declare(ref: IndexedQueueRef, settings: Partial<QueueSettings>, options?: DeclareOptions): Result<QueueHandle>;
  delete(queue: QueueHandle, deadLetters?: DeadLetterConditions): void;
  /** Call right before an operator's purge or deletion, with the id of its undo entry. */
  keep(queue: QueueHandle, undo: string | undefined, isDeletion: boolean): void;
  /** Reads unfinished messages from a position on, without leasing them. */
  peek(queue: QueueHandle, from: number, messagesMax: number, then: (messages: Delivery[]) => void): void;

  /** Passes the topics' later records to {@link QueueExtension.route}. Logged and idempotent. Includes a barrier. */
  follow(topics: readonly TopicId[], then: (failure: Fault | null) => void): void;
  /** Follows at once, from an offset in each partition (by default 0), even if other followers are ahead or behind. */
  followFrom(topic: TopicId, offsets: readonly number[]): void;
  unfollow(topic: TopicId): void;
  /** Calls back, in order, once the followed topics are routed up to the time of the call. Change bindings in the callback. */
  barrier(then: (failure: Fault | null) => void): void;
  /** The next offset to route; undefined if the partition is not followed. */
  routedTo(partition: PartitionId): number | undefined;
  /** Publishes through the batcher. Calls back, in order, once the messages are committed and routed here. */
  publish(messages: readonly NewMessage[], then: (outcomes: RoutedOutcome[]) => void, denials?: () => Denials): void;
  /** A client's message must pass through this before `mover.move`, which applies no plugins or schemas. May call back at once. */
  intercept(
    messages: readonly NewMessage[],
    then: (results: readonly Result<NewMessage>[]) => void,
    origin: RecordOrigin,
  ): void;
}

/** How the dead letters of an extension's queues differ from those of native queues. */
export interface DeadLetterPolicy {
  /** Builds the dead letter for an own queue that has a `deadLetterTopic`. Null discards the message. */
  deadLetter?(
    queue: QueueHandle,
    letter: DeadLetter,
  ): (MessageContent & { topic?: TopicId; partition?: PartitionIndex }) | null;
  /** Returns null if the queue's recorded user may move the message now, and UNAVAILABLE to be asked again. */
  denyDeadLetter?(queue: QueueHandle, message: StoredMessage): Fault | null;
  /** The user who has chosen where an own queue's dead letters go. */
  deadLetterUser?(queue: QueueHandle): Principal | undefined;
}

export interface QueueExtension<Entry = unknown, Command = unknown> extends DeadLetterPolicy {
  /** Changes only the extension's own state. Queues that were declared before the record exist. */
  apply(record: Entry): void;
  snapshot(): Iterable<Entry>;
  /** The log is replayed. Start timers, watch logged owners and subscribe internal consumers here. */
  loaded?(): void;
  /** The node is stopping. What is proposed here is still logged, but no callback runs any more. */
  draining?(): void;
  /** The coordinator has lost its log and is about to stop. It can still send messages, but not propose. */
  deposed?(): void;
  /** See `Actor.checkInvariants`. */
  checkInvariants?(): void;
  /** Returns the message as it is to be copied to the relocation log, where it has no producer id. */
  relocating?(message: StoredMessage): StoredMessage;
  /** A planned move begins. It waits for `done`, while the other coordinators still answer. */
  finish?(done: () => void): void;
  /** Before a planned move: describes what live connections hold, in notes that each fit a record. It may propose. */
  handOver?(): Iterable<unknown>;
  /** Called after `loaded` for each of the predecessor's notes, in order. The leases are restored afterwards. */
  takeOver?(note: unknown): void;
  /** Whether `takeOver` restores the owners of the queue's leases. */
  keepsLeases?(queue: QueueHandle): boolean;
  /** Whether a client's command is still served while the others wait for the successor. */
  servesToTheEnd?(command: Command): boolean;
  /** Handles `queueCommand`. `respond` sends at once, so wrap it in `whenCommitted` where that matters. */
  command(command: Command, from: Address, respond: (result: Result<unknown>) => void): void;
  /**
   * The matcher. It may declare a new queue, but not propose or move.
   * @param add returns false if a length limit refuses the message. Only the first call for a queue counts.
   * @returns what the queues of other coordinators did with the message, if it matches any.
   */
  route?(
    message: StoredMessage,
    add: (queue: QueueHandle, options?: EnqueueOptions) => boolean,
    // biome-ignore lint/suspicious/noConfusingVoidType: most matchers return nothing.
  ): 'accepted' | 'rejected' | void;
  readonly selector?: Selector;
  /** For a trace: where `route` would add the message, which has no value. */
  addressees?(message: StoredMessage): Iterable<Addressee>;
  /** No client waits for the records now, so routing may lag by 20 ms. It must turn false only through a barrier. */
  readonly mayLag?: boolean;
  /** No deposed coordinator may cause a second delivery without `redelivered`. See routing-permit.ts. */
  readonly marksRedeliveries?: boolean;
  /** Whether the queue's messages are left out of the topic's `unconsumedBytesMax`, because it has a limit of its own. */
  hasOwnLimit?(queue: QueueHandle, topic: Topic): boolean;
  /** The users who consume from an own queue, if the extension knows them. */
  readersOf?(queue: QueueHandle): Readers | undefined;
  /** Called after a turn's calls of `route`. It may propose. */
  routed?(): void;
  /** The name of the topic for which an own queue's relocated messages count, if that is an app's. */
  topicOf?(queue: QueueHandle): string;
  isProtected?(queue: QueueHandle): boolean;
  /** The copies of apps' messages that the extension keeps outside their topics. */
  storedCopies?(): TopicSizes;
  /** Visits the objects that have a recorded user. */
  review?(review: Review): void;
  /** Called for every watched actor that ends, including those that other parts of the coordinator watch. */
  down?(address: Address, hasMoved: boolean, isUnreachable: boolean): void;
  /** The consumer groups that have members here. A topic's id follows the name if they consume only that topic. */
  occupiedGroups?(): Iterable<string>;
  /** A topic was created, changed or deleted. */
  topicsChanged?(): void;
}

/** Called with empty state before each replay. It must only construct the extension. */
export type ExtensionFactory = (host: ExtensionHost) => QueueExtension;
