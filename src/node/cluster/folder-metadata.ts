/** Reads the metadata log of a data folder without starting its node. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { decodeValue } from '../../../runtime/transport/envelope.ts';
import type { FolderMetadata } from '../../cli/dependencies.ts';
import { Catalog } from '../../core/catalog/catalog.ts';
import type { CatalogRecord } from '../../core/catalog/record.ts';
import { METADATA_LOG_PATH, readRecords, type StoredWrite } from '../../core/raft/file-format.ts';
import { RaftLog } from '../../core/raft/log.ts';

/** Empty if the file is missing or corrupt. */
export function readWrites(folder: string): StoredWrite[] {
  const file = join(folder, METADATA_LOG_PATH);
  const records = existsSync(file) ? readRecords(readFileSync(file), crc32c) : null;
  return records?.map((record) => decodeValue(record) as StoredWrite) ?? [];
}

/** The catalog after the entries up to `index`. */
export function replayCatalog(log: RaftLog, index: number): Catalog {
  const catalog = new Catalog();
  const entries = log.contents.entries.slice(0, index - log.snapshot.index);
  for (const { data } of [log.snapshot, ...entries])
    for (const record of data?.length ? (decodeValue(data) as CatalogRecord[]) : []) catalog.apply(record);
  return catalog;
}

export function readFolderMetadata(folder: string): FolderMetadata | null {
  const log = new RaftLog(readWrites(folder));
  if (log.lastIndex === 0) return null;
  const catalog = replayCatalog(log, log.lastIndex);
  return { cluster: catalog.shared.cluster.info.id, topics: [...catalog.storedTopics()] };
}
