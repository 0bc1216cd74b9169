/** What the primary and the secondaries of a virtual host have in common. sync.ts explains how they work together. */
import type { Principal } from '../../../src/model/access/access.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { gatherEach } from '../../messaging/gather.ts';
import type { Answer, Publish } from '../contract.ts';
import { type Congested, Congestion } from './congestion.ts';
import type { Environment } from './environment.ts';
import type { Source } from './sources.ts';
import { NO_PRESSURE, type Pressure } from './sync.ts';
import { type AmqpQueue, type Change, type LocalQueue, type TopologyOwner, VirtualHost } from './virtual-host.ts';
import { type Surroundings, WithheldMessages } from './withheld-messages.ts';

export type Done = (failure: Fault | null) => void;

/** Limits the requests that wait for another coordinator. */
const WAITING_MAX = 50_000;
/** A client waits at most this long for dead letters, whose topic may be unavailable. They take two commits. */
const FLUSH_MS_MAX = 3_000;
/** The same for the messages of other connections, which may be held up by the very queue that the client wants to empty. */
const STORE_MS_MAX = 1_000;

export abstract class Role<Entry = unknown> implements TopologyOwner {
  readonly environment: Environment;
  readonly vhost: VirtualHost;
  readonly congestion: Congestion;
  readonly withheld = new WithheldMessages(this);
  /** Only the primary has them. */
  abstract readonly held: Surroundings['held'];
  /** The batches of messages that it is storing, and has yet to route. */
  storing = 0;
  #batchesStored = 0;
  /** Each waits until so many batches are stored. In ascending order. */
  readonly #afterStoring = new Set<{ readonly batches: number; end(): void }>();
  /** The topics whose dead letters have outlasted a wait, and are still not stored. */
  readonly #overdue = new Set<TopicId>();
  /** That of the other coordinators. */
  protected pressure = NO_PRESSURE;
  readonly #waiting = new Set<{ isMet(): boolean; then: Done }>();
  /** The queues whose first consumer is not committed yet. */
  readonly #newlyConsumed = new Set<AmqpQueue>();

  constructor(environment: Environment, name: string) {
    this.environment = environment;
    this.vhost = new VirtualHost(environment, name, this);
    this.congestion = new Congestion(environment, name);
  }

  abstract apply(record: Entry): void;
  abstract snapshot(): Iterable<Entry>;
  /** Called after the replay, after routing, and when a topic has changed. */
  abstract advance(): void;
  /** The mapping of a topic may have changed, so the selections that were made before it must not be used. */
  abstract sourcesChanged(): void;
  /**
   * A secondary has to ask the primary before it can confirm a message. That is wasted while the load is light, and under
   * a heavy load the primary could not store all messages itself. Call this before a batch of `count` is stored.
   */
  abstract betterPublisher(count: number): Answer['publishAt'];
  /** Called with the first message of a batch that is about to be stored. */
  expect?(message: Publish): void;
  abstract propose(change: Change): void;
  abstract discard(queue: LocalQueue): void;
  /** Calls back once all changes so far are committed, and in effect at every coordinator. */
  abstract whenSettled(then: Done): void;
  /** The same for the changes of the topology alone, which saves a write if there are none. */
  abstract whenDefined(then: Done): void;
  /** Calls back once no crash can undo the topology that has routed the records so far. */
  abstract whenRoutingFinal(then: () => void): void;
  /** The outcome for a record that has reached a queue of another coordinator. */
  abstract routedElsewhere(queue: AmqpQueue, message: StoredMessage): 'accepted' | 'rejected';
  /** Whether every coordinator of the virtual host follows the topic. */
  abstract isAgreed(topic: TopicId): boolean;

