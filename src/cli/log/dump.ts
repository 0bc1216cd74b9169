/**
 * `callboard log dump`: emits a row for each segment, index entry, batch, record and journal write group in a data
 * folder. Corrupt items are flagged in their rows; verify.ts checks the folder as a whole.
 */

import type { Crc32c } from '../../base/crc.ts';
import { decodeChecked } from '../../core/log/format/checksummed-json.ts';
import {
  DIRECT_FLAG,
  ENTRY_BYTES,
  type Entry,
  INDEX_SEED,
  isEntryValid,
  mismatch,
  readEntry,
} from '../../core/log/format/entry.ts';
import * as paths from '../../core/log/format/paths.ts';
import { type GroupView, inspectGroup, regionsOf } from '../../core/log/inspect/inspect-journal.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import * as batches from '../../records/batch.ts';
import { type Decompress, openRecords } from '../../records/record.ts';
import { usage } from '../exit.ts';
import { type ShownContent, showContent } from '../record.ts';
import { FolderReader, type LogFile, type LogFolder } from './files.ts';
import { packsIn } from './packs.ts';

/** Limit on the decompressed size of a batch whose records are printed. */
const RECORDS_BYTES_MAX = 128 * MIB;

export interface DumpOptions {
  readonly folder: LogFolder;
  /** Partition ids to dump; empty means all. */
  readonly partitions: readonly number[];
  /** Batches whose records all precede this offset are skipped. */
  readonly from: number;
  /** Maximum number of batches per partition. */
  readonly count: number;
  readonly entries: boolean;
  readonly records: boolean;
  readonly journal: boolean;
  readonly crc32c: Crc32c;
  readonly decompress: Decompress;
  /** Receives each row. Return a promise to apply backpressure. */
  emit(row: Row): Promise<void> | undefined;
}

/** One line of the dump. */
export type Row =
  | { readonly row: 'manifest'; readonly file: string; readonly content: unknown }
  | { readonly row: 'segment'; readonly file: string; readonly bytes: number; readonly entries: number }
  | ({ readonly row: 'entry'; readonly file: string; readonly at: number; readonly fault?: string } & Partial<Entry>)
  | ({
      readonly row: 'batch';
      readonly file: string;
      readonly at: number;
      readonly fault?: string;
    } & Partial<BatchShown>)
  | RecordRow
  | {
      readonly row: 'group';
      readonly file: string;
      readonly at: number;
      readonly bytes: number;
      readonly number: number;
      readonly durable: number;
      readonly entries: number;
      readonly faults: readonly string[];
    }
  | { readonly row: 'unreadable'; readonly file: string; readonly at: number; readonly bytes: number };

type BatchShown = ReturnType<typeof shownBatch>;

interface RecordRow extends ShownContent {
  readonly row: 'record';
  readonly partition: PartitionId;
  readonly offset: Offset;
  readonly timestamp: number;
}

/** @throws if the folder or one of its files cannot be read. */
export async function dumpFolder(options: DumpOptions): Promise<void> {
  const files = await options.folder.list();
  await new Dump(options, new Map(files.map(({ path, bytes }) => [path, bytes]))).run();
}

class Dump {
  readonly #options: DumpOptions;
  readonly #files: ReadonlyMap<string, number>;
  readonly #reader: FolderReader;
  /** Number of batches still to print for the current partition. */
  #left = 0;

  constructor(options: DumpOptions, files: ReadonlyMap<string, number>) {
    this.#options = options;
    this.#files = files;
    this.#reader = new FolderReader(options.folder);
  }

  async run(): Promise<void> {
    const segments = new Map<PartitionId, paths.SegmentName[]>();
    for (const path of this.#files.keys()) {
      const [, name, file] = path.split('/');
      const partition = path.startsWith(`${paths.PARTITIONS_FOLDER}/`) ? paths.parsePartitionName(name ?? '') : null;
      if (partition === null || !this.#wanted(partition)) continue;
      const found = segments.get(partition) ?? [];
      segments.set(partition, found);
      const segment = paths.parseSegmentName(file ?? '');
      if (segment?.kind === 'log') found.push(segment);
    }
    this.#refuseMissing([...segments.keys()]);
    for (const [partition, found] of [...segments].sort(([one], [other]) => one - other))
      await this.#partition(partition, found);
    if (this.#options.journal) await this.#journal();
  }

  /** Rejects a requested partition that has no files, since it would otherwise look empty. */
  #refuseMissing(found: readonly number[]): void {
    const missing = this.#options.partitions.find((partition) => !found.includes(partition));
    if (missing === undefined || this.#options.journal) return;
    const hint =
      'The topic may use the memory engine, or its records may still be only in the journal or its packs: try --journal.';
    throw usage(`partition ${missing} has no files in this folder`, hint);
  }

  #wanted(partition: number): boolean {
    return this.#options.partitions.length === 0 || this.#options.partitions.includes(partition);
  }

  async #partition(partition: PartitionId, found: readonly paths.SegmentName[]): Promise<void> {
    this.#left = this.#options.count;
    const file = paths.manifestPath(partition);
    if (this.#files.has(file)) {
      const content = decodeChecked(await this.#reader.whole(file), this.#options.crc32c);
      await this.#options.emit({
        row: 'manifest',
        file,
        content: typeof content === 'string' ? content : content.value,
      });
    }
    for (const name of found) if (this.#left > 0) await this.#segment(partition, name);
  }

