/**
 * Periodically starts and scrubs every partition on disk, so that retention and topic deletion also reach unused ones.
 * Monitors free space and makes the partitions reject writes before the disk fills, and free what they may.
 * Kind `janitor`, keyed by shard, started with the node.
 * Lives on: every shard. View: the directories of its shard's partitions, and the disk.
 */
import type { Actor, Address, Context, Down, Drain } from '../runtime/actor.ts';
import type { Refused } from '../runtime/ask.ts';
import type { DiskEntry, DiskError, DiskSpace } from '../runtime/ports.ts';
import { PARTITIONS_FOLDER, parsePartitionName, RESERVE_PATH } from '../src/core/log/format/paths.ts';
import { FreeSpace } from '../src/core/log/free-space.ts';
import { fault } from '../src/model/faults.ts';
import type { PartitionId } from '../src/model/ids.ts';
import { MIB } from '../src/model/limits.ts';
import { undoEntries } from '../src/model/operations/undo.ts';
import type { StorageInit } from './journal/contract.ts';
import { type Continuation, IGNORE_RESULT, resume, sendOrRetry } from './messaging/continuation.ts';
import { type PartitionResponse, partitionAddress, type Reclaim } from './partition/contract.ts';
import { shardStatusAddress } from './shard-status.ts';
import { type Room, type RoomQuery, undoKeeperAddress } from './undo-keeper/contract.ts';

type Inbox = PartitionResponse | Down | Drain | Continuation;

/** Interval between free space checks. */
const SPACE_MS = 2_000;
/** Pause between two rounds over all partitions. */
const ROUND_MS = 24 * 3_600_000;
/** Delay of the first round, so that it does not slow startup. */
const FIRST_ROUND_MS = 10_000;
/** Pause between two partitions in a round. */
const NEXT_MS = 20;
/** Partitions that are asked to free space between two such pauses. */
const RECLAIMS_AT_ONCE = 100;
/**
 * To avoid flapping, writes resume only above the threshold plus a margin: this fraction of the threshold or of the
 * usable space, whichever is smaller.
 */
const HYSTERESIS = 0.1;
/**
 * Deleting records needs a manifest write, even on a full disk. A reserve file of this size is deleted to make room
 * when free space falls below it.
 */
const RESERVE_BYTES = MIB;
/** Minimum free space for creating the reserve file. */
const RESERVE_FROM_BYTES = 64 * MIB;

/** How long the files that were kept for undo may take to be deleted. */
const RELEASE_MS_MAX = 8_000;
/** Below this free space, writes are refused even if such files are about to be deleted. */
const OVERDRAWN_BYTES_MIN = 16 * MIB;

/** Bytes that a file system cannot compress, from a xorshift generator. */
function noise(bytes: number): Uint8Array {
  const words = new Int32Array(bytes / Int32Array.BYTES_PER_ELEMENT);
  for (let index = 0, state = 1; index < words.length; index++) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    words[index] = state;
  }
  return new Uint8Array(words.buffer);
}

