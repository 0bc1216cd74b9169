/**
 * Keeps the messages that an operator removes, and releases them once their undo entry is gone. The entry is stored first.
 * Each coordinator adds its share to it, with its counts and the names that decide who may undo.
 */

import { appendTo } from '../../../src/base/collections.ts';
import type { UndoStep } from '../../../src/core/catalog/undo.ts';
import { DEFERRED_START } from '../../../src/core/delivery/deferred.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { RECORD_OVERHEAD_BYTES } from '../../../src/core/delivery/index/entry.ts';
import { type ContentChange, endOfProgress, keepAll, keepOne, logsOf } from '../../../src/core/delivery/kept-queue.ts';
import type { Kept, Queue } from '../../../src/core/delivery/queue.ts';
import type { QueueRecord } from '../../../src/core/delivery/queue-state.ts';
import { topicOfKept } from '../../../src/core/delivery/shelves.ts';
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { fullAppRefusal } from '../../../src/model/budgets/app-storage.ts';
import type { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import {
  inOrderOfLoss,
  mayProceedUnkept,
  type QueueShare,
  type QueueUndo,
  undoEntries,
  undoEntry,
} from '../../../src/model/operations/undo.ts';
import { hasOutcomeName } from '../../../src/model/queues/kept-jobs.ts';
import { eraseWithinMsOf } from '../../../src/model/topics/erasure.ts';
import { sumOf } from '../../../src/requests/shapes/messages.ts';
import { askCatalog } from '../../messaging/ask-catalog.ts';
import type { WithServices } from '../../requests/request-context.ts';
import { DEFERRED } from '../../state/proposals.ts';
import type { BacklogOwner } from '../backlog/owner.ts';

interface Owner extends Pick<BacklogOwner, 'client' | 'state' | 'now'> {
  readonly log: number;
  readonly hidden: { adopt(queue: Queue): void };
  readonly init: WithServices & { readonly queueBudget: HeapBudget };
  propose(record: QueueRecord, flushIntervalMs: number): void;
  delete(queue: Queue): void;
}

/** What an entry says of its action. */
export interface Action extends Pick<QueueUndo, 'id' | 'action' | 'amqp'> {
  readonly principal: Principal | undefined;
}

/** What the coordinator knows of one entry. */
interface Standing {
  /** The names of the queues for which the entry was stored, or could not be. */
  readonly opened: Map<string, boolean | ((failure: Fault | null) => void)[]>;
  /** On the monotonic clock. */
  readonly sinceMs: number;
  topics?: readonly TopicId[] | undefined;
  /** This node's metadata has had the entry, so its absence is not a lag. */
  wasSeen: boolean;
  isReported: boolean;
  isUndone?: true;
  /** The callbacks of the report in flight, and of the next one. */
  reports: (() => void)[][];
}

const SWEEP_MS = 500;
/** An action may wait for routing between storing its entry and keeping anything. */
const UNUSED_MS_MAX = 60_000;
const CATALOG_MS_MAX = 10_000;
/** A partition queue does not know the sizes of its messages. */
const ASSUMED_MESSAGE_BYTES = 1_000;

export function lengthOf({ window }: Queue): number {
  return window.length + (window.backlog.indexed ? 0 : (window.backlog.returned?.size ?? 0));
}

export class Keeper {
  readonly #owner: Owner;
  readonly #standings = new Map<string, Standing>();
  #isSweepDue = false;

  constructor(owner: Owner) {
    this.#owner = owner;
  }

  /** Call once the log is replayed. */
  start(): void {
    for (const id of this.#owner.state.kept.keys()) this.#standingOf(id);
  }

  /** Whether the entry for an action on the queue is stored. Undefined until {@link open} has called back. */
  isOpen(id: string, { ref }: Pick<Queue, 'ref'>): boolean | undefined {
    const state = this.#standings.get(id)?.opened.get(ref.name);
    return typeof state === 'boolean' ? state : undefined;
  }

  /** A command that has timed out may still be under way when it is undone. The rest of it would not be kept. */
  noteUndone(id: string): void {
    this.#standingOf(id).isUndone = true;
  }

  isUndone(id: string): boolean {
    return this.#standings.get(id)?.isUndone === true;
  }

  /** Stores the entry of a native queue. It calls back with a fault if the action must be tried again later. */
  open(queue: Queue, action: Action, then: (failure: Fault | null) => void): void {
    const { client, state } = this.#owner;
    const { ref } = queue;
    const { opened } = this.#standingOf(action.id);
    const pending = opened.get(ref.name);
    if (Array.isArray(pending)) return void pending.push(then);
    const waiting = [then];
    const topics = 'topic' in ref ? [ref.topic] : state.bindingsOf(queue);
    const isOutcomes = hasOutcomeName(ref, client.topics.get(topics[0] as TopicId)?.name);
    const subject = isOutcomes ? ref.name.slice(0, ref.name.lastIndexOf('.')) : ref.name;
    opened.set(ref.name, waiting);
    this.store(action, subject, this.#owner.log, { queues: [ref.name], topics }, (isStored, failure) => {
      if (failure === null) opened.set(ref.name, isStored);
      else opened.delete(ref.name);
      for (const resume of waiting) resume(failure);
    });
  }

  /** Stores an entry with the share of a coordinator, unless nothing may be kept. */
  store(
    { principal, ...action }: Action,
    subject: string,
    coordinator: number,
    names: Pick<QueueShare, 'queues' | 'topics'>,
    then: (isStored: boolean, failure: Fault | null) => void,
  ): void {
    const { client, init, now } = this.#owner;
    const { metadata } = client;
    const keeps = (init.requests.settings?.undoKeepMs() ?? 0) > 0;
    // The other coordinators' shares alone would undo only a part of the action.
    const giveUp = (): void => {
      if (keeps) this.forget([action.id]);
      then(false, null);
    };
    if (!keeps || this.#objectionTo(names.topics) !== null || FreeSpace.of(metadata).refusal !== null)
      return void giveUp();
    const user = init.requests.security.enabled && principal && { user: principal.user };
    const entry: QueueUndo = { kind: 'queue', ...action, subject, at: now, ...user, messages: 0, bytes: 0, shares: {} };
    this.#ask({ action: 'share', id: entry.id, entry, coordinator, share: names }, (failure) => {
      if (failure === null) then(true, null);
      else if (mayProceedUnkept(failure)) giveUp();
      else then(false, failure);
    });
  }

  /**
   * Call right before a purge, deletion or reset.
   * @param end for a purge, the end offset of a partition queue's partition.
   */
  keepAll(queue: Queue, options: Omit<Kept, 'origin'>): void {
    const { backlog } = queue.window;
    const end = backlog.indexed
      ? {}
      : { end: Math.max(options.isWhole ? 0 : (options.end ?? 0), endOfProgress(backlog)) };
    const kept = this.#declare(queue, { ...options, ...end, origin: queue.id });
    this.apply(kept, keepAll(queue, kept.kept as Kept));
    this.#owner.hidden.adopt(kept);
  }

  /** Call right before a single message is removed. */
  keepOne(queue: Queue, undo: string, entry: IndexEntry, shelf: string | undefined): void {
    const known = [...(this.#owner.state.kept.get(undo) ?? [])].find(({ kept }) => kept?.origin === queue.id);
    const kept = known ?? this.#declare(queue, { undo, origin: queue.id });
    this.apply(kept, keepOne(queue, kept, entry, shelf));
    this.#changed(undo);
  }

  /** The caller commits the changes. */
  apply(queue: Queue, changes: Iterable<ContentChange>): void {
    const { id } = queue;
    for (const change of changes)
      this.#owner.propose('type' in change ? { id, ...change } : { type: 'window', id, ...change }, DEFERRED);
    this.#owner.state.recharge(queue);
  }

  #declare({ ref, settings, window: { backlog }, began }: Queue, kept: Kept): Queue {
    const owner = this.#owner;
    const id = Math.max(owner.state.lastId + 1, owner.now * 1_000);
    // After a deletion or a reset, the later records are needed too.
    const start = backlog.indexed
      ? undefined
      : ([backlog.log, kept.isWhole ? (kept.end as number) : DEFERRED_START] as const);
    const { jobs, priorityMax } = settings;
    owner.propose({ type: 'declared', id, ref, settings: { jobs, priorityMax }, start, began, kept }, DEFERRED);
    this.#changed(kept.undo);
    return owner.state.queues.get(id) as Queue;
  }

  #changed(id: string): void {
    Object.assign(this.#standingOf(id), { isReported: false, topics: undefined });
  }

  #standingOf(id: string): Standing {
    let standing = this.#standings.get(id);
    if (standing === undefined) {
      const sinceMs = this.#owner.client.context.monotonic();
      standing = { opened: new Map(), sinceMs, wasSeen: false, isReported: false, reports: [] };
      this.#standings.set(id, standing);
      this.#planSweep();
    }
    return standing;
  }

  /** Brings the entry's counts up to date. That also finds out whether the entry exists, whatever this node's metadata says. */
  report(id: string, then: () => void = () => {}): void {
    const { reports } = this.#standingOf(id);
    if (reports.length === 2) reports[1]?.push(then);
    else if (reports.push([then]) === 1) this.#sendReport(id);
  }

  #sendReport(id: string): void {
    const standing = this.#standingOf(id);
    const kept = [...(this.#owner.state.kept.get(id) ?? [])];
    const bytesOf = (queue: Queue): number =>
      queue.window.backlog.indexed
        ? queue.readyBytes + RECORD_OVERHEAD_BYTES * lengthOf(queue)
        : ASSUMED_MESSAGE_BYTES * lengthOf(queue);
    const share = {
      queues: [],
      topics: this.#topicsOf(id),
      messages: kept.reduce((sum, queue) => sum + lengthOf(queue), 0),
      // A deleted or reset partition queue holds back records that it has not counted.
      bytes: kept.reduce((sum, queue) => sum + Math.max(1, bytesOf(queue)), 0),
    };
    standing.isReported = true;
    this.#ask({ action: 'share', id, coordinator: this.#owner.log, share }, (failure) => {
      if (failure?.code === 'UNKNOWN_UNDO') this.#release(kept);
      else if (failure !== null) standing.isReported = false;
      const callbacks = standing.reports.shift() ?? [];
      if (standing.reports.length > 0) this.#sendReport(id);
      for (const then of callbacks) then();
    });
  }

  #topicsOf(id: string): readonly TopicId[] {
    const { client, state } = this.#owner;
    const standing = this.#standingOf(id);
    const of = ({ ref, window, kept }: Queue): TopicId[] => [
      ...('topic' in ref ? [ref.topic] : []),
      ...[...logsOf(window)].flatMap((log) => client.topics.ownerOf(log)?.topic.id ?? []),
      ...(kept?.topics?.map(([topic]) => topic) ?? []),
      ...[...(window.shelves?.kept.byName.keys() ?? [])].map(topicOfKept),
    ];
    standing.topics ??= [...new Set([...(state.kept.get(id) ?? [])].flatMap(of))];
    return standing.topics;
  }

  /** Why the records of these topics must not be held back. */
  #objectionTo(topics: readonly TopicId[]): string | null {
    const { metadata, topics: known } = this.#owner.client;
    for (const topic of topics.map((id) => known.get(id))) {
      if (eraseWithinMsOf(metadata, topic) !== undefined) return 'its topic has eraseWithinMs';
      if (fullAppRefusal(metadata.documents, topic?.name) !== null) return 'its app is full';
    }
    return null;
  }

  #planSweep(): void {
    if (this.#isSweepDue) return;
    this.#isSweepDue = true;
    this.#owner.client.after(SWEEP_MS, () => {
      this.#isSweepDue = false;
      this.#sweep();
      if (this.#standings.size > 0) this.#planSweep();
    });
  }

  /** Kept queues take index memory, which refuses nothing. They may have only as much as queue memory has free. */
  #sweep(): void {
    const { client, state, init } = this.#owner;
    const heldBytes = new Map<string, number>();
    const givenUp = new Map<string, string[]>();
    for (const [id, standing] of this.#standings) {
      const kept = [...(state.kept.get(id) ?? [])];
      const exists = undoEntry(client.metadata.documents, id) !== undefined;
      if (standing.reports.length > 0 || [...standing.opened.values()].some(Array.isArray)) continue;
      if (kept.length === 0 || (standing.wasSeen && !exists && standing.isReported)) {
        this.#release(kept);
        if (kept.length > 0 || client.context.monotonic() > standing.sinceMs + UNUSED_MS_MAX)
          this.#standings.delete(id);
        continue;
      }
      standing.wasSeen = exists;
      heldBytes.set(
        id,
        sumOf(kept, (queue) => queue.indexBytes - queue.window.indexBytes),
      );
      const reason = this.#objectionTo(this.#topicsOf(id));
      if (reason !== null && exists) appendTo(givenUp, reason, id);
      else if (!exists || !standing.isReported) this.report(id);
    }
    let missingBytes = sumOf([...heldBytes.values()], (bytes) => bytes) - init.queueBudget.freeBytes;
    const entries = missingBytes > 0 ? undoEntries(client.metadata.documents).values() : [];
    for (const { id } of inOrderOfLoss(entries, (entry) => heldBytes.get(entry.id) ?? 0)) {
      if (missingBytes <= 0) break;
      missingBytes -= heldBytes.get(id) as number;
      appendTo(givenUp, 'a node was short of queue memory', id);
    }
    for (const [reason, ids] of givenUp) {
      client.context.log.warn(
        { entries: ids.slice(0, 20) },
        `giving up what a queue keeps for undo, because ${reason}`,
      );
      this.#ask({ action: 'forget', ids, reason }, () => {});
    }
  }

  #release(kept: readonly Queue[]): void {
    for (const queue of kept) this.#owner.delete(queue);
  }

  forget(ids: readonly string[], then: () => void = () => {}): void {
    this.#ask({ action: 'forget', ids }, then);
  }

  #ask(step: UndoStep, then: (failure: Fault | null) => void): void {
    const { context } = this.#owner.client;
    askCatalog(context, { type: 'undo', step }, context.monotonic() + CATALOG_MS_MAX, (reply) =>
      then(reply.ok ? null : reply.fault),
    );
  }
}
