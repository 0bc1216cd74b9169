/** The public types of jobs. */

import type { Backoff, MessageState } from '../../model/queues/queue.ts';
import type { CallboardError } from '../errors.ts';
import type { InterceptorOptions } from '../interceptors.ts';
import type { Duration } from '../options.ts';
import type { AttemptError, QueueEntry } from '../queue/entries.ts';
import type { QueueMessage } from '../queue/queue-message.ts';
import type { QueueSettingsChange } from '../settings.ts';

/** Maps the name of each kind of job to a function type from its data to its result. Both travel as JSON. */
export type JobTypes<Types> = { readonly [Name in keyof Types]: (data: never) => unknown };
export type UntypedJobs = Record<string, (data: unknown) => unknown>;
export type JobName<Types> = keyof Types & string;
export type JobData<Kind> = Kind extends (data: infer Data) => unknown ? Data : never;
export type JobResult<Kind> = Kind extends (data: never) => infer Result ? Awaited<Result> : never;
export type JobState = MessageState;

/** The latest jobs up to a count such as 100, those up to an age such as `1h`, or both. Null removes the limits. */
export type KeepJobs =
  | number
  | string
  | { readonly count?: number | undefined; readonly ageMs?: Duration | undefined }
  | null;

/** The options of `client.jobs()`. */
export interface JobsOptions extends InterceptorOptions {
  /** Changes the queue for all its users, at this object's first call. A setting that is left out stays, and null resets it. */
  readonly settings?: Omit<QueueSettingsChange, 'jobs'> | undefined;
  /** Which completed jobs the broker keeps, and likewise which cancelled ones. `resultsMs` limits them too. */
  readonly keepCompleted?: KeepJobs | undefined;
  /** Which failed jobs the broker keeps; by default all. */
  readonly keepFailed?: KeepJobs | undefined;
  /** How long completed and cancelled jobs are kept, with their results; default 7 days, at least a second. */
  readonly resultsMs?: Duration | undefined;
  /**
   * The time within which the data of a finished job leaves the disks of all nodes, at least a minute. For the job's result
   * or dead letter, it counts from when that is no longer kept. It becomes a setting of the queue's topic.
   */
  readonly eraseWithinMs?: Duration | undefined;
  /** Called for the errors of handlers, and for those that are retried automatically. Replaces the warnings. */
  readonly onError?: ((error: CallboardError) => void) | undefined;
}

export interface JobOptions {
  /** Up to 256 characters; by default a random UUID. While a job with this id is unfinished, no other is added. */
  readonly id?: string | undefined;
  /** By default the queue's `deliveriesMax`, which is 5. */
  readonly attempts?: number | undefined;
  /** The pause before a retry: ms, or text such as `5s`, `1s..10min` or `1s,5s,1min`. By default the queue's. */
  readonly backoff?: Duration | Backoff | undefined;
  /** The job is `delayed` for this long. */
  readonly delayMs?: Duration | undefined;
  /** From 0, the default, to 255. The highest goes first. */
  readonly priority?: number | undefined;
  /** What the queue's `keyConcurrencyMax` counts, such as a customer. */
  readonly key?: string | undefined;
  /**
   * With an `id` that is in use: cancels that job if it is not running, and otherwise adds this one behind it. A job that is
   * already behind it is cancelled too.
   */
  readonly replace?: boolean | undefined;
  /** The time limit of each attempt, in place of the `timeoutMs` of `work`. */
  readonly runMsMax?: Duration | undefined;
  /** How often the job's worker may die, or lose its lease, without that using an attempt. By default that of `work`. */
  readonly stallsMax?: number | undefined;
}

