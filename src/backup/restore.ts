/**
 * Restores a backup into an empty cluster: verifies it, closes the cluster to clients, loads the topics, appends each log
 * at its offsets, and opens the cluster with the last of the metadata. A repeated restore continues where the logs end.
 */

import { CallboardError } from '../client/index.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import { ADDED_PLUGINS, type StoredOptions } from '../model/components/plugins.ts';
import { id, type Offset, type PartitionIndex } from '../model/ids.ts';
import { KIB, MIB } from '../model/limits.ts';
import { INTERNAL_LOGS, isStateLog } from '../model/operations/backup.ts';
import { type Impact, NO_IMPACT } from '../model/operations/impact.ts';
import { mayExpire, type Topic } from '../model/topics/topic.ts';
import { batchesIn, readBaseOffset, readNextOffset } from '../records/batch.ts';
import { type BatchRange, RANGE_OFFSETS_MAX } from '../records/batch-range.ts';
import type { LogId } from '../requests/calls/backups.ts';
import type { RequestOf } from '../requests/request.ts';
import { type BackedUpLog, type Manifest, type Piece, sizeOf } from './manifest.ts';
import { call, inParallel, pause, type Run } from './run.ts';
import { restoredState, STATE_BEGIN } from './state-logs.ts';
import type { Target } from './target.ts';
import { keyIdsOf, mirrorsIn, readMetadata, readState, topicsOf, verifyBackup } from './verify.ts';

/** Each page of metadata is one entry of the metadata log. */
const PAGE_CHARS = 32 * KIB;
const PARTITIONS_PER_REQUEST = 1_000;
const NO_BYTES = new Uint8Array(0);

/** The batches of a log. */
interface Source extends LogId {
  readonly begin: number;
  readonly end: number;
  /** The size for which the log counts in the progress. */
  readonly weight: number;
  /** Some batches in offset order. Before `end`, there are no others that end after the offset. */
  around(offset: number): Promise<{ readonly batches: readonly Uint8Array[]; readonly end: number }>;
}

export interface RestoreOptions {
  /** False switches retention by age off, so that the restored records do not expire. */
  readonly retention?: boolean | undefined;
  /** Accepts a cluster that cannot decrypt the credentials of the backup's mirrors. */
  readonly ignoreMirrorKeys?: boolean | undefined;
  /** Stops after the cluster's first check, and reads no records. */
  readonly dryRun?: boolean | undefined;
}

/** @returns what was adapted to the cluster, or needs attention. */
export async function restoreBackup(
  target: Target,
  manifest: Manifest,
  run: Run,
  { retention = true, ignoreMirrorKeys = false, dryRun = false }: RestoreOptions = {},
): Promise<string[]> {
  const step = (action: RequestOf<'restore'>['action'], more: Partial<RequestOf<'restore'>>) =>
    call(run, { call: 'restore', action, id: manifest.id, bytes: NO_BYTES, ...more } as RequestOf<'restore'>);
  const metadata = await readMetadata(target, manifest);
  // Most refusals need not wait for the verification.
  const { keyIds = [] } = await step('check', {
    needs: { featureLevel: manifest.featureLevel, batchBytes: 0, keyIds: keyIdsOf(metadata) },
  });
  const notes = [...missingMirrorKeys(metadata, keyIds), ...missingPluginKeys(metadata, keyIds)];
  if (notes.length > 0 && !ignoreMirrorKeys)
    throw new CallboardError(
      'INVALID_REQUEST',
      `${notes[0]}; add it to auth.encryptionKeys, or pass --ignore-mirror-keys`,
    );
  if (dryRun) return notes;
  const needs = await verifyBackup(target, manifest, run);
  const { startedAt, batchBytesMax } = await step('begin', { needs });

  const load = async (pages: readonly Uint8Array[]): Promise<void> => {
    for (const bytes of pages) notes.push(...(await step('load', { bytes })).notes);
  };
  run.progress.begin('creating the topics');
  const definitions = metadata.filter(({ type }) => type !== 'documents');
  await load(
    pagesOf(
      definitions.map((one) =>
        retention || one.type !== 'topic' ? one : { ...one, topic: withoutRetention(one.topic) },
      ),
    ),
  );

  const logs = new Map(manifest.logs.map((log) => [log.log, log]));
  const unused = INTERNAL_LOGS.filter((log) => isStateLog(log) && !logs.has(log)).map(
    (log): BackedUpLog => ({ topic: id(0), log, begin: 0, end: 0, pieces: [], version: 0 }),
  );
  const write = (log: BackedUpLog, signal: AbortSignal): Promise<void> =>
    restoreLog({ ...run, signal }, target, log, startedAt, Math.min(MIB, batchBytesMax));
  const total = sizeOf(manifest.logs.flatMap(({ pieces }) => pieces));
  run.progress.begin('restoring', total);
  await inParallel([...manifest.logs, ...unused], run.signal, write);
  // A node that restarted meanwhile may have lost records of a topic without fsync.
  const topics = topicsOf(metadata);
  run.progress.begin('checking the topics without fsync');
  await inParallel(
    topics.filter(isVolatile).flatMap(({ partitions }) => partitions.flatMap((log) => logs.get(log) ?? [])),
    run.signal,
    write,
  );

  run.progress.begin('loading accounts, schemas and other metadata');
  const pages = pagesOf(await withNewRouters(run, documentsOf(metadata), logs));
  await load(pages.slice(0, -1));
  notes.push(...(await step('finish', { bytes: pages.at(-1) as Uint8Array })).notes);
  run.progress.begin('ending open transactions');
  return [...notes, ...(await awaitTransactions(run, topics, logs))];
}

