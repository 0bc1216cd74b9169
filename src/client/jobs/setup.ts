/** Declares a job queue at its first use, and applies the options of `client.jobs()`. */

import { inspect } from 'node:util';
import { jobQueueNameProblem, resultsTopicOf } from '../../model/queues/job.ts';
import type { QueueDefinition } from '../../model/queues/named-queue.ts';
import type { QueueSettings } from '../../model/queues/queue.ts';
import { isIntegerIn } from '../../model/queues/queue-settings.ts';
import { checkName, ERASE_WITHIN_MS_MIN } from '../../model/topics/topic.ts';
import { showTime } from '../../model/units.ts';
import { Admin } from '../admin.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { keptIfPossible } from '../operation.ts';
import { duration } from '../options.ts';
import { ensureJobTopic } from '../queue/ensure-topic.ts';
import { differing, reportChanges, withDefaults } from '../queue/settings-change.ts';
import { queueSettingsOf } from '../settings.ts';
import type { JobsHost } from './host.ts';
import type { JobsOptions, KeepJobs } from './types.ts';

const RESULTS_MS_MIN = 1_000;
/** Retention frees a segment's space once its last result has expired. */
const SEGMENTS_PER_RETENTION = 7;
const SEGMENT_MS_MIN = 60_000;

const isDenied = (error: unknown): boolean => toError(error).code.endsWith('_DENIED');

/** An option sets both limits, so that the one that it leaves out does not stay in force. */
function keepSettings(
  option: 'keepCompleted' | 'keepFailed',
  keep: KeepJobs | undefined,
  settings: Partial<QueueSettings>,
): Partial<QueueSettings> {
  if (keep === undefined) return {};
  const [countName, ageName] = [`${option}Max`, `${option}Ms`] as const;
  if (settings[countName] !== undefined || settings[ageName] !== undefined)
    throw invalidOption(`give either ${option}, or the settings ${countName} and ${ageName}`);
  const limits = typeof keep === 'string' ? { ageMs: keep } : typeof keep === 'object' ? keep : { count: keep };
  const { count, ageMs, ...unknown } = limits ?? {};
  // Text from an environment variable, such as '100', could mean either.
  const isAmbiguous = typeof keep === 'string' && /\d\s*$/.test(keep);
  if (isAmbiguous || Object.keys(unknown).length > 0 || !(count === undefined || isIntegerIn(count, 0)))
    throw invalidOption(
      `${option} must be a count such as 100, an age such as '1h', { count, ageMs } or null, not ${inspect(keep)}`,
    );
  return { [countName]: count ?? -1, [ageName]: ageMs === undefined ? -1 : duration(option, ageMs) };
}

export class Setup {
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #settings: Partial<QueueSettings>;
  readonly #resultsMs: number | undefined;
  readonly #eraseWithinMs: number | undefined;
  #delayMsMax = 0;
  #current: { readonly generation: number; readonly done: Promise<QueueDefinition | undefined> } | null = null;