export interface JobResultOptions {
  /** Rejects with TIMED_OUT after this time. By default it waits for as long as the job takes. */
  readonly timeoutMs?: Duration | undefined;
  /** How long `jobs.result(id)` waits for a job that does not exist yet, such as one in an outbox; default 2 s. */
  readonly arrivalMs?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A job that has been added. */
export interface Job<Result = unknown> {
  readonly id: string;
  /** True if nothing was added, because an unfinished job has this id. The object then stands for that job. */
  readonly duplicate: boolean;
  /** Like `jobs.result(id)`, but for this job even if a later one has its id. */
  result(options?: JobResultOptions): Promise<Result>;
}

/** An element of `addBulk`. */
export type NewJob<Types> = {
  [Name in JobName<Types>]: JobOptions & { readonly name: Name; readonly data: JobData<Types[Name]> };
}[JobName<Types>];

interface JobFacts
  extends Pick<
    QueueEntry,
    'id' | 'state' | 'attempts' | 'queuedAt' | 'dueAt' | 'finishedAt' | 'reason' | 'mayBeOutdated' | 'worker'
  > {
  readonly key: string | undefined;
  readonly priority: number;
  readonly progress: unknown;
  readonly log: readonly string[];
  /** Those of the last ten attempts, oldest first. */
  readonly errors: readonly AttemptError[];
  /** The start of the latest attempt that has reported, on the worker's clock. */
  readonly startedAt: number | undefined;
}

/** A job as `get` and `list` find it. Times are Unix ms. Data that is not JSON is given as text. */
export type JobInfo<Types = UntypedJobs> = {
  [Name in JobName<Types>]: JobFacts & {
    readonly name: Name;
    readonly data: JobData<Types[Name]>;
    readonly result: JobResult<Types[Name]> | undefined;
  };
}[JobName<Types>];

/** One attempt at a job. Its functions work without `this`, so a handler can destructure it. */
export interface RunningJob<Data = unknown, Name extends string = string> {
  readonly id: string;
  readonly name: Name;
  readonly data: Data;
  readonly key: string | undefined;
  /** 1 for the first. */
  readonly attempt: number;
  /** The job's `attempts`, or else the queue's `deliveriesMax`. It is infinite if the queue has no limit. */
  readonly attemptsMax: number;
  /** True if the job fails for good when this attempt fails. */
  readonly isLastAttempt: boolean;
  /** Ends the handler by throwing, and runs the job again after this time, of up to 7 days. It uses no attempt. */
  readonly postpone: (delayMs: Duration) => never;
  /** Aborts when the job is cancelled or times out, the worker loses its lease, or the `graceMs` of `close` has passed. */
  readonly signal: AbortSignal;
  /** Replaces the job's progress with a JSON value of up to 4 KiB, such as a percentage. It is stored within 250 ms. */
  readonly progress: (value: unknown) => void;
  /** Adds a line to the job's log. An attempt keeps its last 16 KiB. */
  readonly log: (line: string) => void;
  /** The job's record, with its headers. */
  readonly message: Pick<
    QueueMessage,
    'topic' | 'partition' | 'offset' | 'timestamp' | 'headers' | 'header' | 'leaseId'
  >;
}

/** What every event tells about its job. */
export interface JobEvent {
  readonly id: string;
  readonly name: string;
  readonly data: unknown;
  readonly key: string | undefined;
  /** 1 for the first, and 0 if a job has failed without one. */
  readonly attempt: number;
}

/** The events of jobs, by name. */
export interface JobEvents {
  readonly completed: JobEvent & { readonly result: unknown };
  /** An attempt has failed. If `isFinal` is true, the job gets no further attempt. */
  readonly failed: JobEvent & {
    readonly error: { readonly message: string; readonly stack?: string | undefined };
    readonly isFinal: boolean;
  };
  /** A lease has ended while its handler ran, because the worker died or did not renew it. */
  readonly stalled: JobEvent;
  readonly progress: JobEvent & { readonly progress: unknown };
}
export type JobEventName = keyof JobEvents;

/** Called for the jobs of one worker. An outcome is stored before its listener is called. */
export interface WorkerListeners {
  readonly onCompleted?: ((event: JobEvents['completed']) => void) | undefined;
  /** `error` is what the handler has thrown, if that is an Error. */
  readonly onFailed?: ((event: JobEvents['failed']) => void) | undefined;
  readonly onStalled?: ((event: JobEvents['stalled']) => void) | undefined;
  readonly onProgress?: ((event: JobEvents['progress']) => void) | undefined;
}

/** Returning completes the job with that result, and throwing fails the attempt. */
export type JobHandlers<Types> = {
  readonly [Name in JobName<Types>]: (
    job: RunningJob<JobData<Types[Name]>, Name>,
  ) => JobResult<Types[Name]> | Promise<JobResult<Types[Name]>>;
};
