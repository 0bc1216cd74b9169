/**
 * Makes the queues follow the start of a topic that hides records for an undo (src/core/delivery/hidden-entries.ts). Only
 * the partitions decide: a message is set aside while its record is hidden, returns once that is readable, and is dropped
 * once it is deleted. So nothing depends on when this node learns of an undo, and a successor simply asks again.
 */

import {
  hasReadable,
  hiddenShelvesOf,
  hideEntries,
  hideOffsets,
  hidesBefore,
  hidesReadable,
  returnHiddenOffsets,
} from '../../src/core/delivery/hidden-entries.ts';
import type { LogRange } from '../../src/core/delivery/index/entry.ts';
import { returnEntries } from '../../src/core/delivery/kept-entries.ts';
import type { Queue, QueueEnvironment } from '../../src/core/delivery/queue.ts';
import { topicOfKept } from '../../src/core/delivery/shelves.ts';
import type { WindowChange } from '../../src/core/delivery/window.ts';
import { supports } from '../../src/model/features.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { OffsetSpan } from '../../src/model/operations/dependents.ts';
import { shorteningsOf } from '../../src/model/operations/shortened-retention.ts';
import type { PartitionReply } from '../delivery/broker-client.ts';
import { keptFromOf } from '../delivery/record-reader.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { gatherEach } from '../messaging/gather.ts';
import { MQTT_EXTENSION } from '../mqtt/contract.ts';
import type { BacklogOwner } from './backlog/owner.ts';
import type { PageLoader } from './backlog/page-loader.ts';
import type { Keeper } from './undo/keeper.ts';

/** What this needs of its coordinator. */
interface Owner extends BacklogOwner, Pick<QueueEnvironment, 'loadHead'> {
  readonly pages: PageLoader;
  readonly keeper: Pick<Keeper, 'apply'>;
  readonly jobs: { refilled(queue: Queue): void } | undefined;
  propose(record: { readonly type: 'trimmed'; readonly log: PartitionId; readonly begin: number }): void;
}

interface Watch {
  readonly topic: TopicId;
  readonly timer: FirstDeadline;
  /** The version of the topic that was last seen. */
  version: number;
  pauseMs: number;
  isPolling: boolean;
  /** The callbacks that wait for the next poll. */
  readonly waiting: (() => void)[];
  /** Of the partitions that have answered. */
  starts: Map<PartitionId, number>;
  /** A single queue has learned of a later start, which the others have yet to follow. */
  isAhead: boolean;
  /** The queues that may have set messages of the topic aside. */
  readonly holders: Set<Queue>;
}

/** A partition may learn of a change later than this node. The pause between polls doubles after each change. */
const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 30_000;

/** An old value that returned would replace a newer retained message. */
const isRetainedStore = ({ extension, ref }: Queue): boolean => extension === MQTT_EXTENSION && ref.name === 'retained';

export class HiddenMessages {
  readonly #engine: Owner;
  readonly #watches = new Map<TopicId, Watch>();
  /** The queues to tend when they are next served. */
  readonly #due = new Map<Queue, Set<Watch>>();

  constructor(engine: Owner) {
    this.#engine = engine;
  }

  /** Call for a queue that may have brought hidden messages along, from a replay or from another queue. */
  adopt(queue: Queue): void {
    for (const topic of topicsHiddenIn(queue)) this.#pollSoon(this.#watchOf(topic)).holders.add(queue);
  }

