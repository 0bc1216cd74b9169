/** Searches a topic's archive, in the order of partitions and offsets, and counts what a retention would delete. */

import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { detach, sizeOf } from '../../admin/messages/scan.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Message } from '../../client/message.ts';
import { compileQuery } from '../../filter/query.ts';
import { MIB } from '../../model/limits.ts';
import { endOf } from '../../model/topics/archive.ts';
import type { ArchivePage, ArchiveQuery, RemoteHead, RemoteRecords, Retention } from '../../model/topics/remote.ts';
import { committedIn } from '../../records/committed-batches.ts';
import { type DataObject, decodeBlock, hashKey, messagesIn, type Span, uint32s } from './format.ts';
import type { RemoteReader } from './reader.ts';

/** A search that reaches one of these limits returns what it has, with a cursor. */
const SEARCH_MS_MAX = 2_000;
const RESULT_BYTES_MAX = 2 * MIB;

/** As in the topic, a batch that cannot be decoded matches no key or id, and does not hide the batches after it. */
function* decodableIn(head: RemoteHead, records: RemoteRecords, offset: number): Generator<Message> {
  for (const bytes of committedIn(records.bytes, records.aborted))
    try {
      yield* messagesIn(head, { ...records, bytes, aborted: [] }, offset);
    } catch (error) {
      if (!(error instanceof CallboardError)) throw error;
    }
}

/** Yields matching messages, and after each download the offset up to which the search is complete. */
export async function* scan(
  reader: RemoteReader,
  head: RemoteHead,
  query: Omit<ArchiveQuery, 'limit'>,
  start: number,
): AsyncGenerator<Message | number> {
  const { key, messageId, from = -Infinity, to = Infinity, offset = Infinity } = query;
  const last = Math.min(offset, endOf(head) - 1);
  const overlaps = ({ base, end, maxTimestamp }: Span): boolean => end > start && base <= last && maxTimestamp >= from;
  const matches = compileQuery({ key, messageId, since: from, until: to });
  const terms = [key, messageId].filter((term) => term !== undefined);
  const decode = terms.length > 0 ? decodableIn : messagesIn;
  const lacksTerm = async (object: DataObject): Promise<boolean> => {
    if (terms.length === 0 || !object.keys || !object.hasAllTerms) return false;
    const hashes = await reader.frame(head, object, object.keys);
    return terms.some((term) => !hashes.includes(uint32s([hashKey(term)]), 4));
  };
  for await (const object of reader.objects(head, (summary) => overlaps(summary) && summary.minTimestamp <= to)) {
    if (await lacksTerm(object)) {
      yield object.end;
      continue;
    }
    for (const { base, end, range } of object.blocks.filter(overlaps)) {
      const records = decodeBlock(await reader.frame(head, object, range), start);
      for (const message of decode(head, records, Math.max(base, start)))
        if (message.offset <= last && matches(message)) yield message;
      yield end;
    }
  }
}

export async function searchArchive(
  reader: RemoteReader,
  heads: readonly RemoteHead[],
  query: ArchiveQuery,
  locate = async (head: RemoteHead) => head,
): Promise<ArchivePage<Message>> {
  const [firstPartition = -Infinity, firstOffset = 0] = query.cursor?.split(':').map(Number) ?? [];
  const selected = heads.filter(
    ({ index, partition }) => index === (query.partition ?? index) && partition >= firstPartition,
  );
  const deadline = performance.now() + SEARCH_MS_MAX;
  const items: ArchivePage<Message>['items'][number][] = [];
  let bytes = 0;
  for (const stored of selected.sort((a, b) => a.partition - b.partition)) {
    const head = await locate(stored);
    const start = Math.max(head.begin, query.offset ?? 0, head.partition === firstPartition ? firstOffset : 0);
    for await (const found of scan(reader, head, query, start)) {
      if (typeof found === 'number') {
        if (performance.now() > deadline) return { items, cursor: `${head.partition}:${found}` };
      } else if (items.length >= query.limit || bytes >= RESULT_BYTES_MAX)
        return { items, cursor: `${head.partition}:${found.offset}` };
      else {
        items.push({ topicId: head.topic, message: detach(found) });
        bytes += sizeOf(found);
      }
    }
  }
  return { items, cursor: null };
}

/** The number of offsets that this retention would delete now. */
export async function countExpired(reader: RemoteReader, head: RemoteHead, limits: Retention): Promise<number> {
  const { retentionMs, retentionBytes } = limits;
  let [{ bytes }, count] = [head, 0];
  for await (const object of reader.objects(head, () => true)) {
    bytes -= object.bytes;
    const isOld = retentionMs >= 0 && brokerNow() - object.agesFrom > retentionMs;
    if (object.end > head.begin && !isOld && (retentionBytes < 0 || bytes < retentionBytes)) break;
    count += Math.max(0, object.end - Math.max(object.base, head.begin));
  }
  return count;
}
