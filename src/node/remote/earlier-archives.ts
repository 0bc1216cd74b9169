/**
 * Reads the archive logs that other topics of the same name have left. A restored topic, or a mirror's new copy, has many
 * of their records at the same offsets. No metadata says where the histories part, so the records are compared.
 */

import { isDeepStrictEqual } from 'node:util';
import { CallboardError } from '../../client/errors.ts';
import type { Message } from '../../client/message.ts';
import { MIB } from '../../model/limits.ts';
import { endOf, isInherited } from '../../model/topics/archive.ts';
import { OBJECT_BYTES, type RemoteHead } from '../../model/topics/remote.ts';
import { type ObjectStore, StoreError } from '../../object-stores/store.ts';
import { scan } from './archive.ts';
import { messagesIn, newestOf, totalBytes } from './format.ts';
import type { ReadPartition } from './object-builder.ts';
import type { RemoteReader } from './reader.ts';

/**
 * The cluster that wrote an inherited log has replaced its root since the backup, and may still be doing so. The present
 * root is the newest of the index objects that reach furthest.
 */
export async function located(store: ObjectStore, reader: RemoteReader, head: RemoteHead): Promise<RemoteHead> {
  if (!isInherited(head)) return head;
  const names = (await store.list(head.folder)).filter((name) => /^\d+-\w+\.index$/.test(name));
  let found: RemoteHead = { ...head, root: null, end: 0, bytes: 0 };
  for (const root of names.sort((a, b) => Number.parseInt(b, 10) - Number.parseInt(a, 10))) {
    const { pages, objects } = await reader.index(head, root);
    const all = [...pages, ...objects];
    const [begin, end] = [Math.max(head.begin, all[0]?.base ?? 0), all.at(-1)?.end ?? 0];
    if (end > found.end) found = { ...head, root, begin, end, bytes: totalBytes(all), maxTimestamp: newestOf(all) };
  }
  return found;
}

const contentOf = ({ offset, timestamp, key, value, headers }: Message) => ({ offset, timestamp, key, value, headers });

/** Such records cannot be compared, so they are archived again. */
const isUnreadable = (error: unknown): boolean =>
  error instanceof CallboardError || (error instanceof StoreError && error.kind !== 'unavailable');

/** Returns the offset up to which `earlier` has the partition's records from `from` on. It compares about one object. */
export async function sharedTo(
  reader: RemoteReader,
  read: (offset: number, bytesMax: number) => ReturnType<ReadPartition>,
  earlier: RemoteHead,
  from: number,
  uploadTo: number,
): Promise<number> {
  const limit = Math.min(uploadTo, endOf(earlier));
  const archived = scan(reader, earlier, {}, from);
  async function isArchived(own: Message): Promise<boolean> {
    for (let next = await archived.next(); !next.done; next = await archived.next())
      if (typeof next.value !== 'number' && next.value.offset >= own.offset)
        return isDeepStrictEqual(contentOf(next.value), contentOf(own));
    return false;
  }
  let to = from;
  for (let bytes = 0; earlier.begin <= from && to < limit && bytes < OBJECT_BYTES; ) {
    const records = await read(to, MIB);
    try {
      for (const own of messagesIn(earlier, records, to))
        if (own.offset >= limit || !(await isArchived(own))) return Math.min(own.offset, limit);
    } catch (error) {
      if (isUnreadable(error)) return to;
      throw error;
    }
    if (records.next <= to) throw new Error(`the partition returned no records at offset ${to}`);
    to = Math.min(limit, records.next);
    bytes += records.bytes.length;
  }
  return to;
}
