/** What the tasks have tried to commit, and what others have seen meanwhile. The final logs decide which commits took effect. */
import type { PartitionId } from '../../../src/model/ids.ts';
import type { Run } from '../cluster/run.ts';
import type { Form, StoredEntry, Work } from './plugin.ts';

export type Ends = ReadonlyMap<PartitionId, number>;

export interface Commit extends Work {
  readonly name: string;
  /** The transactional id. */
  readonly task: string;
  /** The task's offset before it. */
  readonly from: number;
  /** A newer owner had opened the transactional id before the commit began. */
  readonly isDeposed: boolean;
  isAcknowledged: boolean;
  isReplied: boolean;
  /** The offsets of its committed records, by partition. */
  readonly stored: Map<PartitionId, number[]>;
}

/** The commits of a task up to an offset must lie before these ends. */
export interface Sighting {
  readonly what: string;
  readonly task: string;
  readonly offset: number;
  readonly ends: Ends;
  /** The forms of later commits that must have no record before the ends. */
  readonly excludes?: readonly Form[];
}

/** Each value ends with the name of its commit. */
export const signed = (value: string | number, commit: string): string => `${value} by ${commit}`;
const signerOf = (value: string): string => value.split(' by ')[1] ?? '';

export class History {
  readonly #run: Run;
  readonly commits = new Map<string, Commit>();
  readonly sightings: Sighting[] = [];

  constructor(run: Run) {
    this.#run = run;
  }

  /** Call once for each partition, with all its committed records. */
  found(log: PartitionId, entries: readonly StoredEntry[]): void {
    const latest = new Map<string, Commit>();
    for (const { offset, key, value } of entries) {
      const commit = this.commits.get(signerOf(value));
      this.#run.check(commit !== undefined, `partition ${log} has the unknown record ${value}`);
      if (commit === undefined) continue;
      const offsets = commit.stored.get(log) ?? [];
      const expected = commit.writes.get(log)?.[offsets.length];
      this.#run.check(
        expected?.key === key && expected.value === value,
        `partition ${log} repeats or misplaces ${value}`,
      );
      commit.stored.set(log, [...offsets, offset]);
      const before = latest.get(commit.task) ?? commit;
      this.#run.check(before.from <= commit.from, `partition ${log} has ${commit.name} after ${before.name}`);
      latest.set(commit.task, commit);
    }
  }

  /** @param offset the final one of the task's group. */
  check(task: string, offset: number): void {
    const run = this.#run;
    const effective = [...this.commits.values()].filter(
      (one) => one.task === task && (one.isAcknowledged || one.isReplied || one.stored.size > 0),
    );
    let reached = 0;
    for (const commit of effective.sort((a, b) => a.from - b.from)) {
      const { name, from, writes, stored } = commit;
      const missing = [...writes].filter(([log, { length }]) => stored.get(log)?.length !== length);
      run.check(missing.length === 0, `${name} has taken effect without partition ${missing.map(([log]) => log)}`);
      run.check(!commit.isDeposed, `${name} was committed by a deposed owner`);
      run.check(from === reached, `${name} continues at offset ${from}, but ${task} was at ${reached}`);
      reached = commit.offset;
      run.mark(`logged-commits: ${commit.form} commit`);
      if (!commit.isAcknowledged) run.mark('logged-commits: commit without a response');
    }
    run.check(offset === reached, `the group has offset ${offset} for ${task}, whose commits end at ${reached}`);
    for (const sighting of this.sightings) if (sighting.task === task) this.#checkSighting(sighting, effective);
  }

  #checkSighting({ what, task, offset, ends, excludes = [] }: Sighting, effective: readonly Commit[]): void {
    const run = this.#run;
    const isReal = offset === 0 || effective.some((commit) => commit.offset === offset);
    run.check(isReal, `${what} has offset ${offset} for ${task}, at which no commit ends`);
    for (const commit of effective)
      for (const [log, end] of ends) {
        const offsets = commit.stored.get(log) ?? [];
        const isCovered = commit.offset <= offset;
        if (!offsets.some((one) => (isCovered ? one >= end : one < end && excludes.includes(commit.form)))) continue;
        const has = `${what} has offset ${offset} for ${task} and the end ${end} for partition ${log}`;
        run.cluster.violate(`${has}, but ${commit.name} reaches ${commit.offset} and is stored at ${offsets}`);
      }
  }
}
