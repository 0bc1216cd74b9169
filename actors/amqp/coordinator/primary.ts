/** The coordinator that owns the topology of a virtual host, and keeps the secondaries in step with its routing. */
import type { Address } from '../../../runtime/actor.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { allNodesMerge } from '../../../src/model/ordered-topics.ts';
import { QUEUE_PARTITIONS } from '../../../src/model/queue.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import { queueCoordinatorAddress } from '../../queue-coordinator/contract.ts';
import type { Environment } from './environment.ts';
import { History, type HistoryRecord } from './history.ts';
import { furtherCoordinators, placeQueue } from './placement.ts';
import { type Done, Role } from './role.ts';
import {
  askPeer,
  type Cut,
  epochOf,
  isBelow,
  NO_PRESSURE,
  offsetIn,
  type Pressure,
  type QueueAction,
  type QueueCounts,
  RETRY_MS,
  type RecordPosition,
  type SyncCommand,
  type Synced,
} from './sync.ts';
import type { AmqpQueue, Change, QueueDefinition } from './virtual-host.ts';

/** A secondary as the primary sees it. Rounds count the primary's news. */
interface Peer {
  readonly log: PartitionId;
  isBusy: boolean;
  /** Requests do not wait for it, so that its queues can still be consumed, purged and deleted. */
  isStalled: boolean;
  /** The round of the latest sync that it has completed. */
  round: number;
  /** It need not be synced again until this exceeds `round`. */
  due: number;
  /** Monotonic ms. */
  syncedAt: number;
  /** Its queues have messages that it has not been told of. */
  hasArrivals: boolean;
  isPublishing: boolean;
  version: number;
  follows: readonly TopicId[];
  pressure: Pressure;
  rejected: RecordPosition[];
  rejectedFrom: Cut | null;
}

/** Beyond this many, a secondary is told that the outcomes are unknown. */
const REJECTED_MAX = 50_000;
/** Steps that all secondaries have are dropped in groups, which saves log records. */
const SYNCED_STEPS_MAX = 16;
/** A secondary that the new records do not concern routes them in larger runs. */
const LAG_MS = 10;
const UNAVAILABLE_MS_MAX = 20_000;

const merged = (all: readonly Pressure[]): Pressure =>
  all.reduce(
    (sum, { full, users }) =>
      full || users.length > 0 ? { full: sum.full || full, users: [...new Set([...sum.users, ...users])] } : sum,
    NO_PRESSURE,
  );

const latestOf = (earlier: Cut, cut: Cut): Cut =>
  cut.map(([topic, offsets]) => [topic, offsets.map((one, at) => Math.max(one, offsetIn(earlier, topic, at) ?? 0))]);

const isSameCut = (a: Cut, b: Cut): boolean =>
  a.length === b.length &&
  a.every(([topic, offsets], at) => {
    const [otherTopic, others] = b[at] as Cut[number];
    return topic === otherTopic && offsets.length === others.length && offsets.every((one, i) => one === others[i]);
  });

export class Primary extends Role<HistoryRecord> {
  readonly #history: History;
  readonly #peers: Peer[] = [];
  readonly #poll: FirstDeadline;
  readonly #lagTimer: FirstDeadline;
  #round = 1;
  #cut: Cut = [];
  /** Secondaries learn only of committed steps. Null until the replay is complete. */
  #committed: number | null = null;

