/**
 * Keeps the table of a queue's unfinished ids. It is not logged: a coordinator builds it from the queue's index. It may have
 * ids that are free, but never lacks one that is in use. Without the memory for it, lookups go to the topic's key index.
 */
import { IdTable } from '../../../src/core/delivery/id-table.ts';
import { Block, unpackEntries } from '../../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { idHashOf, isForeign } from '../../../src/model/queues/job.ts';
import { RETRY_MS } from '../../delivery/broker-client.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { readBlocks } from '../backlog/index-scan.ts';
import type { Commits, Reads } from '../roles.ts';
import { forEachScheduled } from './scheduled-jobs.ts';
import { attempt, IN_TRANSIT, pause, refuseIf } from './steps.ts';

/** A table of this size is kept however short memory is. */
const BYTES_MIN = 16 * KIB;
/** A table is built again once it has this many more ids than twice its jobs, as after a purge. */
const STALE_MAX = 1_000;
const BLOCKS_PER_TURN = 32;
/** How long a queue does without a table for which memory was short, unless it shrinks to half. */
const SHORTAGE_MS = 600_000;

export class JobIds {
  /** Told about each job that enters the queue. */
  readonly listeners = new Set<(hash: number, offset: number) => void>();
  readonly #engine: Reads & Commits;
  readonly #queue: Queue;
  readonly #user: string | undefined;
  #table: IdTable | null = null;
  #isComplete = false;
  #charged = 0;
  /** The jobs that were in a scheduler when the table was built. */
  #scheduled = 0;
  /** No table is built before this time, unless the queue has fewer jobs than `length`. */
  #resumes = { atMs: 0, length: 0 };
  #freed: number[] = [];
  #doubts = 0;

  constructor(engine: Reads & Commits, queue: Queue) {
    this.#engine = engine;
    this.#queue = queue;
    this.#user = queue.runAs?.user;
  }

  /** A scheduler may have a job that the queue has accepted. Only earlier releases stored such jobs. */
  get mayBeScheduled(): boolean {
    return !this.#queue.isSoleOwner && (!this.#isComplete || this.#scheduled > 0);
  }

  /** A successor would decide about the records so far as this coordinator has. */
  get isSettled(): boolean {
    return this.#doubts === 0;
  }

  /** Call after a decision that rests on more than the absence of an id from the table. */
  doubt(): void {
    this.#doubts++;
    this.#engine.whenLogged(() => this.#doubts--);
  }

  /** The lowest 32 bits of the offsets at which such a job may be. Undefined if the table cannot tell. */
  offsetsOf(hash: number): readonly number[] | undefined {
    return this.#isComplete ? this.#table?.offsetsOf(hash) : undefined;
  }