  async #segment(partition: PartitionId, { base, generation }: paths.SegmentName): Promise<void> {
    const file = paths.segmentPath(partition, base, generation);
    const segmentIndex = paths.segmentIndexPath(partition, base, generation);
    const entries = this.#files.has(segmentIndex) ? await this.#reader.whole(segmentIndex) : new Uint8Array(0);
    const count = Math.floor(entries.length / ENTRY_BYTES);
    await this.#options.emit({ row: 'segment', file, bytes: this.#files.get(file) ?? 0, entries: count });
    await this.#reader.using(file, async (segment) => {
      for (let index = 0; index < count && this.#left > 0; index++)
        await this.#indexedBatch(segment, { file, sidecar: segmentIndex }, entries, index * ENTRY_BYTES);
    });
  }

  /** Emits one segment index entry and the batch that it points to. */
  async #indexedBatch(
    segment: LogFile,
    place: { file: string; sidecar: string },
    entries: Uint8Array,
    at: number,
  ): Promise<void> {
    const { crc32c, emit } = this.#options;
    if (!isEntryValid(entries, at, INDEX_SEED, crc32c)) {
      await emit({ row: 'entry', file: place.sidecar, at, fault: 'checksum mismatch' });
      return;
    }
    const entry = readEntry(entries, at);
    if (entry.next <= this.#options.from) return;
    if (this.#options.entries) await emit({ row: 'entry', file: place.sidecar, at, ...entry });
    const bytes = await segment.range(entry.position, entry.position + entry.length);
    await this.#batch(place.file, entry.position, entry, bytes);
    this.#left--;
  }

  /** Emits the batch at byte `at` of `file`, and its records if requested. */
  async #batch(file: string, at: number, entry: Entry, bytes: Uint8Array): Promise<void> {
    const fault = mismatch(entry, bytes, 0, this.#options.crc32c);
    const header = bytes.length < batches.BATCH_HEADER_BYTES ? {} : shownBatch(entry.partition, bytes);
    await this.#options.emit({ row: 'batch', file, at, ...header, ...(fault === null ? {} : { fault }) });
    if (!this.#options.records || fault !== null) return;
    const opened = openRecords(bytes, this.#options.decompress, RECORDS_BYTES_MAX);
    if (!opened.ok) {
      await this.#options.emit({ row: 'batch', file, at, fault: opened.fault.message });
      return;
    }
    const records = opened.value;
    while (records.next()) {
      const { offset, timestamp, key, value, headers } = records;
      const record = showContent({ offset, timestamp, key, value, headers });
      await this.#options.emit({ row: 'record', partition: entry.partition, ...record });
    }
    if (records.damaged)
      await this.#options.emit({ row: 'batch', file, at, fault: 'the records do not match the batch header' });
  }

  async #packs(): Promise<void> {
    for await (const { file, batches: packed } of packsIn(this.#reader, this.#files.keys(), this.#options.crc32c))
      for (const { entry, body, at } of packed) {
        if (!this.#wanted(entry.partition) || entry.next <= this.#options.from || body === null) continue;
        if (this.#options.entries) await this.#options.emit({ row: 'entry', file, at, ...entry });
        await this.#batch(file, at, entry, body);
      }
  }

  async #journal(): Promise<void> {
    await this.#packs();
    for (const path of this.#files.keys()) {
      if (!path.startsWith(`${paths.JOURNAL_FOLDER}/`)) continue;
      const name = paths.parseJournalName(path.slice(paths.JOURNAL_FOLDER.length + 1));
      if (name === null) continue;
      const bytes = await this.#reader.whole(path);
      for (const stretch of regionsOf(bytes, name.sequence, this.#options.crc32c)) {
        if (stretch.kind === 'group') await this.#group(path, bytes, stretch.group);
        else if (stretch.kind === 'lost')
          await this.#options.emit({ row: 'unreadable', file: path, at: stretch.at, bytes: stretch.end - stretch.at });
      }
    }
  }

  async #group(file: string, bytes: Uint8Array, group: GroupView): Promise<void> {
    const { number, durable, count } = group.header;
    const faults = inspectGroup(bytes, group, this.#options.crc32c).map(
      ({ position, what }) => `${what} (at ${position})`,
    );
    await this.#options.emit({
      row: 'group',
      file,
      at: group.at,
      bytes: group.end - group.at,
      number,
      durable,
      entries: count,
      faults,
    });
    for (const { entryAt, bodyAt } of group.entries) {
      if (entryAt < 0) continue;
      const entry = readEntry(bytes, entryAt);
      if (!this.#wanted(entry.partition) || entry.next <= this.#options.from) continue;
      if (this.#options.entries || (entry.flags & DIRECT_FLAG) !== 0)
        await this.#options.emit({ row: 'entry', file, at: entryAt, ...entry });
      if (bodyAt >= 0) await this.#batch(file, bodyAt, entry, bytes.subarray(bodyAt, bodyAt + entry.length));
    }
  }
}

function shownBatch(partition: PartitionId, bytes: Uint8Array) {
  const attributes = batches.readAttributes(bytes);
  return {
    partition,
    base: batches.readBaseOffset(bytes),
    next: batches.readNextOffset(bytes),
    bytes: batches.readBatchBytes(bytes),
    epoch: batches.readEpoch(bytes),
    codec: batches.codecOf(attributes) ?? `unknown ${attributes & batches.CODEC_MASK}`,
    count: batches.readRecordCount(bytes),
    baseTimestamp: batches.readBaseTimestamp(bytes),
    maxTimestamp: batches.readMaxTimestamp(bytes),
    producerId: batches.readProducerId(bytes),
    producerEpoch: batches.readProducerEpoch(bytes),
    baseSequence: batches.readBaseSequence(bytes),
    control: (attributes & batches.CONTROL_FLAG) !== 0,
  };
}
