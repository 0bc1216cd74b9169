/**
 * The coordinator that owns the topology of a virtual host, and keeps the secondaries in step with its routing.
 *
 * If a `basic.get` finds its queue empty, it waits for the messages that the primary is storing at that moment, and looks
 * again. It does not wait for unconfirmed messages that a secondary is storing.
 */

import type { Address } from '../../../runtime/actor.ts';
import { shardInName } from '../../../runtime/address.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { QUEUE_PARTITIONS } from '../../../src/model/queues/queue.ts';
import { parallelismOf } from '../../../src/model/topics/ordered-topics.ts';
import { overflowsAsDeadLetters, rejectsPublishes } from '../../../src/protocols/amqp/arguments.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import { gather, gatherEach } from '../../messaging/gather.ts';
import { queueCoordinatorAddress } from '../../queue-coordinator/contract.ts';
import type { Publish } from '../contract.ts';
import { type Cut, isSameCut, latestOf } from './cut.ts';
import { destinationsOf } from './destinations.ts';
import type { Environment } from './environment.ts';
import { HeldMessages } from './held-messages.ts';
import { History, type HistoryRecord } from './history.ts';
import { Peer, type PeerOwner } from './peer.ts';
import { coordinatorKeeping, furtherCoordinators, placeQueue } from './placement.ts';
import { type Done, Role } from './role.ts';
import {
  askPeer,
  epochOf,
  merged,
  NO_PRESSURE,
  type QueueAction,
  RETRY_MS,
  tellPeer,
  type WakeCommand,
} from './sync.ts';
import type { QueueCounts } from './traffic.ts';
import type { AmqpQueue, Change, QueueDefinition } from './virtual-host.ts';

/** Steps that all secondaries have are dropped in groups, which saves log records. */
const SYNCED_STEPS_MAX = 16;
/** A secondary that the new records do not concern still advances this often, so that it does not hold back retention. */
const LAG_MS = 1_000;
/**
 * The batches in flight plus the messages of the next, up to which the primary stores them itself.
 *
 * Under more load, the publisher is referred to a coordinator on its own shard, or else on its own node. A secondary
 * refers the publisher back when it gets a single message while it is otherwise idle.
 */
const LIGHT_LOAD_MAX = 4;
/** Each coordinator copies the topology, so a virtual host that is already larger gets none merely for later growth. */
const WIDENED_QUEUES_MAX = 1_000;
/** After such a pause between batches, the secondaries' routing leases have probably ended. */
const PAUSE_MS = 500;
const UNAVAILABLE_MS_MAX = 20_000;

export class Primary extends Role<HistoryRecord> implements PeerOwner {
  readonly held: HeldMessages;
  readonly #history: History;
  readonly #peers: Peer[] = [];
  readonly #poll: FirstDeadline;
  readonly #lagTimer: FirstDeadline;
  /** For each secondary, a queue whose new messages may have pushed out dead letters. */
  readonly #overflowing = new Map<PartitionId, AmqpQueue>();
  #cut: Cut = [];
  /** The changes that replies wait for: how many are not committed, and the version of the latest. */
  #uncommitted = 0;
  #awaitedVersion: number | null = null;
  /** Secondaries learn only of committed steps. Null until the replay is complete. */
  #committed: number | null = null;
  /** The latest round with other news than routed records. */
  #announcedRound = 1;
  /** When the latest batch arrived. */
  #storedAt = 0;
  /** The queues of secondaries to which it has sent a consumer. */
  readonly consumed = new WeakSet<AmqpQueue>();
  round = 1;

