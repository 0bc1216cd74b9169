/** The operations that replication performs on a partition's log: copying, reading, truncating and resetting it. */

import type { Context } from '../../../runtime/actor.ts';
import {
  CHECKPOINT_NUMBER_MAX,
  type CheckpointBatch,
  encodeCheckpoint,
  type LogOrigin,
} from '../../../src/core/log/format/checkpoint.ts';
import { checkpointPath } from '../../../src/core/log/format/paths.ts';
import type { SetAsideHeader } from '../../../src/core/log/format/set-aside.ts';
import { needsSpace } from '../../../src/core/log/free-space.ts';
import { type PartitionLog, TAIL_BLOCK_NEEDED } from '../../../src/core/log/partition/partition-log.ts';
import type { ProducersSnapshot } from '../../../src/core/log/producers/producers.ts';
import {
  type Batches,
  RANGE_BYTES_MAX,
  type Range,
  type ReplicaStore,
  type Reset,
} from '../../../src/core/replication/protocol.ts';
import { batchesOfRange } from '../../../src/core/replication/range.ts';
import type { Result } from '../../../src/model/faults.ts';
import type { Epoch, NodeId, Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { epochsBefore } from '../../../src/model/topics/epoch-history.ts';
import { readBaseOffset } from '../../../src/records/batch.ts';
import { epochMarkerBatch, isControl } from '../../../src/records/control.ts';
import { journalAddress } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { Parts } from '../parts.ts';
import type { Readable } from '../read/read-handler.ts';
import { readTailBlock } from '../read/reader.ts';
import type { ShardReplicas } from './contract.ts';
import { SetAside } from './set-aside.ts';

const MEMORY_RETRY_MS = 20;
const DISK_RETRY_MS = 500;
const SET_ASIDE_RETRY_MS = 5_000;
/**
 * What a replica still accepts below the floor of a full disk, so that a new leader can commit its log and serve reads.
 *
 * It accepts batches of earlier epochs, epoch markers and transaction markers. The follower drops all other batches, and the
 * leader sends them again.
 */
const RECOVERY_RESERVE_BYTES = 16 * MIB;

export interface StoreOwner {
  /** Called when the log has been discarded, and the actor must start again. */
  restart(origin: LogOrigin): void;
  name(): Pick<SetAsideHeader, 'topic' | 'partition'>;
}

export class PartitionStore implements ReplicaStore {
  readonly log: PartitionLog;
  busy = false;
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #shard: ShardReplicas;
  readonly #owner: StoreOwner;
  /** An append waits for memory or for the partial tail block. */
  #isWaiting = false;
  #reserveUsed = 0;
  #source = '';
  /** The batches from this offset on have been set aside. */
  #setAsideFrom = Number.POSITIVE_INFINITY;

  constructor(context: Context<Continuation>, parts: Parts, shard: ShardReplicas, owner: StoreOwner) {
    this.log = parts.log;
    this.#context = context;
    this.#parts = parts;
    this.#shard = shard;
    this.#owner = owner;
  }

  get needsFsync(): boolean {
    return this.log.settings.durability === 'fsync';
  }

  get isCopy(): boolean {
    return this.#parts.appends.mirror.isCopy;
  }

  get storedLogStart(): number {
    return this.log.inMemory ? this.log.logStartOffset : this.#parts.flushing.beginOnDisk;
  }

  /**
   * A reset adopts the source's `purgedTo`, which lets the copy cross the purged range. Another source may have purged
   * other tombstones and markers in that range, so the permission does not carry over.
   */
  copyFrom(source: NodeId, epoch: Epoch): void {
    const { log } = this;
    this.#source = `${source}/${epoch}`;
    if (this.#shard.resetSources.get(log.partition) !== this.#source)
      log.purgedTo = Math.min(log.purgedTo, log.logEndOffset) as Offset;
  }

  append(range: Range): boolean {
    return this.#appendAll(batchesOfRange(range, this.log.logEndOffset, this.log.tools.crc32c), range.batchEpoch);
  }

  /** The leader has already appended the range, and refuses new records once too few replicas have room. */
  hasSpaceFor({ bytes, batchEpoch }: Range): boolean {
    const { space } = this.#shard;
    if (space.refusal === null || !needsSpace(this.log)) {
      this.#reserveUsed = 0;
      return true;
    }
    if (bytes === undefined || space.take(bytes.length)) return true;
    if (batchEpoch === this.log.epoch && !isControl(bytes)) return false;
    this.#reserveUsed += bytes.length;
    return this.#reserveUsed <= RECOVERY_RESERVE_BYTES;
  }

  appendEpochMarker(epoch: Epoch): boolean {
    if (this.#parts.appends.isEndReserved) return false;
    return this.#appendAll([epochMarkerBatch(this.log.tools.crc32c)], epoch);
  }

  #appendAll(batches: Iterable<Uint8Array>, epoch: Epoch): boolean {
    const { appends, producers } = this.#parts;
    if (this.#isWaiting || appends.failure !== null) return false;
    const now = this.#context.now();
    for (const batch of batches) {
      const placed = this.log.appendInEpoch(batch, epoch, now);
      if (placed === TAIL_BLOCK_NEEDED || !placed.ok) {
        this.#wait(placed === TAIL_BLOCK_NEEDED);
        break;
      }
      producers.append(placed.chunk.memory.bytes, placed.entry.position - placed.chunk.start);
    }
    appends.store();
    this.#parts.maintenance.used();
    return !this.#isWaiting;
  }

  #wait(needsTailBlock: boolean): void {
    const context = this.#context;
    const done = (): void => {
      this.#isWaiting = false;
    };
    this.#isWaiting = true;
    if (needsTailBlock) readTailBlock(context, this.log, this.#parts.reads.reader, done);
    else {
      // Only retention frees the memory of an in-memory log.
      if (!this.log.inMemory) context.send(journalAddress(context.node, context.shard), { type: 'hurry' });
      context.after(MEMORY_RETRY_MS, done);
    }
  }

  commit(offset: number): void {
    this.log.commit(offset);
  }

  trim(offset: number): void {
    if (Math.min(offset, this.log.highWatermark) > this.log.logStartOffset)
      this.#parts.maintenance.advanceLogStart(offset as Offset);
  }

  read(offset: Offset, limit: Offset, done: (batches: Batches | null) => void, bytesMax = RANGE_BYTES_MAX): void {
    this.#parts.reads.locate(offset, bytesMax, limit, (located) => this.#read(located, offset, limit, bytesMax, done));
  }

  #read(
    located: Result<Readable>,
    offset: Offset,
    limit: Offset,
    bytesMax: number,
    done: (batches: Batches | null) => void,
  ): void {
    if (!located.ok || located.value.kind === 'end') done(null);
    else if (located.value.kind === 'chunk') {
      const { chunk, from, to } = located.value;
      const bytes = chunk.memory.bytes.subarray(
        chunk.positionAt(from) - chunk.start,
        chunk.endAt(to - 1) - chunk.start,
      );
      done({
        base: chunk.baseAt(from),
        next: chunk.nextAt(to - 1),
        payload: { bytes, arenaRef: chunk.memory.retain() },
      });
    } else {
      this.#parts.maintenance.used();
      this.#parts.reads.reader.read(located.value.segment, offset, bytesMax, limit, (_fault, read) =>
        done(
          read && {
            base: readBaseOffset(read.bytes),
            next: read.next,
            payload: { bytes: read.bytes, arenaRef: read.arenaRef },
          },
        ),
      );
    }
  }

  producersAt(offset: Offset): ProducersSnapshot {
    return this.#parts.producers.snapshot(offset);
  }

  truncate(offset: Offset): boolean {
    if (this.log.inMemory) this.#endAt(offset);
    else this.checkpoint(offset);
    return this.log.inMemory;
  }

  /**
   * Works towards a checkpoint of the log below `end`, and truncates the rest. Committed batches go to their segments
   * first, so the caller repeats the call for as long as it wants the checkpoint.
   */
  checkpoint(end: Offset): void {
    const { log, flushing } = this.#parts;
    flushing.want(log.highWatermark);
    if (this.busy || !flushing.reached(log.highWatermark)) return;
    const batches: CheckpointBatch[] = [];
    for (const chunk of log.chunks)
      for (let index = chunk.indexOf(log.indexedTo()); index < chunk.count && chunk.nextAt(index) <= end; index++)
        batches.push([chunk.entryBytes(index), chunk.batchAt(index)]);
    this.#supersedeJournal(batches, undefined, () => {
      log.checkpointEnd = batches.length > 0 ? end : (0 as Offset);
      log.needsCheckpoint = false;
      this.#endAt(end);
    });
  }

  /** Removes the checkpoint's batches once they are in segments, so that retention and compaction apply to them. */
  shrinkCheckpoint(): void {
    const { log, flushing } = this.#parts;
    if (log.checkpointEnd === 0 || this.busy || log.highWatermark < log.checkpointEnd) return;
    flushing.want(log.checkpointEnd);
    if (!flushing.reached(log.checkpointEnd)) return;
    this.#write(encodeCheckpoint({ number: log.checkpoint }, [], log.tools.crc32c), () => {
      log.checkpointEnd = 0 as Offset;
    });
  }

  #endAt(end: Offset): void {
    const { log, producers, appends } = this.#parts;
    if (end < log.logEndOffset) {
      this.#context.count('replication_truncations', 1);
      this.#context.log.info(
        { partition: log.partition, from: end, to: log.logEndOffset - 1 },
        'truncating uncommitted records',
      );
    }
    log.checkpointed(end);
    producers.truncate(end);
    appends.checkpointed();
  }

  reset(reset: Reset, divergedAt: Offset | null): void {
    const { log } = this;
    const from = Math.max(divergedAt ?? log.logEndOffset, log.logStartOffset);
    if (from >= log.logEndOffset || log.inMemory) {
      this.#startOver(reset);
      return;
    }
    const context = this.#context;
    const header = { ...this.#owner.name(), from, to: log.logEndOffset, at: context.now() };
    // The message is offered again once the store is no longer busy, and may be out of date by then.
    const release = (): void => {
      this.busy = false;
    };
    if (this.#setAsideFrom <= from) this.#startOver(reset);
    else {
      this.busy = true;
      const copy: SetAside = new SetAside(context, this, header, (error) => {
        const { path, isEmpty } = copy;
        if (error === null) {
          if (!isEmpty)
            context.log.error(
              { ...header, file: path },
              'the cluster has lost committed records; this replica has set them aside',
            );
          this.#setAsideFrom = from;
          release();
        } else {
          context.log.error(
            { file: path, error },
            'failed to set committed records aside; keeping the replica as it is',
          );
          context.after(SET_ASIDE_RETRY_MS, release);
        }
      });
    }
  }

  #startOver({ start, source, producers }: Reset): void {
    const { partition, logEndOffset: end } = this.log;
    this.#context.count('replication_resets', 1);
    this.#context.log.info({ partition, end, start }, 'the replica cannot continue its log; copying it again');
    const epochs = epochsBefore(source.epochs, start);
    this.#shard.resetSources.set(partition, this.#source);
    this.discard({ start, epochs, purgedTo: source.purgedTo, producers: producers as ProducersSnapshot });
  }

  /** Records the reset. The actor's next incarnation deletes the files, when no I/O on them is left. */
  discard(origin: LogOrigin): void {
    const restart = (): void => {
      this.busy = true;
      this.#owner.restart(origin);
    };
    if (this.log.inMemory) restart();
    else this.#supersedeJournal([], origin, restart);
  }

  #supersedeJournal(batches: readonly CheckpointBatch[], reset: LogOrigin | undefined, done: () => void): void {
    const { log, claim } = this.#parts;
    const number = (log.checkpoint % CHECKPOINT_NUMBER_MAX) + 1;
    this.#write(encodeCheckpoint({ number, reset }, batches, log.tools.crc32c), () => {
      this.#context.count('replication_checkpoints', 1);
      log.checkpoint = number;
      claim.wanted = 0;
      claim.release(Number.MAX_SAFE_INTEGER);
      done();
    });
  }

  /**
   * The producer snapshot goes first, because it replaces the journal's indexed batches. A failed write may still have
   * taken effect, so the log stays unchanged until a retry succeeds.
   */
  #write(bytes: Uint8Array, done: () => void): void {
    const context = this.#context;
    const { partition } = this.log;
    const finish = (error: string | undefined): void => {
      if (error === undefined) {
        this.busy = false;
        done();
        return;
      }
      context.log.error({ partition, error }, 'partition write failed (checkpoint)');
      context.after(DISK_RETRY_MS, () => this.#write(bytes, done));
    };
    this.busy = true;
    this.#parts.writer.snapshot((written) => {
      if (written)
        context.disk.replace(checkpointPath(partition), bytes, (error) => resume(() => finish(error?.message)));
      else finish('the producer snapshot could not be written');
    }, true);
  }
}
