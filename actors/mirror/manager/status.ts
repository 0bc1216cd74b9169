/** Builds a mirror's status and metrics from what its sync knows. */
import type { EmitMetric } from '../../../src/model/activity/metrics.ts';
import { stalledSinceOf } from '../../../src/model/components/stalls.ts';
import {
  mirrorDocumentsUnder,
  mirrorKeys,
  type Rehearsal,
  readMirrorDocument,
  stopOf,
} from '../../../src/model/mirror/documents.ts';
import { replacementNameOf } from '../../../src/model/mirror/link.ts';
import type {
  MirroredTopic,
  MirrorProblem,
  MirrorStatus,
  MirrorSummary,
  PastPromotion,
} from '../../../src/model/mirror/reports.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { MirrorHost } from '../host.ts';
import type { MirrorSync } from './sync.ts';

export const LISTED_MAX = 200;
const REHEARSAL_MS_MAX = 3_600_000;
const STATE_AGE_MS_MAX = 300_000;

/** Waiting does not make the two sides equal. */
export const isPermanent = ({ cause }: MirrorProblem): boolean =>
  ['overtaken', 'diverged', 'unsupported', 'recreated', 'deleted', 'conflict'].includes(cause);

const isStall = ({ cause }: MirrorProblem): boolean => cause === 'stalled';

function rehearsalProblems({ context }: MirrorHost, { since }: Rehearsal, sync: MirrorSync): MirrorProblem[] {
  const message = `a rehearsal has kept the copy from following its source for over an hour; end it with "callboard mirror resume ${sync.mirror.name}"`;
  const isForgotten = context.now() - since > REHEARSAL_MS_MAX;
  return [
    ...(isForgotten ? [{ cause: 'rehearsal', message, since: since + REHEARSAL_MS_MAX } as const] : []),
    ...(sync.findings.get('promotion')?.problems ?? []),
    ...sync.reversal.problems,
  ];
}

function rehearsalOf({ context }: MirrorHost, { mirror }: MirrorSync): Pick<MirrorStatus, 'rehearsal'> {
  if (mirror.rehearsal === undefined) return {};
  const { since, copiedAt } = mirror.rehearsal;
  return { rehearsal: { since, copiedAt, copyAgeSeconds: Math.max(0, Math.round(context.now() - copiedAt) / 1_000) } };
}

/** A problem of the whole source or of a topic hides those of the partitions that it explains. */
export function problemsOf(host: MirrorHost, sync: MirrorSync): MirrorProblem[] {
  const { mirror } = sync;
  if (mirror.rehearsal !== undefined) return rehearsalProblems(host, mirror.rehearsal, sync);
  if (mirror.state === 'promoted') return [...(sync.findings.get('promotion')?.problems ?? [])];
  const stops = sync.copying.flatMap(({ id, name, partitions }) =>
    partitions.flatMap((_, partition) => {
      const stop = stopOf(host.metadata.documents, mirror.id, id, partition);
      return stop === undefined || stop.cause === 'skip' ? [] : { ...stop, topic: name, partition };
    }),
  );
  const { hold } = sync;
  if (hold !== undefined) return [{ cause: hold.cause, message: hold.message, since: hold.since }, ...stops];
  const isUnreachable = Boolean(sync.findings.get('source')?.problems.length);
  const found = [...sync.findings.values()].flatMap(({ problems }) => problems);
  found.push(...sync.reversal.problems);
  const explained = new Set(found.map(({ topic }) => topic));
  const ofPartitions = [
    ...stops,
    ...(mirror.state === 'copying' ? sync.fetchProblems : []),
    ...sync.lags.problems,
  ].filter(({ topic, partition, cause }) => {
    const isNew = !explained.has(`${topic} ${partition}`);
    explained.add(`${topic} ${partition}`);
    return isNew && !((cause === 'source' || cause === 'stalled') && (isUnreachable || explained.has(topic)));
  });
  const isPromoted = (topic = ''): boolean => {
    const link = host.metadata.topic(topic)?.mirror;
    return link?.id === mirror.id && link.state === 'promoted';
  };
  const denial = host.denial(mirror);
  const ofRights: MirrorProblem[] = denial
    ? [{ cause: 'rights', message: `${denial.message}. ${denial.fault.hint}` }]
    : [];
  const ageMs = host.context.now() - (sync.state.latestAt ?? Number.POSITIVE_INFINITY);
  if (ageMs > STATE_AGE_MS_MAX && mirror.state === 'copying' && !denial && found.length === 0)
    found.push({
      cause: 'state',
      message: `the copied state is ${Math.round(ageMs / 1_000)} s old`,
      since: Math.round(host.context.now() - ageMs),
    });
  return [...ofRights, ...found, ...ofPartitions].filter(({ topic }) => !isPromoted(topic));
}

function describeTopic(
  host: MirrorHost,
  sync: MirrorSync,
  topic: Topic,
  hindrance?: 'stopped' | 'stalled',
): MirroredTopic {
  const base = { topic: topic.name, partitions: topic.partitions.length };
  const link = topic.mirror?.state;
  if (link === 'promoted') return { ...base, state: link, lagRecords: 0, lagSeconds: 0 };
  if (link === 'reversing') {
    const replacement = host.metadata.topic(replacementNameOf(topic.id));
    return { ...base, state: link, lagRecords: null, lagSeconds: 0, ...(replacement && sync.lags.total(replacement)) };
  }
  const state = hindrance ?? (sync.mirror.state === 'copying' ? 'copying' : 'paused');
  return { ...base, state, ...sync.lags.total(topic) };
}

