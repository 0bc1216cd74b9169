/**
 * Journal startup. Scans this shard's files and any written with a different shard count, validates them, truncates
 * torn tails and makes the remaining data durable.
 */

import type { Context } from '../../runtime/actor.ts';
import type { DiskEntry, DiskError, DiskFile } from '../../runtime/ports.ts';
import { groupBy } from '../../src/base/collections.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER, parseJournalName } from '../../src/core/log/format/paths.ts';
import {
  classifyFiles,
  type FileRecovery,
  type FileReport,
  writtenSinceLoss,
} from '../../src/core/log/journal/scan.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { rewrite } from '../rewrite.ts';
import { type PacksStart, readPacks } from './packs/start.ts';
import { JournalScanner } from './scanner.ts';

export interface StartFile {
  readonly name: string;
  readonly needs: ReadonlyMap<PartitionId, Offset>;
  /** Write groups from this number onward are ignored. */
  readonly behind: number;
  readonly recycle: boolean;
}
export interface JournalStart {
  /** See {@link writtenSinceLoss}. */
  readonly knownTails: Set<PartitionId> | null;
  readonly nextNumber: number;
  readonly nextSequence: number;
  /** In write order. */
  readonly files: readonly StartFile[];
  /** Last known durable offset of each partition. */
  readonly durable: ReadonlyMap<PartitionId, Offset>;
  readonly damaged: ReadonlySet<string>;
  /** End offset, per partition, of directly written batches that may not have been fsynced in their segments. */
  readonly unsynced: ReadonlyMap<PartitionId, Offset>;
  /** Files written with a different shard count. Every shard reads them and shard 0 deletes them. */
  readonly shared: ReadonlySet<string>;
}

/**
 * Sequence numbers jump by a random step at startup. A recycled file still contains old client data, so a client that
 * could predict the sequence could forge a write group.
 */
const SEQUENCE_STEP_MAX = 2 ** 28;

export function readJournals(
  context: Context<Continuation>,
  crc32c: Crc32c,
  done: (start: JournalStart, packs: PacksStart) => void,
): void {
  new Start(context, crc32c, done).begin();
}

class Start {
  readonly #context: Context<Continuation>;
  readonly #scanner: JournalScanner;
  readonly #done: (start: JournalStart) => void;
  #files: readonly string[] = [];
  readonly #reports: FileReport[] = [];
  #names: { readonly name: string; readonly shard: number; readonly sequence: number }[] = [];

  constructor(context: Context<Continuation>, crc32c: Crc32c, done: (start: JournalStart, packs: PacksStart) => void) {
    this.#context = context;
    this.#scanner = new JournalScanner(context, crc32c);
    this.#done = (start) => readPacks(context, this.#files, crc32c, (packs) => done(start, packs));
  }

