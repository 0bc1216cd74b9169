/**
 * The recorded users of a scheduler's waiting messages. A partition numbers its messages in order, so consecutive
 * messages of one sender share a run of ids, and equal delegations are stored once.
 */

import { partitionPoint } from '../../../base/collections.ts';
import type { Delegation } from '../../../model/access/access.ts';
import { Usage } from '../../../model/budgets/usage.ts';

/** Part of the storage format. */
export interface SenderRun {
  readonly first: number;
  /** One past the last id. */
  end: number;
  /** How many of the messages still wait. */
  waiting: number;
  readonly delegation: Delegation;
}

/** Ends the recorded name of a deleted app's user, whose messages are cancelled when they are due. No account can have it. */
export const ENDED_USER = '\t(deleted)';

/** Allows for one finished run beside it. */
const RUN_BYTES = 140;
const delegationBytes = (json: string): number => 400 + 4 * json.length;

/** What the runs of all partitions have in common. */
export class SenderMemory {
  bytes = 0;
  readonly bytesByUser = new Usage();
  readonly messagesByUser = new Usage();
  readonly #shared = new Map<string, { readonly delegation: Delegation; runs: number }>();

  /** Returns the stored instance. */
  retain(given: Delegation): Delegation {
    const json = JSON.stringify(given);
    const shared = this.#shared.get(json) ?? { delegation: given, runs: 0 };
    this.#shared.set(json, shared);
    this.#charge(given, RUN_BYTES + (shared.runs++ === 0 ? delegationBytes(json) : 0));
    return shared.delegation;
  }

  release(delegation: Delegation): void {
    const json = JSON.stringify(delegation);
    const shared = this.#shared.get(json);
    const isLast = shared !== undefined && --shared.runs === 0;
    if (isLast) this.#shared.delete(json);
    this.#charge(delegation, -RUN_BYTES - (isLast ? delegationBytes(json) : 0));
  }

  #charge({ runAs }: Delegation, bytes: number): void {
    this.bytes += bytes;
    this.bytesByUser.add(runAs.user, bytes);
  }
}

/** The senders of one partition's messages. */
export class Senders {
  /** The waiting messages that have a recorded user. */
  count = 0;
  readonly #memory: SenderMemory;
  /** In id order. Finished runs stay until they are the majority. */
  #runs: SenderRun[] = [];
  #finished = 0;

  constructor(memory: SenderMemory) {
    this.#memory = memory;
  }

  get runs(): SenderRun[] {
    return this.#runs.filter(({ waiting }) => waiting > 0);
  }

  of(id: number): Delegation | undefined {
    return this.#runOf(id)?.delegation;
  }

  /** The run must follow all earlier ones. */
  add({ first, end, waiting, delegation: given }: SenderRun): void {
    const delegation = this.#memory.retain(given);
    const last = this.#runs.at(-1);
    this.#count(delegation, waiting);
    if (last?.delegation === delegation && last.end === first && last.waiting > 0) {
      last.end = end;
      last.waiting += waiting;
      this.#memory.release(delegation);
    } else this.#runs.push({ first, end, waiting, delegation });
  }

  /** Call when a message stops waiting. */
  remove(id: number): void {
    const run = this.#runOf(id);
    if (run === undefined) return;
    this.#count(run.delegation, -1);
    if (--run.waiting > 0) return;
    this.#memory.release(run.delegation);
    if (2 * ++this.#finished <= this.#runs.length) return;
    this.#runs = this.runs;
    this.#finished = 0;
  }

  /** Records a user in those of the waiting messages that have none, or have the `replaced` one. */
  assign(waiting: Iterable<{ readonly id: number }>, delegation: Delegation, replaced?: string): void {
    const gaps = new Map<number, SenderRun>();
    for (const { id } of waiting) {
      if (this.#runOf(id) !== undefined) continue;
      const next = this.#firstEndingAfter(id);
      const { first = id, end = id + 1, waiting = 0 } = gaps.get(next) ?? {};
      gaps.set(next, { first: Math.min(first, id), end: Math.max(end, id + 1), waiting: waiting + 1, delegation });
    }
    const runs = [...this.runs, ...gaps.values()].sort((one, other) => one.first - other.first);
    this.clear();
    for (const run of runs) this.add(run.delegation.runAs.user === replaced ? { ...run, delegation } : run);
  }

  clear(): void {
    for (const { delegation, waiting } of this.runs) {
      this.#count(delegation, -waiting);
      this.#memory.release(delegation);
    }
    this.#runs = [];
    this.#finished = 0;
  }

  #count({ runAs }: Delegation, messages: number): void {
    this.count += messages;
    this.#memory.messagesByUser.add(runAs.user, messages);
  }

  #runOf(id: number): SenderRun | undefined {
    const run = this.#runs[this.#firstEndingAfter(id)];
    return run !== undefined && run.first <= id ? run : undefined;
  }

  #firstEndingAfter(id: number): number {
    return partitionPoint(this.#runs.length, (index) => (this.#runs[index]?.end ?? 0) <= id);
  }
}