class Janitor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: StorageInit;
  readonly #space: FreeSpace;
  /** Whether the reserve file is assumed to exist; rechecked every round. */
  #reserved = true;
  #lastFreeBytes = 0;
  /** The free space once all that is kept for undo has been deleted, and how long that may take. */
  #expected = { freeBytes: 0, until: 0 };
  /** The undo keeper has found that giving up entries does not end the present shortage. */
  #isExhausted = false;
  /** Partitions remaining in this round; the first is being scrubbed. */
  #round: PartitionId[] = [];
  /** Running partitions that have yet to be asked to free space. */
  readonly #toReclaim: Address<Reclaim>[] = [];

  constructor(context: Context<Inbox>, init: StorageInit) {
    this.#context = context;
    this.#init = init;
    this.#space = FreeSpace.of(init.metadata);
    this.#checkSpace();
    context.after(FIRST_ROUND_MS, () => this.#begin());
  }

  receive(message: Inbox): void {
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'scrubbed':
      case 'refused':
        this.#visited(message.request);
        break;
      case 'down':
        this.#visited(Number(message.address.name.split('/')[1]));
        break;
      case 'drain':
        this.#context.stop();
        break;
      default:
        throw new Error(`the janitor received an unexpected ${message.type} reply`);
    }
  }

  inspect(): unknown {
    return { refusing: this.#space.refusal?.message ?? null, toVisit: this.#round.length };
  }

  // ---- free space

  #checkSpace(): void {
    this.#context.disk.space((error, space) => resume(() => this.#onSpace(error, space)));
  }

  #onSpace(error: DiskError | null, space: DiskSpace | undefined): void {
    if (space !== undefined) this.#applyThreshold(space);
    else this.#context.log.warn({ error: error?.message ?? '' }, 'failed to read free disk space');
    this.#context.after(SPACE_MS, () => this.#checkSpace());
  }

  #applyThreshold({ freeBytes, totalBytes }: DiskSpace): void {
    const least = Math.max(this.#init.freeBytesMin, this.#init.freeRatioMin * totalBytes);
    this.#context.gauge('disk_free_bytes', freeBytes);
    const margin = HYSTERESIS * Math.max(0, Math.min(least, totalBytes - least));
    const wanted = this.#space.refusal === null ? least : least + margin;
    const refusing =
      freeBytes + this.#askForKept(freeBytes, least + margin) >= wanted
        ? null
        : fault('DISK_FULL', `${freeBytes} bytes are free; at least ${Math.ceil(least + margin)} are required`);
    const changed = (refusing === null) !== (this.#space.refusal === null);
    const { node, shard, shards } = this.#context;
    this.#space.measured(refusing, freeBytes, shards);
    this.#context.send(shardStatusAddress(node, shard), { type: 'writes', refused: refusing !== null });
    if (shard === 0) this.#keepReserve(freeBytes);
    if (this.#toReclaim.length === 0 && (freeBytes < wanted || this.#hasFullPeer)) this.#beginReclaim();
    if (!changed) return;
    if (refusing === null) this.#context.log.info({ freeBytes }, 'the disk has room again: writes are accepted');
    else this.#context.log.error({ freeBytes, least }, 'the disk is nearly full: writes are refused');
  }

  /**
   * Has what is kept for undo given up before the free space falls below `wantedBytes`.
   * @returns the space that this is about to free. Writes go on meanwhile, unless the disk is all but full.
   */
  #askForKept(freeBytes: number, wantedBytes: number): number {
    const context = this.#context;
    const growth = Math.max(0, this.#lastFreeBytes - freeBytes);
    this.#lastFreeBytes = freeBytes;
    const missingBytes = wantedBytes + Math.min(wantedBytes, 2 * growth) - freeBytes;
    this.#space.roomBytes = -missingBytes;
    if (missingBytes > 0) {
      const keeper = undoKeeperAddress(context.node);
      if (context.shard === 0) context.send(keeper, { type: 'short', of: 'disk space', missingBytes });
      const kept = [...undoEntries(this.#init.metadata.documents).values()].filter((entry) => !entry.isApplying);
      const keptBytes = kept.reduce((sum, entry) => sum + entry.bytes, 0);
      if (keptBytes > 0 && !this.#isExhausted)
        this.#expected = { freeBytes: freeBytes + keptBytes, until: context.monotonic() + RELEASE_MS_MAX };
      const note = (room: Room | Refused): void => {
        this.#isExhausted = room.type === 'refused' || room.exhausted.includes('disk space');
      };
      if (keptBytes > 0)
        context.ask<RoomQuery, Room>(keeper, { type: 'undoRoomQuery' }, note, context.monotonic() + SPACE_MS);
    } else this.#isExhausted = false;
    const isExpected = context.monotonic() < this.#expected.until && freeBytes >= OVERDRAWN_BYTES_MIN;
    return isExpected ? Math.max(0, this.#expected.freeBytes - freeBytes) : 0;
  }

  /** A follower deletes only what its leader has deleted. */
  get #hasFullPeer(): boolean {
    const { metadata } = this.#init;
    if (!metadata.clustered) return false;
    return [...metadata.cluster.nodes.values()].some(
      ({ impaired, state }) => impaired === 'disk-full' && state !== 'removed',
    );
  }

  #beginReclaim(): void {
    this.#context.visitActors((address) => {
      if (address.name.startsWith('partition/')) this.#toReclaim.push(address);
    });
    this.#reclaim();
  }

  /** Best effort: the next check of the free space asks again. */
  #reclaim(): void {
    for (const address of this.#toReclaim.splice(-RECLAIMS_AT_ONCE)) this.#context.send(address, { type: 'reclaim' });
    if (this.#toReclaim.length > 0) this.#context.after(NEXT_MS, () => this.#reclaim());
  }

  #keepReserve(freeBytes: number): void {
    const { disk } = this.#context;
    if (freeBytes < RESERVE_BYTES) {
      this.#reserved = false;
      disk.remove(RESERVE_PATH, IGNORE_RESULT);
    } else if (!this.#reserved && this.#space.refusal === null && freeBytes >= RESERVE_FROM_BYTES) {
      this.#reserved = true;
      disk.open(RESERVE_PATH, { mode: 'read' }, (error, file) =>
        resume(() => {
          if (file !== undefined) disk.close(file, IGNORE_RESULT);
          else if (error?.code === 'ENOENT') this.#reserve();
        }),
      );
    }
  }

  #reserve(): void {
    this.#context.disk.replace(RESERVE_PATH, noise(RESERVE_BYTES), (error) =>
      resume(() => {
        if (error !== null) this.#reserved = false;
      }),
    );
  }

  // ---- rounds

  #begin(): void {
    this.#reserved = false;
    this.#context.disk.list(PARTITIONS_FOLDER, (error, entries) => resume(() => this.#listed(error, entries ?? [])));
  }

  #listed(error: DiskError | null, entries: readonly DiskEntry[]): void {
    if (error !== null) this.#context.log.warn({ error: error.message }, 'the partitions could not be listed');
    const { shard, shards } = this.#context;
    for (const { name } of entries) {
      const partition = parsePartitionName(name);
      if (partition !== null && partition % shards === shard) this.#round.push(partition);
    }
    this.#visit();
  }

  /** Scrubs the next partition. This also starts it, which schedules its retention and detects a deleted topic. */
  #visit(): void {
    const partition = this.#round[0];
    if (partition === undefined) {
      this.#context.after(ROUND_MS, () => this.#begin());
      return;
    }
    const address = partitionAddress(this.#context.node, partition);
    this.#context.watch(address);
    sendOrRetry(this.#context, address, { type: 'scrub', request: partition }, () => this.#visit());
  }

  /** Called on a partition's reply or termination. Both may arrive, so the second is ignored. */
  #visited(number: number): void {
    const partition = this.#round[0];
    if (partition === undefined || partition !== number) return;
    this.#round.shift();
    this.#context.unwatch(partitionAddress(this.#context.node, partition));
    this.#context.after(NEXT_MS, () => this.#visit());
  }
}

export function makeJanitor(context: Context<Inbox>, _key: string, init: StorageInit): Actor<Inbox> {
  return new Janitor(context, init);
}
