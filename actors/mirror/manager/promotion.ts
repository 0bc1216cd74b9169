/** Makes mirrored topics writable. */

import { someOf } from '../../../src/base/text.ts';
import { SCHEMAS_NAMESPACE } from '../../../src/model/metadata/schemas.ts';
import { mirrorKeys, readMirrorDocument, stopOf } from '../../../src/model/mirror/documents.ts';
import type { CopiedState, MirrorPromotion, PromotedTopic, Skipped } from '../../../src/model/mirror/reports.ts';
import { missingOffsets } from '../../../src/model/mirror/reports.ts';
import { type MirrorOptions, matchesAny, matchesGlob } from '../../../src/model/mirror/spec.ts';
import { attachmentOf, DEFERRAL_MS } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import { attempt, MirrorError, type MirrorHost, refusal } from '../host.ts';
import { deferDueMessages } from '../kafka/callboard.ts';
import { isSameTopic, Source } from '../kafka/source.ts';
import { skipSchemaIds } from '../schemas/promotion.ts';
import type { Plan } from '../state/plan.ts';
import { promotionImpact } from './impact.ts';
import type { Run } from './runs.ts';
import { isPermanent, LISTED_MAX, lastPromotionOf, problemsOf, type StoredPromotion } from './status.ts';
import type { MirrorSync } from './sync.ts';
import { retrying } from './verification.ts';

type Options = MirrorOptions['promote'];
type SourceEnds = Map<string, (number | string | undefined)[]>;

/** By default, the source must have taken no record for this long, or its producers are still running. */
const IDLE_MS = 5_000;
const CHECK_MS = 250;
/** The source logs an acknowledgement that has no response within half of this. */
const CHECKPOINT_MS = 100;
const UNREACHABLE_MS_MAX = 5_000;
/** How long a forced promotion waits for a source that may be gone. */
const FORCED_WAIT_MS = 3_000;
/** How long a planned one waits for the last check of its source, which has just answered but may be busy. */
const PLANNED_WAIT_MS = 15_000;
const FORCE = 'To promote what has been copied, and give up the rest, add --force.';

/** The mirror's topics that match. Every pattern must match one. */
export function selectTopics(
  host: MirrorHost,
  { mirror }: MirrorSync,
  patterns: readonly string[] | undefined,
): Topic[] {
  const topics = host.topicsOf(mirror).filter((topic) => topic.mirror?.state !== 'aside');
  const unmatched = patterns?.filter((pattern) => !topics.some(({ name }) => matchesGlob(pattern, name))) ?? [];
  if (unmatched.length > 0)
    throw refusal(`the mirror ${mirror.name} has no topic ${someOf(unmatched)}`, 'See "callboard mirror status".');
  const selected = topics.filter(({ name }) => patterns === undefined || matchesAny(patterns, name));
  const reversing = selected.filter((topic) => topic.mirror?.state === 'reversing').map(({ name }) => name);
  if (reversing.length > 0)
    throw refusal(
      `the reverse of ${someOf(reversing)} has not finished`,
      'See "callboard mirror status". If the source is lost, promote all topics with --force.',
    );
  return selected.sort((one, other) => (one.name < other.name ? -1 : 1));
}

/** During a planned promotion, due messages wait at the source. They would look like a producer, and arrive twice. */
export function* promote(host: MirrorHost, run: Run, sync: MirrorSync, options: Options): Task<MirrorPromotion> {
  const source = Source.of(host, sync.mirror);
  let isRunning = !options.force && sync.mirror.state === 'copying';
  function* keepDeferring(): Task {
    const names = selectTopics(host, sync, options.topics).map(({ name }) => name);
    for (; isRunning; yield* host.sleep(DEFERRAL_MS / 4))
      if (sync.state.saved?.logs.some(([log]) => SCHEDULERS.includes(log)) ?? sync.state.withheld === null)
        yield* attempt(deferDueMessages(source, names));
  }
  host.spawn(keepDeferring());
  try {
    const promotion = yield* switchOver(host, run, sync, options);
    return { ...promotion, impact: promotionImpact(sync.mirror.name, promotion, options) };
  } finally {
    isRunning = false;
    source.close();
  }
}

