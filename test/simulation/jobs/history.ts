/** What the clients have seen of each job, and its check against the results and dead letters. Times are Unix ms. */
import { JOB, type JobOutcome } from '../../../src/model/queues/job.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { headerText } from '../../../src/records/properties.ts';
import type { Run } from '../cluster/run.ts';
import { textOf } from '../queues/broker.ts';

/** One call that adds a job. Its token is also the job's data. */
export class Job {
  readonly id: string;
  readonly token: string;
  requests = 0;
  delayMs = 0;
  /** Undefined without a response. */
  added: boolean | undefined;
  /** It existed by this time, */
  since = Number.POSITIVE_INFINITY;
  /** was unfinished at this time or later, */
  until = Number.NEGATIVE_INFINITY;
  /** and its ack or cancellation was confirmed at this time. */
  endedAt = Number.POSITIVE_INFINITY;
  lastLeaseAt = Number.NEGATIVE_INFINITY;
  isCancelled = false;
  /** It is a job only once it has entered the queue. */
  mayBeDropped = false;
  /** When the lookups that did not find it unfinished began and ended. */
  readonly misses: { from: number; to: number }[] = [];

  constructor(id: string, token: string) {
    this.id = id;
    this.token = token;
  }

  /** It was unfinished at some time in this range. */
  seen(from: number, to = from): void {
    this.since = Math.min(this.since, to);
    this.until = Math.max(this.until, from);
  }
}

/** A lease id is ahead of its acquire time if the message had another lease in the same millisecond. */
export const SLACK_MS = 3;

export function checkJobs(run: Run, jobs: readonly Job[], records: readonly Delivery[]): void {
  const byToken = Map.groupBy(records, textOf);
  const recordsOf = ({ token }: Job): Delivery[] => byToken.get(token) ?? [];
  for (const sameId of Map.groupBy(jobs, ({ id }) => id).values()) {
    const stored = sameId.filter((job) => recordsOf(job).length > 0);
    // The broker remembers only the latest request of an id, so one that is repeated after another counts as new.
    const mayRepeat = (job: Job): boolean => job.requests > 1 && stored.some((other) => other !== job);
    for (const job of sameId) {
      const { length } = recordsOf(job);
      const least = Number(job.added === true || job.until > 0);
      const most = mayRepeat(job) ? job.requests : Number(job.added !== false || job.requests > 1);
      run.check(length >= least && length <= most, `job ${job.token} (added: ${job.added}) has ${length} records`);
    }
    const once = stored.filter((job) => recordsOf(job).length === 1);
    for (const job of once) checkOutcome(run, job, recordsOf(job)[0] as Delivery);
    for (const job of once) {
      const twin = once.find((other) => other !== job && other.since < job.until && job.since < other.until);
      run.check(twin === undefined, `jobs ${job.token} and ${twin?.token} were unfinished at the same time`);
    }
    run.mark('jobs: id used again', stored.length - 1);
  }
}

function checkOutcome(run: Run, job: Job, { headers, timestamp }: Delivery): void {
  const { state, queuedAt = 0, attempts }: JobOutcome = JSON.parse(headerText(headers, JOB.outcome) ?? '{}');
  const check = (holds: boolean, text: string): void => run.check(holds, `the ${state} job ${job.token} ${text}`);
  check(job.until <= job.endedAt, 'was unfinished after its end was confirmed');
  if (state === 'cancelled') {
    check(job.lastLeaseAt <= timestamp + SLACK_MS, 'was delivered after its cancellation');
    job.seen(timestamp - SLACK_MS, timestamp + SLACK_MS);
    const wasDelayed = timestamp < queuedAt + job.delayMs;
    run.mark(`jobs: cancelled ${attempts ? 'after a lease' : wasDelayed ? 'while delayed' : 'in the queue'}`);
  } else {
    check(!job.isCancelled, 'was cancelled');
    if (state === 'failed') check(job.endedAt === Number.POSITIVE_INFINITY, 'was acked');
    else check(headerText(headers, JOB.report) === job.token, 'lacks its report');
    run.mark(`jobs: ${state}`);
  }
  check(!job.misses.some(({ from, to }) => job.since < from && to < job.until), 'was missed by a lookup');
}
