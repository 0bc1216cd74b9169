/** A job queue: adds jobs, works on them, and tells what has become of them. */

import { JOB } from '../../model/queues/job.ts';
import { PROPERTY } from '../../records/properties.ts';
import { type CallboardError, invalidOption, toError } from '../errors.ts';
import { graceOf, type WorkerCloseOptions } from '../handlers.ts';
import { type Interceptor, interceptSend } from '../interceptors.ts';
import type { OutgoingMessage } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import { advice, CALL_NAMES, checkOptions, pick, rulesOf, STRICT_CALL_OPTIONS } from '../option-check.ts';
import { duration, positive } from '../options.ts';
import { QueueAdmin } from '../queue/queue-admin.ts';
import { QUEUE_RUN_OPTIONS, type QueueConsumer, type QueueRunOptions } from '../queue/queue-consumer.ts';
import {
  type CleanOptions,
  type CleanState,
  checkId,
  type ListMessagesOptions,
  type MessageCounts,
  QueueMessages,
  type RetryFailedOptions,
} from '../queue/queue-messages.ts';
import { QueueView } from '../queue/queue-view.ts';
import { isRepeat, REPEAT_ADVICE, RepeatAdmin, type Repeating, type RepeatOptions, repeat } from '../queue/repeats.ts';
import type { ErrorSink } from '../reporter.ts';
import { abortable, withinTime } from '../wait.ts';
import { EventFeed, isJobEventName } from './events.ts';
import type { JobsHost } from './host.ts';
import { ADD_OPTIONS, JOB_OPTION_NAMES, JOB_RULES, type JobMessage, jobInfo, jobMessage } from './record.ts';
import { type AwaitedJob, ResultWaiters } from './result-waiters.ts';
import { type Addition, JobSender } from './sender.ts';
import { Setup } from './setup.ts';
import type {
  Job,
  JobData,
  JobEventName,
  JobEvents,
  JobHandlers,
  JobInfo,
  JobName,
  JobOptions,
  JobResult,
  JobResultOptions,
  JobsOptions,
  JobTypes,
  NewJob,
  RunningJob,
  UntypedJobs,
  WorkerListeners,
} from './types.ts';
import { JobRunner } from './worker.ts';

/** `name` identifies the schedule, and is by default that of the job. */
export type JobScheduleOptions = RepeatOptions &
  Pick<JobOptions, 'attempts' | 'backoff' | 'priority' | 'key' | 'runMsMax' | 'stallsMax'> & {
    /** Skips a tick while the schedule's last job is unfinished. Its jobs then all have the id `schedule:NAME`. */
    readonly skipIfUnfinished?: boolean | undefined;
  };

export interface WorkOptions extends QueueRunOptions, WorkerListeners {
  /** Jobs leased per request, up to 5,000. By default a worker leases only what it will start soon. */
  readonly prefetch?: number;
  /**
   * Tells the broker about the jobs that begin in one turn of the event loop together, which is faster for short jobs.
   * A job that kills its worker during that turn can then run once more than its `attempts`. Default false.
   */
  readonly batchStarts?: boolean | undefined;
}

/** A job that is valid and ready to be sent. */
interface Prepared {
  readonly message: JobMessage;
  readonly id: string;
  readonly hasOwnId: boolean;
  readonly replace: boolean;
  readonly delayMs: number;
  readonly priority: number;
}

