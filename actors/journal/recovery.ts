/**
 * Replays the journal to starting partitions. One pass over the files serves many waiting partitions. Files are read in
 * windows, and the next window is read once every partition has consumed the current one.
 */
import type { Address, ArenaRef, Context } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { parseJournalName } from '../../src/core/log/format/paths.ts';
import type { Holding } from '../../src/core/log/journal/files.ts';
import type { Journal } from '../../src/core/log/journal/journal.ts';
import { FileScan, type FoundGroup } from '../../src/core/log/journal/scan.ts';
import { CHUNK_BYTES_FIRST } from '../../src/core/log/partition/partition-log.ts';
import type { TailBatch } from '../../src/core/log/partition/replay.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { type JournalResponse, journalClient } from './contract.ts';
import { JournalScanner } from './scanner.ts';

interface Requester {
  readonly address: Address;
  /** Location of the partition's batches, by file name. */
  files: ReadonlyMap<string, Holding>;
  era: number;
  /** End offset of acknowledged batches that exist only in a failed journal file; 0 if there are none. */
  owed: Offset;
  /** Base offset of the first such batch that was replayed. */
  lostFrom: Offset | undefined;
}

interface Found {
  readonly group: number;
  readonly batch: TailBatch;
}

const NOTHING: Holding = { behind: 0, upTo: 0 as Offset };
/** Partitions start on demand, so a client that visits them one by one would cause a pass for each. */
const LAZY_PASSES = 8;
const STARTS_PER_PASS = 1_024;

export class JournalRecovery {
  readonly #context: Context<Continuation>;
  readonly #crc32c: Crc32c;
  readonly #scanner: JournalScanner;
  /** The partitions of a pass cannot free their memory before it ends. */
  readonly #passMax: number;
  /** Partitions waiting for the next pass, and those served by the current one. */
  #waiting = new Map<PartitionId, Requester>();
  #serving = new Map<PartitionId, Requester>();
  /** Partitions still using the current window. `#next` runs when the last one finishes. */
  readonly #holders = new Set<PartitionId>();
  #next: (() => void) | null = null;
  #running = false;
  #passes = 0;
  /** The partitions that have yet to be started for a pass. */
  #dormant: PartitionId[] | undefined;
  hasDamage = false;
  /** Set if the journal has lost entries: the partitions that have written since. */
  knownTails: Set<PartitionId> | null = null;

