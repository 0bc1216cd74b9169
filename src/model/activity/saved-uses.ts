/**
 * Keeps the last uses of each topic in a metadata document, so that they outlast the node that saw them. A use is saved
 * when it is new, once an hour while it lasts, and when it has ended.
 */
import { appendTo } from '../../base/collections.ts';
import { id, type TopicId } from '../ids.ts';
import { KIB } from '../limits.ts';
import type { Documents, DocumentWrite, MetadataDocument } from '../metadata/documents.ts';
import type { ShardMetadata } from '../metadata/shared-metadata.ts';
import type { ShardActivity } from './shard-activity.ts';
import { namesAt, SINCE, USE_DOCUMENTS, type Use, type UseProtocol, type UseRole } from './use.ts';

/** Part of the storage format. */
type Row = [user: string, protocol: UseProtocol, role: UseRole, via: string, lastAt: number];

export const RESAVE_MS = 3_600_000;
export const ENDED_MS = 600_000;
export const DETAILED_PER_TOPIC = 100;
/** One change has about this many characters or deletions, and the next takes the rest. */
const CHANGE_CHARS = 128 * KIB;
const DELETIONS_MAX = 2_000;

const keyOf = ({ user, protocol, role, via }: Use): string => `${protocol} ${role} ${user}\0${via}`;

const usesIn = ({ key, json }: MetadataDocument): Use[] =>
  (JSON.parse(json) as Row[]).map(([user, protocol, role, via, lastAt]) => {
    return { topic: id<TopicId>(Number(key)), user, protocol, role, via, lastAt };
  });

export const savedUses = (documents: readonly MetadataDocument[]): Use[] =>
  documents.flatMap((document) => (document.key === SINCE ? [] : usesIn(document)));

/** The most recent uses keep their names. */
function jsonOf(uses: readonly Use[]): string {
  const rows = new Map<string, Row>();
  for (const given of uses.toSorted((a, b) => b.lastAt - a.lastAt)) {
    const use = { ...given, ...namesAt(rows.size, DETAILED_PER_TOPIC, given.user, given.via) };
    if (!rows.has(keyOf(given)) && !rows.has(keyOf(use)))
      rows.set(keyOf(use), [use.user, use.protocol, use.role, use.via, use.lastAt]);
  }
  return JSON.stringify([...rows.values()]);
}

/** In a full document, a row with fewer names may stand for the use. */
function savedTimeOf(use: Use, times: ReadonlyMap<string, number>): number {
  let savedAt = Number.NEGATIVE_INFINITY;
  for (let size = 0; size <= times.size; size += DETAILED_PER_TOPIC) {
    const key = keyOf({ ...use, ...namesAt(size, DETAILED_PER_TOPIC, use.user, use.via) });
    savedAt = Math.max(savedAt, times.get(key) ?? savedAt);
  }
  return savedAt;
}

/** The saved time of each counted use, as far as it is known. It spares most rounds the parsing of documents. */
const savedTimes = new WeakMap<Use, number>();

function changeOf(activity: ShardActivity, documents: Documents, key: string, uses: readonly Use[], now: number) {
  const document = documents.get(USE_DOCUMENTS, key);
  const saved = document === undefined ? [] : usesIn(document);
  const times = new Map(saved.map((use) => [keyOf(use), use.lastAt]));
  const due = uses.filter((use) => {
    const savedAt = savedTimeOf(use, times);
    savedTimes.set(use, savedAt);
    if (now - use.lastAt < ENDED_MS) return use.lastAt - savedAt >= RESAVE_MS;
    if (savedAt >= use.lastAt) activity.forget(use);
    return savedAt < use.lastAt;
  });
  return due.length === 0 ? null : { key, json: jsonOf([...saved, ...due]), ifVersion: document?.version ?? 0 };
}

/**
 * Returns the next change to the documents, which is empty if they are current. Also makes the shard forget the uses of
 * deleted topics, and those that have ended and are saved.
 */
export function unsavedUses(
  activity: ShardActivity,
  metadata: Pick<ShardMetadata, 'documents' | 'topic'>,
  now: number,
): DocumentWrite[] {
  const { documents, topic } = metadata;
  const byTopic = new Map<TopicId, Use[]>();
  for (const use of activity.uses) {
    if (topic(use.topic) === undefined) activity.forget(use);
    else if (now - use.lastAt >= ENDED_MS || use.lastAt - (savedTimes.get(use) ?? 0) >= RESAVE_MS) {
      appendTo(byTopic, use.topic, use);
    }
  }
  // Deletions go alone, so that a full store cannot refuse them.
  const orphans = documents.list(USE_DOCUMENTS).filter(({ key }) => key !== SINCE && !topic(id<TopicId>(Number(key))));
  if (orphans.length > 0) return orphans.slice(0, DELETIONS_MAX).map(({ key }) => ({ key, json: null }));
  const writes: DocumentWrite[] = [];
  let chars = 0;
  for (const [topicId, uses] of byTopic) {
    const write = changeOf(activity, documents, String(topicId), uses, now);
    if (write === null) continue;
    writes.push(write);
    chars += 100 + write.json.length;
    if (chars >= CHANGE_CHARS) break;
  }
  return writes;
}