export const JOBS_OPTIONS = rulesOf<JobsOptions>(
  { settings: 1, keepCompleted: 1, keepFailed: 1, resultsMs: 1, eraseWithinMs: 1, onError: 1, interceptors: 1 },
  {
    strict: true,
    advised: {
      ...advice('defaultJobOptions attempts backoff', 'use settings: { deliveriesMax, backoff }'),
      ...advice(
        'limiter concurrencyMax keyConcurrencyMax rateMax',
        'use settings: { concurrencyMax, keyConcurrencyMax, rateMax }',
      ),
      ...advice('concurrency stallsMax', 'it is an option of work()'),
      removeOnComplete: 'use keepCompleted',
      removeOnFail: 'use keepFailed',
    },
  },
);
const BULK_MEMBERS = rulesOf<NewJob<UntypedJobs>>({ ...JOB_OPTION_NAMES, name: 1, data: 1 }, JOB_RULES);
const LISTENERS = { onCompleted: 1, onFailed: 1, onStalled: 1, onProgress: 1 } as const;
const WORK_OPTIONS = rulesOf<WorkOptions>(
  { concurrency: 1, timeoutMs: 1, signal: 1, prefetch: 1, batchStarts: 1, stallsMax: 1, ...LISTENERS },
  {
    strict: true,
    advised: {
      ...advice('settings onError', 'it is an option of client.jobs()'),
      limiter: 'give settings: { rateMax, rateWindowMs } to client.jobs()',
      maxStalledCount: 'use stallsMax',
    },
  },
);
const SCHEDULE_OPTIONS = {
  names: new Set([
    'cron',
    'timeZone',
    'everyMs',
    'name',
    'catchUpMs',
    'attempts',
    'backoff',
    'priority',
    'key',
    'runMsMax',
    'stallsMax',
    'skipIfUnfinished',
    ...Object.keys(CALL_NAMES),
  ]),
  strict: true,
  advised: {
    ...REPEAT_ADVICE,
    ...advice('id jobId', 'use name, and skipIfUnfinished to keep one job at a time'),
    delayMs: 'use add() for a single job',
  },
};
const RESULT_OPTIONS = {
  ...STRICT_CALL_OPTIONS,
  names: new Set([...STRICT_CALL_OPTIONS.names, 'arrivalMs']),
};
const ARRIVAL_MS = 2_000;
const GONE: readonly CallboardError['code'][] = ['UNKNOWN_TOPIC', 'UNKNOWN_QUEUE'];

/**
 * The queue and its topics are created at the first call.
 * @example
 * const mails = client.jobs<{ welcome: (data: { to: string }) => string }>('mails');
 * const job = await mails.add('welcome', { to: 'ada' });
 * mails.work({ welcome: async ({ data }) => `sent to ${data.to}` });
 * console.log(await job.result());
 */
export class Jobs<Types extends JobTypes<Types> = UntypedJobs> {
  /** That of the queue, and of its topic. */
  readonly name: string;
  readonly #host: JobsHost;
  readonly #options: JobsOptions;
  readonly #interceptors: readonly Interceptor[];
  readonly #setup: Setup;
  readonly #sender: JobSender;
  readonly #events: EventFeed;
  readonly #messages: QueueMessages;
  readonly #waiters: ResultWaiters;
  readonly #workers = new Set<QueueConsumer>();
  readonly #tokenPrefix: string;
  readonly #errors: ErrorSink;
  #tokens = 0;

  /** Use `client.jobs()` instead. */
  constructor(host: JobsHost, name: string, options: JobsOptions) {
    this.name = name;
    this.#host = host;
    this.#options = options;
    this.#errors = host.connection.reporter.sink(`jobs ${name}`, options.onError);
    this.#interceptors = [...host.interceptors, ...(options.interceptors ?? [])];
    this.#setup = new Setup(host, name, options);
    this.#sender = new JobSender(host, name);
    this.#events = new EventFeed(host, name, (error) => this.#errors.transient(error));
    this.#messages = new QueueMessages(host.connection, host.topics, false);
    this.#waiters = new ResultWaiters(host, name);
    this.#tokenPrefix = host.connection.options.world.random.uuid().replaceAll('-', '').slice(-15);
  }

