/**
 * Restores single topics into a running cluster. Each is created read-only under a new id, filled at its old offsets, and
 * opened. Its batches lose their producers as a mirror's do, because the cluster's coordinators know nothing of them.
 */

import { crc32c } from '../client/checksum.ts';
import { CallboardError } from '../client/index.ts';
import { toCopyable } from '../core/mirror/batches.ts';
import type { TransactionRecord } from '../core/transaction/record.ts';
import { Transactions } from '../core/transaction/transactions.ts';
import { batchesIn, readBaseOffset, readProducerId } from '../model/batch.ts';
import { isControl, isTransactional, readMarker } from '../model/control.ts';
import { impactUnknown } from '../model/dependents.ts';
import { notSupported } from '../model/features.ts';
import { FIRST_TRANSACTION_PARTITION, type PartitionId, TRANSACTION_PARTITIONS } from '../model/ids.ts';
import type { Impact } from '../model/impact.ts';
import { MIB } from '../model/limits.ts';
import { matchesGlob } from '../model/mirror/spec.ts';
import { quoteShort } from '../model/text.ts';
import { isInternal, type Topic } from '../model/topic.ts';
import type { RestoreRequest } from '../requests/backups.ts';
import { call, inParallel, type Job } from './job.ts';
import { type BackedUpLog, BackupDamaged, type Manifest, type Piece, sizeOf } from './manifest.ts';
import { repeatsOf } from './repeats.ts';
import { appendPieces, expiryNotes, isVolatile, withoutRetention } from './restore.ts';
import type { Target } from './target.ts';
import { readMetadata, readState, topicsOf } from './verify.ts';

export interface TopicChoice {
  /** Names with `*` and `?`. */
  readonly topics: readonly string[];
  /** The new name, in which `*` stands for the old one. */
  readonly as?: string | undefined;
  readonly retention?: boolean | undefined;
  /** Restores although consumers would handle messages again. */
  readonly allowRepeats?: boolean | undefined;
  /** Stops after the checks, and reads no records. */
  readonly dryRun?: boolean | undefined;
}

/** The restore would make consumers repeat their work, and has changed nothing. */
export class WouldRepeat extends Error {
  readonly impact: Impact;

  constructor(impact: Impact) {
    super('the restore would make consumers repeat their work, because it cannot bring back their positions');
    this.impact = impact;
  }
}

interface Aborted {
  readonly producer: number;
  readonly first: number;
  readonly last: number;
}

export async function restoreTopics(target: Target, manifest: Manifest, job: Job, choice: TopicChoice) {
  const metadata = await readMetadata(target, manifest);
  const topics = choose(topicsOf(metadata), manifest, choice);
  const step = (action: RestoreRequest['action'], topic: Topic, batchBytes = 0) => {
    const bytes = Buffer.from(JSON.stringify([{ type: 'topic', topic }]));
    const needs = { featureLevel: manifest.featureLevel, batchBytes, keyIds: [] };
    return call(job, { call: 'restore', action, id: manifest.id, bytes, needs });
  };
  const adaptations: string[] = [];
  for (const topic of topics) adaptations.push(...(await step('checkTopic', topic).catch(explainUnknownAction)).notes);
  const check = repeatsOf(target, manifest, metadata, job, topics);
  const impact = await (choice.allowRepeats ? check.catch(impactUnknown) : check);
  if (impact.notes.length > 0 && !choice.allowRepeats) throw new WouldRepeat(impact);

  const ids = new Set(topics.map(({ id }) => id));
  const logs = manifest.logs.filter(({ topic }) => ids.has(topic));
  const bytes = sizeOf(logs.flatMap(({ pieces }) => pieces));
  const notes = expiryNotes(topics, Date.now() - manifest.createdAt);
  const restored = topics.map(({ name }) => name);
  if (choice.dryRun) return { restored, bytes, notes: [...notes, ...adaptations], impact };
  job.progress.begin(`verifying ${manifest.id}`, bytes);
  const committing = await committingProducers(target, manifest);
  const scans = await inParallel(logs, job.signal, (log) => scan(target, log, committing, job));
  const batchBytes = scans.reduce((most, { largest }) => Math.max(most, largest), 0);

  job.progress.begin('restoring', bytes);
  for (const topic of topics) {
    const { batchBytesMax, notes: adapted, into: created } = await step('beginTopic', topic, batchBytes);
    notes.push(...adapted);
    if (created === undefined) continue;
    const own = scans.filter(({ log }) => log.topic === topic.id);
    // A node that restarts may lose records of a topic without fsync, which a second pass appends again.
    for (let pass = isVolatile(topic) ? 2 : 1; pass > 0; pass--)
      await inParallel(own, job.signal, ({ log, aborted }, signal) => {
        const into = { topic: created.id, log: created.partitions[topic.partitions.indexOf(log.log)] as PartitionId };
        const read = async (piece: Piece): Promise<Uint8Array> => committedOf(await target.read(piece), piece, aborted);
        return appendPieces({ ...job, signal }, { ...log, ...into }, read, Math.min(MIB, batchBytesMax));
      });
    await step('finishTopic', topic);
  }
  return { restored, bytes, notes, impact };
}

