/** Writes a coordinator's snapshot from the replayed state of this cluster and of another, whose ids it translates. */

import { AssertionError } from '../../src/base/assert.ts';
import { chunks, groupBy } from '../../src/base/collections.ts';
import { LANE_POSITIONS, laneOf } from '../../src/core/delivery/backlog.ts';
import type { Follower } from '../../src/core/delivery/following.ts';
import { Block, packEntries, shiftEntries, unpackEntries } from '../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../src/core/delivery/index/entry.ts';
import { Page, type PageRecord, type Piece, type StoredPiece } from '../../src/core/delivery/index/page.ts';
import type { MoveRecord } from '../../src/core/delivery/move.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { QueueRecord } from '../../src/core/delivery/queue-state.ts';
import { isKeptShelf, keptShelf, originOfKept, topicOfKept } from '../../src/core/delivery/shelves.ts';
import { type IdMap, TranslationError, unknownRecord } from '../../src/core/delivery/translation.ts';
import { byPosition, type IndexChange } from '../../src/core/delivery/window.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { RecordLocation } from '../../src/model/message.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { Task } from '../messaging/task.ts';
import { hasReplicas } from './backlog/owner.ts';
import type { CoordinatorRecord } from './engine.ts';
import type { Queues } from './roles.ts';

/** Where this cluster has the records to which the replayed state refers. */
export interface Locations extends Omit<IdMap, 'queueOf'> {
  /** Leaves out those whose record is not here. Relocated records are copied to this cluster's relocation log. */
  locate<T extends RecordLocation>(all: readonly T[]): Task<T[]>;
  /** Reads from the replayed state's relocation log. */
  readPage(offset: number): Task<Uint8Array | undefined>;
  /** Appends to this cluster's relocation log, and returns the offset. */
  appendPage(value: Uint8Array): Task<number>;
}

/** Translates the tag of a queue's entry, whose meaning the queue's extension defines. */
export type Retag = (tag: number) => number;

/** Where a queue goes. Without `retag`, it stays as it is. */
export interface Route {
  readonly id: number;
  readonly output: MergedState;
  readonly retag?: Retag;
}

/** An append-only list to which the tags of an extension's entries refer, and the row in force for each topic. */
export class TagTable<Row> {
  readonly rows: Row[];
  readonly topics = new Map<TopicId, number>();
  readonly #indexes: Map<string, number>;

  constructor(rows: readonly Row[]) {
    this.rows = [...rows];
    this.#indexes = new Map(rows.map((row, index) => [JSON.stringify(row), index]));
  }

  indexOf(row: Row): number {
    const key = JSON.stringify(row);
    if (!this.#indexes.has(key)) this.#indexes.set(key, this.rows.push(row) - 1);
    return this.#indexes.get(key) as number;
  }

  /** Adds a topic that takes no new messages. Publishers use the last topic that has a row. */
  prepend(topic: TopicId, row: Row): void {
    const others = [...this.topics];
    this.topics.clear();
    for (const [one, tag] of [[topic, this.indexOf(row)] as const, ...others]) this.topics.set(one, tag);
  }
}

export const recordsOf = <Entry>({ extensions }: Queues, name: string): Iterable<Entry> =>
  (extensions.get(name)?.snapshot() ?? []) as Iterable<Entry>;

/** The snapshot of one coordinator while it is written. */
export class MergedState {
  readonly log: PartitionId;
  readonly add: (record: CoordinatorRecord) => Task;
  readonly #followed = new Map<TopicId, { readonly topic: Topic; readonly next: Map<Follower, readonly number[]> }>();

  constructor(log: PartitionId, add: MergedState['add']) {
    this.log = log;
    this.add = add;
  }

  *addExtension(name: string, records: Iterable<unknown>): Task {
    for (const record of records) yield* this.add({ type: 'extension', name, record });
  }

  *adoptMoves({ mover }: Queues, locations: Locations, adopts: (target: PartitionId) => boolean): Task {
    for (const record of mover.state.snapshot()) {
      const translated = adopts(record.target) ? yield* translateMove(record, locations) : null;
      if (translated !== null) yield* this.add(translated);
    }
  }

  *keepMoves({ mover }: Queues, keeps: (target: PartitionId) => boolean): Task {
    for (const record of mover.state.snapshot()) if (keeps(record.target)) yield* this.add(record);
  }

  *keepEpochs({ state }: Queues, keeps: (log: PartitionId) => boolean): Task {
    for (const [log, epoch] of state.epochs) if (keeps(log)) yield* this.add({ type: 'epoch', log, epoch });
  }

