/**
 * Tells a partition exactly which offsets of a range the queues still need, so that it can erase the others. The answer
 * describes one moment: the entries in memory are collected at once, and pages never change. Pages are read without
 * being loaded into their indexes.
 */
import { Block, unpackEntries } from '../../src/core/delivery/index/block.ts';
import { type IndexEntry, overlapOf } from '../../src/core/delivery/index/entry.ts';
import { Page, type Piece, type StoredPiece } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { type HeldOffsets, hold, noneHeld } from '../../src/core/log/compaction/held-offsets.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { firstIdOf } from '../../src/model/mirror/state.ts';
import { RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import type { PartitionReply } from '../delivery/broker-client.ts';
import { type Task, wait } from '../messaging/task.ts';
import { piecesIn } from './backlog/page-loader.ts';
import type { ErasureQuery, RetentionAnswer, RetentionQuery } from './contract.ts';
import type { Reads } from './roles.ts';

export class HeldRecords {
  readonly #engine: Reads;
  readonly #query: ErasureQuery;
  readonly #log: PartitionId;
  readonly #held: HeldOffsets;
  readonly #pages: (readonly [queue: number, Page])[] = [];

  constructor(engine: Reads, { log, begin, end }: RetentionQuery, query: ErasureQuery) {
    const { state, client } = engine;
    this.#engine = engine;
    this.#query = query;
    // A report names its job's partition by the id that it had before any restore or mirror.
    const { queue, ofReports } = query.holders;
    const topics = ofReports ? [...state.named(queue ?? '')].flatMap((one) => state.bindingsOf(one)) : [];
    const logs = topics.flatMap((topic) => client.topics.get(topic)?.partitions ?? []);
    this.#log = logs.find((one) => firstIdOf(client.topics, one) === log) ?? log;
    this.#held = noneHeld({ log: this.#log, from: begin, before: end });
  }

  /** The caller must commit the state before it sends the answer. */
  *answer(): Task<NonNullable<RetentionAnswer['erasure']>> {
    const { state, mover, reader, client } = this.#engine;
    const { holders, readsPages, epoch } = this.#query;
    const [log, held] = [this.#log, this.#held];
    // A log that has lost records reuses offsets which the queues have finished.
    const isOutdated = epoch > 0 && (client.metadata.cluster.placementOf(log)?.epoch ?? 0) < epoch;
    if (isOutdated || (state.epochs.has(log) && !reader.mayRead(log, { wake() {} })))
      hold(held, held.from, held.before);
    hold(held, state.routed.get(log) ?? held.before, held.before);
    for (const { messages } of mover.state.targets.values())
      for (const { valueFrom } of messages) if (valueFrom?.log === log) hold(held, valueFrom.logOffset);
    let isConsumed = false;
    for (const queue of state.queues.values()) {
      const isNamed = queue.extension === undefined && (holders.queue ?? queue.ref.name) === queue.ref.name;
      isConsumed ||= isNamed && queue.remains === undefined && (holders.ofReports ?? this.#consumes(queue));
      if (isNamed || holders.includesOthers) this.#addQueue(queue);
    }
    let unread = 0;
    for (let next = this.#pages.pop(); next !== undefined; next = this.#pages.pop()) {
      const [queue, page] = next;
      const pieces = readsPages ? yield* this.#read(queue, page) : null;
      for (const piece of pieces ?? [])
        this.#addPiece(queue, piece instanceof Uint8Array ? Block.of(unpackEntries(piece)) : new Page(piece));
      if (pieces !== null) continue;
      this.#holdExtent(page);
      unread += page.offset + 1;
    }
    return { isConsumed, unread, bits: held.bits.some((byte) => byte !== 0) ? held.bits : null };
  }

  #consumes({ id: queue, window: { backlog } }: Queue): boolean {
    if (!backlog.indexed) return backlog.log === this.#log;
    const { state, client } = this.#engine;
    const topic = client.topics.ownerOf(this.#log)?.topic.id;
    return topic !== undefined && state.routed.has(this.#log) && state.followers.get(topic)?.has(queue) === true;
  }

  #addQueue({ id: queue, window }: Queue): void {
    const { backlog } = window;
    const { before } = this.#held;
    for (const { entry } of window.slots) this.#addEntry(entry);
    for (const { pieces } of window.indexes) for (const piece of pieces) this.#addPiece(queue, piece);
    if (backlog.indexed || backlog.log !== this.#log) return;
    for (const [first, last] of backlog.rangesUpTo(before)) hold(this.#held, first, last + 1);
  }

  #addEntry({ log, logOffset }: IndexEntry): void {
    if (log === this.#log) hold(this.#held, logOffset);
  }

  /** A piece that has every offset of its extent need not be read. */
  #addPiece(queue: number, piece: Piece): void {
    const { extents, length } = piece;
    const extent = overlapOf(extents, { ...this.#held, log: this.#log });
    if (extent === undefined) return;
    const hasOneLog = extents.every(({ log }) => log === this.#log || log === RELOCATION_LOG);
    if (hasOneLog && length === extent.highest - extent.lowest + 1) this.#holdExtent(piece);
    else if (piece instanceof Page) this.#pages.push([queue, piece]);
    else for (const entry of piece.entries()) this.#addEntry(entry);
  }

  #holdExtent({ extents }: Piece): void {
    for (const { log, lowest, highest } of extents) if (log === this.#log) hold(this.#held, lowest, highest + 1);
  }

  /** Null if neither the page's record nor its copy can be read now. */
  *#read(queue: number, page: Page): Task<readonly StoredPiece[] | null> {
    const { client, init } = this.#engine;
    for (const offset of new Set([page.offset, page.copyOffset])) {
      const response = yield* wait<PartitionReply<'records'>>((then) => client.readBatch(RELOCATION_LOG, offset, then));
      if (response.type === 'refused') continue;
      const pieces = piecesIn(response.bytes, offset, queue, page, init.codec);
      response.arenaRef?.release();
      if (pieces !== null) return pieces;
    }
    return null;
  }
}