  add(hash: number, offset: number): void {
    for (const listener of this.listeners) listener(hash, offset);
    if (this.#table?.add(hash, offset) === false) this.#giveUp();
  }

  /** The id is free only once the job's end is committed, because a successor would otherwise drop its next job. */
  remove(message: StoredMessage): void {
    const hash = idHashOf(message);
    if (hash === 0 || this.#freed.push(hash, message.logOffset) > 2) return;
    this.#engine.atEndOfTurn(() => {
      const freed = this.#freed;
      this.#freed = [];
      this.#engine.whenLogged(() => {
        for (let at = 0; at < freed.length; at += 2) this.#table?.delete(freed[at] as number, freed[at + 1] as number);
        this.#recharge();
      });
    });
  }

  /** Call after the queue has changed. */
  tend(): void {
    const queue = this.#queue;
    const { length } = queue.window;
    const table = this.#table;
    if (table === null) {
      if (length < this.#resumes.length || this.#engine.client.context.monotonic() >= this.#resumes.atMs) this.#build();
    } else if (table.bytes > BYTES_MIN && this.#engine.isFullFor(queue)) this.#giveUp();
    else if (this.#isComplete && this.isSettled && table.size > 2 * (length + this.#scheduled) + STALE_MAX) {
      // Most of the surplus may be jobs whose ends are being committed.
      this.doubt();
      this.#engine.whenLogged(() => {
        const isStale = table.size > 2 * (queue.window.length + this.#scheduled) + STALE_MAX + this.#freed.length;
        if (this.#table === table && isStale) this.#build();
      });
    }
    this.#recharge();
    if (queue.isSoleOwner || this.mayBeScheduled || !queue.isExtended) return;
    queue.isSoleOwner = true;
    queue.noteExtension();
  }

  close(): void {
    this.#table = null;
    this.#isComplete = false;
    this.#recharge();
  }

  #recharge(): void {
    const bytes = this.#table?.bytes ?? 0;
    if (bytes !== this.#charged) this.#engine.state.charge(bytes - this.#charged, this.#user);
    this.#charged = bytes;
  }

  #giveUp(): void {
    const { context } = this.#engine.client;
    context.log.warn({ queue: this.#queue.ref.name }, 'queue memory is short, so job ids are looked up on disk');
    this.#resumes = { atMs: context.monotonic() + SHORTAGE_MS, length: this.#queue.window.length / 2 };
    this.close();
  }

  /** It leaves a quarter of its own size to the other queues. */
  readonly #mayGrow = (bytes: number): boolean => {
    const total = (this.#table?.bytes ?? 0) + bytes;
    this.#recharge();
    return total <= BYTES_MIN || this.#engine.hasRoomFor(this.#queue, bytes + total / 4);
  };

  #build(): void {
    const table = new IdTable(this.#mayGrow);
    this.#table = table;
    this.#isComplete = false;
    attempt(this.#fill(table), (failure) => {
      if (this.#table !== table) return;
      if (failure === undefined) {
        this.#isComplete = true;
        this.doubt();
      } else {
        this.#resumes = { atMs: this.#engine.client.context.monotonic() + RETRY_MS, length: 0 };
        this.close();
        this.#engine.client.after(RETRY_MS, () => this.#queue.wake());
      }
      this.#recharge();
    });
  }

  /** It takes the index as it is now. Later jobs are added as they arrive. */
  *#fill(table: IdTable): Task<undefined> {
    const engine = this.#engine;
    const queue = this.#queue;
    const slots = [...queue.window.slots].map(({ entry }) => entry);
    const pieces = queue.window.indexes.flatMap(({ pieces }) =>
      pieces.map((piece) => (piece instanceof Block ? piece.stored() : piece)),
    );
    const addAll = (entries: readonly IndexEntry[]): Task => this.#addAll(table, entries);
    yield* addAll(slots);
    for (const [index, piece] of pieces.entries()) {
      if (!(piece instanceof Page)) yield* addAll(unpackEntries(piece));
      else refuseIf((yield* readBlocks(engine, queue, piece, () => true, addAll)) ? null : IN_TRANSIT);
      if ((index + 1) % BLOCKS_PER_TURN === 0) yield* pause(engine, 0);
    }
    this.#scheduled = 0;
    if (!queue.isSoleOwner)
      yield* forEachScheduled(engine, queue, (message) => {
        refuseIf(this.#table === table ? null : IN_TRANSIT);
        const hash = idHashOf(message);
        if (isForeign(message) || hash === 0) return;
        this.#scheduled++;
        this.add(hash, 0);
      });
    return undefined;
  }

  *#addAll(table: IdTable, entries: readonly IndexEntry[]): Task {
    for (const entry of entries) {
      let hash = entry.idHash;
      if (hash === undefined) {
        const record = yield* wait<StoredMessage | null>((then) => this.#engine.reader.read(entry, then));
        hash = record === null ? 0 : idHashOf(record);
      }
      refuseIf(this.#table === table ? null : IN_TRANSIT);
      if (hash !== 0 && !table.add(hash, entry.logOffset)) this.#giveUp();
    }
  }
}