  topicsChanged(): void {
    const { state, client } = this.#engine;
    for (const id of [...state.followers.keys(), ...this.#watches.keys()]) {
      const topic = client.topics.get(id);
      const known = this.#watches.get(id);
      if (topic === undefined || known?.version === topic.version || !(known || this.#mayHide(id))) continue;
      this.#pollSoon(this.#watchOf(id)).version = topic.version;
    }
  }

  /** Call before a partition queue drops its first messages. The records before `begin` may be hidden, or deleted. */
  spareBefore(queue: Queue, begin: number): void {
    const { ref, window } = queue;
    if ('topic' in ref && !window.backlog.indexed && this.#mayHide(ref.topic))
      this.hide(queue, window.backlog.log, begin);
  }

  /** Sets aside a queue's messages before an offset that the partition has named as its start. Not during a dispatch. */
  hide(queue: Queue, log: PartitionId, begin: number): void {
    const topic = this.#engine.client.topics.ownerOf(log)?.topic.id;
    if (topic === undefined) return;
    const watch = this.#watchOf(topic);
    if (begin > (watch.starts.get(log) ?? 0)) {
      watch.starts.set(log, begin);
      this.#pollSoon(watch).isAhead = true;
    }
    this.#hide(queue, watch);
  }

  /** Calls back once the queues have followed the partitions that may start earlier than was known. */
  whenFollowed(spans: readonly OffsetSpan[], then: () => void): void {
    const moved = spans.flatMap(({ topic, log, begin }) => {
      const watch = this.#watches.get(topic);
      return watch?.holders.size && begin < (watch.starts.get(log) ?? Number.POSITIVE_INFINITY) ? watch : [];
    });
    this.#whenPolled([...new Set(moved)], then);
  }

  /** Calls back once an indexed queue has followed the present starts of its topics. */
  whenCurrent(queue: Queue, then: () => void): void {
    const { followers } = this.#engine.state;
    const watches = [...this.#watches.values()].filter(({ topic }) => followers.get(topic)?.has(queue.id));
    this.#whenPolled(watches, () => {
      this.tend(queue);
      then();
    });
  }

  #whenPolled(watches: readonly Watch[], then: () => void): void {
    const poll = (watch: Watch, done: (none?: undefined) => void): void => {
      watch.waiting.push(done);
      this.#poll(watch);
    };
    gatherEach(watches, poll, () => then());
  }

  /** Call for each queue that has been woken. */
  tend(queue: Queue): void {
    const watches = this.#due.size === 0 ? undefined : this.#due.get(queue);
    if (watches === undefined) return;
    this.#due.delete(queue);
    for (const watch of this.#engine.state.has(queue) ? watches : []) {
      if (this.#engine.client.topics.get(watch.topic) === undefined) continue;
      if (this.#return(queue, watch)) this.#markDue(queue, watch);
      else if (!queue.kept && queue.window.backlog.indexed) this.#hide(queue, watch);
    }
  }

  #hide(queue: Queue, watch: Watch): void {
    const { topic, starts } = watch;
    const { backlog } = queue.window;
    if (backlog.indexed) {
      const mixed = hideEntries(queue, isRetainedStore(queue) ? null : topic, starts, this.#engine);
      if (mixed !== undefined) this.#engine.pages.load(queue, mixed, { wake: () => this.#wake(queue, watch) });
    } else hideOffsets(queue, backlog, starts.get(backlog.log) ?? 0, this.#applierOf(queue));
    // The watch may have ended while a page was loaded.
    if (this.#watches.get(topic) !== watch) this.adopt(queue);
    else if (topicsHiddenIn(queue).includes(topic)) watch.holders.add(queue);
  }

  /** Returns true if more messages are to return. The queue is then woken. */
  #return(queue: Queue, { topic, starts }: Watch): boolean {
    const { window } = queue;
    const { backlog, length } = window;
    if (!backlog.indexed) {
      returnHiddenOffsets(queue, backlog, starts.get(backlog.log) ?? Infinity, this.#applierOf(queue));
      return false;
    }
    const readable = () => hiddenShelvesOf(window, topic).filter((shelf) => hasReadable(shelf, starts));
    const hasMore = returnEntries(queue, readable, this.#engine);
    if (window.length > length && queue.settings.jobs) this.#engine.jobs?.refilled(queue);
    return hasMore;
  }

  #applierOf(queue: Queue): (changes: Iterable<WindowChange>) => void {
    return (changes) => this.#engine.keeper.apply(queue, changes);
  }

  #markDue(queue: Queue, watch: Watch): void {
    this.#due.set(queue, (this.#due.get(queue) ?? new Set<Watch>()).add(watch));
  }

  #wake(queue: Queue, watch: Watch): void {
    this.#markDue(queue, watch);
    queue.wake();
  }

  #mayHide(id: TopicId): boolean {
    const { topics, metadata } = this.#engine.client;
    const topic = topics.get(id);
    if (topic?.shortened === undefined || !supports(metadata.cluster, 'safeDefaults')) return false;
    return shorteningsOf(metadata.documents, topic).length > 0;
  }

  #watchOf(topic: TopicId): Watch {
    const watch: Watch = this.#watches.get(topic) ?? {
      ...{ topic, version: 0, pauseMs: PAUSE_MS_MIN, isPolling: false, isAhead: false, waiting: [] },
      ...{ starts: new Map(), holders: new Set() },
      timer: new FirstDeadline(this.#engine.client.context, () => this.#poll(watch)),
    };
    this.#watches.set(topic, watch);
    return watch;
  }

  #pollSoon(watch: Watch): Watch {
    watch.pauseMs = PAUSE_MS_MIN;
    watch.timer.within(PAUSE_MS_MIN);
    return watch;
  }

  #poll(watch: Watch): void {
    const { client } = this.#engine;
    if (watch.isPolling) return;
    watch.isPolling = true;
    const logs = client.topics.get(watch.topic)?.partitions ?? [];
    const waiting = watch.waiting.splice(0);
    gatherEach<PartitionId, PartitionReply<'described'>>(
      logs,
      (log, done) => client.partition<'described'>(log, { type: 'describe' }, done),
      (replies) => {
        watch.isPolling = false;
        this.#follow(watch, logs, replies);
        for (const then of waiting) then();
        // A request must not stretch the pauses that follow a change.
        if (waiting.length === 0) watch.pauseMs = Math.min(PAUSE_MS_MAX, 2 * watch.pauseMs);
        if (watch.waiting.length > 0) watch.timer.within(0);
        else if (watch.holders.size > 0 || this.#mayHide(watch.topic)) watch.timer.within(watch.pauseMs);
        else {
          watch.timer.cancel();
          this.#watches.delete(watch.topic);
        }
      },
    );
  }

  #follow(watch: Watch, logs: readonly PartitionId[], replies: readonly PartitionReply<'described'>[]): void {
    const { state, client, reader, pages } = this.#engine;
    const { topic, holders, starts: known } = watch;
    const starts = new Map<PartitionId, number>();
    watch.starts = starts;
    for (const [index, reply] of replies.entries()) {
      if (reply.type === 'refused') continue;
      const log = logs[index] as PartitionId;
      const begin = keptFromOf(client.metadata, reply);
      starts.set(log, reply.begin);
      // A cached gap would hide the messages again.
      if (reply.begin < (known.get(log) ?? Infinity)) reader.forget(log);
      if (![...holders].some(({ window }) => hidesBefore(window, log, begin))) continue;
      this.#engine.propose({ type: 'trimmed', log, begin });
      pages.refreshStale();
    }
    for (const queue of holders) {
      if (!state.has(queue) || !topicsHiddenIn(queue).includes(topic)) holders.delete(queue);
      else if (hidesReadable(queue.window, starts)) this.#wake(queue, watch);
    }
    const raised = [...starts].filter(([log, begin]) => begin > (known.get(log) ?? 0) || watch.isAhead);
    watch.isAhead = false;
    for (const queue of raised.length > 0 ? state.queues.values() : [])
      if (raised.some(([log, before]) => hasEntryIn(queue, { log, before }))) this.#wake(queue, watch);
  }
}

function hasEntryIn({ window, kept }: Queue, range: LogRange): boolean {
  const usage = { lowest: range.before, bytes: 0 };
  if (window.backlog.indexed && kept === undefined) window.measure(range, usage);
  return usage.bytes > 0;
}

function topicsHiddenIn({ ref, window }: Queue): TopicId[] {
  if (window.backlog.indexed) return hiddenShelvesOf(window).map(({ shelf = '' }) => topicOfKept(shelf));
  return window.backlog.hidden?.size && 'topic' in ref ? [ref.topic] : [];
}