  /** @param journalBytes the size of all journal files. A pass takes as much again for the first chunks of its partitions. */
  constructor(context: Context<Continuation>, crc32c: Crc32c, journalBytes: number) {
    this.#passMax = Math.ceil(journalBytes / CHUNK_BYTES_FIRST);
    this.#context = context;
    this.#crc32c = crc32c;
    this.#scanner = new JournalScanner(context, crc32c);
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  has(partition: PartitionId): boolean {
    return this.#waiting.has(partition) || this.#serving.has(partition);
  }

  mayLackTail(partition: PartitionId): boolean {
    return this.knownTails?.has(partition) === false;
  }

  enqueue(partition: PartitionId, address: Address): void {
    this.#drop(partition);
    this.#context.watch(address);
    this.#waiting.set(partition, { address, files: new Map(), era: 0, owed: 0 as Offset, lostFrom: undefined });
  }

  /** Called while journal writes are paused. Starts a pass unless one is running, then resumes writes. */
  run(journal: Journal<Address>): void {
    if (!this.#running && this.hasWaiting) this.#begin(journal);
    journal.release();
  }

  #begin(journal: Journal<Address>): void {
    this.#running = true;
    const waiting = [...this.#waiting];
    this.#serving = new Map(waiting.slice(0, this.#passMax));
    this.#waiting = new Map(waiting.slice(this.#passMax));
    const names = new Map<string, number>();
    const { lost } = journal.files;
    for (const [partition, requester] of this.#serving) {
      const { era, owed } = journal.forget(partition);
      const files = new Map(journal.files.holding(partition));
      if (lost !== null && owed > 0)
        files.set(lost.name, { behind: lost.behind, upTo: files.get(lost.name)?.upTo ?? (0 as Offset) });
      Object.assign(requester, { era, owed, files } satisfies Partial<Requester>);
      for (const name of files.keys()) names.set(name, parseJournalName(name)?.sequence ?? 0);
    }
    const ordered = [...names].sort((a, b) => a[1] - b[1]);
    const scanFile = (index: number): void => {
      const file = ordered[index];
      if (file === undefined) this.#end(journal);
      else {
        const [name, sequence] = file;
        const next = (): void => scanFile(index + 1);
        const lostAt = name === lost?.name ? lost.from : Number.POSITIVE_INFINITY;
        const take = this.#window(name, journal, lostAt);
        // The failed file may be missing: the journal deletes it if partitions do not resend their batches in time.
        const hasFailed = name === lost?.name;
        this.#scanner.scan(name, new FileScan(sequence, this.#crc32c), take, next, hasFailed ? next : null, !hasFailed);
      }
    };
    if (++this.#passes >= LAZY_PASSES) this.#startDormant(journal);
    scanFile(0);
  }

  /** A watch starts its target. The next pack or flush would start these partitions too. */
  #startDormant(journal: Journal<Address>): void {
    this.#dormant ??= journal.files.partitions.filter((partition) => !journal.hasMet(partition));
    for (const partition of this.#dormant.splice(0, Math.min(STARTS_PER_PASS, this.#passMax))) {
      if (journal.hasMet(partition) || this.has(partition)) continue;
      const address = journalClient(this.#context.node, partition);
      this.#context.watch(address);
      this.#context.unwatch(address);
    }
  }

  #end(journal: Journal<Address>): void {
    for (const [partition, { address, era, lostFrom }] of this.#serving) {
      const mayLackTail = this.mayLackTail(partition);
      this.#context.reply(address, { type: 'recovered', era, lostFrom, mayLackTail } as JournalResponse);
      this.#context.unwatch(address);
    }
    this.#serving.clear();
    this.#running = false;
    if (this.hasWaiting) journal.hold();
  }

  /** @param lostAt number of the first lost write group. */
  #window(name: string, journal: Journal<Address>, lostAt: number) {
    return (groups: readonly FoundGroup[], arenaRef: ArenaRef, next: () => void): void => {
      for (const [partition, found] of byPartition(groups, this.#serving)) {
        const requester = this.#serving.get(partition) as Requester;
        const { behind, upTo } = requester.files.get(name) ?? NOTHING;
        const lost = batchesOf(found, lostAt, behind).filter(
          // Batches beyond the acknowledged offset were rejected and must not be replayed.
          ({ entry, damaged }) => entry.next <= requester.owed && !damaged,
        );
        requester.lostFrom ??= lost[0]?.entry.base;
        const kept = batchesOf(found, 0, Math.min(behind, lostAt)).filter(({ entry }) => entry.next <= upTo);
        const batches = [...kept, ...lost];
        if (batches.length === 0) continue;
        const durable = journal.durable.get(partition) ?? (0 as Offset);
        this.#holders.add(partition);
        const { hasDamage } = this;
        const tail: JournalResponse = {
          type: 'tail',
          file: name,
          batches,
          durable,
          hasDamage,
          arenaRef: arenaRef.retain(),
        };
        this.#context.reply(requester.address, tail);
      }
      this.#next = next;
      this.#advance();
    };
  }

  taken(partition: PartitionId): void {
    this.#holders.delete(partition);
    this.#advance();
  }

  /** Stops waiting for a partition that has terminated. */
  down(address: Address): void {
    for (const asked of [this.#waiting, this.#serving])
      for (const [partition, requester] of asked)
        if (requester.address.name === address.name && requester.address.incarnation === address.incarnation)
          this.#drop(partition);
  }

  #drop(partition: PartitionId): void {
    this.#waiting.delete(partition);
    this.#serving.delete(partition);
    this.taken(partition);
  }

  #advance(): void {
    if (this.#holders.size > 0) return;
    const next = this.#next;
    this.#next = null;
    next?.();
  }
}

/**
 * Includes batches that are already in segments: they reveal which earlier batches were truncated and had their offsets
 * reused.
 */
function byPartition(
  groups: readonly FoundGroup[],
  wanted: ReadonlyMap<PartitionId, unknown>,
): Map<PartitionId, Found[]> {
  const found = new Map<PartitionId, Found[]>();
  for (const { header, batches } of groups)
    for (const batch of batches) {
      const { partition } = batch.entry;
      if (!wanted.has(partition)) continue;
      if (!found.has(partition)) found.set(partition, []);
      found.get(partition)?.push({ group: header.number, batch });
    }
  return found;
}

/** The batches of the write groups numbered [from, behind). */
const batchesOf = (found: readonly Found[], from: number, behind: number): readonly TailBatch[] =>
  found.filter(({ group }) => from <= group && group < behind).map(({ batch }) => batch);
