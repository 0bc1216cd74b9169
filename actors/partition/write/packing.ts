/** Answers the journal's requests about packs, and merges the packed batches before the partition writes to its segment. */
import type { Context } from '../../../runtime/actor.ts';
import { partitionFolder } from '../../../src/core/log/format/paths.ts';
import { notePacked, packables } from '../../../src/core/log/partition/packing.ts';
import { CHUNK_BYTES_FIRST } from '../../../src/core/log/partition/partition-log.ts';
import { FIRST_USER_PARTITION, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { type JournalRequest, type JournalResponse, journalAddress } from '../../journal/contract.ts';
import { type Continuation, IGNORE_RESULT } from '../../messaging/continuation.ts';
import type { Parts } from '../parts.ts';

type Response<Type> = JournalResponse & { readonly type: Type };

const SNAPSHOT_RETRY_MS = 1_000;

export class PartitionPacking {
  /** The journal waits for extents, or to learn that there are none. */
  isOffered = false;
  merge: Response<'merge'> | null = null;
  readonly #context: Context<Continuation>;
  readonly #partition: PartitionId;
  /** Where the extents that were last sent begin and end. */
  #sent: { readonly base: Offset; readonly position: number; readonly next: Offset } | null = null;
  #isLoading = false;
  /** The loaded batches are being flushed. */
  #isMerging = false;
  #hasFolder = false;

  constructor(context: Context<Continuation>, partition: PartitionId) {
    this.#context = context;
    this.#partition = partition;
  }

  /** @param mayPack false while a replica writes a checkpoint, which would void the extents, and at shutdown. */
  advance(parts: Parts, mayPack: boolean, progressed: () => void): void {
    const { log, flushing } = parts;
    if (this.#isMerging && log.indexedTo() >= log.packedTo) this.#freeMerged(parts);
    if (this.merge !== null) this.#answerMerge(parts, this.merge);
    if (this.isOffered) this.#answerOffer(parts, mayPack);
    if (log.packState === 'none' || this.#isLoading) return;
    const hasDeletedStart = log.active?.created === false && log.logStartOffset > log.active.base;
    if (log.packState === 'loading' || hasDeletedStart || flushing.wantsSegments) this.#load(parts, progressed);
  }

  /** Answers for a partition whose topic was deleted. */
  abandon(): void {
    if (this.isOffered) this.#decline();
    if (this.merge !== null) this.#send({ type: 'merged', partition: this.#partition, merge: this.merge.merge });
    this.merge = null;
  }

  #answerOffer(parts: Parts, mayPack: boolean): void {
    const { log, claim } = parts;
    const isPossible = mayPack && this.#partition >= FIRST_USER_PARTITION && isAtRest(parts) && hasProducerState(parts);
    const found = isPossible ? packables(log) : null;
    const [first, last] = [found?.[0]?.extent, found?.at(-1)?.extent];
    this.isOffered = false;
    if (found === null || first === undefined || last === undefined) {
      if (log.packState === 'packed') claim.release(log.packedTo);
      else this.#decline();
      return;
    }
    this.#sent = { base: first.base, position: first.position, next: last.next };
    for (const { extent, entries, bytes, memory } of found) {
      const [arenaRef, isFirst, isLast] = [memory.retain(), extent === first, extent === last];
      if (this.#send({ type: 'extent', extent, entries, bytes, arenaRef, isFirst, isLast })) continue;
      arenaRef.release();
      return;
    }
    // The folder keeps the partition's id from being issued again if the catalog loses it.
    if (!this.#hasFolder && log.segments[0]?.created === false)
      this.#context.disk.makeFolder(partitionFolder(this.#partition), IGNORE_RESULT);
    this.#hasFolder = true;
  }

  /** A flush that has begun meanwhile needs the chunks, so the pack is then ignored. */
  packed(parts: Parts, { upTo, keepBytes }: Response<'packed'>): void {
    const { log, claim, maintenance } = parts;
    const sent = this.#sent;
    const isExpected = sent?.next === upTo && sent.base === log.flushedTo();
    if (!isExpected || log.packState === 'loading' || !isAtRest(parts)) {
      this.#decline();
      return;
    }
    // The batches of this pack stay cached until the next one, so that a consumer that is seconds behind reads from memory.
    log.evict(keepBytes);
    notePacked(log, sent.base, sent.position, upTo);
    log.cacheBytesMax = keepBytes;
    if (keepBytes === 0 || !maintenance.isInUse) log.releaseIdleMemory();
    claim.release(upTo);
  }

  #decline(): void {
    this.isOffered = false;
    this.#send({ type: 'notPacked', partition: this.#partition });
  }

  /**
   * The packs may have extents that this incarnation was never told of. They are merged too, because the next
   * incarnation would replay them and release the journal's copy.
   */
  #answerMerge({ log, flushing, claim }: Parts, { merge, ends }: Response<'merge'>): void {
    const isValid = (checkpoint: number): boolean =>
      checkpoint === log.checkpoint || (checkpoint === log.packedIn && log.packedTo > log.indexedTo());
    const end = Math.max(0, ...ends.map(([checkpoint, to]) => (isValid(checkpoint) ? to : 0)));
    const upTo = Math.min(end, log.logEndOffset);
    if (flushing.reached(upTo) && claim.wanted === 0) {
      this.merge = null;
      this.#send({ type: 'merged', partition: this.#partition, merge });
    } else if (log.indexedTo() < upTo) {
      claim.wanted = Math.max(claim.wanted, upTo, log.packedTo);
      flushing.want(claim.wanted);
    }
  }

  #load(parts: Parts, progressed: () => void): void {
    const { log, flushing, writer, reads, producers } = parts;
    const load = (): void =>
      reads.packed.load(() => {
        this.#isLoading = false;
        this.#isMerging = true;
        log.packState = 'none';
        flushing.want(log.packedTo);
        progressed();
      });
    // Recovery reads the segments for producer state only from a snapshot on, and skips the packs' merged batches.
    const saveProducers = (): void =>
      writer.snapshot((written) => {
        if (written) load();
        else this.#context.after(SNAPSHOT_RETRY_MS, saveProducers);
      });
    this.#isLoading = true;
    log.packState = 'loading';
    if (log.keepsProducers || producers.isEmpty) load();
    else saveProducers();
  }

  /** Thousands of partitions merge within seconds, so none may keep the large chunk or its files until it is idle. */
  #freeMerged({ log, writer }: Parts): void {
    log.evict(0);
    if ((log.chunks[0]?.memory.bytes.length ?? 0) > CHUNK_BYTES_FIRST) log.releaseIdleMemory(true);
    this.#isMerging = !writer.idle;
    writer.closeFiles();
  }

  #send(message: JournalRequest): boolean {
    return this.#context.send(journalAddress(this.#context.node, this.#context.shard), message) !== 'full';
  }
}

/** No flush is wanted or in flight. */
const isAtRest = ({ flushing, writer, claim }: Parts): boolean =>
  flushing.isIdle && flushing.settled && writer.idle && !claim.busy;

/** Whether recovery can do without the journal's copy of the batches that are already in segments. */
const hasProducerState = ({ log, producers }: Parts): boolean =>
  log.keepsProducers || log.packState === 'packed' || log.segments[0]?.created === false || producers.isEmpty;