  constructor(environment: Environment, name: string) {
    super(environment, name);
    this.#history = new History(environment.host, this.vhost);
    this.#poll = new FirstDeadline(environment.host.context, () => this.#announce());
    this.#lagTimer = new FirstDeadline(environment.host.context, () => {
      for (const peer of this.#peers) this.#syncSoon(peer);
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

  // ---- changes

  propose(change: Change): void {
    this.#log(this.#history.joined.size === 0 ? change : { ...change, cut: this.#position() });
  }

  discard(queue: AmqpQueue): void {
    this.vhost.deleteQueue(queue);
  }

  /** A new secondary gets queues once it reads the virtual host's topic. */
  place(definition: QueueDefinition): PartitionId | undefined {
    const following = this.#peers.filter(({ follows }) => follows.length > 0).map(({ log }) => log);
    return placeQueue(definition, this.environment.host.log, following, this.vhost.sizes);
  }

  /** Gives the virtual host as many coordinators as its topic has partitions. */
  #widen(): void {
    const { host, sources, metadata } = this.environment;
    const source = sources.targetOf(this.vhost.name, null);
    const count = (source && host.topics.get(source.topic)?.partitions.length) ?? 1;
    if (Math.min(count, QUEUE_PARTITIONS) <= 1 + this.#history.joined.size || !allNodesMerge(metadata)) return;
    const secondaries = furtherCoordinators(this.environment, [host.log, ...this.secondaries], count);
    if (secondaries.length > 0) this.#log({ type: 'widened', secondaries, cut: this.#position() });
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
  }

  advance(): void {
    this.#widen();
    if (this.#peers.length > 0) this.#announceRouting(this.#position());
    this.checkWaiting();
  }

  /** Other protocols may share a mapped topic, so its records concern every coordinator. */
  #announceRouting(cut: Cut): void {
    if (isSameCut(this.#cut, cut)) return;
    const { host, sources } = this.environment;
    const own = sources.targetOf(this.vhost.name, null)?.topic;
    const mapped = (whole: Cut): Cut => whole.filter(([topic]) => topic !== own);
    const concernsAll = !isSameCut(mapped(this.#cut), mapped(cut));
    const now = host.context.monotonic();
    this.#round++;
    this.#cut = cut;
    for (const peer of this.#peers) {
      if (concernsAll || peer.hasArrivals || peer.isPublishing || now >= peer.syncedAt + LAG_MS) this.#syncSoon(peer);
      else this.#lagTimer.within(LAG_MS);
    }
  }

  routedElsewhere(queue: AmqpQueue): 'accepted' {
    queue.arrivals++;
    for (const peer of this.#peers) if (peer.log === queue.remote?.at) peer.hasArrivals = true;
    return 'accepted';
  }

  /** Notes that a local queue has refused the record, for the secondary that has to confirm it. */
  refused({ topic, partition, offset }: StoredMessage): void {
    for (const peer of this.#peers) {
      if (peer.rejected.length >= REJECTED_MAX) peer.rejectedFrom = null;
      else peer.rejected.push([topic, partition, offset]);
    }
  }

  isAgreed(topic: TopicId): boolean {
    if (this.#peers.length < this.#history.joined.size) return false;
    for (const { follows } of this.#peers) if (!follows.includes(topic)) return false;
    return true;
  }

  #position(): Cut {
    const { host, sources } = this.environment;
    return sources
      .followed(this.vhost.name)
      .map((topic) => [topic, host.topics.get(topic)?.partitions.map((log) => host.routedTo(log) ?? 0) ?? []]);
  }

  // ---- secondaries

  whenSettled(then: Done): void {
    const { version } = this.#history;
    const hasSteps = (peer: Peer): boolean => peer.version >= version || peer.isStalled;
    this.environment.host.whenCommitted(() => this.until(() => this.#peers.every(hasSteps), then));
  }

  /** Calls back once the secondary has routed all that the primary has routed now, with the present topology. */
  whenCaughtUp(log: PartitionId, then: Done): void {
    const wait = (): void => {
      const peer = this.#peers.find((one) => one.log === log) as Peer;
      const round = this.#round;
      this.#syncSoon(peer);
      this.until(() => peer.round >= round, then);
    };
    if (this.#committed === this.#history.version) wait();
    else this.environment.host.whenCommitted(wait);
  }

  /** Counts queues of one secondary, and deletes those that it has abandoned. */
  inspect(
    queues: readonly AmqpQueue[],
    action: QueueAction,
    then: (counts: Result<readonly QueueCounts[]>) => void,
    deadline = this.environment.host.context.monotonic() + UNAVAILABLE_MS_MAX,
  ): void {
    const { host } = this.environment;
    const { vhost } = this;
    const log = queues[0]?.remote?.at as PartitionId;
    const exists = (queue: AmqpQueue): boolean => vhost.queues.get(queue.definition.name) === queue;
    const answered = (counts: Result<readonly QueueCounts[]>): void => {
      if (!counts.ok && host.context.monotonic() < deadline)
        return void host.after(RETRY_MS, () => this.inspect(queues, action, then, deadline));
      for (const [index, queue] of queues.entries())
        if (counts.ok && counts.value[index]?.abandoned && exists(queue)) vhost.deleteQueue(queue);
      then(counts);
    };
    this.whenCaughtUp(log, (failure) => {
      if (failure !== null) then({ ok: false, fault: failure });
      // A purge must not hit a later queue of the same name.
      else if (!queues.some(exists)) then(ok([]));
      else {
        const names = queues.map(({ definition }) => definition.name);
        askPeer(this.environment, log, { op: 'inspect', vhost: vhost.name, queues: names, action }, answered);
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
    for (const log of logs)
      this.#peers.push({
        log,
        isBusy: false,
        isStalled: false,
        round: 0,
        due: 0,
        syncedAt: 0,
        hasArrivals: false,
        isPublishing: false,
        version: Math.max(this.#history.base, this.#history.joined.get(log) as number),
        follows: [],
        pressure: NO_PRESSURE,
        rejected: [],
        rejectedFrom: this.#position(),
      });
  }

  #announce(): void {
    this.#round++;
    this.#cut = this.#position();
    for (const peer of this.#peers) this.#syncSoon(peer);
  }

  #syncSoon(peer: Peer): void {
    peer.due = this.#round;
    peer.hasArrivals = false;
    this.#sync(peer);
  }

  /** One sync is in flight to each secondary, and the next covers all that has happened meanwhile. */
  #sync(peer: Peer): void {
    if (peer.isBusy || peer.round >= peer.due) return;
    const { host } = this.environment;
    const committed = this.#committed as number;
    const steps = this.#history.between(peer.version, committed);
    const last = peer.version + steps.length;
    const withheld = this.#history.step(last + 1);
    const upTo = withheld?.cut ?? this.#cut;
    const round = last === committed ? this.#round : peer.round;
    const pressure = merged([this.ownPressure, this.pressure]);
    const agreed = this.#cut.map(([topic]) => topic).filter((topic) => this.isAgreed(topic));
    const { rejected, rejectedFrom } = peer;
    if (rejectedFrom === null) {
      peer.rejected = [];
      peer.rejectedFrom = this.#position();
    }
    const command: SyncCommand = {
      op: 'sync',
      vhost: this.vhost.name,
      epoch: epochOf(this.environment, host.log),
      after: peer.version,
      steps,
      upTo,
      stalled: host.stalled && withheld === undefined,
      rejected: [...rejected],
      rejectedFrom,
      agreed,
      pressure,
    };
    // No event tells when memory is free again, or when a secondary has begun to follow a topic.
    if (pressure !== NO_PRESSURE || agreed.length < this.#cut.length) this.#poll.within(RETRY_MS);
    peer.isBusy = true;
    peer.syncedAt = host.context.monotonic();
    askPeer<Synced>(this.environment, peer.log, command, (answer) => {
      if (!answer.ok) return this.#retry(peer);
      peer.isBusy = false;
      peer.isStalled = answer.value.stalled;
      peer.round = answer.value.stalled ? this.#round : round;
      if (!answer.value.stalled && peer.rejectedFrom !== null) {
        peer.rejected = peer.rejected.filter((position) => !isBelow(position, upTo));
        peer.rejectedFrom = latestOf(peer.rejectedFrom, upTo);
      }
      this.#synced(peer, answer.value);
    });
  }

  #synced(peer: Peer, { version, follows, pressure, publishing }: Synced): void {
    const before = this.pressure;
    const followsMore = follows.some((topic) => !peer.follows.includes(topic));
    peer.version = version;
    peer.follows = follows;
    peer.isPublishing = publishing;
    peer.pressure = pressure;
    this.pressure = merged(this.#peers.map((one) => one.pressure));
    const oldest = Math.min(...this.#peers.map((one) => one.version));
    if (oldest >= this.#history.base + SYNCED_STEPS_MAX) this.#log({ type: 'synced', version: oldest });
    if (followsMore || (before === NO_PRESSURE) !== (this.pressure === NO_PRESSURE)) this.#announce();
    else this.#sync(peer);
    this.checkWaiting();
  }

  #retry(peer: Peer): void {
    this.environment.host.after(RETRY_MS, () => {
      peer.isBusy = false;
      this.#sync(peer);
    });
  }
}
