/** Reads a file of `set-aside/` one batch at a time, because it may be as large as a partition. */
import { crc32c } from '../../client/checksum.ts';
import { decompress } from '../../compression/compression.ts';
import { decodeSetAsideHeader, type SetAsideHeader } from '../../core/log/format/set-aside.ts';
import { KIB, MIB } from '../../model/limits.ts';
import {
  BATCH_HEADER_BYTES,
  hasValidCrc,
  readBatchBytes,
  readProducerId,
  readRecordCount,
} from '../../records/batch.ts';
import { isControl, isTransactional, readMarker } from '../../records/control.ts';
import { openRecords, type Records } from '../../records/record.ts';
import { CommandError, EXIT } from '../exit.ts';
import type { LogFile } from './files.ts';

/** A file with this ending no longer counts as set aside. */
export const SALVAGED_SUFFIX = '.salvaged';
const HEADER_BYTES_MAX = 4 * KIB;
const RECORDS_BYTES_MAX = 128 * MIB;

interface Place {
  readonly at: number;
  readonly end: number;
  readonly records: number;
}

export interface SetAsideContents extends SetAsideHeader {
  /** The batches that a read_committed consumer would get, in their order. */
  readonly committed: readonly Place[];
  /** Records of transactions whose outcome is not in the file. */
  readonly undecided: number;
  /** The position from which the file is unreadable, or null. */
  readonly damagedAt: number | null;
}

/** Returns an error message if the header is unreadable. */
export async function scanSetAside(file: LogFile): Promise<SetAsideContents | string> {
  const decoded = decodeSetAsideHeader(await file.range(0, HEADER_BYTES_MAX), crc32c);
  if (typeof decoded === 'string') return decoded;
  const committed: Place[] = [];
  const open = new Map<number, Place[]>();
  let at = decoded.batchesAt;
  for (let batch = await batchAt(file, at); batch !== null; batch = await batchAt(file, at)) {
    const place = { at, end: at + batch.length, records: readRecordCount(batch) };
    const producer = readProducerId(batch);
    const transaction = open.get(producer) ?? [];
    if (isControl(batch)) {
      if (readMarker(batch) === 'commit') for (const earlier of transaction) committed.push(earlier);
      open.delete(producer);
    } else if (isTransactional(batch)) {
      transaction.push(place);
      open.set(producer, transaction);
    } else committed.push(place);
    at = place.end;
  }
  return {
    ...decoded.header,
    committed: committed.sort((one, other) => one.at - other.at),
    undecided: recordsIn([...open.values()].flat()),
    damagedAt: at < file.size ? at : null,
  };
}

export const recordsIn = (places: readonly Place[]): number => places.reduce((sum, { records }) => sum + records, 0);

/** @param where names the batch's place in an error. */
export function openBatch(batch: Uint8Array, where: string): Records {
  const opened = openRecords(batch, decompress, RECORDS_BYTES_MAX);
  if (!opened.ok) throw new CommandError(EXIT.damaged, `${where}: ${opened.fault.message}`);
  return opened.value;
}

async function batchAt(file: LogFile, at: number): Promise<Uint8Array | null> {
  const head = await file.range(at, at + BATCH_HEADER_BYTES);
  const bytes = head.length < BATCH_HEADER_BYTES ? 0 : readBatchBytes(head);
  if (bytes < BATCH_HEADER_BYTES || at + bytes > file.size) return null;
  const batch = await file.range(at, at + bytes);
  return hasValidCrc(batch, 0, crc32c) ? batch : null;
}