  /** Creates the journal and partitions directories and makes them durable before anything is written to them. */
  begin(): void {
    const { disk } = this.#context;
    const list = (): void =>
      disk.list(JOURNAL_FOLDER, (error, entries) => resume(() => this.#listed(error, entries ?? [])));
    const then = (next: () => void) => (error: DiskError | null) =>
      resume(() => {
        throwOnError(error);
        next();
      });
    const sync = (): void => disk.syncFolder('.', then(list));
    const second = (): void => disk.makeFolder(PARTITIONS_FOLDER, then(sync));
    disk.makeFolder(JOURNAL_FOLDER, then(second));
  }

  #listed(error: DiskError | null, entries: readonly DiskEntry[]): void {
    throwOnError(error);
    this.#files = entries.map(({ name }) => name);
    for (const name of this.#files) {
      const parsed = parseJournalName(name);
      if (parsed !== null) this.#names.push({ name, ...parsed });
    }
    this.#names.sort((a, b) => a.sequence - b.sequence || a.shard - b.shard);
    this.#scan(0);
  }

  /** Scans the files one at a time, in write order. */
  #scan(index: number): void {
    const file = this.#names[index];
    if (file === undefined) {
      this.#validate();
      return;
    }
    const { shard, shards } = this.#context;
    const ofOther = (first: { shard: number; shards: number }): boolean =>
      first.shards === shards && first.shard !== shard;
    this.#scanner.report(file.name, file.sequence, ofOther, (report) => {
      const isEmpty = report.groups.length === 0;
      if (isEmpty ? this.#ownsEmpty(file.shard) : !ofOther(report)) this.#reports.push(report);
      this.#scan(index + 1);
    });
  }

  #ownsEmpty(shard: number): boolean {
    return shard === this.#context.shard || (shard >= this.#context.shards && this.#context.shard === 0);
  }

  #validate(): void {
    const series = groupBy(this.#reports, ({ groups, name, shards, shard }) =>
      groups.length === 0 ? `empty ${name}` : `${shards}/${shard}`,
    );
    const verdicts = [...series.values()].flatMap((files) => classifyFiles(files));
    verdicts.sort((a, b) => a.file.sequence - b.file.sequence || (a.file.name < b.file.name ? -1 : 1));
    this.#repair(verdicts, 0, this.#result(verdicts));
  }

  /** Truncates torn tails and fsyncs the rest. No data is replayed before that. */
  #repair(verdicts: readonly FileRecovery[], index: number, start: JournalStart): void {
    const verdict = verdicts[index];
    if (verdict === undefined) {
      this.#done(start);
      return;
    }
    const path = `${JOURNAL_FOLDER}/${verdict.file.name}`;
    this.#logFindings(verdict, path);
    const next = (): void => this.#repair(verdicts, index + 1, start);
    const makeDurable = (): void => {
      const from = verdict.unprovenFrom ?? Number.POSITIVE_INFINITY;
      // The unused rest of the file would take new blocks on a file system that copies on write.
      const to = verdict.file.groups.at(-1)?.end ?? 0;
      // A direct write could not cover the part of a block at which dense groups may end.
      rewrite(this.#context, { path, direct: false, from, to }, next);
    };
    const cutAt = verdict.cutAt ?? discardedFrom(verdict);
    if (cutAt === null) makeDurable();
    else this.#truncate(path, cutAt, makeDurable);
  }

  #truncate(path: string, position: number, done: () => void): void {
    const { disk } = this.#context;
    disk.open(path, { mode: 'write', direct: true }, (error, file) =>
      resume(() => {
        throwOnError(error);
        if (file !== undefined) this.#truncateAndClose(file, position, done);
      }),
    );
  }

  #truncateAndClose(file: DiskFile, position: number, done: () => void): void {
    const { disk } = this.#context;
    disk.truncate(file, position, (error) =>
      resume(() => {
        throwOnError(error);
        disk.close(file, () => resume(done));
      }),
    );
  }

  #logFindings({ cutAt, damaged, file }: FileRecovery, path: string): void {
    if (cutAt !== null) {
      const unfinished = file.unfinished === null ? 0 : 1;
      const cut = file.groups.filter((group) => group.position >= cutAt).length + unfinished;
      this.#context.log.warn({ file: path, position: cutAt, groups: cut }, 'truncated a torn tail of the journal');
    }
    if (damaged.length > 0) this.#context.log.error({ file: path, groups: damaged }, 'the journal is damaged');
  }

  #result(verdicts: readonly FileRecovery[]): JournalStart {
    const { shard, shards } = this.#context;
    const files: StartFile[] = [];
    const durable = new Map<PartitionId, Offset>();
    const direct = new Map<PartitionId, Offset>();
    const damaged = new Set<string>();
    const shared = new Set<string>();
    let nextNumber = 1;
    for (const verdict of verdicts) {
      const { file, numbers } = verdict;
      const isOwn = file.groups.length === 0 || (file.shards === shards && file.shard === shard);
      if (isOwn) nextNumber = Math.max(nextNumber, numbers[1]);
      else shared.add(file.name);
      if (verdict.damaged.length > 0) damaged.add(file.name);
      const needs = needsOf(verdict, (partition) => partition % shards === shard, durable, direct);
      files.push({ name: file.name, needs, behind: numbers[1], recycle: false });
    }
    const last = Math.max(0, ...this.#names.map((name) => name.sequence));
    const nextSequence = last + 1 + this.#context.random.below(SEQUENCE_STEP_MAX);
    const unproven = new Map([...direct].filter(([partition, to]) => to > (durable.get(partition) ?? 0)));
    return {
      nextNumber,
      nextSequence,
      files,
      durable,
      unsynced: unproven,
      damaged,
      shared,
      knownTails: writtenSinceLoss(verdicts),
    };
  }
}

/**
 * Position of the first write group discarded after a write failure. These groups must be truncated: only the next file
 * marks them invalid, and it may be deleted first.
 */
function discardedFrom({ file, numbers, damaged }: FileRecovery): number | null {
  const last = file.unfinished === null ? [] : [file.unfinished];
  const first = [...file.groups, ...last].find(({ number }) => number >= numbers[1]);
  return damaged.length > 0 ? null : (first?.position ?? null);
}

function needsOf(
  { file, numbers }: FileRecovery,
  isOurs: (partition: PartitionId) => boolean,
  durable: Map<PartitionId, Offset>,
  direct: Map<PartitionId, Offset>,
): ReadonlyMap<PartitionId, Offset> {
  const needs = new Map<PartitionId, Offset>();
  for (const group of file.groups) {
    if (group.number >= numbers[1]) break;
    for (const { partition, next, durable: known, directTo } of group.partitions) {
      if (!isOurs(partition)) continue;
      if (directTo > 0) direct.set(partition, directTo);
      needs.set(partition, next);
      // The last value counts, because a replica's reset lowers it.
      durable.set(partition, known);
    }
  }
  return needs;
}

/** A shard cannot run without its journal, so errors throw and the supervisor retries. */
function throwOnError(error: DiskError | null): void {
  if (error !== null) throw new Error(`failed to read the journal: ${error.message}`);
}
