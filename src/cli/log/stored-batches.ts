/** Reads the logs in a stopped node's data folder as its recovery would: segments, then packs, checkpoint and journal. */

import { appendTo } from '../../base/collections.ts';
import { crc32c } from '../../client/checksum.ts';
import { decodeCheckpoint } from '../../core/log/format/checkpoint.ts';
import { type Entry, mismatch, readEntry } from '../../core/log/format/entry.ts';
import { decodeManifest } from '../../core/log/format/manifest.ts';
import * as paths from '../../core/log/format/paths.ts';
import { SegmentIndex } from '../../core/log/format/segment-index.ts';
import { regionsOf } from '../../core/log/inspect/inspect-journal.ts';
import type { PartitionId } from '../../model/ids.ts';
import { FolderReader, type LogFolder } from './files.ts';
import { packsIn } from './packs.ts';

export interface StoredBatch {
  readonly entry: Entry;
  /** Where the batch is, or the batch itself. */
  readonly source: { readonly path: string; readonly at: number } | Uint8Array;
}

export class StoredBatches {
  readonly #reader: FolderReader;
  readonly #paths: ReadonlySet<string>;
  readonly #journaled = new Map<PartitionId, StoredBatch[]>();
  readonly #packed = new Map<PartitionId, (StoredBatch & { readonly checkpoint: number })[]>();

  static async open(folder: LogFolder): Promise<StoredBatches> {
    const stored = new StoredBatches(folder, new Set((await folder.list()).map(({ path }) => path)));
    await stored.#readPacks();
    await stored.#readJournal();
    return stored;
  }

  private constructor(folder: LogFolder, files: ReadonlySet<string>) {
    this.#reader = new FolderReader(folder);
    this.#paths = files;
  }

  /** The partition's batches in offset order, from its log start offset. Includes the uncommitted ones. */
  async of(partition: PartitionId): Promise<StoredBatch[]> {
    const manifest = decodeManifest(await this.#whole(paths.manifestPath(partition)), crc32c);
    const { segments = [], begin = 0 } = typeof manifest === 'string' ? {} : manifest;
    const batches: StoredBatch[] = [];
    for (const { base, generation } of segments) {
      const bytes = await this.#whole(paths.segmentIndexPath(partition, base, generation));
      const index = new SegmentIndex(bytes, { partition, base, end: null }, crc32c);
      const path = paths.segmentPath(partition, base, generation);
      for (let at = 0; at < index.count; at++)
        batches.push({ entry: index.entry(at), source: { path, at: index.entry(at).position } });
    }
    const checkpoint = decodeCheckpoint(await this.#whole(paths.checkpointPath(partition)), crc32c);
    const { number = 0, batches: checkpointed = [] } = typeof checkpoint === 'string' ? {} : checkpoint;
    // A checkpoint replaces the extents and journal entries that carry another number than its own.
    for (const batch of (this.#packed.get(partition) ?? []).toSorted((one, other) => one.entry.base - other.entry.base))
      if (batch.checkpoint === number && batch.entry.base >= (batches.at(-1)?.entry.next ?? 0)) batches.push(batch);
    const indexedTo = batches.at(-1)?.entry.next ?? 0;
    const tail = [
      ...checkpointed.map(({ entry, body }) => ({ entry, source: body ?? new Uint8Array(0) })),
      ...(this.#journaled.get(partition) ?? []).filter(({ entry }) => (entry.checkpoint ?? 0) === number),
    ];
    for (const batch of tail) {
      if (batch.entry.base < indexedTo) continue;
      // After a failed write, the journal has other batches at the same offsets.
      while ((batches.at(-1)?.entry.next ?? 0) > batch.entry.base) batches.pop();
      batches.push(batch);
    }
    return batches.filter(({ entry }) => entry.next > begin);
  }

  /** Returns null if the batch is corrupt. */
  async read({ entry, source }: StoredBatch): Promise<Uint8Array | null> {
    if (!(source instanceof Uint8Array) && !this.#paths.has(source.path)) return null;
    const bytes =
      source instanceof Uint8Array
        ? source
        : await this.#reader.using(source.path, (file) => file.range(source.at, source.at + entry.length));
    return mismatch(entry, bytes, 0, crc32c) === null ? bytes : null;
  }

  async #readPacks(): Promise<void> {
    for await (const { file: path, batches } of packsIn(this.#reader, this.#paths, crc32c))
      for (const { entry, extent, at } of batches) {
        appendTo(this.#packed, entry.partition, { entry, source: { path, at }, checkpoint: extent.checkpoint });
      }
  }

  async #readJournal(): Promise<void> {
    const prefix = `${paths.JOURNAL_FOLDER}/`;
    const names = [...this.#paths].flatMap((path) =>
      path.startsWith(prefix) ? (paths.parseJournalName(path.slice(prefix.length)) ?? []) : [],
    );
    for (const { shard, sequence } of names.sort((one, other) => one.sequence - other.sequence)) {
      const path = paths.journalPath(shard, sequence);
      const bytes = await this.#whole(path);
      for (const region of regionsOf(bytes, sequence, crc32c))
        for (const { entryAt, bodyAt } of region.kind === 'group' ? region.group.entries : [])
          if (entryAt >= 0) this.#addJournaled(readEntry(bytes, entryAt), path, bodyAt);
    }
  }

  /** A large batch is written straight to its segment, and has no body in the journal. */
  #addJournaled(entry: Entry, path: string, bodyAt: number): void {
    const { partition, segment, position } = entry;
    const source = bodyAt >= 0 ? { path, at: bodyAt } : { path: paths.segmentPath(partition, segment), at: position };
    appendTo(this.#journaled, partition, { entry, source });
  }

  async #whole(path: string): Promise<Uint8Array> {
    return this.#paths.has(path) ? this.#reader.whole(path) : new Uint8Array(0);
  }
}