/** The cluster is empty, so it cannot tell what has happened since the backup. */
export const wholeRestoreImpact = ({ createdAt }: Manifest): Impact => ({
  ...NO_IMPACT,
  notes: [
    `Messages and consumers return to ${new Date(createdAt).toJSON()}. Later messages are missing, and consumers repeat what they finished later.`,
  ],
});

/** A promoted mirror no longer connects to its source. */
const missingMirrorKeys = (metadata: readonly PortableRecord[], keyIds: readonly string[]): string[] =>
  mirrorsIn(metadata).flatMap(({ name, state, secrets }) =>
    state === 'promoted' || typeof secrets === 'string' || keyIds.includes(secrets.keyId)
      ? []
      : `mirror ${name}: its credentials are encrypted with the key ${secrets.keyId}, which this node lacks`,
  );

const missingPluginKeys = (metadata: readonly PortableRecord[], keyIds: readonly string[]): string[] =>
  metadata
    .flatMap((record) => (record.type === 'documents' && record.namespace === ADDED_PLUGINS ? record.written : []))
    .flatMap(({ key, json }) => {
      const keyId = (JSON.parse(json) as StoredOptions).sealedOptions?.keyId;
      if (keyId === undefined || keyIds.includes(keyId)) return [];
      return `plugin ${key}: its options are encrypted with the key ${keyId}, which this node lacks`;
    });

export const isVolatile = ({ settings }: Topic): boolean =>
  settings.engine === 'memory' || settings.durability !== 'fsync';

/** A topic with `keepUnconsumed` keeps what its consumers need anyway. */
const expiresByAge = ({ settings }: Topic): boolean =>
  mayExpire(settings) && settings.retentionMs >= 0 && !settings.keepUnconsumed;

export function withoutRetention(topic: Topic): Topic {
  if (!expiresByAge(topic)) return topic;
  const { settings, own, configText: { retentionMs: _, ...configText } = {} } = topic;
  const owned = own && { own: [...new Set([...own, 'retentionMs' as const])] };
  return { ...topic, settings: { ...settings, retentionMs: -1 }, configText, ...owned };
}

/** One record for each document. Those that could lock out the restoring user come last, with the end of the restore. */
function documentsOf(metadata: readonly PortableRecord[]): PortableRecord[] {
  const rank = (namespace: string, key = ''): number =>
    namespace !== 'auth' ? 0 : key.startsWith('ban/') || key.startsWith('rule/["deny"') ? 2 : 1;
  return metadata
    .flatMap((record) =>
      record.type === 'documents' ? record.written.map((document) => ({ ...record, written: [document] })) : [],
    )
    .sort((a, b) => rank(a.namespace, a.written[0]?.key) - rank(b.namespace, b.written[0]?.key));
}

/**
 * The cut may have more of a plugin route's target than of its source. Under its old producer id, the route would take the
 * source's next records for duplicates, so it gets a new one from the source's end on.
 */
async function withNewRouters(
  run: Run,
  records: readonly PortableRecord[],
  logs: ReadonlyMap<number, BackedUpLog>,
): Promise<PortableRecord[]> {
  return inParallel(records, run.signal, async (record) => {
    if (record.type !== 'documents' || !record.namespace.startsWith('plugin-routes/')) return record;
    const { producerId } = await call(run, { call: 'producer' });
    const renewed = (json: string): string => {
      const checkpoint = JSON.parse(json);
      const renewal = { offset: logs.get(checkpoint.source)?.end ?? 0, producerId };
      return JSON.stringify({ ...checkpoint, renewals: [...(checkpoint.renewals ?? []), renewal] });
    };
    return { ...record, written: record.written.map((document) => ({ ...document, json: renewed(document.json) })) };
  });
}

/** JSON arrays, of which the last is the fullest. There is at least one. */
function pagesOf(records: readonly PortableRecord[]): Uint8Array[] {
  const pages: string[][] = [[]];
  let chars = 0;
  for (const json of records.map((record) => JSON.stringify(record)).reverse()) {
    if (chars > 0 && chars + json.length > PAGE_CHARS) {
      pages.push([]);
      chars = 0;
    }
    pages.at(-1)?.unshift(json);
    chars += json.length;
  }
  return pages.reverse().map((page) => Buffer.from(`[${page.join()}]`));
}