/** What a forced promotion would cost beside the records. */
function agesOf({ context }: MirrorHost, { mirror, state, offsets }: MirrorSync) {
  const isActive = mirror.state !== 'promoted';
  const [stateAt, offsetsAt] = isActive ? [state.at, offsets.at] : [null, null];
  const ageOf = (at: number | null) => (at === null ? null : Math.max(0, Math.round(context.now() - at) / 1_000));
  const listed = (names: readonly string[]): string[] =>
    isActive ? [...new Set(names)].sort().slice(0, LISTED_MAX) : [];
  return {
    stateAt,
    stateAgeSeconds: ageOf(stateAt),
    stateHeldBy: listed(state.held.flatMap(({ topic, isGone }) => (isGone ? [] : topic.name))),
    offsetsAt,
    offsetsAgeSeconds: ageOf(offsetsAt),
    offsetsHeldBy: listed(offsets.held.flatMap(([, topics]) => topics)),
  };
}

/** Part of the data format. `topic` is one of the promoted topics, and shows whether the promotion has taken effect. */
export interface StoredPromotion {
  readonly topic: Topic['id'];
  readonly report: PastPromotion;
}

export function lastPromotionOf({ metadata }: MirrorHost, { mirror }: MirrorSync): Pick<MirrorStatus, 'lastPromotion'> {
  const stored = readMirrorDocument<StoredPromotion>(metadata.documents, mirrorKeys.promotion(mirror.id));
  return stored && metadata.topic(stored.topic)?.mirror?.state !== 'copying' ? { lastPromotion: stored.report } : {};
}

function stateOf(
  { mirror: { state, rehearsal } }: MirrorSync,
  problems: readonly MirrorProblem[],
): Pick<MirrorSummary, 'state' | 'stalledSince'> {
  if (rehearsal !== undefined) return { state: 'rehearsing' };
  if (state !== 'copying' || problems.length === 0) return { state };
  return {
    state: problems.every(isStall) ? 'stalled' : 'failing',
    ...stalledSinceOf(problems.map(({ since }) => since)),
  };
}

export function statusOf(host: MirrorHost, sync: MirrorSync, problems = problemsOf(host, sync)): MirrorStatus {
  const { mirror } = sync;
  const stopped = new Set(problems.filter(isPermanent).map(({ topic }) => topic));
  const isHalted = sync.hold !== undefined || problems.some(({ cause }) => cause === 'rights');
  const stalled = new Set(problems.filter(isStall).map(({ topic }) => topic));
  const hindranceOf = ({ name }: Topic) =>
    isHalted || stopped.has(name) ? 'stopped' : stalled.has(name) ? 'stalled' : undefined;
  const topics = host
    .topicsOf(mirror)
    .filter((topic) => topic.mirror?.state !== 'aside' && !topic.mirror?.replaces)
    .map((topic) => describeTopic(host, sync, topic, hindranceOf(topic)))
    .sort((one, other) => (one.topic < other.topic ? -1 : 1));
  const lags = topics.map(({ lagRecords }) => lagRecords);
  return {
    name: mirror.name,
    from: mirror.from,
    ...stateOf(sync, problems),
    topicCount: topics.length,
    lagRecords: lags.includes(null) ? null : lags.reduce((sum: number, lag) => sum + (lag ?? 0), 0),
    lagSeconds: Math.max(0, ...topics.map(({ lagSeconds }) => lagSeconds)),
    problemCount: problems.length,
    selection: { topics: mirror.topics ?? ['*'], exclude: mirror.exclude ?? [], groups: mirror.groups ?? ['*'] },
    user: mirror.runAs?.user ?? null,
    tls: mirror.hasTls,
    mechanism: mirror.mechanism,
    acls: mirror.acls ?? false,
    schemasUrl: mirror.schemasUrl,
    bytesPerSecond: mirror.bytesPerSecond ?? 0,
    sourceSeenAt: sync.seenAt,
    ...agesOf(host, sync),
    topics,
    problems: problems.slice(0, LISTED_MAX),
    notes: [...sync.stateNotes, ...[...sync.findings.values()].flatMap(({ notes }) => notes)].slice(0, LISTED_MAX),
    ...lastPromotionOf(host, sync),
    ...rehearsalOf(host, sync),
    setAside: mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.setAside(mirror.id)).map(({ json }) =>
      JSON.parse(json),
    ),
  };
}

export function summaryOf(host: MirrorHost, sync: MirrorSync): MirrorSummary {
  const { name, from, state, stalledSince, topicCount, lagRecords, lagSeconds, problemCount } = statusOf(host, sync);
  return { name, from, state, ...stalledSinceOf([stalledSince]), topicCount, lagRecords, lagSeconds, problemCount };
}

export function emitMetrics(host: MirrorHost, sync: MirrorSync, emit: EmitMetric): void {
  const problems = problemsOf(host, sync);
  const { name, topics, stateAgeSeconds, offsetsAgeSeconds } = statusOf(host, sync, problems);
  if (stateAgeSeconds !== null) emit('mirror_state_age_seconds', [name], stateAgeSeconds);
  if (typeof offsetsAgeSeconds === 'number') emit('mirror_offsets_age_seconds', [name], offsetsAgeSeconds);
  for (const { topic, state, lagRecords, lagSeconds } of topics) {
    if (state === 'promoted') continue;
    if (lagRecords !== null) emit('mirror_lag_messages', [name, topic], lagRecords);
    emit('mirror_lag_seconds', [name, topic], lagSeconds);
  }
  for (const { topic = '', cause } of problems) emit('mirror_problems', [name, topic, cause], 1);
}
