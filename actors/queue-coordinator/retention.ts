/**
 * Tells a partition which records the queues still need. If indexed queues use less than half of what it wants to
 * delete, their records are copied to the relocation log, so that one forgotten message does not pin a shared log.
 * A spilled page is loaded first. That also moves the page itself, because it is spilled to a new record.
 */

import { type ForeignConsumers, foreignConsumers } from '../../src/core/access/foreign-consumers.ts';
import { declarersOf } from '../../src/core/access/indirect.ts';
import { isInRange, type LogRange, type LogUsage } from '../../src/core/delivery/index/entry.ts';
import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { relocatedHeaders } from '../../src/core/delivery/record-decoding.ts';
import { MIB } from '../../src/model/limits.ts';
import { listsResults } from '../../src/model/queues/kept-jobs.ts';
import { isPopQueue } from '../../src/model/queues/named-queue.ts';
import { coordinatorOfPartition, RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import { eraseWithinMsOf } from '../../src/model/topics/erasure.ts';
import { HOLDERS_MAX, type Holder } from '../../src/model/topics/holders.ts';
import { BatchBuilder, recordBytesMax } from '../../src/records/batch-builder.ts';
import { keptFromOf } from '../delivery/record-reader.ts';
import { gather } from '../messaging/gather.ts';
import { runTask } from '../messaging/task.ts';
import { RELOCATION_SETTINGS } from '../partition/contract.ts';
import { followsRetention, holderOf, unfinishedIn, unfinishedInSessions } from './backlogs.ts';
import type { RetentionAnswer, RetentionQuery } from './contract.ts';
import type { Engine } from './engine.ts';
import { heldRecords } from './held-records.ts';

const RELOCATED_RECORDS_MAX = 2_000;
const RELOCATED_BYTES = MIB;
const LOADED_PAGES_MAX = 16;

/** A partition queue's positions are offsets, and a job is found through its topic, so only their pages can move. */
const isRelocatable = ({ window, settings }: Queue, log: LogRange['log']): boolean =>
  (window.backlog.indexed && !settings.jobs) || log === RELOCATION_LOG;

/**
 * A partition queue expires a message only when it is about to deliver it. Without a worker, its time to live must still let
 * the records go. Returns the offset below which it would discard all messages.
 */
function outlivedTo({ settings, window }: Queue, { ages = [] }: RetentionQuery): number {
  const { messageTtlMs, deadLetterTopic, deadLetterExpired } = settings;
  const { leased, parked, dead } = window.counts;
  const discards = messageTtlMs >= 0 && (deadLetterTopic === '' || !deadLetterExpired);
  if (!discards || window.backlog.indexed || leased + parked + dead > 0) return 0;
  return ages.findLast(([, ageMs]) => ageMs > messageTtlMs)?.[0] ?? 0;
}

export class Retention {
  readonly #engine: Engine;
  readonly #evicting = new Set<Queue>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Responds with the lowest needed offset, once the acks and relocations that it reflects are committed. */
  answer(query: RetentionQuery, respond: (answer: Omit<RetentionAnswer, 'type' | 'request'>) => void): void {
    // A retained message is served from its original until its copy is stored.
    this.#engine.mover.hurry();
    const popped = this.#popGroupsIn(query.log);
    if (query.erasure !== undefined) {
      runTask(heldRecords(this.#engine, query, query.erasure), (erasure) =>
        this.#engine.whenCommitted(() => respond({ lowest: query.end, erasure, ...popped, ...this.#readers(query) })),
      );
      return;
    }
    if (query.isRoutingOnly) {
      const lowest = this.#engine.state.routed.get(query.log) ?? query.end;
      this.#engine.selections.demand(query.log, query.end);
      this.#engine.whenCommitted(() => respond({ lowest }));
      return;
    }
    if (query.countsLosses) {
      respond({ lowest: query.end, lost: this.#lost(query), ...this.#readers(query) });
      return;
    }
    const { state, mover, client, extensions, spiller, pages } = this.#engine;
    const { log, end, before, guestsDropBefore = 0 } = query;
    const keptFrom = keptFromOf(client.metadata, query);
    const expired: LogUsage = { lowest: before, bytes: 0 };
    let lowest = Math.min(end, Math.max(query.dropBefore, state.routed.get(log) ?? end), mover.state.lowestOffset(log));
    let counted = lowest;
    const topic = client.topics.ownerOf(log)?.topic;
    const [isRevoked, isGuest] = [this.#queuesOf('revoked', log), this.#queuesOf('guests', log)];
    /** What guests need if their records can be relocated instead of dropped. */
    let sparedLowest = end;
    const holders: Holder[] = [];
    for (const queue of state.queues.values()) {
      if (listsResults(client.metadata.documents, queue.ref, topic?.name)) continue;
      if (query.ignoresKept && queue.kept) continue;
      // Offline MQTT sessions and AMQP queues must not fill the memory that all such topics share.
      const isLive = queue.extension !== undefined && topic?.settings.engine === 'memory';
      if (query.isWorkOnly && (isLive || followsRetention(this.#engine, queue))) continue;
      const usage: LogUsage = { lowest: end, bytes: 0 };
      queue.window.measure({ log, before: end }, usage);
      if (usage.lowest < keptFrom && queue.window.backlog.indexed) {
        this.#engine.propose({ type: 'trimmed', log, begin: keptFrom });
        pages.refreshStale();
        queue.wake();
      }
      usage.lowest = Math.max(usage.lowest, outlivedTo(queue, query));
      // A deleted queue would also get the records that have arrived since.
      for (const [id, offsets] of queue.kept?.topics ?? [])
        if (id === topic?.id) usage.lowest = Math.min(usage.lowest, offsets[topic.partitions.indexOf(log)] ?? 0);
      if (usage.lowest < end && isRevoked(queue)) continue;
      const isWork = queue.extension === undefined && !followsRetention(this.#engine, queue);
      let dropBefore = isWork && query.sparesWork ? 0 : query.dropBefore;
      const kept = queue.settings.deadLetterTopic === '' ? Math.max(usage.lowest, dropBefore) : usage.lowest;
      if (usage.lowest < guestsDropBefore && isGuest(queue)) {
        const isSpared = isRelocatable(queue, log) && queue.settings.deadLetterTopic === '';
        if (isSpared) sparedLowest = Math.min(sparedLowest, kept);
        dropBefore = Math.max(dropBefore, isSpared ? Math.min(before, guestsDropBefore) : guestsDropBefore);
      }
      // Without a dead-letter topic, messages are counted as dropped after their records are deleted.
      if (queue.settings.deadLetterTopic === '') usage.lowest = Math.max(usage.lowest, dropBefore);
      else if (usage.lowest < dropBefore && queue.remains === undefined)
        this.#evict(queue, { log, before: dropBefore });
      lowest = Math.min(lowest, usage.lowest);
      if (usage.lowest < before && !queue.kept && holders.length < HOLDERS_MAX)
        holders.push(holderOf(this.#engine, queue, topic?.name));
      if (
        usage.lowest < counted &&
        !queue.kept &&
        !(topic && extensions.get(queue.extension ?? '')?.hasOwnLimit?.(queue, topic))
      )
        counted = usage.lowest;
      if (kept < before && isRelocatable(queue, log)) queue.window.measure({ log, before }, expired);
    }
    // Copies that are appended but not yet logged are not referenced by anything.
    if (log === RELOCATION_LOG) lowest = spiller.relocating ? 0 : Math.min(lowest, spiller.unreferencedFrom);
    // Copies in the relocation log would not be erased.
    const isSparse =
      expired.bytes > 0 &&
      2 * expired.bytes < query.expiredBytes &&
      eraseWithinMsOf(client.metadata, topic) === undefined;
    if (isSparse) lowest = Math.min(lowest, sparedLowest);
    const answer = { lowest, counted, holders, ...popped, ...this.#readers(query) };
    this.#engine.whenCommitted(() => respond(answer));
    if (isSparse && !spiller.relocating) this.#relocate({ log, before });
  }

  /** The native queues that hold work. */
  *#workQueues({ log }: RetentionQuery): Generator<Queue> {
    const { state, client } = this.#engine;
    const topic = client.topics.ownerOf(log)?.topic.name;
    for (const queue of state.natives())
      if (
        !queue.kept &&
        !followsRetention(this.#engine, queue) &&
        !listsResults(client.metadata.documents, queue.ref, topic)
      )
        yield queue;
  }

  /** A queue gets its part in an added partition only when a worker first receives from there. */
  #readers(query: RetentionQuery): Pick<RetentionAnswer, 'readers' | 'started'> {
    const [readers, started] = [new Set<string>(), new Set<string>()];
    const { identity } = query;
    if (identity === null) return {};
    const { state, client } = this.#engine;
    const name = client.topics.get(identity.topic)?.name;
    for (const queue of this.#workQueues(query)) {
      const { ref } = queue;
      if (!('topic' in ref)) {
        // It has read a deleted topic of this name, and its user lacks the right to read this one.
        const bindings = [...(state.following.bindings.get(queue.id)?.values() ?? [])];
        const isBound = state.followers.get(identity.topic)?.has(queue.id) || queue.settings.deadLetterTopic === name;
        if (!isBound && bindings.some((binding) => binding.name === name)) readers.add(ref.name);
      } else if (ref.topic !== identity.topic) continue;
      else if (ref.partition === identity.index) started.add(ref.name);
      else readers.add(ref.name);
    }
    return { readers: [...readers], started: [...started] };
  }

  #lost(query: RetentionQuery): number {
    const { identity, log, begin, end: before } = query;
    if (identity === null) return 0;
    const span = { topic: identity.topic, partition: identity.index, log, begin, before };
    let lost = unfinishedInSessions(this.#engine, span);
    for (const queue of this.#workQueues(query)) {
      const usage: LogUsage = { lowest: before, bytes: 0 };
      queue.window.measure({ log, before }, usage);
      if (usage.lowest < before) lost += unfinishedIn(this.#engine, queue, span);
    }
    return lost;
  }

  #popGroupsIn(log: LogRange['log']): Pick<RetentionAnswer, 'popGroups'> {
    const popGroups: string[] = [];
    if (coordinatorOfPartition(log) !== this.#engine.log) return {};
    for (const { ref, settings, window } of this.#engine.state.visible())
      if (!window.backlog.indexed && window.backlog.log === log && isPopQueue(ref, settings)) popGroups.push(ref.name);
    return popGroups.length > 0 ? { popGroups } : {};
  }

  /** A revoked session or group keeps no records. A native queue is never revoked, because a missing right only delays its work. */
  #queuesOf(kind: keyof ForeignConsumers, log: LogRange['log']): (queue: Queue) => boolean {
    const { client, security, extensions } = this.#engine;
    const topic = client.topics.ownerOf(log)?.topic;
    const consumers = foreignConsumers(client.metadata.documents, security.policy, topic)?.[kind];
    return (queue) => {
      if (consumers === undefined) return false;
      const { extension, ref, runAs } = queue;
      if (kind === 'revoked' && extension === undefined && !followsRetention(this.#engine, queue)) return false;
      if (extension === undefined)
        return consumers.hasGroup(ref.name, runAs ? declarersOf(runAs).map(({ user }) => user) : []);
      const readers = extensions.get(extension)?.readersOf?.(queue);
      return readers !== undefined && consumers.hasAll(readers);
    };
  }

  #evict(queue: Queue, range: LogRange): void {
    const { state, pages } = this.#engine;
    if (this.#evicting.has(queue)) return;
    this.#evicting.add(queue);
    pages.browse(queue, 0, (waiter) => {
      const page = state.has(queue) ? queue.evict(range) : undefined;
      if (state.has(queue)) this.#engine.turns.served(queue);
      if (page === undefined) return this.#evicting.delete(queue);
      pages.load(queue, page, waiter);
      return false;
    });
  }

  /** Some offsets in use, in descending order, and some pages that have further ones. */
  #oldest(range: LogRange): { remaining: number[]; spilled: [Queue, Page][] } {
    const offsets = new Set<number>();
    const spilled: [Queue, Page][] = [];
    const isRevoked = this.#queuesOf('revoked', range.log);
    for (const queue of this.#engine.state.queues.values()) {
      if (!isRelocatable(queue, range.log) || isRevoked(queue)) continue;
      for (const { entry } of queue.window.slots) if (isInRange(entry, range)) offsets.add(entry.logOffset);
      for (const index of queue.window.storedIndexes)
        for (const entry of index.from(0, range)) {
          if (entry instanceof Page) {
            if (spilled.length < LOADED_PAGES_MAX) spilled.push([queue, entry]);
          } else if (offsets.add(entry.logOffset).size >= RELOCATED_RECORDS_MAX) break;
        }
    }
    return { remaining: [...offsets].sort((a, b) => b - a), spilled };
  }

  /** Copies one batch after another. A failure ends the run; the partition asks again later. */
  #relocate(range: LogRange): void {
    const { reader, spiller, pages } = this.#engine;
    const { log } = range;
    const { remaining, spilled } = this.#oldest(range);
    spiller.relocating = range;
    if (remaining.length === 0 && spilled.length > 0) {
      const settle = gather(spilled.length, () => this.#relocate(range));
      for (const [index, [queue, page]] of spilled.entries())
        pages.load(queue, page, { wake: () => settle(index, null) });
      return;
    }
    const builder = new BatchBuilder();
    const offsets: number[] = [];
    reader.until((waiter) => {
      for (; remaining.length > 0 && builder.bytes < RELOCATED_BYTES; remaining.pop()) {
        const message = reader.lookupCommitted(log, remaining.at(-1) as number, waiter);
        if (message === 'loading') return false;
        if ('next' in message) continue;
        let copy = message;
        for (const extension of this.#engine.extensions.values()) copy = extension.relocating?.(copy) ?? copy;
        const headers = relocatedHeaders(copy);
        if (builder.bytes + recordBytesMax(message.key, message.value, headers) > RELOCATION_SETTINGS.batchBytesMax)
          break;
        builder.add(this.#engine.now, message.key, message.value, headers);
        offsets.push(message.logOffset);
      }
      if (offsets.length === 0) spiller.relocating = null;
      else this.#store(range, offsets, builder.finish(this.#engine.init.codec.crc32c));
      return true;
    });
  }

  #store(range: LogRange, offsets: readonly number[], batch: Uint8Array): void {
    const { client } = this.#engine;
    client.append(RELOCATION_LOG, batch, (response) => {
      this.#engine.spiller.relocating = null;
      if (response.type === 'refused') return;
      this.#engine.propose({ type: 'relocated', log: range.log, offsets, base: response.baseOffset });
      client.context.count('queue_records_relocated', offsets.length);
      this.#relocate(range);
    });
  }
}
