/**
 * Gives partitions that start what the journal has of them: all that ask meanwhile are served by one pass over the files,
 * window by window; the next window comes when everybody has taken the last. A plain class inside the journal's actor.
 */
import type { Address, Context, Lease } from '../../runtime/actor.ts';
import { parseJournalName } from '../../src/log/format/paths.ts';
import type { Holding } from '../../src/log/journal/files.ts';
import type { Journal } from '../../src/log/journal/journal.ts';
import { FileScan, type FoundGroup } from '../../src/log/journal/scan.ts';
import type { TailBatch } from '../../src/log/partition/replay.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import type { Continuation } from '../continuation.ts';
import type { JournalAnswer } from './contract.ts';
import { JournalScanner } from './scanner.ts';

interface Asker {
  readonly address: Address;
  /** Where its batches are, by the names of files. */
  files: ReadonlyMap<string, Holding>;
  era: number;
  /** Behind what was acked and then lost with a file that still has it; 0: nothing was. */
  owed: Offset;
  /** Where the first batch begins that it was given of that. */
  lostFrom: Offset | undefined;
}

const NOTHING: Holding = { behind: 0, upTo: 0 as Offset };

export class JournalRecovery {
  readonly #context: Context<Continuation>;
  readonly #crc32c: Crc32c;
  readonly #scanner: JournalScanner;
  /** For the next pass, and of the present one. */
  #asking = new Map<PartitionId, Asker>();
  #serving = new Map<PartitionId, Asker>();
  /** Those that have the present window, and what follows when none is left. */
  readonly #holders = new Set<PartitionId>();
  #next: (() => void) | null = null;
  #running = false;

  constructor(context: Context<Continuation>, crc32c: Crc32c) {
    this.#context = context;
    this.#crc32c = crc32c;
    this.#scanner = new JournalScanner(context, crc32c);
  }

  get asked(): boolean {
    return this.#asking.size > 0;
  }

  ask(partition: PartitionId, address: Address): void {
    this.#drop(partition);
    this.#context.watch(address);
    this.#asking.set(partition, { address, files: new Map(), era: 0, owed: 0 as Offset, lostFrom: undefined });
  }

  /** The journal stands still. One pass at a time; it may go on writing while the pass reads. */
  run(journal: Journal<Address>): void {
    if (!this.#running && this.asked) this.#begin(journal);
    journal.release();
  }

  #begin(journal: Journal<Address>): void {
    this.#running = true;
    this.#serving = this.#asking;
    this.#asking = new Map();
    const names = new Map<string, number>();
    const { lost } = journal.files;
    for (const [partition, asker] of this.#serving) {
      const { era, owed } = journal.forget(partition);
      const files = new Map(journal.files.holding(partition));
      if (lost !== null && owed > 0)
        files.set(lost.name, { behind: lost.behind, upTo: files.get(lost.name)?.upTo ?? (0 as Offset) });
      Object.assign(asker, { era, owed, files } satisfies Partial<Asker>);
      for (const name of files.keys()) names.set(name, parseJournalName(name)?.sequence ?? 0);
    }
    const ordered = [...names].sort((a, b) => a[1] - b[1]);
    const goOn = (index: number): void => {
      const file = ordered[index];
      if (file === undefined) this.#end(journal);
      else {
        const [name, sequence] = file;
        const next = (): void => goOn(index + 1);
        const lostAt = name === lost?.name ? lost.from : Number.POSITIVE_INFINITY;
        const take = this.#window(name, journal, lostAt);
        // The one that has failed goes when the journal has waited long enough for partitions.
        this.#scanner.scan(name, new FileScan(sequence, this.#crc32c), take, next, name === lost?.name ? next : null);
      }
    };
    goOn(0);
  }

  #end(journal: Journal<Address>): void {
    for (const { address, era, lostFrom } of this.#serving.values()) {
      this.#context.reply(address, { type: 'recovered', era, lostFrom } as JournalAnswer);
      this.#context.unwatch(address);
    }
    this.#serving.clear();
    this.#running = false;
    if (this.asked) journal.hold();
  }

  /** @param lostAt number of the first group that was lost. */
  #window(name: string, journal: Journal<Address>, lostAt: number) {
    return (groups: readonly FoundGroup[], lease: Lease, next: () => void): void => {
      for (const [partition, asker] of this.#serving) {
        const { behind, upTo } = asker.files.get(name) ?? NOTHING;
        const lost = batchesOf(groups, partition, lostAt, behind).filter(
          // Behind what was acked there is what was refused.
          ({ entry, damaged }) => entry.next <= asker.owed && !damaged,
        );
        asker.lostFrom ??= lost[0]?.entry.base;
        const kept = batchesOf(groups, partition, 0, Math.min(behind, lostAt)).filter(
          ({ entry }) => entry.next <= upTo,
        );
        const batches = [...kept, ...lost];
        if (batches.length === 0) continue;
        const durable = journal.durable.get(partition) ?? (0 as Offset);
        this.#holders.add(partition);
        const tail: JournalAnswer = { type: 'tail', file: name, batches, durable, lease: lease.retain() };
        this.#context.reply(asker.address, tail);
      }
      this.#next = next;
      this.#moveOn();
    };
  }

  taken(partition: PartitionId): void {
    this.#holders.delete(partition);
    this.#moveOn();
  }

  /** A partition that asked is gone: nobody waits for it. */
  down(address: Address): void {
    for (const asked of [this.#asking, this.#serving])
      for (const [partition, asker] of asked)
        if (asker.address.name === address.name && asker.address.incarnation === address.incarnation)
          this.#drop(partition);
  }

  #drop(partition: PartitionId): void {
    this.#asking.delete(partition);
    this.#serving.delete(partition);
    this.taken(partition);
  }

  #moveOn(): void {
    if (this.#holders.size > 0) return;
    const next = this.#next;
    this.#next = null;
    next?.();
  }
}

/** Also what its segments have: it tells which of the others were given up, and their offsets given to it. */
function batchesOf(
  groups: readonly FoundGroup[],
  partition: PartitionId,
  from: number,
  behind: number,
): readonly TailBatch[] {
  const batches: TailBatch[] = [];
  for (const group of groups) {
    if (group.header.number >= behind) break;
    if (group.header.number < from) continue;
    for (const batch of group.batches) if (batch.entry.partition === partition) batches.push(batch);
  }
  return batches;
}
