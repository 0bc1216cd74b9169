/** A coordinator that holds some queues of a virtual host. It copies the topology, and routes behind the primary. */
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { rejectsPublishes } from '../../../src/protocols/amqp/arguments.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import { type Cut, isBelow, offsetIn, type RecordPosition } from './cut.ts';
import { type Done, Role } from './role.ts';
import {
  askPeer,
  epochOf,
  type InspectCommand,
  merged,
  NO_COUNTS,
  RETRY_MS,
  type Step,
  type SyncCommand,
  type Synced,
  tellPeer,
} from './sync.ts';
import type { QueueCounts } from './traffic.ts';
import { type AmqpQueue, type Change, countsOf, isLocal, type LocalQueue } from './virtual-host.ts';

/** Part of the storage format. `copied` has the version of the last step that the copy includes. */
export type SecondaryRecord = Change | { readonly type: 'copied'; readonly version: number };

const NO_LIMIT = Number.POSITIVE_INFINITY;

export class Secondary extends Role<SecondaryRecord> {
  readonly held = null;
  #version = 0;
  /** The latest sync, its steps that are still to be applied, and its answer if that is still owed. */
  #sync: SyncCommand | null = null;
  #steps: Step[] = [];
  #respond: ((answer: Result<Synced>) => void) | null = null;
  #rejected: ReadonlySet<string> | null = null;
  /** The state that the latest answer has reported as committed. */
  #reported = '';
  #isCaughtUp = false;
  #isStartingToFollow = false;
  #limited: readonly PartitionId[] = [];
  /** The primary knows that it has to send a sync as soon as it has routed more. */
  #expectsSync = false;
  readonly #abandoned = new Set<AmqpQueue>();

  /** That of the last step that its copy includes. */
  get version(): number {
    return this.#version;
  }

  override dispose(): void {
    this.#limit([]);
    super.dispose();
  }

  apply(record: SecondaryRecord): void {
    if (record.type === 'copied') this.#version = record.version;
    else this.vhost.apply(record);
  }

