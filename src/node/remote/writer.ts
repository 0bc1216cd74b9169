/**
 * Changes remote logs. A change uploads new objects under unique names, verifies them, and then replaces the log's head by
 * compare-and-set. A writer with an outdated head can therefore only leave orphans.
 */

import { randomBytes, randomUUID } from 'node:crypto';
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import { OBJECT_BYTES, type RemoteHead, type Retention, type SyncCall } from '../../model/topics/remote.ts';
import { type ObjectStore, putVerified, StoreError } from '../../object-stores/store.ts';
import { type DataObject, frame, type Index, newestOf, type Summary, totalBytes } from './format.ts';
import { buildObject, type ReadPartition } from './object-builder.ts';
import type { RemoteReader } from './reader.ts';

const PAGE_OBJECTS = 128;
/** This many small objects at the end of a log are uploaded again as one. */
const MERGE_OBJECTS = 16;

export interface WriterHost {
  readonly read: ReadPartition;
  /** Stores the head if its document still has `head.version`, and returns the new version. */
  commit(head: RemoteHead): Promise<number>;
  /** Receives the keys that a commit has made obsolete. */
  discard(keys: readonly string[]): void;
}

interface Draft {
  readonly head: RemoteHead;
  readonly pages: Summary[];
  readonly objects: DataObject[];
  readonly obsolete: Summary[];
}

const newName = ({ sequence }: RemoteHead, type: 'data' | 'index'): string =>
  `${sequence + 1}-${randomBytes(8).toString('hex')}.${type}`;

type Kept = Pick<SyncCall, 'keepFrom' | 'neededFrom'>;

/** For `catch`. A lost object is one that no retry will bring back. */
function nullIfLost(error: unknown): null {
  if (error instanceof StoreError && (error.kind === 'missing' || error.kind === 'corrupt')) return null;
  throw error;
}

/** @param bytes the size of the log from this object on. */
function hasExpired(
  object: Summary,
  bytes: number,
  limits: Retention,
  { keepFrom, neededFrom = Infinity }: Kept,
): boolean {
  const { retentionMs, retentionBytes } = limits;
  const isOld = retentionMs >= 0 && brokerTime().retentionTime(retentionMs) - object.agesFrom > retentionMs;
  const isExcess = retentionBytes >= 0 && bytes - object.bytes >= retentionBytes;
  return object.end <= keepFrom && (isExcess || (isOld && object.end <= neededFrom));
}

export class RemoteWriter {
  readonly #store: ObjectStore;
  readonly #reader: RemoteReader;
  readonly #host: WriterHost;

  constructor(store: ObjectStore, reader: RemoteReader, host: WriterHost) {
    this.#store = store;
    this.#reader = reader;
    this.#host = host;
  }

  /** Applies retention and uploads at most one data object. */
  async sync(call: SyncCall): Promise<RemoteHead> {
    const localBegin = call.head.kind === 'tier' ? Math.max(call.localBegin, call.head.resumeAt) : undefined;
    const draft = await this.#draft(await this.#prepare(call), localBegin);
    const { head } = draft;
    await this.#expire(draft, call);
    const from = Math.max(head.end, head.kind === 'tier' ? call.localBegin : call.begin);
    if (from < call.uploadTo) await this.#upload(draft, from, call);
    return this.#publish(draft);
  }

  /** Applies retention to a log whose partition no longer exists. */
  async expire(head: RemoteHead): Promise<RemoteHead> {
    const draft = await this.#draft(head);
    await this.#expire(draft, { keepFrom: head.end });
    return this.#publish(draft);
  }

  /** Needs no access to the store. The next sync deletes the objects. */
  trim(head: RemoteHead, offset: number): Promise<RemoteHead> {
    return this.#commit({ ...head, begin: Math.max(head.begin, offset), end: Math.max(head.end, offset) });
  }

  /** Deletes the objects that neither this head nor any later one can refer to. */
  async collectOrphans(head: RemoteHead): Promise<void> {
    const { pages } = await this.#reader.index(head, head.root);
    const live = new Set([head.root, ...pages.map(({ name }) => name)]);
    for await (const { name } of this.#reader.objects(head, () => true)) live.add(name);
    const isDecided = (name: string): boolean =>
      Number(/^(\d+)-\w{16}\.(data|index)$/.exec(name)?.[1]) <= head.sequence;
    for (const name of await this.#store.list(head.folder))
      if (isDecided(name) && !live.has(name)) await this.#store.delete(`${head.folder}/${name}`);
    await this.#store.deleteTemporaries?.(head.folder, isDecided);
  }

  /** Commits the changes that do not depend on the store. The first commit records the folder before it is used. */
  async #prepare(call: SyncCall): Promise<RemoteHead> {
    const { head, retention, hides, begin, logEnd } = call;
    const next = { ...head, ...retention, resumeAt: logEnd < head.end ? head.end : head.resumeAt };
    if (hides === undefined) delete next.hidden;
    else next.hidden = { ...hides, before: await this.#expiredTo(head, hides, call) };
    if (head.version === 0 || (head.kind === 'tier' && begin > head.begin)) return this.trim(next, begin);
    return JSON.stringify(next) === JSON.stringify(head) ? head : this.#commit(next);
  }

  async #expiredTo(head: RemoteHead, retention: Retention, kept: Kept): Promise<number> {
    let [{ bytes }, before] = [head, 0];
    try {
      for await (const object of this.#reader.objects(head, () => true)) {
        if (object.end > head.begin && !hasExpired(object, bytes, retention, kept)) break;
        bytes -= object.bytes;
        before = object.end;
      }
    } catch (error) {
      // The objects behind a lost index stay visible.
      nullIfLost(error);
    }
    return before;
  }

  /**
   * A log whose root index is lost starts over once no record depends on that index: each has been deleted, or can be
   * uploaded again from the local log. The remaining objects become orphans.
   */
  async #draft(head: RemoteHead, localBegin = head.end): Promise<Draft> {
    const index = await this.#reader.index(head, head.root).catch(nullIfLost);
    if (index !== null) return { head, pages: [...index.pages], objects: [...index.objects], obsolete: [] };
    const lostTo = Math.min(head.end, localBegin);
    if (head.begin >= lostTo)
      return this.#draft(await this.#commit({ ...head, root: null, end: head.begin, bytes: 0, maxTimestamp: -1 }));
    const remedy = head.kind === 'tier' ? `delete the records before offset ${lostTo}` : 'delete the archive for good';
    const key = `${head.folder}/${head.root}`;
    throw new StoreError('missing', `the index is missing or damaged; restore it, or ${remedy} (${key})`);
  }

