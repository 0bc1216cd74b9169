/**
 * A partition whose state of producers does not hold, is missing, or is older than what the journal still has, comes back
 * all the same: the headers of its batches and its markers say who wrote what, which transactions are open and which were taken
 * back. Reads what sidecars name, a piece at a time; batches that do not match their entries are left out. Only what
 * compaction has taken out is not known again.
 */
import type { Context } from '../../../runtime/actor.ts';
import { type Entry, mismatch } from '../../../src/log/format/entry.ts';
import { producersPath } from '../../../src/log/format/paths.ts';
import { readSlots } from '../../../src/log/format/slots.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import { damageAt } from '../../../src/log/partition/reading.ts';
import { Producers, type ProducersSnapshot } from '../../../src/log/producers/producers.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type Continuation, resume } from '../../continuation.ts';
import { PageCachePolicy } from '../read/page-cache-policy.ts';
import { ReadAheadBudget } from '../read/read-ahead.ts';
import { PartitionReader, type Piece } from '../read/reader.ts';

const PIECE_BYTES = MIB;
/** Memory may be short while all partitions start: so often, so long apart, a piece is tried again, ms. */
const TRIES_MAX = 100;
const AGAIN_MS = 50;

/** What the file has: all batches below `upTo`. `old`: it may be a state before the last one. */
interface KeptProducers {
  readonly producers: Producers;
  readonly upTo: Offset;
  readonly old: boolean;
}

/**
 * The state of producers while a partition comes back: from its file, then from what the journal has beyond. That may be
 * something that was given up, while it has forgotten what took its place; and it may lack what only the segments were
 * synced with. Wherever it does not go on from batch to batch, all that the segments have beyond the file is read instead.
 */
export class ProducersRecovery {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  producers = new Producers();
  /** The state did not hold or was missing, and is to be written anew. */
  rebuilt = false;
  #file: Uint8Array | undefined;
  /** Behind what the file has. Without one no producer wrote what the journal has forgotten: where that begins. */
  #from: Offset | null = null;
  /** Everything below was fed to the state. */
  #fedTo = id<Offset>(0);
  /** What the segments have was read. */
  #isRead = false;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** @param bytes of the file, where there is one. */
  restore(bytes: Uint8Array | undefined, done: () => void): void {
    const { log } = this.#context;
    const file = producersPath(this.#log.partition);
    this.#file = bytes;
    const kept = restoreProducers(bytes, this.#log);
    if (typeof kept === 'string') {
      log.error({ file }, `the state of producers is ${kept}: it is read from the log anew`);
      this.rebuilt = true;
      this.#from = id(0);
      this.#read(() => {
        this.#log.keepsProducers = !this.producers.isEmpty;
        done();
      });
      return;
    }
    if (kept.old)
      log.warn({ file }, 'a state of producers does not hold: what the one before lacks is read from the log');
    this.rebuilt = kept.old;
    this.producers = kept.producers;
    if (bytes !== undefined) this.#from = kept.upTo;
    this.#fedTo = kept.upTo;
    done();
  }

  /**
   * @param to where the journal goes on, or the log ends. @returns false when the log has to be read first: `resume` is called
   * then.
   */
  closeGap(to: Offset, resume: () => void): boolean {
    if (this.#goesOn(to)) return true;
    this.#read(resume);
    return false;
  }

  /** Does the journal go on at `to` where the state ends, or with what the state has already? */
  #goesOn(to: Offset): boolean {
    const listedTo = this.#log.indexedTo();
    if (this.#from === null) {
      this.#from = Math.min(to, listedTo) as Offset;
      this.#fedTo = this.#from;
      return true;
    }
    if (this.#file === undefined && to < this.#from) {
      this.#from = to;
      return false;
    }
    if (to >= listedTo) return this.#fedTo >= listedTo;
    return this.#isRead || to < this.#from || to === this.#fedTo;
  }

  /** Is there anything to learn of a batch that the segments have? */
  wants(entry: Entry): boolean {
    return !this.#isRead && entry.base >= (this.#from ?? 0) && entry.next <= this.#log.indexedTo();
  }

  /** The state follows the log; what was cut off again takes its part of the state along. */
  feed(entry: Entry, batch: Uint8Array): void {
    this.producers.truncate(entry.base);
    this.producers.append(batch);
    this.#fedTo = entry.next;
  }

  /** Begins again with the file, and goes on with what the segments have. */
  #read(done: () => void): void {
    const kept = restoreProducers(this.#file, this.#log);
    const begin = this.#log.segments[0]?.base ?? this.#log.indexedTo();
    // Of whom everything was deleted may go on anywhere, and has nothing open.
    const isKnown = typeof kept !== 'string' && kept.upTo >= begin;
    this.producers = isKnown ? kept.producers : new Producers();
    const from = Math.max(this.#from ?? 0, begin) as Offset;
    readProducers(this.#context, this.#log, this.producers, from, () => {
      this.#fedTo = this.#log.indexedTo();
      this.#isRead = true;
      done();
    });
  }
}

/** @returns the state by its file, or what is wrong with that. */
function restoreProducers(bytes: Uint8Array | undefined, log: PartitionLog): KeptProducers | string {
  if (bytes === undefined)
    return log.keepsProducers ? 'missing' : { producers: new Producers(), upTo: id<Offset>(0), old: false };
  const { state, faults } = readSlots(bytes, log.partition, log.tools.crc32c);
  const restored = state === undefined ? null : Producers.restore(state);
  if (restored?.ok !== true) return 'damaged';
  return { producers: restored.value, upTo: (state as ProducersSnapshot).upTo as Offset, old: faults.length > 0 };
}

/** Has the state take in the batches from `from` on, as far as the log has them on disk. */
function readProducers(
  context: Context<Continuation>,
  log: PartitionLog,
  producers: Producers,
  from: Offset,
  done: () => void,
): void {
  const to = log.indexedTo();
  const reader = new PartitionReader(context, log, {
    readAhead: new ReadAheadBudget(0),
    rereads: new PageCachePolicy(0),
  });
  const goOn = (offset: Offset, tries = 0): void => {
    const segment = log.segments.find(({ end }) => end > offset);
    const damage = damageAt(log, offset);
    if (segment === undefined || offset >= to) {
      reader.rest();
      done();
    } else if (damage !== null) goOn(damage[1]);
    else
      reader.piece(segment, Math.max(offset, segment.base) as Offset, PIECE_BYTES, (piece) => {
        if (piece !== null) goOn(feed(piece));
        else if (damageAt(log, offset) !== null) goOn(offset);
        else if (tries === TRIES_MAX) throw new Error(`segment ${segment.base} could not be read for its producers`);
        else
          context.after(
            AGAIN_MS,
            resume(() => goOn(offset, tries + 1)),
          );
      });
  };
  goOn(from);

  function feed({ sidecar, plan, bytes, lease }: Piece): Offset {
    let at = 0;
    for (let index = plan.from; index < plan.to; index++) {
      const entry = sidecar.entry(index);
      const batch = bytes.subarray(at, at + entry.length);
      if (mismatch(entry, batch, 0, log.tools.crc32c) === null) producers.append(batch);
      at += entry.length;
    }
    lease.release();
    const { next } = sidecar.entry(plan.to - 1);
    producers.commit(next);
    return next;
  }
}
