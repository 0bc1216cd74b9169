/** Finds jobs by their ids, first in their queue and then among the finished ones, and adds their workers' reports. */

import type { PublishedMessage } from '../../model/message.ts';
import {
  DEFAULT_JOB_NAME,
  JOB,
  JOBS_PER_REQUEST_MAX,
  type JobOutcome,
  ownIdOf,
  parseAddress,
  RESULT_PARTITIONS,
  replaces,
  reportIdOf,
  resultsTopicOf,
  tokenOf,
} from '../../model/queues/job.ts';
import { isLimited, keepLimitsOf } from '../../model/queues/kept-jobs.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { DEAD_LETTER, headerText } from '../../records/properties.ts';
import {
  type AttemptError,
  type Draft,
  finishedEntry,
  heldEntry,
  jobIdOf,
  parsedHeader,
  type QueueEntry,
} from './entries.ts';
import { Outcomes } from './outcomes.ts';
import type { QueueView } from './queue-view.ts';

/** What a worker tells about one attempt. It is stored as JSON. */
export interface AttemptReport {
  readonly startedAt: number;
  readonly progress?: unknown;
  /** The progress has changed since the attempt's previous report. */
  readonly hasProgressed?: boolean | undefined;
  readonly log?: readonly string[] | undefined;
  readonly result?: unknown;
  readonly error?: { readonly message: string; readonly stack?: string | undefined } | undefined;
}

export const FINAL_STATES: readonly Draft['state'][] = ['completed', 'cancelled', 'failed'];

const REPORTED_ATTEMPTS_MAX = 10;
/** For this long after its end, a job's result is given to those who wait for it, even if its queue keeps no such job. */
const AWAITED_MS = 10_000;

export const jobNameOf = ({ headers }: Pick<Draft['message'], 'headers'>): string =>
  headerText(headers, JOB.name) ?? DEFAULT_JOB_NAME;

interface FindOptions {
  /** The caller waits for the end of the latest job with each id, and gets it even if the queue keeps no such job. */
  readonly isAwaited?: boolean;
  readonly isSecondLook?: boolean;
}

/** Leaves out the jobs that do not exist or are no longer kept. @param ids are distinct. */
export async function findJobs(
  view: QueueView,
  ids: readonly string[],
  { isAwaited = false, isSecondLook = false }: FindOptions = {},
): Promise<Map<string, Draft>> {
  const found = new Map<string, Draft>();
  const runs = new Map<string, string>();
  const withFinished = view.isJobs && ids.length === 1 && !isAwaited && { withFinished: true };
  while (runs.size < ids.length) {
    const asked = ids.slice(runs.size, runs.size + JOBS_PER_REQUEST_MAX);
    const reply = await view.call({ call: 'findJobs', queue: { name: view.name }, ids: asked, ...withFinished });
    for (const [index, run] of reply.runs.entries()) runs.set(asked[index] as string, run);
    if (reply.isFinished) {
      const entries = reply.messages.map((copy) =>
        finishedEntry(ids[0] as string, topicOf(view, copy.state), copy, copy.state),
      );
      const isLatest = ({ id, run, state }: Draft): boolean =>
        runs.get(id) ? run === runs.get(id) : state !== 'failed';
      if (entries.every(isLatest)) return new Map(entries.map((one) => [one.id, one]));
    }
    for (const held of reply.isFinished ? [] : reply.messages) {
      const topic = await view.nameOf(held.topic);
      found.set(jobIdOf(topic, held), heldEntry(jobIdOf(topic, held), topic, held));
    }
  }
  const gone = ids.filter((id) => !found.has(id));
  const { latest, failedBefore } = await findFinished(view, gone, runs);
  const isFresh = ({ state, finishedAt = 0 }: Draft): boolean =>
    isAwaited &&
    isLimited(keepLimitsOf(view.definition.settings, state as JobOutcome['state'])) &&
    view.now - finishedAt < AWAITED_MS;
  const isCertain = (entry: Draft): boolean => isFresh(entry) && (isSecondLook || entry.state !== 'failed');
  const doubtful = latest.filter((entry) => !isCertain(entry));
  for (const entry of [...latest.filter(isCertain), ...(await keptOf(view, doubtful))]) found.set(entry.id, entry);
  // A failed job may have been retried since its queue was asked.
  const resolved = [...failedBefore].filter((id) => !found.has(id));
  if (resolved.length > 0 && !isSecondLook)
    for (const [id, entry] of await findJobs(view, resolved, { isAwaited, isSecondLook: true })) found.set(id, entry);
  return found;
}

const topicOf = (view: QueueView, state: Draft['state']): string =>
  state === 'failed' ? view.deadLetterTopic : resultsTopicOf(view.name);

