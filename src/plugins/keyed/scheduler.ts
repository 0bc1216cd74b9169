/**
 * Decides which actors of one partition run, so that a key delays only itself.
 *
 * An actor is in memory, as an {@link Activation}, while it has work or uncommitted results. At most `concurrency`
 * handlers run at once. Activations that are ready take turns, one message each, so a long mailbox gets no larger share.
 *
 * New work enters from three origins: the partition's reader, due alarms and retries, and the reads of held messages. Each
 * origin may have `concurrency` activations that wait for their first turn, and must then wait itself. That bounds memory,
 * and no origin can starve another.
 *
 * Handlers start during a round, which ends after a time or a size. The cursor then commits, and begins the next.
 */

import { setImmediate } from 'node:timers/promises';
import { deferred } from '../../../runtime/platform/promises.ts';
import { Fifo } from '../../client/fifo.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { ActorRecord } from '../../model/components/keyed-actors.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { Activation, type ActivationScope, type Work } from './activation.ts';
import type { Envelope } from './envelope.ts';
import type { HeldReader } from './held-reader.ts';

const CONCURRENCY_DEFAULT = 32;
export const ROUND_MS = 100;
/** Bounds for how long a partition whose commit hangs, as after it was deposed, goes on calling other systems. */
const LATE_MS = 1_000;
const ROUND_BYTES = 4 * MIB;
const ACTIVATION_BYTES = 512;
/** A key that has had this share of a round's turns counts as flooded. */
const FLOOD_SHARE = 1 / 8;
/** Waiting messages that stay in memory, for all partitions together and for one actor. */
const [BUFFERED_BYTES_MAX, MAILBOX_BYTES_MAX] = [16 * MIB, MIB];
const COPIES_BYTES_MAX = 4 * KIB;

export type Origin = 'reader' | 'due' | 'held';

class Resident extends Activation {
  isQueued = false;
  /** Set until its first turn. */
  origin: Origin | undefined;
  isTouched = false;
  /** Since the last commit. */
  arrivals = 0;
  turns = 0;
  wasWoken = false;
  bufferedBytes = 0;
}

/** What a commit takes from one activation. */
export interface Harvest {
  readonly activation: Activation;
  readonly arrivals: number;
  /** Whether the indexes of due actors may lack its entries. */
  readonly wasWoken: boolean;
  work: Work | undefined;
  record: ActorRecord;
}

export class Scheduler {
  readonly residents = new Map<string, Resident>();
  /** How many handlers have started and not finished. */
  running = 0;
  /** Whether a step has ended since the last harvest. */
  hasResults = false;
  readonly #scope: ActivationScope;
  readonly #reader: HeldReader;
  readonly #bufferedBytesMax: number;
  readonly #ready = new Fifo<Resident>();
  readonly #needy = new Set<Resident>();
  readonly #entering: Record<Origin, number> = { reader: 0, due: 0, held: 0 };
  /** Those that have changed since the last harvest. */
  #touched: Resident[] = [];
  #turns = 0;
  #bufferedBytes = 0;
  #roundEndsAt = 0;
  #roundBytes = 0;
  #isStopped = false;
  #broken: { readonly error: unknown } | undefined;
  #nextEnd: { readonly promise: Promise<void>; resolve(): void } | undefined;

  constructor(scope: ActivationScope, reader: HeldReader, partitions: number) {
    this.#scope = scope;
    this.#reader = reader;
    this.#bufferedBytesMax = BUFFERED_BYTES_MAX / partitions;
  }

  /** Whether the round is over. */
  get isFull(): boolean {
    return this.#roundBytes >= ROUND_BYTES || performance.now() >= this.#roundEndsAt;
  }

  get hasChanged(): boolean {
    return this.#touched.length > 0;
  }

  /** Whether another round would make progress without waiting for a handler. */
  get hasWork(): boolean {
    return this.hasResults || this.#broken !== undefined || this.#wantsRead || (this.#ready.size > 0 && this.#hasSlot);
  }