/** Reports what a promotion would leave behind, from the offsets that the source has now, or last had. */
export function* previewPromotion(
  host: MirrorHost,
  run: Run,
  sync: MirrorSync,
  options: Options,
): Task<MirrorPromotion> {
  const copying = selectTopics(host, sync, options.topics).filter(({ mirror }) => mirror?.state === 'copying');
  if (copying.length > 0) {
    run.proceed('asking the source for its last offsets');
    const measured = yield* host.spawn(sync.measure())(options.force ? FORCED_WAIT_MS : PLANNED_WAIT_MS);
    const failure = measured === undefined ? new Error('it did not answer in time') : measured.outcome;
    if (!options.force) {
      checkCopying(host, sync);
      if (failure instanceof Error) throw unreachableSource(failure);
      checkProblems(host, sync, options.topics && copying);
    }
  }
  const ids = options.topics ? copying.map(({ id }) => id) : null;
  const plan = copying.length > 0 ? yield* retrying(host, () => sync.preview(ids, !options.force)) : null;
  checkPlan(plan, options.force);
  const reported = {
    ...(yield* report(host, sync, copying)),
    ...(hasDiverged(host, sync, copying) && { diverged: true }),
  };
  return {
    ...reported,
    complete: false,
    sourceSeenAt: sync.seenAt,
    notes: [
      ...(plan?.notes.slice(0, LISTED_MAX) ?? []),
      ...undoNotes(sync),
      ...(options.force ? forcedNotes(sync, copying) : []),
    ],
    ...timesOf(host, sync, copying),
    ...copiedState(sync, plan, options.topics && copying),
    impact: promotionImpact(sync.mirror.name, reported, options, !options.force),
  };
}

function* switchOver(host: MirrorHost, run: Run, sync: MirrorSync, options: Options): Task<MirrorPromotion> {
  const unfinished = yield* sync.finishPromotion();
  if (unfinished !== null) throw unfinished;
  const selected = (): Topic[] => selectTopics(host, sync, options.topics);
  const copying = (): Topic[] => selected().filter(({ mirror }) => mirror?.state === 'copying');
  const hasWork = sync.mirror.state !== 'promoted' && (options.topics === undefined || copying().length > 0);
  const notes: string[] = [];
  if (hasWork && options.force) {
    run.proceed('asking the source for its last offsets');
    const failure = (yield* host.spawn(finalRound(host, sync, copying, false))(FORCED_WAIT_MS)) ?? {
      outcome: new Error('it did not answer in time'),
    };
    if (failure.outcome !== null || sync.mirror.state === 'paused')
      notes.push(`group offsets are as last copied: ${failure.outcome?.message ?? 'the mirror was paused'}`);
  } else if (hasWork) yield* catchUp(host, run, sync, options, copying);
  const ids = options.topics ? copying().map(({ id }) => id) : null;
  run.proceed('reading the copied state');
  const idleMs = hasWork && !options.force ? (options.idleMs ?? IDLE_MS) : 0;
  let plan: Plan | null = null;
  // Workers and senders of delayed messages change the state, but no topic.
  for (let used: string[] = []; ; ) {
    const [before, changedAt, seenAt]: [Plan | null, number, number] = [
      plan,
      sync.state.saved?.at ?? 0,
      sync.state.latestAt ?? 0,
    ];
    plan = yield* retrying(host, () => sync.preview(ids, !options.force));
    checkPlan(plan, options.force);
    if (!plan?.adopted.size || seenAt - changedAt >= idleMs) break;
    if (before !== null) used = plan.usedSince(before);
    if (before !== null && used.length === 0) break;
    for (; host.context.now() < changedAt + idleMs; yield* host.sleep(CHECK_MS))
      run.proceed(`waiting until the source's clients have stopped using ${someOf(used) || 'its queues'}`);
    yield* catchUp(host, run, sync, options, copying);
    if (sync.state.saved?.at === changedAt) break;
  }
  const state = copiedState(sync, plan, options.topics && copying());
  yield* run.commit();
  const topics = copying();
  notes.push(...(sync.findings.get('groups')?.notes ?? []), ...(plan?.notes.slice(0, LISTED_MAX) ?? []));
  const sealed = topics.filter(({ name }) => attachmentOf(host.metadata.documents, 'mode', name) === '"read-only"');
  if (sealed.length > 0) notes.push(`the mode of ${someOf(sealed.map(({ name }) => name))} is still read-only`);
  notes.push(...undoNotes(sync));
  if (options.force) notes.push(...forcedNotes(sync, topics));
  // The promotion removes the evidence of a divergence.
  const doubt = hasDiverged(host, sync, topics) && { complete: false, diverged: true };
  const rest = { sourceSeenAt: sync.seenAt, notes, ...state, ...timesOf(host, sync, topics), ...doubt };
  // A promotion that finishes after a crash has no client to report to.
  yield* record(host, sync, topics, { ...(yield* report(host, sync, topics)), ...rest });
  if (hasWork && options.force) yield* skipSchemaIds(host, sync.mirror);
  yield* retrying(host, () => sync.promote(ids, plan, !options.force));
  if (topics.length === 0) return { topics: [], complete: true, ...rest, ...lastPromotionOf(host, sync) };
  const asking = latestEnds(host, sync, topics, options.force ? FORCED_WAIT_MS : PLANNED_WAIT_MS);
  const promotion = { ...(yield* report(host, sync, topics, asking)), ...rest };
  yield* record(host, sync, topics, promotion);
  return promotion;
}