  /** Resolves once the job is stored. After a timeout or an abort, it may still be added. */
  async add<Name extends JobName<Types>>(
    name: Name,
    data: JobData<Types[Name]>,
    options: JobOptions & CallOptions = {},
  ): Promise<Job<JobResult<Types[Name]>>> {
    checkOptions(this.#host.connection.reporter, 'add()', options, ADD_OPTIONS);
    const [job] = await this.#addAll([this.#prepare(name, data, options ?? {})], options ?? {});
    return job as Job<JobResult<Types[Name]>>;
  }

  /** Adds none if an option is invalid. If the broker refuses some, others may be added, so give ids to repeat the call. */
  async addBulk<const New extends readonly NewJob<Types>[]>(
    jobs: New,
    options: CallOptions = {},
  ): Promise<{ -readonly [Index in keyof New]: Job<JobResult<Types[New[Index]['name']]>> }> {
    const { reporter } = this.#host.connection;
    checkOptions(reporter, 'addBulk()', options, STRICT_CALL_OPTIONS);
    if (!Array.isArray(jobs)) throw invalidOption('addBulk() takes an array such as [{ name, data }]');
    const prepared = jobs.map((job: NewJob<UntypedJobs>) => {
      checkOptions(reporter, 'a job of addBulk()', job, BULK_MEMBERS);
      return this.#prepare(job?.name, job?.data, job ?? {});
    });
    return (await this.#addAll(prepared, options)) as never;
  }

  /**
   * Makes the broker add the job at every tick, until {@link unschedule}. The same schedule name replaces it.
   * @example await reports.schedule('daily', {}, { cron: '0 9 * * *', timeZone: 'Europe/Berlin' });
   */
  async schedule<Name extends JobName<Types>>(
    name: Name,
    data: JobData<Types[Name]>,
    options: JobScheduleOptions,
  ): Promise<Repeating> {
    const { connection, topics } = this.#host;
    checkOptions(connection.reporter, 'schedule()', options, SCHEDULE_OPTIONS);
    if (!isRepeat(options)) throw invalidOption('schedule() needs cron or everyMs');
    const { attempts, backoff, priority, key, runMsMax, stallsMax, skipIfUnfinished, ...timing } = options;
    const own = { attempts, backoff, priority, key, runMsMax, stallsMax };
    const message = jobMessage(this.name, name, data, own, connection.reporter);
    if (flagOf('skipIfUnfinished', skipIfUnfinished)) {
      message.headers[PROPERTY.messageId] = `schedule:${timing.name ?? name}`;
      checkId(message.headers[PROPERTY.messageId]);
    }
    await this.#ready(options, priority);
    return interceptSend(this.#interceptors, message, (final) =>
      repeat(connection, topics, final, { ...timing, name: timing.name ?? name }),
    );
  }

  /** @throws CallboardError UNKNOWN_SCHEDULED if there is no schedule of that name. */
  async unschedule(name: string, options: CallOptions = {}): Promise<void> {
    await this.#ready(options);
    await new RepeatAdmin(this.#host.connection, this.#host.topics).remove(this.name, name, options);
  }

  /**
   * Runs jobs until {@link close}, the client's `close` or the signal. It takes a handler for each name, and then gets
   * only jobs with those names, or one handler for all.
   * A job may run again after a worker has died, but only one result is stored.
   */
  async work(handlers: JobHandlers<Types> | ((job: RunningJob) => unknown), options: WorkOptions = {}): Promise<void> {
    const host = this.#host;
    const { name } = this;
    const { onError, interceptors } = this.#options;
    checkOptions(host.connection.reporter, 'work()', options, WORK_OPTIONS);
    const declare = async () => {
      await this.#setUp(0);
      const { definition } = await this.#againIfGone(
        () => QueueView.open(host.connection, host.topics, name, {}),
        () => this.#setUp(0),
      );
      return definition;
    };
    const listeners = Object.keys(LISTENERS).flatMap((key) => {
      const listener = options[key as keyof WorkerListeners];
      return listener === undefined ? [] : [[key, this.#guarded(key, listener)]];
    });
    const runner = new JobRunner(host.connection, name, handlers, Object.fromEntries(listeners), declare);
    runner.batchesStarts = flagOf('batchStarts', options.batchStarts);
    const { prefetch } = options;
    const worker = host.worker(
      {
        queue: name,
        topics: name,
        interceptors,
        ...(prefetch !== undefined && { prefetch }),
        ...(onError && { onError: this.#errors.transient }),
      },
      runner,
    );
    this.#workers.add(worker);
    try {
      await worker.run(runner.handle, pick(options, QUEUE_RUN_OPTIONS));
    } finally {
      runner.close();
      await worker.close();
      this.#workers.delete(worker);
    }
  }

  /**
   * Calls the listener for that event of every job of the queue, whichever process runs it. Resolves once no later event is
   * missed, with a function that ends the subscription.
   * @example const off = await mails.on('failed', ({ id, error, isFinal }) => console.log(id, error.message, isFinal));
   */
  async on<Event extends JobEventName>(event: Event, listener: (event: JobEvents[Event]) => void): Promise<() => void> {
    if (!isJobEventName(event))
      throw invalidOption(`the event must be completed, failed, stalled or progress, not ${String(event)}`);
    const guarded = this.#guarded(`the listener for ${event}`, listener);
    await this.#ready({});
    return this.#events.subscribe(event, guarded);
  }

  /** What a listener throws, or rejects with, goes to `onError`. */
  #guarded(what: string, listener: (event: never) => unknown): (event: never) => void {
    if (typeof listener !== 'function') throw invalidOption(`${what} must be a function`);
    return (event) => void (async () => listener(event))().catch((error) => this.#errors.failed(toError(error)));
  }

  /**
   * Waits for a job, which any process may have added, and resolves with its result.
   * @throws CallboardError JOB_FAILED, JOB_CANCELLED, or UNKNOWN_JOB if it does not exist or is no longer kept.
   */
  result<Name extends JobName<Types> = JobName<Types>>(
    id: string,
    options: JobResultOptions = {},
  ): Promise<JobResult<Types[Name]>> {
    return this.#result({ id, token: '', arrivalMs: ARRIVAL_MS }, options) as Promise<JobResult<Types[Name]>>;
  }

  async #result(job: AwaitedJob, options: JobResultOptions = {}): Promise<unknown> {
    checkOptions(this.#host.connection.reporter, 'result()', options, RESULT_OPTIONS);
    checkId(job.id);
    const { signal } = options;
    const timeoutMs = timeoutOf(options);
    const arrivalMs =
      options.arrivalMs === undefined
        ? Math.min(job.arrivalMs ?? 0, (timeoutMs ?? Infinity) / 4)
        : duration('arrivalMs', options.arrivalMs);
    await this.#ready({ signal, timeoutMs });
    this.#host.checkOpen();
    return this.#waiters.wait({ ...job, arrivalMs }, timeoutMs, signal);
  }

  /** The latest job with this id, or undefined if there is none or its result has expired. */
  async get(id: string, options: CallOptions = {}): Promise<JobInfo<Types> | undefined> {
    const entry = await this.#inQueue(options, () => this.#messages.get(this.name, id, options));
    return entry && (jobInfo(entry) as JobInfo<Types>);
  }

  /**
   * Returns the jobs in one state. With `limit` it returns a page, and a cursor if there may be more. Finished jobs come
   * latest first, unless `order` is `oldest`.
   * @example const { jobs, cursor } = await mails.list({ state: 'failed', limit: 50 });
   */
  async list(options: ListMessagesOptions): Promise<{ jobs: JobInfo<Types>[]; cursor?: string }> {
    const { messages, ...rest } = await this.#inQueue(options, () => this.#messages.list(this.name, options));
    return { jobs: messages.map(jobInfo) as JobInfo<Types>[], ...rest };
  }

  /** The number of jobs in each state. */
  async counts(options: CallOptions = {}): Promise<Required<MessageCounts>> {
    return (await this.#inQueue(options, () => this.#messages.counts(this.name, options))) as Required<MessageCounts>;
  }

  /** Ends an unfinished job, and aborts its signal if it is running. Resolves with whether the job is now cancelled. */
  cancel(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#inQueue(options, () => this.#messages.cancel(this.name, id, options));
  }

  /** Makes a delayed, retrying or failed job ready now. A failed one gets all its attempts again. False for any other. */
  retry(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#inQueue(options, () => this.#messages.retry(this.name, id, options));
  }

  /** Retries all failed jobs, or those of one name, and returns their number. A job stays failed while its id is in use, so of several with one id only the oldest is retried. */
  retryFailed(options: RetryFailedOptions = {}): Promise<number> {
    return this.#inQueue(options, () => this.#messages.retryFailed(this.name, options));
  }

  /** Removes every job with this id that is not running, without a record. False if there is none, or the latest is running. */
  remove(id: string, options: CallOptions = {}): Promise<boolean> {
    return this.#inQueue(options, () => this.#messages.remove(this.name, id, options));
  }

  /**
   * Removes the jobs of any state but `running`, and returns their number.
   * @example await mails.clean('completed', { olderThanMs: '1h' });
   */
  clean(state: CleanState, options: CleanOptions = {}): Promise<number> {
    return this.#inQueue(options, () => this.#messages.clean(this.name, state, options));
  }

  /** Starts no further job in any process, until {@link resume}. Running jobs finish, and jobs can still be added. */
  async pause(options: CallOptions = {}): Promise<void> {
    await this.#inQueue(options, () => this.#queues.alter(this.name, { paused: true }, options));
  }

  /** Ends a {@link pause}. */
  async resume(options: CallOptions = {}): Promise<void> {
    await this.#inQueue(options, () => this.#queues.alter(this.name, { paused: false }, options));
  }

  get #queues(): QueueAdmin {
    return new QueueAdmin(this.#host.connection, this.#host.topics);
  }

  /** Stops this object's workers like `QueueConsumer.close`, and then ends its waits and events. It stays usable. */
  async close(options: WorkerCloseOptions = {}): Promise<void> {
    graceOf(this.#host.connection.reporter, options);
    await Promise.all([...this.#workers].map((worker) => worker.close(options)));
    this.#waiters.close();
    this.#events.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #ready(options: CallOptions | undefined, priority = 0): Promise<void> {
    this.#host.checkOpen();
    await this.#limited(this.#setUp(priority), options ?? {});
  }

  async #setUp(priority: number): Promise<void> {
    const definition = await this.#setup.ready();
    this.#sender.isOrdered = definition === undefined || (definition.settings.ordered ?? 'none') !== 'none';
    const priorityMax = definition === undefined ? priority : (definition.settings.priorityMax ?? 0);
    if (priority > priorityMax)
      throw invalidOption(`priority is ${priority}, but priorityMax of queue ${this.name} is ${priorityMax}`);
  }

  #limited<T>(work: Promise<T>, options: CallOptions): Promise<T> {
    const timeoutMs = timeoutOf(options);
    const { clock } = this.#host.connection.options.world;
    return abortable(
      timeoutMs === undefined ? work : withinTime(clock, timeoutMs, `a call of jobs ${this.name}`, work),
      options.signal,
    );
  }

  async #inQueue<T>(options: CallOptions, work: () => Promise<T>): Promise<T> {
    await this.#ready(options);
    return this.#againIfGone(work, () => this.#ready(options));
  }

  /** A deleted queue or topic is created again. */
  async #againIfGone<T>(work: () => Promise<T>, setUp: () => Promise<void>): Promise<T> {
    const used = this.#setup.ready();
    try {
      return await work();
    } catch (error) {
      if (!GONE.includes(toError(error).code)) throw error;
      if (this.#setup.ready() === used) this.#setup.reset();
      await setUp();
      return work();
    }
  }

  #prepare(name: string, data: unknown, options: JobOptions): Prepared {
    const message = jobMessage(this.name, name, data, options, this.#host.connection.reporter);
    const hasOwnId = options.id !== undefined;
    const replace = flagOf('replace', options.replace);
    if (replace && !hasOwnId) throw invalidOption('replace needs an id');
    if (hasOwnId) checkId(options.id);
    const id = options.id ?? this.#host.connection.options.world.random.uuid();
    const delayMs = options.delayMs === undefined ? 0 : duration('delayMs', options.delayMs);
    message.headers[PROPERTY.messageId] = id;
    message.headers[JOB.token] = `${this.#tokenPrefix}${(this.#tokens++).toString(36)}`;
    return { message, id, hasOwnId, replace, delayMs, priority: options.priority ?? 0 };
  }

  #addAll(jobs: readonly Prepared[], options: CallOptions): Promise<Job[]> {
    const { signal } = options;
    this.#host.checkOpen();
    const add = async (): Promise<Job[]> => {
      await this.#setUp(jobs.reduce((most, { priority }) => Math.max(most, priority), 0));
      await this.#setup.checkDelay(jobs.reduce((most, { delayMs }) => Math.max(most, delayMs), 0));
      signal?.throwIfAborted();
      return Promise.all(jobs.map((job) => this.#add(job, signal)));
    };
    return this.#limited(this.#host.track(add()), options);
  }

  async #add(job: Prepared, signal: AbortSignal | undefined): Promise<Job> {
    const { id, message, hasOwnId, replace, delayMs } = job;
    const send = (final: OutgoingMessage): Promise<Addition> =>
      this.#againIfGone(
        () => this.#sender.send(final, { hasOwnId, replace, delayMs, signal }),
        () => this.#setUp(0),
      );
    const { holder, place } = await interceptSend(this.#interceptors, message, send);
    const own = hasOwnId ? String(message.headers[JOB.token]) : '';
    const { cluster } = this.#host.connection;
    const { generation } = cluster;
    const result = (options?: JobResultOptions): Promise<unknown> =>
      this.#result({ id, token: holder ?? own, place: cluster.generation === generation ? place : undefined }, options);
    // The job is its own duplicate if its queue had to be created again.
    return { id, duplicate: holder !== null && holder !== own, result };
  }
}

function flagOf(name: string, value: unknown = false): boolean {
  if (typeof value === 'boolean') return value;
  throw invalidOption(`${name} must be true or false, not a ${typeof value}`);
}

const timeoutOf = ({ timeoutMs }: JobResultOptions): number | undefined =>
  timeoutMs === undefined ? undefined : positive('timeoutMs', duration('timeoutMs', timeoutMs));
