/**
 * A file in `set-aside/` holds the end of a replica's log that the cluster has continued without, although it was
 * committed. Only an operator restores or deletes it.
 *
 *     header length u32 | header (checksummed JSON) | record batches
 */
import { readUint32, writeInt32 } from '../../../base/bytes.ts';
import { join } from '../../../base/copy.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { decodeChecked, encodeChecked } from './checksummed-json.ts';

export const SET_ASIDE_FOLDER = 'set-aside';
const SUFFIX = '.batches';
const LENGTH_BYTES = 4;

export interface SetAsideHeader {
  /** Empty for a state log, whose id is then in `partition`. */
  readonly topic: string;
  readonly partition: number;
  /** The offsets [from, to) that the batches had. */
  readonly from: number;
  readonly to: number;
  /** In ms since the Unix epoch. */
  readonly at: number;
}

/** The same batches get the same name, so an interrupted reset does not set them aside twice. */
export const setAsideName = (partitionId: number, epoch: number, { from, to }: SetAsideHeader): string =>
  `${partitionId}-${epoch}-${from}-${to}${SUFFIX}`;

export const isSetAsideName = (name: string): boolean => name.endsWith(SUFFIX);

export function encodeSetAsideHeader(header: SetAsideHeader, crc32c: Crc32c): Uint8Array {
  const json = encodeChecked(header, crc32c);
  const length = new Uint8Array(LENGTH_BYTES);
  writeInt32(length, 0, json.length);
  return join([length, json]);
}

/** Returns the header and the position of the first batch, or an error message. */
export function decodeSetAsideHeader(
  bytes: Uint8Array,
  crc32c: Crc32c,
): { readonly header: SetAsideHeader; readonly batchesAt: number } | string {
  const batchesAt = bytes.length < LENGTH_BYTES ? Number.POSITIVE_INFINITY : LENGTH_BYTES + readUint32(bytes, 0);
  if (batchesAt > bytes.length) return 'it is truncated';
  const decoded = decodeChecked(bytes.subarray(LENGTH_BYTES, batchesAt), crc32c);
  return typeof decoded === 'string' ? decoded : { header: decoded.value as SetAsideHeader, batchesAt };
}