/** The source may have other records than the copies at the same offsets, so their ends do not show what is missing. */
function hasDiverged({ metadata }: MirrorHost, sync: MirrorSync, topics: readonly Topic[]): boolean {
  const { mirror, hold, timeline } = sync;
  const isStopped = ({ id, partitions }: Topic): boolean =>
    partitions.some((_, index) => stopOf(metadata.documents, mirror.id, id, index)?.cause === 'diverged');
  return topics.length > 0 && ((hold !== undefined && !hold.isForeign) || timeline.isInDoubt || topics.some(isStopped));
}

function timesOf(host: MirrorHost, { lags, offsets }: MirrorSync, topics: readonly Topic[]) {
  const seconds = topics.reduce((most, topic) => Math.max(most, lags.total(topic).lagSeconds), 0);
  return { recordsAt: Math.round(host.context.now() - 1_000 * seconds), offsetsAt: offsets.at };
}

function undoNotes({ state }: MirrorSync): string[] {
  const actions = state.saved?.undoable ?? [];
  return actions.length === 0 ? [] : [`what the source could still undo is final here: ${listed(actions).join(', ')}`];
}

/** What a forced promotion repeats beyond the last few seconds. */
function forcedNotes({ offsets, state }: MirrorSync, topics: readonly Topic[]): string[] {
  const { held } = offsets;
  const lagging = [...new Set(held.flatMap(([, names]) => names))];
  const stores = topics.filter(({ name }) => /^plugin\.[\w-]+\.state(\.|$)/.test(name)).map(({ name }) => name);
  const oldest = state.cuts.at(-1);
  const early = topics.filter(({ id }) => oldest?.behind?.includes(id)).map(({ name }) => name);
  return [
    held.length > 0 &&
      `the groups ${someOf(held.map(([name]) => name))} continue at earlier offsets, because records of ${someOf(lagging)} are not copied`,
    stores.length > 0 &&
      `the stores in ${someOf(stores)} may already have the effect of records that are handled again`,
    early.length > 0 &&
      `the copies of ${someOf(early)} have never caught up, so messages that the state has moved there may be missing`,
  ].filter((note) => note !== false);
}

const listed = (all: readonly string[]): string[] =>
  all.length > LISTED_MAX ? [...all.slice(0, LISTED_MAX), `${all.length - LISTED_MAX} more`] : [...all];

/** A report that cannot be stored does not stop the promotion, and is still in the log. */
function* record(
  host: MirrorHost,
  { mirror }: MirrorSync,
  [topic]: readonly Topic[],
  promotion: MirrorPromotion,
): Task {
  if (topic === undefined) return;
  const {
    topics,
    complete,
    diverged,
    sourceSeenAt,
    stateAt = null,
    recordsAt = null,
    offsetsAt = null,
    notCopied = [],
    notes,
  } = promotion;
  const lists = { missing: listed(missingOffsets(topics)), notCopied, notes: listed(notes) };
  const stored: StoredPromotion = {
    topic: topic.id,
    report: {
      at: Math.floor(host.context.now()),
      complete,
      ...(diverged && { diverged }),
      sourceSeenAt,
      stateAt,
      recordsAt,
      offsetsAt,
      ...lists,
    },
  };
  host.context.log.info({ mirror: mirror.name, ...stored.report }, 'promoting a mirror');
  yield* attempt(host.write([{ key: mirrorKeys.promotion(mirror.id), json: JSON.stringify(stored) }]));
}