async function keptOf(view: QueueView, entries: readonly Draft[]): Promise<Draft[]> {
  const kept: Draft[] = [];
  for (const [topic, partition, state] of entries.length > 0 ? await finishedPlaces(view) : []) {
    const here = entries.filter((entry) => entry.state === state && entry.message.partition === partition);
    const outcomes = here.length > 0 ? await Outcomes.open(view, topic as Topic, partition) : undefined;
    for (let done = 0; outcomes !== undefined && done < here.length; done += JOBS_PER_REQUEST_MAX) {
      const some = here.slice(done, done + JOBS_PER_REQUEST_MAX);
      const offsets = new Set(await outcomes.kept(some.map(({ message }) => message.offset)));
      kept.push(...some.filter(({ message }) => offsets.has(message.offset)));
    }
  }
  return kept;
}

/**
 * All finished jobs with this id that are kept, each with its outcome queue.
 * @param isLikely skips the lookup that spares an outcome queue without such a job from being declared.
 */
export async function findAllFinished(
  view: QueueView,
  id: string,
  states = FINAL_STATES,
  isLikely = false,
): Promise<[Outcomes, Draft][]> {
  const found: [Outcomes, Draft][] = [];
  for (const [topic, partition, state] of await finishedPlaces(view, states)) {
    if (topic === undefined || (!isLikely && (await view.latest(topic, partition, [id])).size === 0)) continue;
    const outcomes = await Outcomes.open(view, topic, partition);
    for (const copy of await outcomes.copiesOf(id))
      found.push([outcomes, finishedEntry(id, outcomes.topic.name, copy, state)]);
  }
  return found;
}

/** Several finished jobs may have one id. The address of its record names exactly one of them. */
export async function findByAddress(view: QueueView, text: string): Promise<[Outcomes, Draft] | undefined> {
  const address = view.isJobs ? parseAddress(text) : null;
  if (address === null) return undefined;
  for (const [topic, partition, state] of await finishedPlaces(view)) {
    if (topic?.name !== address.topic || partition !== address.partition) continue;
    const outcomes = await Outcomes.open(view, topic, partition);
    const [copy] = (await outcomes.read([address.offset, address.offset + 1], 'oldest', 1)).copies;
    // Other queues may share the dead-letter topic.
    if (copy && (state !== 'failed' || (headerText(copy.headers, DEAD_LETTER.queue) ?? view.name) === view.name))
      return [outcomes, finishedEntry(jobIdOf(topic.name, copy), topic.name, copy, state)];
  }
  return undefined;
}

/** The latest job with this id that is still listed as failed. */
export const findFailed = async (view: QueueView, id: string): Promise<Draft | undefined> =>
  (await findAllFinished(view, id, ['failed'])).at(-1)?.[1];

async function finishedPlaces(
  view: QueueView,
  states = FINAL_STATES,
): Promise<(readonly [Topic | undefined, number, Draft['state']])[]> {
  const inResults = (['completed', 'cancelled'] as const).filter((state) => states.includes(state));
  const [results, deadLetters] = await Promise.all([
    inResults.length > 0 ? view.results() : undefined,
    states.includes('failed') ? view.deadLetters() : undefined,
  ]);
  return [
    ...inResults.map((state) => [results, RESULT_PARTITIONS[state], state] as const),
    ...(deadLetters?.partitions ?? []).map((_, partition) => [deadLetters, partition, 'failed'] as const),
  ];
}