  *snapshot(): Generator<SecondaryRecord> {
    yield* this.vhost.snapshot();
    yield { type: 'copied', version: this.#version };
  }

  propose(record: SecondaryRecord): void {
    this.environment.host.propose({ ...record, vhost: this.vhost.name });
    if (record.type !== 'copied') this.withheld.changed(record);
  }

  // ---- following the primary

  sync(command: SyncCommand, respond: (answer: Result<Synced>) => void): void {
    const { name, primary } = this.vhost;
    if (command.epoch < Math.max(this.#sync?.epoch ?? 0, epochOf(this.environment, primary))) {
      respond(failed('NOT_LEADER', `vhost '${name}' has a newer primary`));
      return;
    }
    if (this.#sync === null || command.after > this.#version)
      this.propose({ type: 'copied', version: Math.max(this.#version, command.after) });
    this.#sync = command;
    this.#steps = command.steps.filter(({ version }) => version > this.#version);
    this.#respond = respond;
    this.#rejected = null;
    this.pressure = merged([command.pressure]);
    this.#follow(command.upTo);
    this.#select(command);
    this.advance();
  }

  /** Earlier selections may reach behind a step that the primary has lost in a crash. */
  #select({ selections, upTo }: SyncCommand): void {
    const { host, sources } = this.environment;
    this.sourcesChanged();
    for (const selection of selections) {
      const topic = host.topics.ownerOf(selection.log)?.topic;
      const tag = topic && sources.tagOf(topic.id);
      if (topic === undefined || tag === undefined) continue;
      const { exchange, swapsSeparators } = sources.get(tag);
      const isSameMapping = exchange === selection.exchange && swapsSeparators === selection.swapsSeparators;
      // A read from the partition makes routing wait for partitions that this node has not heard of yet.
      const isWider = upTo.some(([id, { length }]) => id === topic.id && length > topic.partitions.length);
      if (isSameMapping && !isWider) host.selections.accept(selection);
    }
  }

  sourcesChanged(): void {
    for (const log of this.#limited) this.environment.host.selections.drop(log);
  }

  /** Routing cannot pass the primary's offsets, so whatever waits for it needs the next sync without delay. */
  get #needsSyncs(): boolean {
    const { host, sources } = this.environment;
    return sources
      .followed(this.vhost.name)
      .some(
        (topic) =>
          host.selections.isShared(topic, AMQP_EXTENSION) ||
          host.topics.get(topic)?.partitions.some((log) => host.selections.demandedIn(log) !== undefined),
      );
  }

  betterPublisher(count: number): 'primary' | undefined {
    const isLight = count === 1 && this.storing === 0 && !this.#expectsSync;
    return isLight ? 'primary' : undefined;
  }

  wakePrimaryIfNeeded(): void {
    const { host, sources } = this.environment;
    if (this.#expectsSync || this.#respond !== null) return;
    this.#expectsSync = this.#needsSyncs;
    if (!this.#expectsSync) return;
    const { name: vhost, primary } = this.vhost;
    const awaited = sources
      .followed(vhost)
      .map(
        (topic) =>
          [topic, host.topics.get(topic)?.partitions.map((log) => host.selections.demandedIn(log) ?? 0) ?? []] as const,
      );
    tellPeer(this.environment, primary, { op: 'wake', vhost, log: host.log, awaited });
  }

  /** Applies the steps that routing has reached, and lets it go on to the next one. */
  advance(): void {
    const { host } = this.environment;
    const sync = this.#sync;
    if (sync === null) {
      this.#limit(this.environment.sources.followed(this.vhost.name).map((topic) => [topic, []]));
      return;
    }
    const waiting = this.#steps.findIndex(({ cut }) => !this.#hasReached(cut));
    const due = this.#steps.splice(0, waiting < 0 ? this.#steps.length : waiting);
    for (const { change, only } of due) if (only?.includes(host.log) ?? true) this.vhost.execute(change);
    if (due.length > 0) this.propose({ type: 'copied', version: (due.at(-1) as Step).version });
    const [next] = this.#steps;
    this.#limit(next === undefined ? (sync.stalled ? [] : sync.upTo) : this.#cutOf(next));
    const isComplete = next === undefined && this.#hasReached(sync.upTo);
    if (!isComplete && host.router.paused) this.#purgeDeleted();
    if ((isComplete || host.router.paused) && this.vhost.reconfiguring === null) this.#answer(!isComplete);
    this.wakePrimaryIfNeeded();
    this.checkWaiting();
  }

  /** A topic that the primary began to follow after the step waits for the step. */
  #cutOf({ cut }: Step): Cut {
    return (this.#sync as SyncCommand).upTo.map(([topic]) => cut.find(([id]) => id === topic) ?? [topic, []]);
  }

  /**
   * `upTo` is lower than an earlier cut if a topic without fsync has lost records. As in a barrier, a topic that waits
   * for a failing store is left out, because it would hold up every request of the virtual host.
   */
  #hasReached(cut: Cut): boolean {
    const { host, sources } = this.environment;
    const { upTo } = this.#sync as SyncCommand;
    return cut.every(([topic, offsets]) => {
      const logs = sources.tagOf(topic) === undefined ? undefined : host.topics.get(topic)?.partitions;
      if (logs === undefined) return true;
      const isRouted = (offset: number, index: number): boolean =>
        (host.routedTo(logs[index] as PartitionId) ?? 0) >= Math.min(offset, offsetIn(upTo, topic, index));
      return offsets.every(isRouted) || logs.some((log) => host.router.waitsForStore(log));
    });
  }

  /** Stops routing at the cut. A partition that is missing from a topic's offsets is not routed at all. */
  #limit(cut: Cut): void {
    const { host } = this.environment;
    const limited: PartitionId[] = [];
    for (const [topic, offsets] of cut)
      for (const [index, log] of host.topics.get(topic)?.partitions.entries() ?? []) {
        host.router.limit(log, offsets[index] ?? 0);
        limited.push(log);
      }
    for (const log of this.#limited) if (!limited.includes(log)) host.router.limit(log, NO_LIMIT);
    this.#limited = limited;
  }

  /** The deletion of a queue must free its memory, although routing needs that memory to reach the step. */
  #purgeDeleted(): void {
    for (const { change } of this.#steps) {
      if (change.type !== 'queueDeleted') continue;
      const handle = this.vhost.queues.get(change.name)?.handle;
      if (handle?.ready) this.environment.host.keep(handle, change.undo, false);
      handle?.purge();
    }
  }

  #answer(stalled: boolean): void {
    const { host, sources } = this.environment;
    const respond = this.#respond;
    if (respond === null) return;
    this.#respond = null;
    this.#isCaughtUp = true;
    const follows = sources.followed(this.vhost.name);
    // The stored messages that this sync has covered are confirmed after this answer, so only further ones count.
    const publishing = this.storing > 1 || this.#needsSyncs;
    this.#expectsSync = publishing;
    const answer = ok({ version: this.#version, stalled, publishing, follows, pressure: this.ownPressure });
    const state = `${this.#version} ${follows}`;
    if (state === this.#reported) return void respond(answer);
    this.#reportApplied();
    host.whenCommitted(() => {
      this.#reported = state;
      respond(answer);
    });
  }

  /** The primary's log has the steps, so a client need not wait for this one, unless a restart could revive a deleted queue. */
  #reportApplied(): void {
    const { host } = this.environment;
    const { steps } = this.#sync as SyncCommand;
    if (steps.some(({ change }) => change.type === 'queueDeleted')) return;
    const { name: vhost, primary } = this.vhost;
    tellPeer(this.environment, primary, { op: 'wake', vhost, log: host.log, awaited: [], applied: this.#version });
  }

  /** Joins the virtual host. Later changes of its topics arrive through the catalog. */
  #follow(cut: Cut): void {
    const { sources } = this.environment;
    if (this.#isStartingToFollow || sources.isReady(this.vhost.name)) return;
    // The virtual host's topic must not be created again if it has just been deleted. The cut may name other deleted topics.
    const own = sources.ownTopicOf(this.vhost.name);
    if (!cut.some(([topic]) => topic === own)) return;
    this.#isStartingToFollow = true;
    sources.whenReady(this.vhost.name, () => {
      this.#isStartingToFollow = false;
      this.advance();
    });
  }

  isAgreed(topic: TopicId): boolean {
    return this.#isCaughtUp && (this.#sync as SyncCommand).agreed.includes(topic);
  }

  /** The primary sends only committed steps. */
  whenRoutingFinal(then: () => void): void {
    then();
  }

  /** A record counts as rejected if the primary cannot tell any more, or not yet. Its publisher then sends it again. */
  routedElsewhere({ args }: AmqpQueue, { topic, partition, offset }: StoredMessage): 'accepted' | 'rejected' {
    const sync = this.#sync;
    if (!rejectsPublishes(args)) return 'accepted';
    const position: RecordPosition = [topic, partition, offset];
    const isKnown = sync?.rejectedFrom && !isBelow(position, sync.rejectedFrom) && isBelow(position, sync.upTo);
    if (!isKnown) return 'rejected';
    this.#rejected ??= new Set(sync.rejected.map(String));
    return this.#rejected.has(String(position)) ? 'rejected' : 'accepted';
  }

  // ---- queues

  /** Waking the queue renews the routing permit, without which nothing is delivered. */
  expectConsumer(queue: string): void {
    this.logConsumer(queue);
    this.vhost.queues.get(queue)?.handle?.wake();
  }

  inspect({ queues, action, undo }: InspectCommand, respond: (answer: Result<QueueCounts[]>) => void): void {
    if (!this.#isCaughtUp) {
      respond(failed('UNAVAILABLE', `a coordinator of vhost '${this.vhost.name}' is starting`));
      return;
    }
    if (action === 'purge' && queues.some((name) => this.vhost.queues.get(name)?.handle?.preparePurge() === false)) {
      respond(failed('UNAVAILABLE', 'the queue is still dead-lettering its expired or excess messages'));
      return;
    }
    const counts = queues.map((name) => {
      const queue = this.vhost.queues.get(name);
      if (queue === undefined || !isLocal(queue)) return NO_COUNTS;
      if (action === 'touch') this.vhost.touch(queue);
      if (action === 'count') return { ...this.vhost.statisticsOf(queue), hasWithheld: this.withheld.has(name) };
      if (action !== 'purge') return countsOf(queue);
      this.environment.host.keep(queue.handle, undo, false);
      return { ...countsOf(queue), ready: queue.handle.purge() + this.withheld.drop('queue', name) };
    });
    if (action === 'purge') this.environment.host.whenCommitted(() => respond(ok(counts)));
    else if (action === 'flush') this.whenMoved(() => respond(ok(counts)));
    else respond(ok(counts));
  }

  /** Only the primary can delete a queue. Until it has, the queue accepts no consumers. */
  discard(queue: LocalQueue): void {
    if (queue.abandoned) return;
    queue.abandoned = true;
    this.#abandoned.add(queue);
    this.#requestDeletion(queue);
  }

  whenSettled(then: Done): void {
    const abandoned = [...this.#abandoned];
    this.environment.host.whenCommitted(() =>
      this.until(() => !abandoned.some((queue) => this.#abandoned.has(queue)), then),
    );
  }

  whenDefined(then: Done): void {
    this.whenSettled(then);
  }

  #requestDeletion(queue: AmqpQueue): void {
    const { name: vhost, primary, queues } = this.vhost;
    const { name } = queue.definition;
    askPeer(this.environment, primary, { op: 'abandon', vhost, queue: name }, (answer) => {
      if (!answer.ok && queues.get(name) === queue)
        return void this.environment.host.after(RETRY_MS, () => this.#requestDeletion(queue));
      this.#abandoned.delete(queue);
      this.checkWaiting();
    });
  }
}