  async #expire({ head, pages, objects, obsolete }: Draft, spared: Kept): Promise<void> {
    let { bytes } = head;
    const dropExpired = (list: Summary[]): void => {
      for (let first = list[0]; first !== undefined; first = list[0]) {
        if (first.end > head.begin && !hasExpired(first, bytes, head, spared)) return;
        bytes -= first.bytes;
        obsolete.push(...list.splice(0, 1));
      }
    };
    for (let page = pages[0]; page !== undefined; page = pages[0]) {
      const all = (await this.#reader.index(head, page.name).catch(nullIfLost))?.objects;
      if (all === undefined) {
        // A lost page expires as a whole, and does not hold up uploads until then.
        const lost = [page];
        dropExpired(lost);
        if (lost.length > 0) return;
        pages.shift();
        continue;
      }
      const kept = [...all];
      dropExpired(kept);
      if (kept.length === all.length) return;
      obsolete.push(...pages.splice(0, 1));
      if (kept.length === 0) continue;
      pages.unshift(await this.#writePage(head, kept));
      return;
    }
    dropExpired(objects);
  }

  async #upload({ head, pages, objects, obsolete }: Draft, from: number, call: SyncCall): Promise<void> {
    const localBegin = Math.max(call.localBegin, call.begin, head.resumeAt);
    const small = objects.slice(
      objects.findLastIndex(({ base, bytes }) => base < localBegin || bytes > OBJECT_BYTES / MERGE_OBJECTS / 2) + 1,
    );
    const merged = small.length >= MERGE_OBJECTS ? objects.splice(-MERGE_OBJECTS) : [];
    const base = merged[0]?.base ?? from;
    const { object, content } = await buildObject(head, newName(head, 'data'), this.#host.read, base, call.uploadTo);
    if (object.end <= head.end) throw new Error(`the new object ends at ${object.end}, not after ${head.end}`);
    await this.#put(head, object.name, content);
    const appendedAt = call.appended.find(([end]) => end >= object.end)?.[1] ?? brokerTime().now();
    objects.push({ ...object, agesFrom: Math.max(object.agesFrom, appendedAt) });
    obsolete.push(...merged);
    if (objects.length > PAGE_OBJECTS + MERGE_OBJECTS)
      pages.push(await this.#writePage(head, objects.splice(0, PAGE_OBJECTS)));
  }

  async #publish({ head, pages, objects, obsolete }: Draft): Promise<RemoteHead> {
    const all = [...pages, ...objects];
    const end = Math.max(head.end, all.at(-1)?.end ?? 0);
    if (end === head.end && obsolete.length === 0) return head;
    const root = all.length === 0 ? null : await this.#writeIndex(head, { pages, objects });
    const begin = Math.max(head.begin, all[0]?.base ?? end);
    const next = await this.#commit({ ...head, root, begin, end, bytes: totalBytes(all), maxTimestamp: newestOf(all) });
    const names = obsolete.map(({ name }) => name).concat(head.root ?? []);
    this.#host.discard(names.map((name) => `${head.folder}/${name}`));
    return next;
  }

  async #writePage(head: RemoteHead, objects: readonly DataObject[]): Promise<Summary> {
    const all = (field: 'base' | 'end' | 'agesFrom' | 'minTimestamp'): number[] =>
      objects.map((object) => object[field]);
    return {
      name: await this.#writeIndex(head, { pages: [], objects }),
      base: Math.min(...all('base')),
      end: Math.max(...all('end')),
      bytes: totalBytes(objects),
      agesFrom: Math.max(...all('agesFrom')),
      minTimestamp: Math.min(...all('minTimestamp')),
      maxTimestamp: newestOf(objects),
    };
  }

  async #writeIndex(head: RemoteHead, index: Index): Promise<string> {
    const name = newName(head, 'index');
    await this.#put(
      head,
      name,
      Buffer.concat(frame(`${head.folder}/${name}`, 0, [Buffer.from(JSON.stringify(index))])),
    );
    return name;
  }

  async #put({ folder }: RemoteHead, name: string, content: Buffer): Promise<void> {
    const key = `${folder}/${name}`;
    try {
      await putVerified(this.#store, key, content);
    } catch (error) {
      this.#host.discard([key]);
      throw error;
    }
  }

  async #commit(head: RemoteHead): Promise<RemoteHead> {
    const folder = head.folder || `${head.kind}/${head.topicName.slice(0, 100)}-${head.index}-${randomUUID()}`;
    const next = { ...head, folder, sequence: head.sequence + 1 };
    return { ...next, version: await this.#host.commit(next) };
  }
}