/** Finds the end of a job whose id has been used again. A failure counts only if no retry has ended otherwise. */
export async function findEarlierJob(view: QueueView, messageId: string, token: string): Promise<Draft | undefined> {
  for (const [topic, partition, state] of await finishedPlaces(view)) {
    if (topic === undefined) continue;
    const since = state === 'failed' ? 0 : resultsSince(view, topic);
    let found: Draft | undefined;
    for await (const { messages } of view.search(topic, partition, { messageId, since }))
      for (const copy of messages)
        if (tokenOf(copy) === token) found = finishedEntry(messageId, topic.name, copy, state);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** @param runs the latest record of each id, if its topic still has one. */
async function findFinished(
  view: QueueView,
  ids: readonly string[],
  runs: ReadonlyMap<string, string>,
): Promise<{ latest: Draft[]; failedBefore: Set<string> }> {
  const failedBefore = new Set<string>();
  if (ids.length === 0) return { latest: [], failedBefore };
  const places = await finishedPlaces(view);
  const latest = new Map<string, Draft>();
  /** A result beyond its retention is not shown, but still hides an earlier failure. */
  const expired = new Set<Draft>();
  const search = async ([topic, partition, state]: (typeof places)[number]): Promise<void> => {
    for (const [id, copy] of await view.latest(topic, partition, ids)) {
      const entry = finishedEntry(id, topic?.name ?? '', copy, state);
      if (state === 'failed') failedBefore.add(id);
      const isOfLatestRun = !runs.get(id) || entry.run === undefined || entry.run === runs.get(id);
      if (state !== 'failed' && copy.timestamp < resultsSince(view, topic as Topic)) expired.add(entry);
      if (isOfLatestRun && copy.timestamp >= (latest.get(id)?.finishedAt ?? 0)) latest.set(id, entry);
    }
  };
  await Promise.all(places.map(search));
  const unverified = [...latest.values()].filter(({ id, state }) => state === 'failed' && !runs.get(id));
  const topic = unverified.length > 0 ? await view.topic(view.name) : undefined;
  const records = await view.latest(
    topic,
    0,
    unverified.map(({ id }) => id),
  );
  for (const job of unverified) {
    const record = records.get(job.id);
    if (record && isReplacedBy(record, job)) latest.delete(job.id);
    else if (!record && ownIdOf(job.message.headers) !== undefined) latest.set(job.id, { ...job, mayBeOutdated: true });
  }
  return { latest: [...latest.values()].filter((entry) => !expired.has(entry)), failedBefore };
}

/** Whether the job's id was used again with `replace`. The queue reports no run for such a record, whose result may be gone. */
const isReplacedBy = (record: PublishedMessage, { message, finishedAt = 0 }: Draft): boolean =>
  replaces(record) && tokenOf(record) !== tokenOf(message) && record.timestamp > finishedAt;

/** Retention deletes whole segments, and so is later than this. */
export const resultsSince = (view: QueueView, { settings }: Topic): number =>
  settings.retentionMs < 0 ? 0 : Math.max(0, Math.floor(view.now - settings.retentionMs));

/** The record of a redriven job still has the report of its earlier run. */
const hasOwnReport = ({ state, finishedAt, message }: Draft): boolean =>
  (finishedAt !== undefined || state === 'completed' || state === 'failed') && message.header(JOB.report) !== undefined;

function reportedAttempts(draft: Draft): number[] {
  const { run, attempts } = draft;
  const first = Math.max(1, attempts - REPORTED_ATTEMPTS_MAX + 1);
  const last = hasOwnReport(draft) ? attempts - 1 : attempts;
  return run === undefined ? [] : Array.from({ length: Math.max(0, last - first + 1) }, (_, index) => first + index);
}

export async function withReports(view: QueueView, drafts: readonly Draft[]): Promise<QueueEntry[]> {
  if (!view.isJobs) return drafts.map(({ run: _, ...entry }) => entry);
  const ids = drafts.flatMap((draft) => reportedAttempts(draft).map((attempt) => reportIdOf(draft.run ?? '', attempt)));
  const records = await view.latest(ids.length > 0 ? await view.results() : undefined, RESULT_PARTITIONS.reports, ids);
  return drafts.map((draft) => {
    const reports = new Map<number, Partial<AttemptReport>>();
    for (const attempt of reportedAttempts(draft)) {
      const record = records.get(reportIdOf(draft.run ?? '', attempt));
      if (record !== undefined) reports.set(attempt, parsedHeader(record, JOB.report));
    }
    return describeJob(draft, reports);
  });
}

/** @param reports by attempt, in order, without the one that a finished job has itself. */
export function describeJob(draft: Draft, reports = new Map<number, Partial<AttemptReport>>()): QueueEntry {
  const { run: _run, position: _position, ...entry } = draft;
  if (hasOwnReport(draft)) reports.set(entry.attempts, parsedHeader(entry.message, JOB.report));
  const errors = new Map<number, AttemptError>(entry.errors.map((error) => [error.attempt, error]));
  const forgotten = entry.errors[0]?.attempt ?? 0;
  for (const [attempt, { error }] of reports)
    if (typeof error?.message === 'string' && (errors.has(attempt) || attempt < forgotten))
      errors.set(attempt, {
        attempt,
        message: error.message,
        ...(typeof error.stack === 'string' && { stack: error.stack }),
      });
  const all = [...reports.values()];
  const { startedAt, result } = all.at(-1) ?? {};
  const { progress } = all.findLast((report) => report.progress !== undefined) ?? {};
  return {
    ...entry,
    errors: [...errors.values()].sort((one, other) => one.attempt - other.attempt),
    job: {
      name: jobNameOf(entry.message),
      ...(progress !== undefined && { progress }),
      log: all.flatMap(({ log }) => (Array.isArray(log) ? log.map(String) : [])),
      ...(entry.state === 'completed' && result !== undefined && { result }),
      ...(typeof startedAt === 'number' && { startedAt }),
    },
  };
}