  /** The first call for a follower counts. */
  follow(topic: Topic, follower: Follower, offsets: readonly number[]): void {
    const followed = this.#followed.get(topic.id) ?? { topic, next: new Map() };
    this.#followed.set(topic.id, followed);
    if (!followed.next.has(follower)) followed.next.set(follower, offsets);
  }

  /** Routing resumes at the lowest offset of any follower, and the others skip what they have. */
  *finish(lastQueueId: number): Task {
    // Preserves the highest id.
    yield* this.add({ type: 'deleted', id: lastQueueId + 1 });
    for (const { topic, next } of this.#followed.values()) {
      const offsets = topic.partitions.map(
        (log, index) => [log, Math.min(...[...next.values()].map((own) => own[index] ?? 0))] as const,
      );
      yield* this.add({ type: 'routed', offsets });
      for (const [follower, own] of next) {
        const starts = offsets.flatMap(([log, lowest], index) =>
          (own[index] ?? 0) > lowest ? [[log, own[index] as number] as const] : [],
        );
        yield* this.add({ type: 'followed', topic: topic.id, follower, starts });
      }
    }
  }
}

function* translateMove(record: MoveRecord, locations: Locations): Task<MoveRecord | null> {
  switch (record.type) {
    case 'moveQueued': {
      const target = locations.logOf(record.target);
      const { valueFrom: from, ...message } = record.message;
      if (target === undefined) return null;
      if (from === undefined) return { ...record, target, message };
      const [valueFrom] = yield* locations.locate([from]);
      return valueFrom === undefined ? null : { ...record, target, message: { ...message, valueFrom } };
    }
    // A copy of a topic knows no producer, so the moves start again.
    case 'moveStarted':
    case 'moveFinished':
    case 'moveDropped':
      return null;
    default:
      return unknownRecord('move', record);
  }
}

/** Adds each queue that has a route to that route's snapshot. */
export function* copyQueues(engine: Queues, locations: Locations, routes: ReadonlyMap<number, Route | null>): Task {
  const rewriters = new Map<number, ReturnType<typeof queueRewriter>>();
  for (const { id, window } of engine.state.queues.values()) {
    const { backlog } = window;
    const route = routes.get(id);
    if (route?.retag === undefined) continue;
    rewriters.set(id, queueRewriter(engine, locations, route.id, route.retag));
    if (backlog.indexed) continue;
    const from = locations.endOf(backlog.log);
    window.rewrite({ log: backlog.log, from, before: Number.POSITIVE_INFINITY }, null);
    backlog.truncate(from);
  }
  for (const record of engine.state.snapshot())
    switch (record.type) {
      case 'declared':
      case 'window':
      case 'spliced':
      case 'summary':
      case 'extended':
      case 'deleted': {
        const output = routes.get(record.id)?.output;
        const rewriter = rewriters.get(record.id);
        // Without remains, the record only preserves the highest id.
        if (output === undefined || (record.type === 'deleted' && record.remains === undefined)) break;
        yield* output.add(rewriter === undefined ? record : yield* rewriter(record));
        break;
      }
      // No client asks this cluster about a record that it has added to the other.
      case 'duplicates':
        if (!rewriters.has(record.id)) yield* routes.get(record.id)?.output.add(record) ?? [];
        break;
      // The binding of a topic that this cluster has deleted applies to the next topic of its name.
      case 'followed':
      case 'unfollowed': {
        const { binding } = record;
        const route = routes.get(record.follower as number);
        const topic = route?.retag ? locations.topicOf(record.topic) : record.topic;
        if (route && topic && binding)
          yield* route.output.add({ type: 'unfollowed', topic, follower: route.id, binding });
        break;
      }
      // These are about logs, which both clusters may use. See `follow` and `keepEpochs` of MergedState.
      case 'routed':
      case 'epoch':
        break;
      case 'shelved':
      case 'unshelved':
      case 'relocated':
      case 'trimmed':
        throw new AssertionError(`a snapshot must not have a record of type ${record.type}`);
      default:
        unknownRecord('queue', record);
    }
}

/** The priorities of a queue, and the next position of each lane that it has used. */
export interface Lanes {
  readonly priorityMax: number;
  readonly ends: readonly number[];
}

/**
 * Describes a queue's entries in one topic as shelves from which another queue takes them once that topic is no longer kept.
 * @param lanes those of the other queue. If it has other priorities, all messages get its lowest priority.
 */
export function* asKeptShelves(
  engine: Queues,
  { window, settings }: Queue,
  locations: Locations,
  retag: Retag,
  topic: TopicId,
  lanes: Lanes = { priorityMax: settings.priorityMax, ends: [] },
): Task<(IndexChange & { readonly type: 'spliced' })[]> {
  const rewrite = queueRewriter(engine, locations, 0, retag);
  const slots = [...window.slots]
    .sort(byPosition)
    .map((slot) => (slot.leaseId > 0 ? window.withPast(slot) : slot.entry));
  const pieces = [
    ...[...groupBy(slots, ({ position }) => laneOf(position)).values()].flatMap((all) =>
      chunks(all, 100).map(Block.of),
    ),
    ...[...(window.shelves?.all ?? []), ...window.backlog.lanes].flatMap((index) => index.pieces),
  ];
  const ends = new Map(lanes.ends.map((end) => [laneOf(end), end]));
  const changes: (IndexChange & { readonly type: 'spliced' })[] = [];
  for (const piece of pieces) {
    const lane = lanes.priorityMax === settings.priorityMax ? laneOf(piece.position) : lanes.priorityMax;
    const first = ends.get(lane) ?? lane * LANE_POSITIONS;
    const shift = first - piece.position;
    const record = yield* rewrite({
      type: 'spliced',
      id: 0,
      first,
      last: piece.last + shift,
      pieces: [piece.stored()],
    });
    if (record.type !== 'spliced' || record.pieces.length === 0) continue;
    // A moved page is not checked for the id of its queue.
    const moved = record.pieces.map((one) =>
      one instanceof Uint8Array ? shiftEntries(one, shift) : new Page(one).moved(shift).stored(),
    );
    changes.push({ ...record, pieces: moved, shelf: keptShelf(topic, { lane }) });
    ends.set(lane, record.last + 1);
  }
  return changes;
}

type SnapshotRecord = QueueRecord & {
  readonly type: 'declared' | 'window' | 'spliced' | 'summary' | 'extended' | 'deleted';
};

/** Gives one queue its new id, and rewrites its references to records, including those in spilled pages. */
function queueRewriter(engine: Queues, locations: Locations, id: number, retag: Retag) {
  function* translate(record: SnapshotRecord): Task<QueueRecord> {
    switch (record.type) {
      case 'declared': {
        if (!('topic' in record.ref) || record.start === undefined) return { ...record, id };
        const ref = { ...record.ref, topic: locations.topicOf(record.ref.topic) as TopicId };
        const [log, next] = record.start;
        return { ...record, id, ref, start: [locations.logOf(log) as PartitionId, next] };
      }
      case 'window': {
        const added = record.added && { added: packEntries(yield* rewriteEntries(record.added)) };
        const slots = record.slots && { slots: packEntries(yield* rewriteEntries(record.slots)) };
        return { ...record, id, ...added, ...slots };
      }
      case 'spliced':
        return {
          ...record,
          id,
          ...shelfOf(record),
          pieces: (yield* rewritePieces(record.pieces)).map((piece) => piece.stored()),
        };
      // Consumers get a whole retention to find the queue in this cluster.
      case 'summary': {
        const { idleSince: _, ...summary } = record;
        return { ...summary, id };
      }
      case 'extended':
      case 'deleted':
        return { ...record, id };
    }
  }

  /** The shelves of a topic that is kept for undo have its id in their names. */
  function shelfOf({ shelf = '' }: { readonly shelf?: string }): { shelf?: string } {
    if (!isKeptShelf(shelf)) return {};
    return { shelf: keptShelf(locations.topicOf(topicOfKept(shelf)) ?? (0 as TopicId), originOfKept(shelf)) };
  }

  function* rewriteEntries(packed: Uint8Array): Task<IndexEntry[]> {
    const located = yield* locations.locate(unpackEntries(packed));
    return located.map((entry) => ({ ...entry, tag: retag(entry.tag) }));
  }

  /** Holds one page of each level in memory. */
  function* rewritePieces(stored: readonly StoredPiece[]): Task<Piece[]> {
    const pieces: (Piece | null)[] = [];
    for (const piece of stored)
      pieces.push(
        piece instanceof Uint8Array ? Block.of(yield* rewriteEntries(piece)) : yield* rewritePage(new Page(piece)),
      );
    return pieces.filter((piece): piece is Piece => piece !== null && piece.length > 0);
  }

  function* rewritePage(page: Page): Task<Page | null> {
    const { codec } = engine.init;
    const stored = yield* locations.readPage(page.offset);
    const found = stored && page.piecesIn(codec.decode(stored) as PageRecord);
    if (!found) throw new TranslationError(`the index page at offset ${page.offset} is missing`);
    const run = yield* rewritePieces(found);
    if (run[0] === undefined) return null;
    const value = codec.encode([id, run[0].position, run.map((piece) => piece.stored())] satisfies PageRecord);
    const offset = yield* locations.appendPage(value);
    const copyOffset = hasReplicas(engine) ? offset : yield* locations.appendPage(value);
    return Page.of(run, offset, value.length, copyOffset);
  }

  return translate;
}