  /** Call once the role has left its coordinator. Its virtual host is empty. */
  dispose(): void {
    this.vhost.dispose();
    const deleted = fault('UNAVAILABLE', `vhost '${this.vhost.name}' was deleted`);
    for (const waiter of this.#waiting) if (this.#waiting.delete(waiter)) waiter.then(deleted);
  }

  get full(): boolean {
    return this.environment.host.budget.full || this.pressure.full;
  }

  /** The queues of all coordinators whose publishers must wait. */
  get congested(): readonly Congested[] {
    const own = this.congestion.queues;
    const { queues, reasons } = this.pressure;
    if (queues.length === 0) return own;
    const known = new Map(reasons);
    return [...own, ...queues.map((name) => [name, known.get(name) ?? 'the backlog of a queue is too large'] as const)];
  }

  protected ownRejecting(): readonly string[] {
    return this.vhost.rejecting;
  }

  /** The queues of all secondaries that take no further message. */
  get rejecting(): readonly string[] {
    const { rejecting: others = [] } = this.pressure;
    const own = this.ownRejecting();
    return own.length === 0
      ? others
      : [...own, ...others.filter((name) => this.vhost.queues.get(name)?.handle === null)];
  }

  /** Why all messages of the user must wait, if they must. Backlogs can spill, so they need no queue memory. */
  whyBlocked(principal: Principal): string | undefined {
    const { host } = this.environment;
    const isOverShare =
      this.pressure.users.includes(principal.user) || host.checkShare(principal, 'deliveryMemory') !== null;
    return isOverShare ? "this user's share of queue memory is used up" : undefined;
  }

  /** Whether messages can be stored in all topics of the virtual host. */
  get ready(): boolean {
    const { sources } = this.environment;
    const { name } = this.vhost;
    if (!sources.isReady(name)) return false;
    for (const { vhost, topic } of sources.current) if (vhost === name && !this.isAgreed(topic)) return false;
    return true;
  }

  /**
   * Calls back once messages can be stored in the topics that are mapped now. Mappings may change faster than the
   * coordinators agree on them, so a later one is waited for only if the request stores messages in its exchange.
   */
  whenReady(then: Done, storesIn: (exchange: string) => boolean = () => false): void {
    if (this.ready) return void then(null);
    const { sources } = this.environment;
    const { name } = this.vhost;
    sources.whenReady(name, (failure) => {
      if (failure !== null) return then(failure);
      const known = new Set(sources.current.map(({ topic }) => topic));
      const isAwaited = ({ vhost, topic, exchange }: Source): boolean =>
        vhost === name && !this.isAgreed(topic) && (exchange === null || known.has(topic) || storesIn(exchange));
      this.advance();
      this.until(() => sources.targetOf(name, null) !== undefined && !sources.current.some(isAwaited), then);
    });
  }

  /** Like {@link whenSettled}, and the local queues have the settings of their policies. */
  whenReconfigured(then: Done): void {
    this.until(
      () => this.vhost.reconfiguring === null,
      (failure) => (failure === null ? this.whenSettled(then) : then(failure)),
    );
  }

  protected get ownPressure(): Pressure {
    const { host } = this.environment;
    const reasons = this.congestion.queues;
    const rejecting = this.ownRejecting();
    if (!host.budget.full && this.vhost.declarers.size + reasons.length + rejecting.length === 0) return NO_PRESSURE;
    const users = [...this.vhost.declarers].flatMap(([user, { principal }]) =>
      host.checkShare(principal, 'deliveryMemory') === null ? [] : user,
    );
    return { full: host.budget.full, users, queues: reasons.map(([name]) => name), reasons, rejecting };
  }

  /**
   * A successor marks a queue's messages as redelivered only if it knows that the queue has had a consumer. Returns true
   * until that is committed.
   */
  logConsumer(name: string): boolean {
    const queue = this.vhost.queues.get(name);
    if (!queue?.definition.durable || queue.isStream) return false;
    if (queue.handle?.expectUnloggedConsumer()) {
      this.#newlyConsumed.add(queue);
      this.environment.host.whenCommitted(() => this.#newlyConsumed.delete(queue));
    }
    return this.#newlyConsumed.has(queue);
  }

  /** Call when the oldest batch has its outcome. */
  stored(): void {
    this.storing--;
    this.#batchesStored++;
    if (this.#afterStoring.size === 0) return;
    for (const waiter of this.#afterStoring) {
      if (waiter.batches > this.#batchesStored) break;
      waiter.end();
    }
  }

  /** Calls back once the batches that it is storing now are routed, or after a short time. */
  whenStored(then: () => void): void {
    if (this.storing === 0) return void then();
    const waiter = {
      batches: this.#batchesStored + this.storing,
      end: (): void => {
        timer.cancel();
        if (this.#afterStoring.delete(waiter)) then();
      },
    };
    const timer = this.environment.host.after(STORE_MS_MAX, waiter.end);
    this.#afterStoring.add(waiter);
  }

  /**
   * Calls back once this coordinator's pending dead letters are stored. It does not wait for a full disk, nor for a topic
   * whose dead letters have already outlasted a wait.
   */
  protected whenMoved(then: () => void): void {
    const { host, sources } = this.environment;
    const topics = sources
      .followed(this.vhost.name)
      .filter((id) => host.mover.isMovingTo(id) && !this.#overdue.has(id));
    const wait = (topic: TopicId, done: () => void): void => {
      const end = this.withinFlushLimit((isLate) => {
        if (isLate) this.#overdue.add(topic);
        done();
      });
      host.mover.whenMovedOrRefused(() => {
        this.#overdue.delete(topic);
        end();
      }, topic);
    };
    gatherEach<TopicId, void>(topics, wait, then);
  }

  /** Calls `then` once: when the returned function is called, or when a client has waited long enough for dead letters. */
  protected withinFlushLimit(then: (isLate: boolean) => void): () => void {
    let isWaiting = true;
    const end = (isLate: boolean): void => {
      if (!isWaiting) return;
      isWaiting = false;
      timer.cancel();
      then(isLate);
    };
    const timer = this.environment.host.after(FLUSH_MS_MAX, () => end(true));
    return () => end(false);
  }

  /** Calls back once the condition holds. {@link Role.checkWaiting} tests it again. */
  protected until(isMet: () => boolean, then: Done): void {
    if (isMet()) then(null);
    else if (this.#waiting.size < WAITING_MAX) this.#waiting.add({ isMet, then });
    else then(fault('OVERLOADED', `too many requests wait for a coordinator of vhost '${this.vhost.name}'`));
  }

  protected checkWaiting(): void {
    for (const waiter of this.#waiting) if (waiter.isMet() && this.#waiting.delete(waiter)) waiter.then(null);
  }
}
