/** Finds jobs by their ids, first in their queue and then among the finished ones, and adds their workers' reports. */

import {
  DEFAULT_JOB_NAME,
  JOB,
  JOBS_PER_REQUEST_MAX,
  RESULT_PARTITIONS,
  reportIdOf,
  tokenOf,
} from '../../model/job.ts';
import { headerText } from '../../model/properties.ts';
import type { Topic } from '../../model/topic.ts';
import {
  type AttemptError,
  type Draft,
  finishedEntry,
  heldEntry,
  jobIdOf,
  parsedHeader,
  type QueueEntry,
} from './entries.ts';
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

const REPORTED_ATTEMPTS_MAX = 10;

/** Leaves out the jobs that do not exist. @param ids are distinct. */
export async function findJobs(
  view: QueueView,
  ids: readonly string[],
  isSecondLook = false,
): Promise<Map<string, Draft>> {
  const found = new Map<string, Draft>();
  const runs = new Map<string, string>();
  while (runs.size < ids.length) {
    const asked = ids.slice(runs.size, runs.size + JOBS_PER_REQUEST_MAX);
    const reply = await view.call({ call: 'findJobs', queue: { name: view.name }, ids: asked });
    for (const [index, run] of reply.runs.entries()) runs.set(asked[index] as string, run);
    for (const held of reply.messages) {
      const topic = await view.nameOf(held.topic);
      found.set(jobIdOf(topic, held), heldEntry(jobIdOf(topic, held), topic, held));
    }
  }
  const resolved: string[] = [];
  for (const entry of await findFinished(
    view,
    ids.filter((id) => !found.has(id)),
    runs,
  )) {
    if (entry.state !== 'failed' || (await isUnresolved(view, entry))) found.set(entry.id, entry);
    else resolved.push(entry.id);
  }
  // A failed job may have been retried since its queue was asked.
  if (resolved.length > 0 && !isSecondLook)
    for (const [id, entry] of await findJobs(view, resolved, true)) found.set(id, entry);
  return found;
}

async function finishedPlaces(view: QueueView): Promise<(readonly [Topic | undefined, number, Draft['state']])[]> {
  const [results, deadLetters] = await Promise.all([view.results(), view.deadLetters()]);
  return [
    [results, RESULT_PARTITIONS.completed, 'completed'],
    [results, RESULT_PARTITIONS.cancelled, 'cancelled'],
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
): Promise<Draft[]> {
  if (ids.length === 0) return [];
  const places = await finishedPlaces(view);
  const latest = new Map<string, Draft>();
  const search = async ([topic, partition, state]: (typeof places)[number]): Promise<void> => {
    for (const [id, copy] of await view.latest(topic, partition, ids)) {
      const entry = finishedEntry(id, topic?.name ?? '', copy, state);
      const isOfLatestRun = !runs.get(id) || entry.run === undefined || entry.run === runs.get(id);
      const isKept = state === 'failed' || copy.timestamp >= resultsSince(view, topic as Topic);
      if (isOfLatestRun && isKept && copy.timestamp >= (latest.get(id)?.finishedAt ?? 0)) latest.set(id, entry);
    }
  };
  await Promise.all(places.map(search));
  return [...latest.values()];
}

/** Retention deletes whole segments, and so is later than this. */
export const resultsSince = (view: QueueView, { settings }: Topic): number =>
  settings.retentionMs < 0 ? 0 : Math.max(0, Math.floor(view.now - settings.retentionMs));

async function isUnresolved(view: QueueView, { message: { partition, offset } }: Draft): Promise<boolean> {
  const { queue } = await view.unresolved((await view.deadLetters()) as Topic, partition);
  const { messages } = await view.call({ call: 'browseQueue', queue, from: offset, messagesMax: 1 });
  return messages[0]?.position === offset;
}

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
  const { run: _, ...entry } = draft;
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
      name: headerText(entry.message.headers, JOB.name) ?? DEFAULT_JOB_NAME,
      ...(progress !== undefined && { progress }),
      log: all.flatMap(({ log }) => (Array.isArray(log) ? log.map(String) : [])),
      ...(entry.state === 'completed' && result !== undefined && { result }),
      ...(typeof startedAt === 'number' && { startedAt }),
    },
  };
}
