/**
 * Fills read-only topics of a running cluster with a backup's records, at their old offsets. The batches lose their
 * producers as a mirror's do, because the cluster's coordinators know nothing of them.
 */

import { crc32c } from '../client/checksum.ts';
import { CallboardError } from '../client/index.ts';
import { toCopyable } from '../core/mirror/batches.ts';
import type { TransactionRecord } from '../core/transaction/record.ts';
import { Transactions } from '../core/transaction/transactions.ts';
import type { GroupOffsets } from '../model/groups/group.ts';
import { isTransactionLog, type PartitionId } from '../model/ids.ts';
import { MIB } from '../model/limits.ts';
import type { RestoredTopic } from '../model/operations/backup.ts';
import type { Topic } from '../model/topics/topic.ts';
import { batchesIn, readBaseOffset, readProducerId } from '../records/batch.ts';
import { isControl, isTransactional, readMarker } from '../records/control.ts';
import type { ReplyOf, RequestOf } from '../requests/request.ts';
import { type BackedUpLog, BackupDamaged, type Manifest, type Piece, sizeOf } from './manifest.ts';
import { appendPieces, isVolatile } from './restore.ts';
import { call, inParallel, type Run } from './run.ts';
import type { Target } from './target.ts';
import { readState } from './verify.ts';

interface Aborted {
  readonly producer: number;
  readonly first: number;
  readonly last: number;
}

export class TopicCopy {
  readonly #target: Target;
  readonly #manifest: Manifest;
  readonly #run: Run;
  readonly #aborted = new Map<PartitionId, readonly Aborted[]>();
  #batchBytes = 0;

  constructor(target: Target, manifest: Manifest, run: Run) {
    this.#target = target;
    this.#manifest = manifest;
    this.#run = run;
  }

  step(action: RequestOf<'restore'>['action'], records: readonly unknown[]): Promise<ReplyOf<'restore'>> {
    const { id, featureLevel } = this.#manifest;
    const needs = { featureLevel, batchBytes: this.#batchBytes, keyIds: [] };
    const bytes = Buffer.from(JSON.stringify(records));
    return call(this.#run, { call: 'restore', action, id, bytes, needs }).catch(explainUnknownAction);
  }

  logsOf(topics: readonly Topic[]): BackedUpLog[] {
    const ids = new Set(topics.map(({ id }) => id));
    return this.#manifest.logs.filter(({ topic }) => ids.has(topic));
  }

  /** Reads the logs that are to be copied, before anything is changed. */
  async verify(logs: readonly BackedUpLog[]): Promise<void> {
    const run = this.#run;
    run.progress.begin(`verifying ${this.#manifest.id}`, bytesOf(logs));
    const { committing } = await unfinishedCommits(this.#target, this.#manifest);
    await inParallel(logs, run.signal, async (log) => {
      const { aborted, largest } = await scan(this.#target, log, committing, run);
      this.#aborted.set(log.log, aborted);
      this.#batchBytes = Math.max(this.#batchBytes, largest);
    });
    run.progress.begin('restoring', bytesOf(logs));
  }

  /** @param begun the reply to `beginTopic`. */
  async fillTopic(topic: Topic, begun: ReplyOf<'restore'>): Promise<void> {
    // A node that restarts may lose records of a topic without fsync, which a second pass appends again.
    for (let pass = isVolatile(topic) ? 2 : 1; pass > 0; pass--)
      await this.fill(this.logsOf([topic]), topic.partitions, begun);
  }

  /** @param partitions the backup's ids of the partitions that `begun` has created. */
  async fill(
    logs: readonly BackedUpLog[],
    partitions: readonly PartitionId[],
    begun: ReplyOf<'restore'>,
  ): Promise<void> {
    const created = begun.into as RestoredTopic;
    await inParallel(logs, this.#run.signal, (log, signal) => {
      const into = { topic: created.id, log: created.partitions[partitions.indexOf(log.log)] as PartitionId };
      const read = async (piece: Piece): Promise<Uint8Array> =>
        committedOf(await this.#target.read(piece), piece, this.#aborted.get(log.log) ?? []);
      return appendPieces({ ...this.#run, signal }, { ...log, ...into }, read, Math.min(MIB, begun.batchBytesMax));
    });
  }
}

function explainUnknownAction(error: unknown): never {
  if (!(error instanceof CallboardError && error.message.includes('action: must be one of'))) throw error;
  throw new CallboardError(
    'INVALID_REQUEST',
    'the node is too old to check whether queues and plugins can be restored safely; upgrade it, or use the command of its release',
  );
}

export const bytesOf = (logs: readonly BackedUpLog[]): number => sizeOf(logs.flatMap(({ pieces }) => pieces));

export interface UnfinishedCommits {
  /** The producers whose commit was decided at the cut, while some of its markers were still to be written. */
  readonly committing: ReadonlySet<number>;
  /** The offsets of logged commits that had not reached their groups. The cut has the batches of those commits. */
  readonly owed: readonly GroupOffsets[];
}

export async function unfinishedCommits(target: Target, { logs }: Manifest): Promise<UnfinishedCommits> {
  const transactions = new Transactions();
  for (const log of logs)
    if (isTransactionLog(log.log))
      for (const record of await readState(target, log)) transactions.apply(record as TransactionRecord);
  const all = [...transactions.all()];
  const committing = new Set(all.flatMap(({ state, producer }) => (state === 'committing' ? producer : [])));
  return { committing, owed: all.flatMap(({ owed }) => owed ?? []) };
}

/** Reads a whole log, and finds its largest batch and the transactions that were aborted or undecided. */
async function scan(target: Target, log: BackedUpLog, committing: ReadonlySet<number>, { progress }: Run) {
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
  return { aborted, largest };
}

function committedOf(batches: Uint8Array, { start, end, hash }: Piece, aborted: readonly Aborted[]): Uint8Array {
  const overlapping = aborted.filter(({ first, last }) => first < end && last >= start);
  const starts = overlapping.map(({ producer, first }) => [producer, first] as const);
  const { bytes, obstacle } = toCopyable(batches, starts, { from: start, batchBytesMax: batches.length }, crc32c);
  if (obstacle !== null) throw new BackupDamaged(`data/${hash}: ${obstacle.message}`);
  return bytes;
}
