/**
 * Tells a partition exactly which offsets of a range the queues still need, so that it can erase the others. The answer
 * describes one moment: the entries in memory are collected at once, and pages never change. Pages are read without
 * being loaded into their indexes.
 */
import { Block, unpackEntries } from '../../src/core/delivery/index/block.ts';
import { type IndexEntry, overlapOf } from '../../src/core/delivery/index/entry.ts';
import { Page, type Piece, type StoredPiece } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { hold, noneHeld } from '../../src/core/log/compaction/held-offsets.ts';
import { firstIdOf } from '../../src/model/mirror/state.ts';
import { RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import type { PartitionReply } from '../delivery/broker-client.ts';
import { type Task, wait } from '../messaging/task.ts';
import { piecesIn } from './backlog/page-loader.ts';
import type { ErasureQuery, RetentionAnswer, RetentionQuery } from './contract.ts';
import type { Reads } from './roles.ts';

/** The caller must commit the state before it sends the answer. */
export function* heldRecords(
  { state, mover, reader, client, init }: Reads,
  range: RetentionQuery,
  { holders, readsPages, epoch }: ErasureQuery,
): Task<NonNullable<RetentionAnswer['erasure']>> {
  // A report names its job's partition by the id that it had before any restore or mirror.
  const topics = holders.ofReports ? [...state.named(holders.queue ?? '')].flatMap((one) => state.bindingsOf(one)) : [];
  const logs = topics.flatMap((topic) => client.topics.get(topic)?.partitions ?? []);
  const log = logs.find((one) => firstIdOf(client.topics, one) === range.log) ?? range.log;
  const held = noneHeld({ log, from: range.begin, before: range.end });
  const pages: (readonly [queue: number, Page])[] = [];
  // A log that has lost records reuses offsets which the queues have finished.
  const isOutdated = epoch > 0 && (client.metadata.cluster.placementOf(log)?.epoch ?? 0) < epoch;
  if (isOutdated || (state.epochs.has(log) && !reader.mayRead(log, { wake() {} }))) hold(held, held.from, held.before);
  hold(held, state.routed.get(log) ?? held.before, held.before);
  for (const { messages } of mover.state.targets.values())
    for (const { valueFrom } of messages) if (valueFrom?.log === log) hold(held, valueFrom.logOffset);
  let isConsumed = false;
  for (const queue of state.queues.values()) {
    const isNamed = queue.extension === undefined && (holders.queue ?? queue.ref.name) === queue.ref.name;
    isConsumed ||= isNamed && queue.remains === undefined && (holders.ofReports ?? consumes(queue));
    if (isNamed || holders.includesOthers) addQueue(queue);
  }
  let unread = 0;
  for (let next = pages.pop(); next !== undefined; next = pages.pop()) {
    const [queue, page] = next;
    const pieces = readsPages ? yield* read(queue, page) : null;
    for (const piece of pieces ?? [])
      addPiece(queue, piece instanceof Uint8Array ? Block.of(unpackEntries(piece)) : new Page(piece));
    if (pieces !== null) continue;
    holdExtent(page);
    unread += page.offset + 1;
  }
  return { isConsumed, unread, bits: held.bits.some((byte) => byte !== 0) ? held.bits : null };

  function consumes({ id: queue, window: { backlog } }: Queue): boolean {
    if (!backlog.indexed) return backlog.log === log;
    const topic = client.topics.ownerOf(log)?.topic.id;
    return topic !== undefined && state.routed.has(log) && state.followers.get(topic)?.has(queue) === true;
  }

  function addQueue({ id: queue, window }: Queue): void {
    const { backlog } = window;
    for (const { entry } of window.slots) addEntry(entry);
    for (const { pieces } of window.storedIndexes) for (const piece of pieces) addPiece(queue, piece);
    if (backlog.indexed || backlog.log !== log) return;
    const hidden = backlog.hidden?.ranges ?? [];
    for (const [first, last] of [...hidden, ...backlog.rangesUpTo(held.before)]) hold(held, first, last + 1);
  }

  function addEntry(entry: IndexEntry): void {
    if (entry.log === log) hold(held, entry.logOffset);
  }

  /** A piece that has every offset of its extent need not be read. */
  function addPiece(queue: number, piece: Piece): void {
    const { extents, length } = piece;
    const extent = overlapOf(extents, { ...held, log });
    if (extent === undefined) return;
    const hasOneLog = extents.every((one) => one.log === log || one.log === RELOCATION_LOG);
    if (hasOneLog && length === extent.highest - extent.lowest + 1) holdExtent(piece);
    else if (piece instanceof Page) pages.push([queue, piece]);
    else for (const entry of piece.entries()) addEntry(entry);
  }

  function holdExtent({ extents }: Piece): void {
    for (const one of extents) if (one.log === log) hold(held, one.lowest, one.highest + 1);
  }

  /** Null if neither the page's record nor its copy can be read now. */
  function* read(queue: number, page: Page): Task<readonly StoredPiece[] | null> {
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
