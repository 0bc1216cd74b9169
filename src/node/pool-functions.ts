/**
 * Entry point of the pool threads. Exports each CPU-heavy function and supplies the checksum, hash and codecs that src/core/log
 * may not import.
 */

import { hash } from 'node:crypto';
import * as module from 'node:module';
import { isMainThread } from 'node:worker_threads';
import { crc32c } from '@node-rs/crc32';
import { repairJsonParse } from '../../runtime/json-parse.ts';
import { freeBuffers } from '../../runtime/threads/collector.ts';
import { compress, decompress } from '../compression/compression.ts';
import { openLz4Frame } from '../compression/lz4-frame.ts';
import { decompressBodies } from '../core/delivery/record-decoding.ts';
import {
  type CompactionTools,
  type FilterPiece,
  filterPiece,
  type KeysPiece,
  noteKeys,
} from '../core/log/compaction/cleaner.ts';
import { type ScanPiece, scanPiece } from '../core/log/inspect/checksum-scan.ts';
import { firstOfTime, type TimePiece } from '../core/log/partition/time-in-batch.ts';
import { type FilterInput, filterBatches } from '../core/log/search/filter-batches.ts';
import { keyEntries } from '../core/log/search/key-entries.ts';
import { encodeRun, type RunSources } from '../core/log/search/key-run.ts';
import { type SearchInput, searchBatches } from '../core/log/search/search-batches.ts';
import { digestsOf } from '../core/mirror/digests.ts';
import { type SchemaIdSearch, schemaIdsIn } from '../core/mirror/schema-ids.ts';
import { MIB } from '../model/limits.ts';
import { applyBatchPolicy, type BatchPolicy } from '../records/batch-policy.ts';
import { auditBatches } from '../records/timestamp-audit.ts';
import type { TypedSource } from '../schemas/registry.ts';

repairJsonParse();

// Lets the next pool thread skip compilation, which takes tens of MiB when the sources are TypeScript.
if (!isMainThread) module.flushCompileCache?.();

/**
 * Codec output after which a garbage collection is forced. V8 does not count this memory, so it would collect too late.
 */
const GC_THRESHOLD_BYTES = 8 * MIB;
let allocatedBytes = 0;

/** Frees large decompressed buffers before the next batch and at the end of a pool call. */
function collectIfNeeded(): void {
  if (allocatedBytes < GC_THRESHOLD_BYTES) return;
  allocatedBytes = 0;
  freeBuffers(GC_THRESHOLD_BYTES / 2);
}

function collecting<Input, Output>(work: (input: Input) => Output): (input: Input) => Output {
  return (input) => {
    const output = work(input);
    collectIfNeeded();
    return output;
  };
}

const tools: CompactionTools = {
  crc32c,
  hash: (key) => hash('sha256', key, 'buffer'),
  compress: (codec, bytes) => {
    const compressed = compress(codec, bytes);
    allocatedBytes += compressed.length;
    return compressed;
  },
  decompress: (codec, bytes, bytesMax) => {
    if (codec === 'none') return decompress(codec, bytes, bytesMax);
    collectIfNeeded();
    const opened = codec === 'lz4' ? openLz4Frame(bytes, bytesMax) : decompress(codec, bytes, bytesMax);
    allocatedBytes += opened.ok ? opened.value.length : bytesMax;
    return opened;
  },
};

export const scanSegment = (piece: ScanPiece): number[] => scanPiece(piece, crc32c);

export const noteSegmentKeys = collecting((piece: KeysPiece) => noteKeys(piece, tools));

/** Validates a produced batch that must be decompressed or recompressed. */
export const prepareBatch = collecting(({ batch, demands }: { batch: Uint8Array; demands: BatchPolicy }) =>
  applyBatchPolicy(batch, demands, tools, crc32c),
);

/** Looks up a timestamp inside a compressed batch. */
export const findTime = collecting((piece: TimePiece) => firstOfTime(piece, tools));

export const filterSegment = collecting((piece: FilterPiece) => filterPiece(piece, tools));

/** Finds the real max timestamps of a request's compressed batches. */
export const auditTimestamps = collecting((batches: readonly Uint8Array[]) => auditBatches(batches, tools.decompress));

/** Decompresses the batches that a queue coordinator has read. */
export const decompressBatches = collecting((bytes: Uint8Array) => decompressBodies(bytes, tools.decompress));

/** Applies a consumer's filter to the batches of a read. */
export const filterFetched = collecting((input: FilterInput) => filterBatches(input, tools, crc32c));

/** Returns a registered schema's layout as JSON, which is `null` if the schema cannot be parsed. */
export async function layOutSchema(source: TypedSource): Promise<string> {
  const format = await (await import('../schemas/registry.ts')).formatOf(source);
  try {
    return JSON.stringify(format.layout(source));
  } catch {
    return 'null';
  }
}

/** Lists the records of a compacted topic for a mirror's comparison. */
export const digestRecords = collecting((bytes: Uint8Array) => digestsOf(bytes, tools.decompress, crc32c));

/** Lists the schemas that a mirror must copy before these records. */
export const findSchemaIds = collecting((search: SchemaIdSearch) => schemaIdsIn(search, tools.decompress, crc32c));

export const findRecords = collecting((input: SearchInput) => searchBatches(input, tools.decompress));

export const indexKeys = collecting((bytes: Uint8Array) => keyEntries(bytes, tools.decompress));

export const buildKeyRun = collecting((sources: RunSources) => {
  const file = encodeRun(sources, crc32c);
  allocatedBytes += file?.length ?? 0;
  return file;
});