  constructor(
    host: JobsHost,
    name: string,
    { settings, resultsMs, eraseWithinMs, keepCompleted, keepFailed }: JobsOptions,
  ) {
    const problem = jobQueueNameProblem(name);
    if (problem !== undefined) throw invalidOption(`in job queue ${name}, ${problem}`);
    this.#host = host;
    this.#name = name;
    const given = queueSettingsOf(settings);
    this.#settings = {
      ...given,
      ...keepSettings('keepCompleted', keepCompleted, given),
      ...keepSettings('keepFailed', keepFailed, given),
    };
    this.#resultsMs = resultsMs === undefined ? undefined : duration('resultsMs', resultsMs);
    if ((this.#resultsMs ?? RESULTS_MS_MIN) < RESULTS_MS_MIN)
      throw invalidOption(`resultsMs must be at least ${RESULTS_MS_MIN}, not ${resultsMs}`);
    if ((this.#settings.keepCompletedMs ?? -1) > (this.#resultsMs ?? Infinity))
      throw invalidOption(`resultsMs is ${resultsMs}, which is less than the age of keepCompleted`);
    this.#eraseWithinMs = eraseWithinMs === undefined ? undefined : duration('eraseWithinMs', eraseWithinMs);
    if ((this.#eraseWithinMs ?? ERASE_WITHIN_MS_MIN) < ERASE_WITHIN_MS_MIN)
      throw invalidOption(`eraseWithinMs must be at least ${ERASE_WITHIN_MS_MIN}, not ${eraseWithinMs}`);
    if (this.#settings.jobs === false) throw invalidOption('the setting jobs cannot be false here');
  }

  /** Resolves with undefined for a user who may only write to the queue's topic. */
  ready(): Promise<QueueDefinition | undefined> {
    const { generation } = this.#host.connection.cluster;
    if (this.#current?.generation !== generation) {
      const current = { generation, done: this.#run() };
      this.#current = current;
      current.done.catch(() => this.#current === current && this.reset());
    }
    return this.#current.done;
  }

  /** Call when the queue or its topic turns out to be gone. */
  reset(): void {
    this.#current = null;
  }

  /** Call after {@link ready}. @throws CallboardError DELAY_TOO_LONG */
  async checkDelay(delayMs: number): Promise<void> {
    // The limit may have been raised since the node last reported it.
    if (delayMs > this.#delayMsMax) await this.#describe();
    if (delayMs > this.#delayMsMax)
      throw new CallboardError(
        'DELAY_TOO_LONG',
        `the delay is ${showTime(delayMs)}; the limit is ${showTime(this.#delayMsMax)}`,
      );
  }

  /** Fetches the queue's definition, and notes the limit on delays that comes with it. */
  async #describe(): Promise<QueueDefinition | undefined> {
    const { definitions, ownedJobs } = await this.#host.connection.call({ call: 'queueDefinitions', name: this.#name });
    this.#delayMsMax = ownedJobs?.delayMsMax ?? 0;
    return definitions[0];
  }

  async #run(): Promise<QueueDefinition | undefined> {
    const { connection, topics } = this.#host;
    const name = this.#name;
    const checked = checkName('topic', name);
    if (!checked.ok) throw CallboardError.from(checked.fault);
    const admin = new Admin(connection, topics);
    const [current, [topic]] = await Promise.all([this.#describe(), topics.existing([name])]);
    const isNew = current === undefined || current.kind === 'unused';
    if (!isNew && !current.settings.jobs)
      throw new CallboardError(
        'INVALID_SETTING',
        `queue ${name} exists and is not a job queue; delete it, or use another name`,
      );
    const wanted = withDefaults(name, { ...this.#settings, jobs: true }, current);
    const changed = differing(wanted, current?.settings ?? {});
    const settings = isNew ? wanted : Object.fromEntries(changed.map((key) => [key, wanted[key]]));
    const hasOptions = Object.keys(this.#settings).length > 0 || (this.#resultsMs ?? this.#eraseWithinMs) !== undefined;
    if (current === undefined && topic?.settings.keepUnconsumed && !hasOptions) return undefined;
    const explain = (error: unknown): never => {
      const { code, message } = toError(error);
      const hint = `Job queue ${name} does not exist yet, or the user has no right on it. Create it as a user who may, or grant the missing right.`;
      throw code === 'TOPIC_DENIED' ? new CallboardError(code, message, { hint }) : error;
    };
    // A declaration creates the topic only if it names the setting `jobs`.
    if (topic === undefined && !settings.jobs) await ensureJobTopic(connection, topics, name).catch(explain);
    const definition = await admin.queues.declare(name, { topics: name, settings }).catch((error) => {
      if (isNew) explain(error);
      if (Object.keys(settings).length > 0 || !isDenied(error)) throw error;
      return current;
    });
    if (hasOptions && definition !== undefined) reportChanges(connection.reporter, wanted, current, definition);
    if (this.#resultsMs !== undefined) await this.#keepResults(admin, this.#resultsMs);
    const eraseWithinMs = this.#eraseWithinMs;
    if (eraseWithinMs !== undefined && (await topics.refresh(name)).settings.eraseWithinMs !== eraseWithinMs)
      await keptIfPossible((how) => admin.alterTopic(name, { ...how, settings: { eraseWithinMs } }));
    return definition;
  }

  async #keepResults(admin: Admin, retentionMs: number): Promise<void> {
    const { name, settings } = await this.#host.topics.refresh(resultsTopicOf(this.#name));
    const segmentMs = Math.max(SEGMENT_MS_MIN, Math.ceil(retentionMs / SEGMENTS_PER_RETENTION));
    if (settings.retentionMs !== retentionMs)
      await keptIfPossible((how) => admin.alterTopic(name, { ...how, settings: { retentionMs, segmentMs } }));
  }
}