  constructor(environment: Environment, name: string) {
    super(environment, name);
    this.held = new HeldMessages(this);
    this.#history = new History(environment.host, this.vhost);
    this.#poll = new FirstDeadline(environment.host.context, () => this.#announce());
    this.#lagTimer = new FirstDeadline(environment.host.context, () => {
      for (const peer of this.#peers) peer.sync();
    });
  }

  get secondaries(): readonly PartitionId[] {
    return [...this.#history.joined.keys()];
  }

  apply(record: HistoryRecord): void {
    this.#history.apply(record);
  }

  snapshot(): Iterable<HistoryRecord> {
    return this.#history.snapshot();
  }

  override dispose(): void {
    this.#poll.cancel();
    this.#lagTimer.cancel();
    this.#history.apply({ type: 'synced', version: this.#history.version });
    super.dispose();
  }

  /**
   * Has the secondaries forget the deleted virtual host. Calls back if all have, and none was synced again meanwhile.
   * A secondary starts again without a copy, so it must never get an earlier step afterwards.
   */
  dismissSecondaries(then: () => void): void {
    const { version, base } = this.#history;
    const states = this.#peers.map(({ state }) => state);
    const isQuiet = (): boolean =>
      this.#history.version === version &&
      this.#peers.every((peer, index) => peer.isIdle && peer.state === states[index]);
    if (!isQuiet() || states.length < this.#history.joined.size || states.some((state) => state.version < version))
      return;
    if (base < version) this.#log({ type: 'synced', version });
    const command = { op: 'retire', vhost: this.vhost.name, version } as const;
    this.environment.host.whenCommitted(() =>
      gatherEach<PartitionId, Result<unknown>>(
        isQuiet() ? this.secondaries : [],
        (log, done) => askPeer(this.environment, log, command, done),
        (answers) => isQuiet() && answers.length > 0 && answers.every((answer) => answer.ok) && then(),
      ),
    );
  }

  // ---- changes

  propose(change: Change): void {
    const isAwaited = !this.#endsWithNode(change);
    this.#awaitedVersion ??= this.#history.version;
    this.#log(this.#history.joined.size === 0 ? change : { ...change, cut: this.position() });
    if (change.type === 'queueDeleted') this.held.drop(change.name);
    this.withheld.changed(change);
    if (!isAwaited) return;
    this.#awaitedVersion = this.#history.version;
    this.#uncommitted++;
    this.environment.host.whenCommitted(() => this.#uncommitted--);
  }

  /** A standalone node forgets transient queues when it restarts, so a reply need not wait until they are on disk. */
  #endsWithNode(change: Change): boolean {
    const queue =
      change.type === 'queueDeleted' ? this.vhost.queues.get(change.name) : change.type === 'queue' && change;
    return !this.environment.metadata.clustered && !!queue && !queue.definition.durable && queue.remote === undefined;
  }

  discard(queue: AmqpQueue): void {
    this.vhost.deleteQueue(queue);
  }

  protected override ownRejecting(): readonly string[] {
    return this.held.rejecting;
  }

  /** A new secondary gets queues once it reads the virtual host's topic. */
  place(definition: QueueDefinition, consumer: Address | null): PartitionId | undefined {
    const { host, metadata } = this.environment;
    const following = this.#peers.filter(({ state }) => state.follows.length > 0).map(({ log }) => log);
    const args = this.vhost.argumentsOf(definition);
    const keeping = coordinatorKeeping(metadata.documents, this.vhost.name, definition.name);
    if (keeping === host.log) return undefined;
    if (keeping !== undefined && this.secondaries.includes(keeping) && !rejectsPublishes(args)) return keeping;
    return placeQueue(
      { ...definition, args },
      host.log,
      following,
      this.vhost.sizes,
      (log) => metadata.leaderOf(log) === consumer?.node && log % host.context.shards === shardInName(consumer.name),
    );
  }

  /**
   * Gives the virtual host a coordinator for each shard of the cluster, or for each partition of its topic if that has more.
   * A queue stays with its coordinator, so in a cluster each of the first queues gets one of its own. A rebalance can then
   * move some of them to nodes that join later.
   */
  #widen(): void {
    const { host, sources, metadata } = this.environment;
    const source = sources.targetOf(this.vhost.name, null);
    const partitions = source && host.topics.get(source.topic)?.partitions.length;
    const queues = this.vhost.queues.size;
    const forGrowth = metadata.clustered && queues <= WIDENED_QUEUES_MAX ? queues + 1 : 1;
    const count = partitions ? Math.max(partitions, parallelismOf(metadata, host.context.shards), forGrowth) : 1;
    if (Math.min(count, QUEUE_PARTITIONS) <= 1 + this.#history.joined.size) return;
    const secondaries = furtherCoordinators(this.environment, [host.log, ...this.secondaries], count);
    if (secondaries.length > 0) this.#log({ type: 'widened', secondaries, cut: this.position() });
  }

  #log(record: HistoryRecord): void {
    const { host } = this.environment;
    const before = this.#history.version;
    this.#committed ??= before;
    host.propose({ ...record, vhost: this.vhost.name });
    const { version } = this.#history;
    if (version === before && record.type !== 'widened') return;
    host.whenCommitted(() => {
      this.#committed = version;
      this.#meetSecondaries(record.type === 'widened' ? record.secondaries : []);
      this.#announce();
    });
  }

  // ---- routing

  loaded(): void {
    this.#committed ??= this.#history.version;
    this.#meetSecondaries(this.secondaries);
    this.#announce();
    this.held.loaded();
  }

  advance(): void {
    this.#widen();
    if (this.#peers.length > 0) this.#announceRouting(this.position());
    this.checkWaiting();
  }

  #announceRouting(cut: Cut): void {
    if (isSameCut(this.#cut, cut)) return;
    this.round++;
    this.#cut = cut;
    for (const peer of this.#peers) {
      if (peer.hasArrivals || peer.isWoken || peer.state.publishing) peer.sync();
      else if (!this.#lagTimer.isSet) this.#lagTimer.within(LAG_MS);
    }
  }

  betterPublisher(count: number): 'nearest' | undefined {
    return this.#peers.length > 0 && this.storing + count > LIGHT_LOAD_MAX ? 'nearest' : undefined;
  }

  /** An early sync makes a secondary renew its routing permit while the message is stored, instead of afterwards. */
  override expect({ 1: exchange, 2: routingKey, 3: headers }: Publish): void {
    const { host, metadata } = this.environment;
    if (!metadata.clustered) return;
    const now = host.context.monotonic();
    const wasIdle = now - this.#storedAt >= PAUSE_MS;
    this.#storedAt = now;
    if (!wasIdle || !isSameCut(this.#cut, this.position())) return;
    const { queues } = destinationsOf(this.vhost, exchange, routingKey, headers);
    const reached = [...queues].map((name) => this.vhost.queues.get(name) as AmqpQueue);
    const logs = new Set(reached.filter((queue) => this.consumed.has(queue)).map(({ remote }) => remote?.at));
    if (logs.size > 0) this.round++;
    for (const peer of this.#peers) if (logs.has(peer.log)) peer.sync();
  }

  /** Lets the queue's coordinator prepare for a get or consume, while the command waits or is on its way there. */
  announceConsumer(queue: string): void {
    if (!this.environment.metadata.clustered) return;
    const at = this.vhost.queues.get(queue)?.remote?.at;
    if (at === undefined) this.logConsumer(queue);
    else tellPeer(this.environment, at, { op: 'expect', vhost: this.vhost.name, queue });
  }

  /** Lets the secondaries that lag renew their leases and catch up while a change is prepared, instead of afterwards. */
  expectChange(): void {
    if (!this.environment.metadata.clustered) return;
    this.#lagTimer.cancel();
    for (const peer of this.#peers) peer.sync();
  }

  wake({ log, awaited, applied }: WakeCommand): void {
    const peer = this.#peers.find((one) => one.log === log);
    if (peer === undefined) return;
    if (applied !== undefined) {
      peer.applied = applied;
      this.checkWaiting();
      return;
    }
    peer.isWoken = true;
    if (isSameCut(latestOf(awaited, this.#cut), this.#cut)) peer.sync();
  }

  sourcesChanged(): void {
    for (const peer of this.#peers) peer.selections.restart([]);
  }

  routedElsewhere(queue: AmqpQueue, message: StoredMessage): 'accepted' {
    queue.arrivals++;
    queue.arrivalRound = this.round + 1;
    if (overflowsAsDeadLetters(queue.args)) this.#overflowing.set(queue.remote?.at as PartitionId, queue);
    for (const peer of this.#peers) {
      if (peer.log !== queue.remote?.at) continue;
      peer.hasArrivals = true;
      peer.selections.add(message);
    }
    return 'accepted';
  }

  /** The record has reached no queue, or was refused by one. Any secondary may have to tell its publisher. */
  undelivered(message: StoredMessage): void {
    for (const peer of this.#peers) peer.selections.add(message);
  }

  whenRoutingFinal(then: () => void): void {
    if (this.#uncommitted === 0) then();
    else this.environment.host.whenCommitted(then);
  }

  /** Notes that a local queue has refused the record, for the secondary that has to confirm it. */
  refused(message: StoredMessage): void {
    for (const peer of this.#peers) peer.noteRejected([message.topic, message.partition, message.offset]);
    this.undelivered(message);
  }

  isAgreed(topic: TopicId): boolean {
    if (this.#peers.length < this.#history.joined.size) return false;
    for (const peer of this.#peers) if (!peer.follows(topic)) return false;
    return true;
  }

  position(): Cut {
    const { host, sources } = this.environment;
    return sources
      .followed(this.vhost.name)
      .map((topic) => [topic, host.topics.get(topic)?.partitions.map((log) => host.routedTo(log) ?? 0) ?? []]);
  }

  // ---- secondaries

  whenSettled(then: Done): void {
    const { version } = this.#history;
    this.environment.host.whenCommitted(() => this.until(() => this.#peers.every((peer) => peer.has(version)), then));
  }

  whenDefined(then: Done): void {
    const version = this.#awaitedVersion ?? this.#history.version;
    if (this.#uncommitted > 0) this.whenSettled(then);
    else this.until(() => this.#peers.every((peer) => peer.has(version)), then);
  }

  /**
   * Whether every confirmed message is routed, with the dead letters that it has pushed out, and no topic is mapped. A
   * barrier is then needed only for records that other protocols have written to the virtual host's own topic.
   */
  get hasRoutedConfirmed(): boolean {
    const { host, sources } = this.environment;
    if (host.rerouting || !this.ready || this.#overflowing.size > 0) return false;
    const topics = sources.followed(this.vhost.name);
    return topics.length === 1 && !host.mover.isMovingTo(topics[0] as TopicId);
  }

  /** Calls back once the dead letters that confirmed messages have pushed out of their queues are stored. */
  whenOverflowMoved(then: () => void): void {
    const secondaries = [...this.#overflowing];
    const flushed = gather<void>(secondaries.length + 1, then);
    this.whenMoved(() => flushed(secondaries.length));
    for (const [index, [log, queue]] of secondaries.entries()) {
      const { arrivals } = queue;
      // The entry stays until the flush ends, so that other clients wait too, and longer if more messages have arrived.
      const end = this.withinFlushLimit(() => {
        if (this.#overflowing.get(log) === queue && queue.arrivals === arrivals) this.#overflowing.delete(log);
        flushed(index);
      });
      this.inspect([queue], 'flush', end, { deadline: 0 });
    }
  }

  /** Calls back once the secondary has routed all that the primary has routed now, with the present topology. */
  whenCaughtUp(log: PartitionId, then: Done): void {
    const wait = (): void => {
      const peer = this.#peers.find((one) => one.log === log) as Peer;
      const round = this.round;
      peer.sync();
      this.until(() => peer.round >= round, then);
    };
    if (this.#committed === this.#history.version) wait();
    else this.environment.host.whenCommitted(wait);
  }

  /** Like {@link whenCaughtUp}, but the secondary need not have passed the records of other queues. */
  whenSupplied(queue: AmqpQueue, then: Done): void {
    const log = queue.remote?.at as PartitionId;
    const round = Math.max(this.#announcedRound, queue.arrivalRound);
    const isSupplied = this.#peers.some((peer) => peer.log === log && peer.round >= round);
    if (isSupplied && this.#committed === this.#history.version) then(null);
    else this.whenCaughtUp(log, then);
  }

  /**
   * Counts queues of one secondary, and deletes those that it has abandoned. Gives no counts if the queues are gone, or
   * the action is no longer allowed, by the time that the secondary is ready.
   */
  inspect(
    queues: readonly AmqpQueue[],
    action: QueueAction,
    then: (counts: Result<readonly QueueCounts[]>) => void,
    {
      deadline = this.environment.host.context.monotonic() + UNAVAILABLE_MS_MAX,
      isAllowed = (): boolean => true,
      undo = '',
    } = {},
  ): void {
    const { host } = this.environment;
    const { vhost } = this;
    const log = queues[0]?.remote?.at as PartitionId;
    const exists = (queue: AmqpQueue): boolean => vhost.queues.get(queue.definition.name) === queue;
    const answered = (counts: Result<readonly QueueCounts[]>): void => {
      if (!counts.ok && host.context.monotonic() < deadline)
        return void host.after(RETRY_MS, () => this.inspect(queues, action, then, { deadline, isAllowed, undo }));
      for (const [index, queue] of queues.entries())
        if (counts.ok && counts.value[index]?.abandoned && exists(queue)) vhost.deleteQueue(queue);
      then(counts);
    };
    this.whenCaughtUp(log, (failure) => {
      if (failure !== null) then({ ok: false, fault: failure });
      // A purge must not hit a later queue of the same name.
      else if (!queues.some(exists) || !isAllowed()) then(ok([]));
      else {
        const names = queues.map(({ definition }) => definition.name);
        askPeer(
          this.environment,
          log,
          { op: 'inspect', vhost: vhost.name, queues: names, action, ...(undo && { undo }) },
          answered,
        );
      }
    });
  }

  /** The secondary is asked, because the name may belong to a newer queue by now. */
  deleteAbandoned(name: string, respond: (result: Result<unknown>) => void): void {
    const queue = this.vhost.queues.get(name);
    const settle = (result: Result<unknown>): void =>
      this.whenSettled((failure) => respond(failure === null ? result : { ok: false, fault: failure }));
    if (queue?.remote === undefined) settle(ok({}));
    else this.inspect([queue], 'count', settle);
  }

  /** A secondary that starts again routes nothing until it is synced. */
  down({ name, node }: Address): void {
    if (this.#peers.some(({ log }) => name.startsWith(queueCoordinatorAddress(node, log).name))) this.#announce();
  }

  #meetSecondaries(logs: readonly PartitionId[]): void {
    const { base, joined } = this.#history;
    for (const log of logs) this.#peers.push(new Peer(this, log, Math.max(base, joined.get(log) as number)));
  }

  #announce(): void {
    this.#announcedRound = ++this.round;
    this.#cut = this.position();
    for (const peer of this.#peers) peer.sync();
  }

  /** A secondary must stop at a step that it does not get yet. */
  newsAfter(version: number): ReturnType<PeerOwner['newsAfter']> {
    const { host } = this.environment;
    const steps = this.#history.between(version, this.#committed as number);
    const withheld = this.#history.step(version + steps.length + 1);
    const pressure = merged([this.ownPressure, this.pressure]);
    const agreed = this.#cut.map(([topic]) => topic).filter((topic) => this.isAgreed(topic));
    // No event tells when memory is free again, or when a secondary has begun to follow a topic.
    if (pressure !== NO_PRESSURE || agreed.length < this.#cut.length) this.#poll.within(RETRY_MS);
    return {
      command: {
        op: 'sync',
        vhost: this.vhost.name,
        epoch: epochOf(this.environment, host.log),
        after: version,
        steps,
        upTo: withheld?.cut ?? this.#cut,
        stalled: host.router.paused && withheld === undefined,
        agreed,
        pressure,
      },
      isComplete: version + steps.length >= (this.#committed as number),
    };
  }

  synced(followsMore: boolean): void {
    const hadPressure = this.pressure !== NO_PRESSURE;
    this.pressure = merged(this.#peers.map(({ state }) => state.pressure));
    const oldest = Math.min(...this.#peers.map(({ state }) => state.version));
    if (oldest >= this.#history.base + SYNCED_STEPS_MAX) this.#log({ type: 'synced', version: oldest });
    if (followsMore || hadPressure !== (this.pressure !== NO_PRESSURE)) this.#announce();
    this.checkWaiting();
  }
}
