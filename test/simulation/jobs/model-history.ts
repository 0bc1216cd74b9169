/** What the programs of model.ts have done and seen, and its check against the queue's records. Times are Unix ms. */

export interface Plan {
  readonly serial: number;
  readonly behaviour: 'good' | 'long' | 'flaky' | 'bad' | 'overrunning' | 'postponing';
}

/** One call that adds a job, or one record of another protocol. */
export interface Added extends Plan {
  readonly id: string;
  readonly attempts: number;
  readonly stallsMax: number;
  readonly delayMs: number;
  readonly replace: boolean;
  readonly sentAt: number;
  confirmedAt?: number;
  /** Undefined if the producer has not learnt it. */
  duplicate?: boolean;
  /** When each lease was granted whose handler has begun. */
  readonly starts: number[];
  /** The attempts that `close` has interrupted, or that have postponed the job. */
  waived: number;
  /** What `result()` has given, and when. */
  outcome?: { readonly value: unknown; readonly at: number };
}

/** A record of the results or the dead-letter topic. */
export interface Ending {
  readonly serial: number;
  readonly state: 'completed' | 'cancelled' | 'failed';
  readonly run: string;
  readonly error: string;
}

export interface History {
  readonly added: readonly Added[];
  readonly endings: readonly Ending[];
  /** The jobs that are listed as failed at the end. */
  readonly failed: readonly number[];
  readonly completedEvents: readonly number[];
  /** The ids that were removed, or retried, and whether that was done to all jobs of a state. */
  readonly removed: ReadonlySet<string>;
  readonly retried: ReadonlySet<string>;
  readonly wasCleaned: boolean;
  readonly wereAllRetried: boolean;
  readonly pauses: readonly (readonly [from: number, to: number])[];
  /** No node has failed, so none has lost the news of a start. */
  readonly isCalm: boolean;
  readonly limitsKeeping: boolean;
}

/** A lease id is ahead of its time if the job had another lease in the same millisecond. */
const SLACK_MS = 3;

export function violationsOf(history: History): string[] {
  const violations: string[] = [];
  const endingsOf = Map.groupBy(history.endings, ({ serial }) => serial);
  const runs = new Set(history.endings.map(({ run }) => run));
  if (runs.size < history.endings.length) violations.push('a record has ended twice');
  for (const sameId of Map.groupBy(history.added, ({ id }) => id).values())
    for (const job of sameId) {
      const check = (holds: boolean, text: string): void =>
        void (holds || violations.push(`job ${job.serial} (${job.id}, ${job.behaviour}) ${text}`));
      checkEnd(history, job, endingsOf.get(job.serial) ?? [], check);
      checkAttempts(history, job, endingsOf.get(job.serial) ?? [], check);
      checkId(history, job, sameId, check);
    }
  return violations;
}

type Check = (holds: boolean, text: string) => void;

const mayBeRetried = ({ retried, wereAllRetried }: History, { id }: Added): boolean =>
  wereAllRetried || retried.has(id);

function checkEnd(history: History, job: Added, endings: readonly Ending[], check: Check): void {
  const count = (state: Ending['state']): number => endings.filter((ending) => ending.state === state).length;
  const states = count('completed') + count('cancelled') + history.failed.filter((one) => one === job.serial).length;
  const mayBeRemoved = history.wasCleaned || history.removed.has(job.id);
  check(states <= 1, `has ended in ${states} states`);
  if (job.duplicate) check(endings.length + job.starts.length === 0, 'was a duplicate, but became a job');
  if (job.duplicate === false && !mayBeRemoved) check(endings.length > 0, 'is lost');
  if (!mayBeRetried(history, job)) check(endings.length <= 1, `has ${endings.length} records`);
  const events = history.completedEvents.filter((serial) => serial === job.serial).length;
  check(events <= count('completed') && (!history.isCalm || events === count('completed')), `has ${events} events`);
  if (job.duplicate !== false) return;
  const value = job.outcome?.value;
  const isRight =
    (value === job.serial && count('completed') === 1) ||
    (value === 'JOB_FAILED' && count('failed') > 0) ||
    (value === 'JOB_CANCELLED' && count('cancelled') === 1) ||
    (value === 'UNKNOWN_JOB' && (mayBeRemoved || (history.limitsKeeping && !history.isCalm)));
  check(isRight, `gave the result ${value}, but ended as ${endings.map(({ state }) => state)}`);
}

function checkAttempts(history: History, job: Added, endings: readonly Ending[], check: Check): void {
  const { starts, attempts, stallsMax, waived } = job;
  const failures = endings.filter(({ state }) => state === 'failed');
  check(starts.length >= attempts * failures.length, `has failed after ${starts.length} of ${attempts} attempts`);
  check(!failures.some(({ error }) => error.includes('no handler')), 'went to a worker without its name');
  if (history.isCalm && !mayBeRetried(history, job))
    check(
      starts.length <= attempts + stallsMax + waived,
      `was started ${starts.length} times with ${attempts} attempts`,
    );
  if (!history.retried.has(job.id)) check((starts[0] ?? Infinity) >= job.sentAt + job.delayMs, 'has started early');
  for (const [from, to] of history.pauses)
    check(!starts.some((at) => at > from + SLACK_MS && at < to), 'was leased during a pause');
}

function checkId(history: History, job: Added, sameId: readonly Added[], check: Check): void {
  const others = sameId.filter((other) => other !== job && other.duplicate !== true);
  if (job.replace) check(job.duplicate !== true, 'should have replaced another');
  if (mayBeRetried(history, job) || job.confirmedAt === undefined) return;
  const { sentAt, confirmedAt } = job;
  // A running job keeps its further attempts if the one behind it is removed.
  const isRemovedFollower = job.replace && job.starts.length === 0 && job.outcome?.value === 'UNKNOWN_JOB';
  if (job.duplicate) {
    const mayHold = (other: Added): boolean => other.sentAt <= confirmedAt && (other.outcome?.at ?? Infinity) >= sentAt;
    check(others.some(mayHold), 'was refused although its id was free');
  } else if (job.duplicate === false && !isRemovedFollower)
    for (const other of others.filter((one) => (one.confirmedAt ?? Infinity) < sentAt && one.duplicate === false)) {
      const last = other.starts.at(-1) ?? 0;
      check(last <= confirmedAt + SLACK_MS, `was added while job ${other.serial} still had an attempt to come`);
      check(
        last <= (job.starts[0] ?? Infinity) + SLACK_MS,
        `has started before the last attempt of job ${other.serial}`,
      );
    }
}
