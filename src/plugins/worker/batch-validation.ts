/** Validates the records of one batch in short turns, within a budget of processor time. */
import type { Rejection } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { MIB } from '../../model/limits.ts';
import type { Records } from '../../records/record.ts';
import { finishesWithin, processorMs } from '../../schemas/time-limit.ts';
import { NotCompiled } from '../../schemas/validator.ts';
import type { ChainedIntercept } from '../worker-protocol.ts';
import { REASON_CHARS_MAX } from './interceptor.ts';
import { messageAt } from './records.ts';

/** A turn starts no record after this time, and is interrupted after twice as much. */
const TURN_MS = 50;
/** A busy machine needs longer turns to grant a budget. This keeps them well below the process's deadline. */
const TURN_MS_MAX = 4_000;
/** In processor time. A record's budget grows with its size. */
export const VALIDATION_BUDGET = { recordMs: 250, recordMsPerMib: 500, batchMs: 5_000 };

export interface Problem {
  readonly reason: string;
  /** False if the record is only counted. */
  readonly rejects: boolean;
}

/**
 * @param failure is the result of every check, instead of running it.
 * @throws NotCompiled
 */
export type FindProblem = (record: ReceivedMessage, failure?: string) => Problem | null;

export class BatchValidation {
  readonly #call: ChainedIntercept;
  readonly #findProblem: FindProblem;
  readonly #budget: typeof VALIDATION_BUDGET;
  readonly #skipped: ReadonlySet<number>;
  readonly #problems = new Map<number, Problem>();
  /** The next record. An interrupted turn may repeat one, which does no harm. */
  #index = 0;
  #isDone = false;
  #usedMs = 0;
  /** Set while the next record gets turns of its own, because it was interrupted. */
  #slow: { usedMs: number; attempts: number } | null = null;

  constructor(call: ChainedIntercept, findProblem: FindProblem, budget = VALIDATION_BUDGET) {
    this.#call = call;
    this.#findProblem = findProblem;
    this.#budget = budget;
    this.#skipped = new Set(call.rejected.map(([index]) => index));
  }

  get invalidCount(): number {
    return this.#problems.size;
  }

  get rejections(): Rejection[] {
    return [...this.#problems].flatMap(([index, { reason, rejects }]): Rejection[] =>
      rejects ? [[index, reason.slice(0, REASON_CHARS_MAX)]] : [],
    );
  }

  /**
   * Resolves with whether the batch is finished.
   * @param records start at the batch's first record.
   */
  async takeTurn(records: Records): Promise<boolean> {
    for (let index = 0; index < this.#index; index++) records.next();
    const next = (): ReceivedMessage | null => (records.next() ? messageAt(records, this.#call.topic, -1) : null);
    const startedMs = processorMs();
    try {
      if (this.#usedMs >= this.#budget.batchMs) this.#failRest(next);
      else if (this.#slow === null) this.#checkMany(next);
      else this.#checkSlow(next(), this.#slow);
      this.#usedMs += processorMs() - startedMs;
    } catch (error) {
      if (!(error instanceof NotCompiled)) throw error;
      // Registration has limited the cost of this step.
      await error.compile();
    }
    return this.#isDone;
  }

  #checkMany(next: () => ReceivedMessage | null): void {
    const isFinished = finishesWithin(2 * TURN_MS, () => {
      const end = performance.now() + TURN_MS;
      do this.#check(next());
      while (!this.#isDone && performance.now() < end);
    });
    if (!isFinished) this.#slow = { usedMs: 0, attempts: 0 };
  }

  #checkSlow(record: ReceivedMessage | null, slow: { usedMs: number; attempts: number }): void {
    const bytes = (record?.key?.length ?? 0) + (record?.value?.length ?? 0);
    const budgetMs = Math.round(this.#budget.recordMs + (this.#budget.recordMsPerMib * bytes) / MIB);
    const [index, startedMs] = [this.#index, processorMs()];
    // A tenth more, because even an idle machine does not grant all of the elapsed time.
    finishesWithin(Math.min(1.1 * budgetMs * 2 ** slow.attempts++, TURN_MS_MAX), () => this.#check(record));
    slow.usedMs += processorMs() - startedMs;
    if (this.#index === index && slow.usedMs >= budgetMs)
      this.#check(
        record,
        `validation took more than ${budgetMs} ms; look in the schema for a pattern that backtracks, uniqueItems on a long array, or alternatives that multiply`,
      );
    if (this.#index > index) this.#slow = null;
  }

  #failRest(next: () => ReceivedMessage | null): void {
    const failure = `validating its batch took more than ${this.#budget.batchMs} ms; send smaller batches or simplify the schema`;
    while (!this.#isDone) this.#check(next(), failure);
  }

  #check(record: ReceivedMessage | null, failure?: string): void {
    const problem = record === null || this.#skipped.has(this.#index) ? null : this.#findProblem(record, failure);
    if (problem !== null) this.#problems.set(this.#index, problem);
    this.#isDone ||= record === null || (problem?.rejects === true && !this.#call.independent);
    this.#index++;
  }
}
