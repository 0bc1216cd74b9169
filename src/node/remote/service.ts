/** Does all of a node's object store I/O, on the main thread: serves the partitions' calls and deletes unused objects. */

import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { serveCalls } from '../../../runtime/threads/call-channel.ts';
import { storedArchives } from '../../admin/archives.ts';
import { type AdminHost, Broker, mapConcurrently } from '../../admin/broker.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Message } from '../../client/message.ts';
import { type Fault, fault, ok, type Result } from '../../model/faults.ts';
import { MIB } from '../../model/limits.ts';
import { UNDO_DOCUMENTS } from '../../model/operations/undo.ts';
import {
  ARCHIVE_EDITS,
  edited,
  INHERITED_ARCHIVES,
  isInherited,
  lengthOfLog,
  WHOLE_LOG,
} from '../../model/topics/archive.ts';
import {
  type ArchivePage,
  type ArchiveQuery,
  headJson,
  OBJECT_BYTES,
  parseHead,
  REMOTE_NAMESPACES,
  type RemoteCall,
  type RemoteHead,
  type RemoteKind,
  type RemoteRecords,
  type Retention,
  remoteFault,
  type SyncCall,
} from '../../model/topics/remote.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { openStore } from '../../object-stores/open.ts';
import { type ObjectStore, putVerified, StoreError } from '../../object-stores/store.ts';
import { countExpired, searchArchive } from './archive.ts';
import { TransferBudget } from './budget.ts';
import { refuseCopiedDirectory } from './copy-guard.ts';
import { located, sharedTo } from './earlier-archives.ts';
import { RemoteReader } from './reader.ts';
import { RemoteWriter } from './writer.ts';

/** The share of the node's memory for the download ring, and again for uploads. */
const MEMORY_SHARE = 1 / 32;
/** An upload holds its batches, the object, and the copy that is read back. */
const UPLOAD_COPIES = 3;
/** Orphans are collected every so many `remote.intervalMs`: hourly by default. */
const ORPHAN_ROUNDS = 120;
/** Further obsolete objects are left to the collection of orphans. */
const OBSOLETE_MAX = 100_000;
/** How long a starting node waits for the store's verdict on its settings. */
const PROBE_WAIT_MS = 3_000;
/** An older upload of a test object was interrupted. */
const PROBE_MS_MAX = 600_000;

/** An earlier log has records in place of its successor, so it keeps them at least as long. */
function keptFor(head: RemoteHead, successor: RemoteHead | undefined): RemoteHead {
  if (head.kind === 'tier' || successor === undefined) return head;
  const longer = (limit: keyof Retention): number =>
    Math.min(head[limit], successor[limit]) < 0 ? -1 : Math.max(head[limit], successor[limit]);
  return { ...head, retentionMs: longer('retentionMs'), retentionBytes: longer('retentionBytes') };
}

function faultOf(error: unknown): Fault {
  const isCorrupt = error instanceof StoreError && error.kind === 'corrupt';
  return remoteFault(
    isCorrupt ? 'DATA_DAMAGED' : 'STORAGE_FAILED',
    `remote storage failed: ${(error as Error).message}`,
  );
}

/** Tries every operation. */
async function probe(store: ObjectStore, logger: AdminHost['logger']): Promise<void> {
  const key = `probe/${brokerNow()}-${randomUUID()}`;
  await putVerified(store, key, Buffer.from(key));
  if (Number.isFinite((await store.inspect?.(key, false))?.expiresAt))
    logger.warn({}, 'a lifecycle rule expires the objects at remote.url, which destroys tiered and archived records');
  await store.list('probe');
  await store.delete(key);
  await store.deleteTemporaries?.('probe', (name) => Number.parseInt(name, 10) < brokerNow() - PROBE_MS_MAX);
}

/** A store that is down or slow must not keep the node from serving its local data, so its probe ends in the background. */
async function checkAccess(store: ObjectStore, { settings, logger }: AdminHost, stopping: AbortSignal): Promise<void> {
  const url = settings['remote.url'];
  const probed = probe(store, logger).then(
    () => null,
    (error: StoreError) => error,
  );
  const early = await Promise.race([probed, sleep(PROBE_WAIT_MS, null, { ref: false })]);
  if (early !== null && early.kind !== 'unavailable') throw new Error(`cannot use remote.url ${url}: ${early.message}`);
  void probed.then((error) => {
    if (error === null || stopping.aborted) return;
    const problem = error.kind === 'unavailable' ? 'is unavailable' : 'rejects this node';
    logger.warn({ url, error: error.message }, `the remote store ${problem}; uploads will be retried`);
  });
}

export class RemoteService {
  readonly #broker: Broker;
  readonly #store: ObjectStore;
  readonly #stopping: AbortController;
  readonly #reader: RemoteReader;
  readonly #writer: RemoteWriter;
  readonly #uploads: TransferBudget;
  readonly #channels: (() => void)[];
  readonly #obsolete: string[] = [];