export function checkPlan(plan: Plan | null, isForced = false, remedy = FORCE): void {
  if (plan?.splits.length)
    throw refusal(`the topics cannot be promoted alone: ${someOf(plan.splits)}`, 'Add those topics to --topics.');
  if (plan?.conflicts.length && !isForced)
    throw refusal(`the state cannot be adopted whole: ${someOf(plan.conflicts)}`, remedy);
}

/** @param topics limits the notes on settings to these. */
export function copiedState(sync: MirrorSync, plan: Plan | null, topics: readonly Topic[] | undefined): CopiedState {
  const names = new Set((topics ?? sync.copying).map(({ name }) => `topic ${name}`));
  const settings = sync.findings.get('topics')?.notes.filter((note) => names.has(note.split(':')[0] as string)) ?? [];
  const outdated = sync.findings.get('state')?.problems.map(({ message }) => `the latest state: ${message}`) ?? [];
  return {
    stateAt: plan && sync.state.at,
    copied: listed(plan?.copied ?? []),
    notCopied: listed([...sync.stateNotes, ...outdated, ...new Set(plan?.notCopied), ...settings]),
  };
}

function* finalRound(
  host: MirrorHost,
  sync: MirrorSync,
  topics: () => Topic[],
  isPlanned: boolean,
): Task<MirrorError | null> {
  const round = () => sync.round(true, isPlanned ? topics() : undefined);
  const failure = yield* round();
  yield* host.sleep(CHECKPOINT_MS);
  const stateFailure = yield* sync.copyState(isPlanned ? topics() : []);
  const version = host.metadata.documents.version(SCHEMAS_NAMESPACE);
  const first = failure ?? stateFailure ?? (yield* sync.copySchemas(true));
  // A topic's binding may have waited for a new subject.
  return first ?? (host.metadata.documents.version(SCHEMAS_NAMESPACE) === version ? null : yield* round());
}

const unreachableSource = ({ message }: Error): MirrorError =>
  refusal(`the source cannot be reached: ${message}`, FORCE);

function checkCopying(host: MirrorHost, { mirror, hold }: MirrorSync): void {
  if (hold !== undefined) throw refusal(`the mirror ${mirror.name} is held: ${hold.message}`, FORCE);
  if (mirror.state === 'paused') throw refusal(`the mirror ${mirror.name} is paused`, `Resume it first. ${FORCE}`);
  const denial = host.denial(mirror);
  if (denial !== null) throw refusal(denial.message, `${denial.fault.hint} ${FORCE}`);
}

/** @param topics is undefined for all. */
function checkProblems(host: MirrorHost, sync: MirrorSync, topics: readonly Topic[] | undefined): void {
  const isSelected = (name?: string): boolean => topics?.some((topic) => topic.name === name) ?? true;
  const stop = problemsOf(host, sync).find((problem) => isPermanent(problem) && isSelected(problem.topic));
  if (stop !== undefined) throw refusal(`topic ${stop.topic} cannot catch up: ${stop.message}`, FORCE);
}

/** Returns once the copies have reached a source that stood still while the last group offsets were copied. */
function* catchUp(host: MirrorHost, run: Run, sync: MirrorSync, options: Options, copying: () => Topic[]): Task {
  const { context } = host;
  let grewAt = 0;
  let hasFinalRound = false;
  let seenAt = context.monotonic();
  yield* sync.round();
  for (;;) {
    checkCopying(host, sync);
    const described = yield* sync.measure();
    if (!(described instanceof MirrorError)) seenAt = context.monotonic();
    else if (context.monotonic() - seenAt > UNREACHABLE_MS_MAX) throw unreachableSource(described);
    const topics = copying();
    const isSelected = (name?: string): boolean => !options.topics || topics.some((topic) => topic.name === name);
    checkProblems(host, sync, options.topics && topics);
    const lags = topics.flatMap(({ partitions }) => partitions.map((log) => sync.lags.of(log)));
    const latest = lags.reduce((most, lag) => Math.max(most, lag.grewAt), 0);
    if (latest !== grewAt) [grewAt, hasFinalRound] = [latest, false];
    const isGrowing = lags.length > 0 && context.monotonic() - grewAt < (options.idleMs ?? IDLE_MS);
    const isCurrent =
      !(described instanceof MirrorError) && lags.every((lag) => lag.isFresh && lag.end === lag.sourceEnd);
    if (isCurrent && hasFinalRound) return;
    hasFinalRound = false;
    if (isCurrent && !isGrowing) {
      run.proceed('copying the last group offsets');
      const failure =
        (yield* finalRound(host, sync, copying, true)) ??
        sync.findings.get('topics')?.problems.find(({ topic }) => isSelected(topic)) ??
        (lags.every(({ isFresh }) => isFresh) ? null : { message: 'a partition has no leader' });
      hasFinalRound = failure === null;
      if (failure === null) continue;
      run.proceed(`waiting for a last complete copy of offsets, queues, rules and schemas: ${failure.message}`);
    } else run.proceed(obstacle(described, lags, isGrowing, sync.fetchProblems));
    yield* host.sleep(CHECK_MS);
  }
}