/** A node of an earlier release takes the request for a malformed one. */
function explainUnknownAction(error: Error): never {
  throw error.message.startsWith('action: ')
    ? CallboardError.from(notSupported('topicRestores', 'INVALID_REQUEST'))
    : error;
}

/** The chosen topics under their new names. */
function choose(all: readonly Topic[], { id }: Manifest, { topics, as = '*', retention = true }: TopicChoice): Topic[] {
  const chosen = new Set(
    topics.flatMap((pattern) => {
      const found = all.filter(({ name }) => !isInternal(name) && matchesGlob(pattern, name));
      if (found.length > 0) return found;
      throw new CallboardError('INVALID_REQUEST', `backup ${id} has no topic that matches ${quoteShort(pattern)}`);
    }),
  );
  if (chosen.size > 1 && !as.includes('*'))
    throw new CallboardError(
      'INVALID_REQUEST',
      `${chosen.size} topics cannot get one name; use a * in --as, as in '*.restored'`,
    );
  return [...chosen].map((topic) => ({
    ...(retention ? topic : withoutRetention(topic)),
    name: as.replaceAll('*', topic.name),
  }));
}

/** The producers whose commit was decided at the cut, while some of its markers were still to be written. */
async function committingProducers(target: Target, { logs }: Manifest): Promise<Set<number>> {
  const transactions = new Transactions();
  for (const log of logs)
    if (log.log >= FIRST_TRANSACTION_PARTITION && log.log < FIRST_TRANSACTION_PARTITION + TRANSACTION_PARTITIONS)
      for (const record of await readState(target, log)) transactions.apply(record as TransactionRecord);
  return new Set([...transactions.all()].flatMap(({ state, producer }) => (state === 'committing' ? producer : [])));
}

/** Reads a whole log, and finds its largest batch and the transactions that were aborted or undecided. */
async function scan(target: Target, log: BackedUpLog, committing: ReadonlySet<number>, { progress }: Job) {
  const open = new Map<number, number>();
  const aborted: Aborted[] = [];
  let largest = 0;
  for (const piece of log.pieces) {
    for (const batch of batchesIn(await target.read(piece))) {
      largest = Math.max(largest, batch.length);
      const [producer, offset] = [readProducerId(batch), readBaseOffset(batch)];
      const first = open.get(producer) ?? offset;
      if (!isControl(batch) && isTransactional(batch)) open.set(producer, first);
      else if (isControl(batch) && open.delete(producer) && readMarker(batch) === 'abort')
        aborted.push({ producer, first, last: offset });
    }
    progress.done += piece.bytes;
  }
  for (const [producer, first] of open) if (!committing.has(producer)) aborted.push({ producer, first, last: log.end });
  return { log, aborted, largest };
}

function committedOf(batches: Uint8Array, { start, end, hash }: Piece, aborted: readonly Aborted[]): Uint8Array {
  const overlapping = aborted.filter(({ first, last }) => first < end && last >= start);
  const starts = overlapping.map(({ producer, first }) => [producer, first] as const);
  const { bytes, obstacle } = toCopyable(batches, starts, { from: start, batchBytesMax: batches.length }, crc32c);
  if (obstacle !== null) throw new BackupDamaged(`data/${hash}: ${obstacle.message}`);
  return bytes;
}
