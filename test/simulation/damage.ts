/**
 * Flips bits in stored files, only at positions where the node must detect it, and reports the affected partitions to
 * the checker.
 */
import { crc32c } from '@node-rs/crc32';
import type { SimulatedDisk } from '../../runtime/simulated/disk.ts';
import type { SeededRandom } from '../../runtime/simulated/random.ts';
import { ENTRY_BYTES, readEntry } from '../../src/core/log/format/entry.ts';
import { directoryBytes, extentBytes, PackDirectory } from '../../src/core/log/format/pack.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER, parseJournalName, parsePackName } from '../../src/core/log/format/paths.ts';
import { sizeOf } from '../../src/core/log/format/write-group.ts';
import { FileScan, type FoundGroup } from '../../src/core/log/journal/scan.ts';
import { FIRST_USER_PARTITION } from '../../src/model/ids.ts';
import type { Checker } from './checker.ts';

const NO_ENTRIES = new Uint8Array(0);

export interface DamageEvents {
  flipped(where: string): void;
}

export class Damage {
  readonly #disk: () => SimulatedDisk;
  readonly #checker: Checker;
  readonly #random: SeededRandom;
  readonly #events: DamageEvents;

  constructor(disk: () => SimulatedDisk, checker: Checker, random: SeededRandom, events: DamageEvents) {
    this.#disk = disk;
    this.#checker = checker;
    this.#random = random;
    this.#events = events;
  }

  /**
   * Flips a bit in a segment, segment index, manifest or producer snapshot. Skips the unindexed end of a segment, where
   * corruption cannot be told from a torn write.
   */
  flipInPartition(): void {
    const disk = this.#disk();
    disk.list(PARTITIONS_FOLDER, (_error, folders = []) => {
      const folder = this.#pick(folders);
      if (folder === undefined) return;
      const partition = Number(folder.name);
      disk.list(`${PARTITIONS_FOLDER}/${folder.name}`, (_failure, entries = []) => {
        const file = this.#pick(entries.filter(({ name }) => isKept(name, partition)));
        const path = `${PARTITIONS_FOLDER}/${folder.name}/${file?.name}`;
        const names = new Set(entries.map(({ name }) => name));
        const position = file === undefined ? null : this.#positionIn(disk, path, names);
        if (file === undefined || position === null) return;
        if (partition < FIRST_USER_PARTITION) this.#checker.internalLogFlipped();
        else this.#checker.flipped(partition, file.name === 'producers');
        disk.flip(path, position, this.#random.below(8));
        const what = /\.log$/.test(file.name) ? 'segment' : /\.entries$/.test(file.name) ? 'segment index' : file.name;
        this.#events.flipped(`${what} of ${partition < FIRST_USER_PARTITION ? 'the node' : 'a topic'}`);
      });
    });
  }

  /**
   * Flips a bit in a journal write group that later groups prove durable. In the last groups it would look like a torn
   * write.
   */
  flipInJournal(): void {
    const disk = this.#disk();
    disk.list(JOURNAL_FOLDER, (_error, entries = []) => {
      const file = this.#pick(entries.filter(({ name }) => parseJournalName(name) !== null));
      if (file === undefined) return;
      const path = `${JOURNAL_FOLDER}/${file.name}`;
      const group = this.#pick(provenIn(disk.peek(path), parseJournalName(file.name)?.sequence ?? 0));
      if (group === undefined) return;
      for (const { entry } of group.batches)
        if (entry.partition < FIRST_USER_PARTITION) this.#checker.internalLogFlipped();
        else this.#checker.flipped(entry.partition, true);
      disk.flip(path, group.position + this.#random.below(sizeOf(group.header)), this.#random.below(8));
      this.#events.flipped('journal');
    });
  }

  /** Flips a bit in an extent or a directory of a pack. */
  flipInPack(): void {
    const disk = this.#disk();
    disk.list(JOURNAL_FOLDER, (_error, entries = []) => {
      const file = this.#pick(entries.filter(({ name }) => parsePackName(name) !== null));
      if (file === undefined) return;
      const path = `${JOURNAL_FOLDER}/${file.name}`;
      const [bytes, rows] = [disk.peek(path), parsePackName(file.name)?.rows ?? 0];
      const copyAt = bytes.length - directoryBytes(rows);
      const directory = PackDirectory.decode(bytes.subarray(copyAt), rows, crc32c);
      if (directory === null) return;
      const { extent, at } = directory.row(this.#random.below(rows));
      const isInExtent = this.#random.chance(0.8);
      if (isInExtent) this.#checker.flipped(extent.partition, true);
      const position = isInExtent ? at + this.#random.below(extentBytes(extent)) : copyAt + this.#random.below(64);
      disk.flip(path, position, this.#random.below(8));
      this.#events.flipped(isInExtent ? 'extent of a pack' : 'directory of a pack');
    });
  }

  /** Picks a byte position. In a producer snapshot, avoids the zero padding. */
  #positionIn(disk: SimulatedDisk, path: string, names: ReadonlySet<string>): number | null {
    if (!path.endsWith('/producers')) {
      const length = checked(disk, path, names);
      return length === 0 ? null : this.#random.below(length);
    }
    const bytes = disk.peek(path);
    const slot = this.#random.below(2) * (bytes.length / 2);
    const length = bytes.subarray(slot, slot + bytes.length / 2).indexOf(0);
    return length <= 0 ? null : slot + this.#random.below(length);
  }

  #pick<T>(from: readonly T[]): T | undefined {
    return from.length === 0 ? undefined : from[this.#random.below(from.length)];
  }
}

/** Selects the files that may be corrupted: for internal partitions, only segments and the manifest. */
function isKept(name: string, partition: number): boolean {
  const own = partition < FIRST_USER_PARTITION;
  return own ? /\.log$|^manifest$/.test(name) : /\.(log|entries)$|^(manifest|producers)$/.test(name);
}

/** Length of the file prefix in which corruption is detectable: for a segment, the indexed part. */
function checked(disk: SimulatedDisk, path: string, names: ReadonlySet<string>): number {
  if (!path.endsWith('.log')) return disk.peek(path).length;
  const indexPath = path.replace(/log$/, 'entries');
  const entries = names.has(indexPath.slice(indexPath.lastIndexOf('/') + 1)) ? disk.peek(indexPath) : NO_ENTRIES;
  const last = Math.floor(entries.length / ENTRY_BYTES) - 1;
  if (last < 0) return 0;
  const { position, length } = readEntry(entries, last * ENTRY_BYTES);
  return Math.min(position + length, disk.peek(path).length);
}

/** Returns the write groups that are marked durable by a later group which is itself marked durable. */
function provenIn(bytes: Uint8Array, sequence: number): FoundGroup[] {
  const scan = new FileScan(sequence, crc32c);
  const { groups } = scan.scan(bytes, 0, true);
  const durableBy = (below: number): number =>
    Math.max(0, ...groups.filter(({ header }) => header.number <= below).map(({ header }) => header.durable));
  const proven = durableBy(durableBy(Number.POSITIVE_INFINITY));
  return groups.filter(({ header }) => header.number <= proven);
}