function obstacle(
  described: unknown,
  lags: readonly ReturnType<MirrorSync['lags']['of']>[],
  isGrowing: boolean,
  problems: MirrorSync['fetchProblems'],
): string {
  if (described instanceof MirrorError) return `waiting for the source: ${described.message}`;
  if (lags.some(({ isFresh }) => !isFresh)) return 'waiting for partitions that have no leader';
  const behind = lags.reduce((sum, { end, sourceEnd }) => sum + Math.max(0, (sourceEnd ?? 0) - (end ?? 0)), 0);
  const problem = problems.find(({ cause }) => cause !== 'stalled');
  if (problem !== undefined) return `waiting for topic ${problem.topic}: ${problem.message}`;
  return isGrowing
    ? `waiting until the source's producers have stopped; ${behind} offsets are not copied`
    : `waiting for ${behind} offsets; those of an open transaction are copied when it ends`;
}

/** Asks the source once more, because a producer may have written after the last check. */
function* latestEnds(
  host: MirrorHost,
  sync: MirrorSync,
  topics: readonly Topic[],
  waitMs: number,
): Task<SourceEnds | undefined> {
  const source = Source.of(host, sync.mirror);
  const { outcome } = (yield* host.spawn(sourceEnds(source, topics))(waitMs)) ?? {};
  source.close();
  return outcome instanceof MirrorError ? undefined : outcome;
}

function* report(
  host: MirrorHost,
  sync: MirrorSync,
  topics: readonly Topic[],
  asking?: Task<SourceEnds | undefined>,
): Task<{ topics: PromotedTopic[]; complete: boolean }> {
  const ends = yield* host.map(topics, ({ partitions }) =>
    host.map(partitions, (log) => attempt(host.partition<'found'>(log, { type: 'find', at: 'end' }))),
  );
  const latest = asking && (yield* asking);
  let complete = true;
  const promoted = topics.map(({ id, name, partitions: logs, mirror }, at): PromotedTopic => {
    const partitions = logs.map((log, partition) => {
      const [lag, found, now] = [sync.lags.of(log), ends[at]?.[partition], latest?.get(name)?.[partition]];
      complete &&= typeof now === 'number';
      const end = found === undefined || found instanceof MirrorError ? (lag.end ?? 0) : found.offset;
      const skipped = readMirrorDocument<Skipped>(
        host.metadata.documents,
        mirrorKeys.skipped(mirror?.id ?? '', id, partition),
      );
      return { partition, end, sourceEnd: typeof now === 'number' ? now : lag.sourceEnd, ...(skipped && { skipped }) };
    });
    const missing = partitions.reduce(
      (sum, { end, sourceEnd, skipped }) => sum + Math.max(0, (sourceEnd ?? 0) - end) + (skipped?.offsets ?? 0),
      0,
    );
    return { topic: name, partitions, missing };
  });
  return { topics: promoted, complete };
}

function* sourceEnds(source: Source, topics: readonly Topic[]): Task<SourceEnds> {
  const described = yield* source.topics(topics.map(({ name }) => name));
  const topicPartitions = topics.flatMap((topic) => {
    const found = described.get(topic.name);
    return found && isSameTopic(found.id, topic) ? found.partitions : [];
  });
  const offsets = yield* source.offsets(topicPartitions, 'end');
  const ends = new Map(topics.map(({ name }) => [name, [] as (number | string | undefined)[]]));
  for (const [index, { topic }] of topicPartitions.entries()) ends.get(topic)?.push(offsets[index]);
  return ends;
}