async function restoreLog(run: Run, target: Target, log: BackedUpLog, now: number, bytesMax: number): Promise<void> {
  if (!isStateLog(log.log)) return appendPieces(run, log, (piece) => target.read(piece), bytesMax);
  const next = await endOf(run, log);
  if (next === 0 && log.end === 0) return;
  const batches = restoredState(log.log, await readState(target, log), now);
  const end = readNextOffset(batches.at(-1) as Uint8Array);
  const around: Source['around'] = async () => ({ batches, end });
  await append(run, { ...log, begin: STATE_BEGIN, end, weight: sizeOf(log.pieces), around }, next, bytesMax);
}

const endOf = async (run: Run, { topic, log }: LogId): Promise<number> =>
  (await call(run, { call: 'appendAt', topic, log, start: 0, end: 0, bytes: NO_BYTES })).next;

/** Appends what the cluster's log still lacks. */
export async function appendPieces(
  run: Run,
  log: BackedUpLog,
  read: (piece: Piece) => Promise<Uint8Array>,
  bytesMax: number,
): Promise<void> {
  const around: Source['around'] = async (offset) => {
    const piece = log.pieces.find(({ end }) => end > offset);
    return { batches: piece ? [...batchesIn(await read(piece))] : [], end: piece?.end ?? log.end };
  };
  await append(run, { ...log, weight: sizeOf(log.pieces), around }, await endOf(run, log), bytesMax);
}

/** Sends one range at a time, each from where the partition says that its log ends. */
async function append(run: Run, source: Source, from: number, bytesMax: number): Promise<void> {
  const { topic, log, begin, end, weight } = source;
  let loaded = { batches: [] as readonly Uint8Array[], start: 0, end: 0 };
  let [next, counted, movedAt] = [from, 0, performance.now()];
  for (;;) {
    const isLast = next >= end;
    if (!isLast && (next < loaded.start || next >= loaded.end))
      loaded = { ...(await source.around(next)), start: next };
    const range = isLast
      ? { start: end, end, bytes: NO_BYTES, begin: id<Offset>(begin) }
      : rangeAt(next, loaded, bytesMax);
    const reply = await call(run, { call: 'appendAt', topic, log, ...range });
    const done = isLast && reply.next >= end ? weight : (weight * Math.max(0, reply.next - begin)) / (end - begin + 1);
    run.progress.done += done - counted;
    counted = done;
    if (isLast && reply.next >= end) return;
    if (reply.next !== next) movedAt = performance.now();
    else if (performance.now() - movedAt < run.timeoutMs) await pause(run);
    else throw new Error(`log ${log} takes no records at offset ${next}; the node may lack memory or disk space`);
    ({ next } = reply);
  }
}

function rangeAt(start: number, loaded: Awaited<ReturnType<Source['around']>>, bytesMax: number): BatchRange {
  const taken: Uint8Array[] = [];
  let [end, length] = [Math.min(loaded.end, start + RANGE_OFFSETS_MAX), 0];
  for (const batch of loaded.batches) {
    if (readNextOffset(batch) <= start) continue;
    if (readNextOffset(batch) > end || (length > 0 && length + batch.length > bytesMax)) {
      end = Math.min(end, readBaseOffset(batch));
      break;
    }
    taken.push(batch);
    length += batch.length;
  }
  return {
    start: Math.min(start, ...taken.slice(0, 1).map((batch) => readBaseOffset(batch))),
    end,
    bytes: Buffer.concat(taken),
  };
}

/** Consumers stop at an open transaction, so the restore is over only when the coordinators have ended them. */
async function awaitTransactions(
  run: Run,
  topics: readonly Topic[],
  logs: ReadonlyMap<number, BackedUpLog>,
): Promise<string[]> {
  const waiting = topics.flatMap(({ id: topic, partitions }) =>
    partitions.flatMap((log, index) => {
      const end = logs.get(log)?.end;
      return end === undefined ? [] : { topic, partition: id<PartitionIndex>(index), end };
    }),
  );
  const deadline = performance.now() + run.timeoutMs;
  try {
    while (waiting.length > 0 && performance.now() < deadline) {
      const asked = waiting.splice(0, PARTITIONS_PER_REQUEST);
      const { parts } = await call(run, {
        call: 'offsets',
        parts: asked.map(({ topic, partition }) => ({ topic, partition, at: 'end' })),
      });
      const open = asked.filter(({ end }, at) => {
        const part = parts[at];
        return part !== undefined && ('fault' in part ? part.fault.retryable : part.offset < end);
      });
      waiting.push(...open);
      if (open.length > 0) await pause(run);
    }
  } catch (error) {
    if (!(error instanceof CallboardError)) throw error;
    return [`could not check that open transactions have ended: ${error.message}`];
  }
  return waiting.length === 0 ? [] : [`${waiting.length} partitions do not show consumers their last records yet`];
}