  /** @throws if the data folder is a copy, or the store rejects the credentials or the location. */
  static async open(host: AdminHost, channel: string): Promise<RemoteService> {
    await refuseCopiedDirectory(host.settings.data);
    const stopping = new AbortController();
    try {
      const store = await openStore(host.settings, stopping.signal);
      await checkAccess(store, host, stopping.signal);
      return new RemoteService(host, channel, store, stopping);
    } catch (error) {
      stopping.abort();
      throw error;
    }
  }

  constructor(host: AdminHost, channel: string, store: ObjectStore, stopping: AbortController) {
    const { memory, shards } = host.settings;
    this.#broker = new Broker(host);
    this.#store = store;
    this.#stopping = stopping;
    this.#reader = new RemoteReader(store, memory * MEMORY_SHARE);
    this.#uploads = new TransferBudget(memory * MEMORY_SHARE);
    this.#writer = new RemoteWriter(store, this.#reader, {
      read: (head, offset, bytesMax) => this.#readPartition(head, offset, bytesMax),
      commit: (head) => this.#writeHead(head),
      discard: (keys) => {
        for (const key of keys) if (this.#obsolete.length < OBSOLETE_MAX) this.#obsolete.push(key);
      },
    });
    this.#channels = Array.from({ length: shards }, (_, shard) =>
      serveCalls<RemoteCall>(`${channel}.${shard}`, (call) =>
        this.#handle(call).then(
          ok,
          (error): Result<never> => ({
            ok: false,
            fault: stopping.signal.aborted ? fault('SHUTTING_DOWN', 'the node is stopping') : faultOf(error),
          }),
        ),
      ),
    );
    void this.#cleanUp();
  }

  /** Fails all calls from now on, so that no partition waits for the store during shutdown. */
  stop(): void {
    this.#stopping.abort(new Error('the node is stopping'));
  }

  /** Call once the shards have stopped. */
  close(): void {
    this.stop();
    for (const close of this.#channels) close();
  }

  readonly searchArchive = (heads: readonly RemoteHead[], query: ArchiveQuery): Promise<ArchivePage<Message>> =>
    searchArchive(this.#reader, heads, query, this.#locate).catch((error) =>
      Promise.reject(error instanceof CallboardError ? error : CallboardError.from(faultOf(error))),
    );

  async #handle(call: RemoteCall): Promise<unknown> {
    this.#stopping.signal.throwIfAborted();
    if (call.type === 'trim') return this.#writer.trim(call.head, call.offset);
    if (call.type === 'find') return this.#reader.findTime(call.head, call.time);
    if (call.type === 'expiry') return countExpired(this.#reader, call.head, call.retention);
    if (call.type === 'sync')
      return this.#uploads.run(MIB + UPLOAD_COPIES * Math.min(OBJECT_BYTES, call.backlogBytes), () => this.#sync(call));
    const records = await this.#reader.read(call.head, call.offset, call.bytesMax);
    // Posting a view copies its whole buffer, unless that is shared.
    return records.loan !== undefined || 2 * records.bytes.length > records.bytes.buffer.byteLength
      ? records
      : { ...records, bytes: new Uint8Array(records.bytes) };
  }

  /** Passes over the records that an earlier log has, in place of an upload. */
  async #sync(call: SyncCall): Promise<RemoteHead> {
    if (!call.earlier?.length || call.uploadTo <= call.head.end) return this.#writer.sync(call);
    const head = await this.#writer.sync({ ...call, uploadTo: 0 });
    const from = Math.max(head.end, call.begin);
    const read = (offset: number, bytesMax: number) => this.#readPartition(head, offset, bytesMax);
    let { uploadTo } = call;
    for (const earlier of await Promise.all(call.earlier.map(this.#locate))) {
      if (earlier.begin > from && lengthOfLog(earlier) > 0) uploadTo = Math.min(uploadTo, earlier.begin);
      const end = await sharedTo(this.#reader, read, earlier, from, call.uploadTo);
      if (end === from) continue;
      const next = { ...head, begin: head.root === null ? end : head.begin, end, resumeAt: end };
      return { ...next, version: await this.#writeHead(next) };
    }
    return this.#writer.sync({ ...call, head, uploadTo });
  }

  async #readPartition({ partition }: RemoteHead, offset: number, bytesMax: number): Promise<RemoteRecords> {
    const records = await this.#broker.ask<RemoteRecords>(`partition/${partition}`, { type: 'read', offset, bytesMax });
    return { ...records, aborted: records.aborted ?? [] };
  }

  readonly #locate = (head: RemoteHead): Promise<RemoteHead> => located(this.#store, this.#reader, head);

  async #heads(kind: RemoteKind): Promise<RemoteHead[]> {
    return (await this.#broker.readDocuments(REMOTE_NAMESPACES[kind])).map(parseHead);
  }

  /** Fails unless the document still has the head's version. */
  #writeHead(head: RemoteHead, json: string | null = headJson(head)): Promise<number> {
    const namespace = isInherited(head) ? INHERITED_ARCHIVES : REMOTE_NAMESPACES[head.kind];
    return this.#broker.writeDocuments(namespace, [{ key: String(head.partition), json, ifVersion: head.version }]);
  }

  async #cleanUp(): Promise<void> {
    const { host, settings } = this.#broker;
    for (let round = 0; ; round++) {
      // Waiting for one interval lets the reads of these objects finish.
      const obsolete = this.#obsolete.splice(0);
      await sleep(settings['remote.intervalMs'], undefined, { ref: false });
      if (this.#stopping.signal.aborted) return;
      await mapConcurrently(obsolete, (key) => this.#store.delete(key)).catch(this.#warn);
      if (host.isController()) await this.#sweep(round % ORPHAN_ROUNDS === 0).catch(this.#warn);
    }
  }

  /** Writes the final edits into the heads. Retention then removes the objects that are left out. */
  async #applyEdits(): Promise<void> {
    const broker = this.#broker;
    const before = await broker.readDocuments(ARCHIVE_EDITS);
    if (before.length === 0) return;
    // An entry is stored before its edit, and an undo deletes it after the edit. So the edit must be there at both ends.
    const kept = new Set((await broker.readDocuments(UNDO_DOCUMENTS)).map(({ key }) => key));
    const edits = (await broker.readDocuments(ARCHIVE_EDITS)).filter(
      ({ key, version }) => !kept.has(key) && before.some((one) => one.key === key && one.version === version),
    );
    if (edits.length === 0) return;
    await mapConcurrently(await storedArchives(broker), async (stored) => {
      const head = edited(stored, edits);
      if (headJson(head) === headJson(stored)) return;
      const isEmptied = head.begin >= (head.cutAt ?? WHOLE_LOG);
      if (isEmptied && isInherited(head)) await this.#writeHead(head, null);
      else await this.#writeHead(isEmptied ? { ...head, begin: head.end } : head);
    });
    await broker.writeDocuments(
      ARCHIVE_EDITS,
      edits.map(({ key, version }) => ({ key, json: null, ifVersion: version })),
    );
  }

  /** Records once how far each inherited log has got since the backup. Its objects are never changed or deleted. */
  async #measureInherited(): Promise<void> {
    const heads = (await this.#broker.readDocuments(INHERITED_ARCHIVES)).map(parseHead);
    await mapConcurrently(
      heads.filter(({ sequence }) => sequence === 0),
      async (head) => {
        const found = await this.#locate(head);
        if (found.root === null && lengthOfLog(head) > 0)
          this.#broker.host.logger.warn(
            { folder: head.folder },
            "the store at remote.url lacks a restored topic's archive",
          );
        await this.#writeHead({ ...(found.root === null ? head : found), sequence: 1 });
      },
    );
  }

  async #sweep(collectsOrphans: boolean): Promise<void> {
    await this.#applyEdits().catch(this.#warn);
    await this.#measureInherited().catch(this.#warn);
    // The heads are read first, so a topic that is missing afterwards was deleted, and is not merely new.
    const heads = [...(await this.#heads('tier')), ...(await this.#heads('archive'))];
    if (heads.length === 0) return;
    const { topics } = await this.#broker.ask<{ topics: Topic[] }>('metadata-cache/0', {
      type: 'list',
      withKept: true,
    });
    const existing = new Map(topics.map((topic) => [topic.id, topic]));
    const successors = new Map(heads.flatMap((head) => (head.earlier ?? []).map((log) => [log, head] as const)));
    for (const head of heads) {
      // Earlier releases recorded no owner, and could record a topic's hidden name.
      const { name: topicName = head.topicName, createdBy: owner = head.owner } = existing.get(head.topic) ?? {};
      if (head.kind === 'archive' && (topicName !== head.topicName || owner !== head.owner))
        await this.#writeHead(head, headJson({ ...head, topicName, ...(owner && { owner }) })).catch(this.#warn);
      if (collectsOrphans) await this.#writer.collectOrphans(head).catch(this.#warn);
      if (!existing.has(head.topic))
        await this.#retire(keptFor(head, successors.get(head.partition))).catch(this.#warn);
    }
  }

  /** A deleted topic's tier goes at once, and its archive when everything in it has expired. */
  async #retire(head: RemoteHead): Promise<void> {
    if (head.kind === 'archive' && head.root !== null) {
      await this.#writer.expire(head);
      return;
    }
    const emptied = { ...head, root: null };
    const version = await this.#writeHead(emptied);
    await mapConcurrently(await this.#store.list(head.folder), (name) => this.#store.delete(`${head.folder}/${name}`));
    await this.#store.deleteTemporaries?.(head.folder, () => true);
    await this.#store.delete(head.folder);
    await this.#writeHead({ ...emptied, version }, null);
  }

  readonly #warn = (error: Error): void => {
    if (!this.#stopping.signal.aborted)
      this.#broker.host.logger.warn({ error: error.message }, 'failed to clean up the remote store');
  };
}