  /** Resolves when the next handler ends. Undefined if none is running. */
  get nextEnd(): Promise<void> | undefined {
    if (this.running > 0) this.#nextEnd ??= deferred();
    return this.#nextEnd?.promise;
  }

  /** @throws if the outputs of a handler could not be checked. */
  beginRound(ms = ROUND_MS): void {
    if (this.#broken !== undefined) throw this.#broken.error;
    this.#roundEndsAt = performance.now() + ms;
    this.#roundBytes = 0;
  }

  charge(bytes: number): void {
    this.#roundBytes += bytes;
  }

  hasRoom(origin: Origin): boolean {
    return this.#entering[origin] < this.#concurrency;
  }

  /** Resolves with false if the round ends before the origin has room. */
  async awaitRoom(origin: Origin): Promise<boolean> {
    for (this.#pump(); !this.hasRoom(origin) && !this.isFull; this.#pump())
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, this.#roundEndsAt - performance.now());
        void this.nextEnd?.then(() => resolve(clearTimeout(timer)));
      });
    return this.hasRoom(origin);
  }

  /** Whether the reader should only add the key's messages to its mailbox, and go on to those of other keys. */
  isBehind(key: string): boolean {
    const resident = this.residents.get(key);
    if (resident === undefined) return false;
    return resident.mailbox.length > 0 || (resident.turns > 0 && resident.turns >= FLOOD_SHARE * this.#turns);
  }

  /** Returns the reason if the record is an operator's change that is refused. */
  deliver({ key, message }: Envelope, record: ReceivedMessage, now: number): string | undefined {
    const { tools } = this.#scope;
    const resident = this.#activate(key);
    const queued = { message, id: record.offset, arrivedAt: now };
    if (message.topic === tools.topics.control) {
      const refusal = resident.addChange(queued);
      if (refusal !== undefined) return refusal;
    } else resident.mailbox.add(queued);
    resident.arrivals++;
    this.#enter(resident, 'reader');
    return undefined;
  }

  /** For an actor whose retry is due, or whose alarms are released. */
  wake(key: string): void {
    const resident = this.#activate(key);
    resident.wasWoken = true;
    this.#enter(resident, 'due');
  }

  /** Gives turns to the waiting messages until the round ends, or until all of them wait for a handler or a retry. */
  async work(readOffset: number): Promise<void> {
    for (this.#pump(); this.#wantsRead; this.#pump()) {
      for (const activation of await this.#reader.read(this.#needy, this.residents, readOffset)) {
        this.#touch(activation as Resident);
        this.#schedule(activation as Resident, 'held');
      }
      // However slow the read was, its messages get a turn.
      if (this.isFull) return this.#pump(1);
    }
  }

  /** Takes the results for a commit. Handlers may go on meanwhile. */
  harvest(mayCopy: boolean): Harvest[] {
    const touched = this.#touched;
    [this.#touched, this.hasResults, this.#turns] = [[], false, 0];
    return touched.map((resident) => this.#harvestOf(resident, mayCopy));
  }

  /** Takes the work out of a harvest whose outputs were refused. */
  undo(harvest: Harvest, mayCopy: boolean, letterRefusal?: string): void {
    const resident = harvest.activation as Resident;
    resident.undo(letterRefusal);
    harvest.work = undefined;
    harvest.record = this.#store(resident, mayCopy);
    this.#schedule(resident);
  }

  /** Call it once the harvest is staged, and add no work before its commit. Returns true if the activation has left memory. */
  release({ activation }: Harvest): boolean {
    const resident = activation as Resident;
    if (resident.isTouched || resident.isQueued) return false;
    if (resident.status !== 'resting') {
      this.#schedule(resident);
      return false;
    }
    this.#bufferedBytes -= resident.bufferedBytes;
    return this.residents.delete(resident.key);
  }

  /** Starts no more handlers, and resolves when the running ones have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    while (this.running > 0) await this.nextEnd;
  }

  get #concurrency(): number {
    return this.#scope.search === undefined ? (this.#scope.tools.behavior.concurrency ?? CONCURRENCY_DEFAULT) : 1;
  }

  get #hasSlot(): boolean {
    return this.running < this.#concurrency && !this.#isStopped;
  }

  get #wantsRead(): boolean {
    return this.#needy.size > 0 && this.hasRoom('held') && !this.#isStopped;
  }

  #activate(key: string): Resident {
    let resident = this.residents.get(key);
    if (resident === undefined) {
      const text = this.#scope.stored(key);
      resident = new Resident(this.#scope, key, text);
      this.residents.set(key, resident);
      this.charge(ACTIVATION_BYTES + (text?.length ?? 0));
    }
    this.#touch(resident);
    return resident;
  }

  #touch(resident: Resident): void {
    if (!resident.isTouched) this.#touched.push(resident);
    resident.isTouched = true;
  }

  /** An actor that had nothing to do runs at once, ahead of those with a backlog. */
  #enter(resident: Resident, origin: Origin): void {
    if (resident.isQueued) return;
    if (resident.status === 'ready' && this.#hasSlot && !this.isFull) this.#step(resident);
    else this.#schedule(resident, origin);
  }

  #schedule(resident: Resident, origin?: Origin): void {
    if (resident.isQueued) return;
    const { status } = resident;
    if (status === 'needsRead') this.#needy.add(resident);
    else if (this.#needy.size > 0) this.#needy.delete(resident);
    if (status !== 'ready') return;
    resident.isQueued = true;
    resident.origin = origin;
    if (origin !== undefined) this.#entering[origin]++;
    this.#ready.push(resident);
  }

  /** @param least this many turns start even if the round is over. */
  #pump(least = 0): void {
    for (let turns = 0; this.#ready.size > 0 && this.#hasSlot && (turns < least || !this.isFull); turns++) {
      const resident = this.#ready.shift() as Resident;
      if (resident.origin !== undefined) this.#entering[resident.origin]--;
      resident.isQueued = false;
      if (resident.status === 'ready') this.#step(resident);
      else this.#stepped(resident);
    }
  }

  #step(resident: Resident): void {
    resident.turns++;
    this.#turns++;
    const running = resident.step();
    if (running === undefined) this.#stepped(resident);
    else this.#follow(resident, running);
  }

  #follow(resident: Resident, running: Promise<void>): void {
    // An alarm may have moved from its record to its mailbox.
    this.#touch(resident);
    this.running++;
    void running
      .catch((error) => {
        this.#broken ??= { error };
        this.#isStopped = true;
      })
      .then(() => {
        this.running--;
        this.#stepped(resident);
        this.#nextEnd?.resolve();
        this.#nextEnd = undefined;
        this.#pump();
        if (this.#ready.size > 0 && this.#hasSlot) void setImmediate().then(() => this.#continueLate());
      });
  }

  /** A handler that has awaited something often ends after its round. Its slot need not stay empty during the commit. */
  #continueLate(): void {
    if (this.#roundBytes < ROUND_BYTES && performance.now() < this.#roundEndsAt + LATE_MS) this.#pump(1);
  }

  #stepped(resident: Resident): void {
    this.hasResults = true;
    this.#touch(resident);
    this.#schedule(resident);
  }

  #harvestOf(resident: Resident, mayCopy: boolean): Harvest {
    const { arrivals, wasWoken } = resident;
    resident.isTouched = false;
    resident.wasWoken = false;
    resident.arrivals = 0;
    resident.turns = 0;
    const work = resident.takeWork();
    return { activation: resident, arrivals, wasWoken, work, record: this.#store(resident, mayCopy) };
  }

  #store(resident: Resident, mayCopy: boolean): ActorRecord {
    const record = resident.toStore(mayCopy ? COPIES_BYTES_MAX : 0);
    const { mailbox } = resident;
    this.#bufferedBytes -= resident.bufferedBytes;
    mailbox.trim(Math.min(MAILBOX_BYTES_MAX, this.#bufferedBytesMax - this.#bufferedBytes));
    resident.bufferedBytes = mailbox.bytes;
    this.#bufferedBytes += mailbox.bytes;
    return record;
  }
}
