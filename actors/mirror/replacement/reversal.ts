/**
 * Replaces the frozen topics of a reversal or rewind, and goes on after a crash or without a client.
 *
 * 1. For each topic, it sets the tail aside, and fills a replacement with the shared records.
 * 2. The mirror copies the remaining records, the group offsets and the state, as for any other topic.
 * 3. Once all replacements are complete, they take over. They do so together, because a queue or a connector can rest on
 *    several topics.
 *
 * A document records whether the replacements take over or are abandoned. It is written with compare-and-set, so a forced
 * promotion that meets step 3 cannot leave some topics old and others new.
 */
import { fault } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorKeys, mirrorNamed, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import { isRewound, MIRROR_DOCUMENTS, replacementNameOf } from '../../../src/model/mirror/link.ts';
import type { MirrorProblem } from '../../../src/model/mirror/reports.ts';
import { isCompacted, TOPIC_SETTINGS, type Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { liftHold } from '../hold.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { Source } from '../kafka/source.ts';
import { measure } from '../local-log.ts';
import { checkLosses, setState } from '../manager/definitions.ts';
import { saveSubscriptions } from '../manager/subscriptions.ts';
import type { MirrorSync, Replacer } from '../manager/sync.ts';
import { planTopics, type TopicPlan } from '../manager/topics.ts';
import type { Inspection } from '../manager/verification.ts';
import { Turns } from '../turns.ts';
import { endRehearsal, isHalfBegun } from './rehearsal.ts';
import {
  checkReplaceable,
  createReplacement,
  finishFilling,
  freeze,
  frozenOf,
  removeTopics,
  replacementsOf,
  takeOver,
} from './replacements.ts';
import { releaseSetAside, removeSetAside, setAsideTails } from './set-aside.ts';
import { copySharedRecords, tailsOf } from './shared-records.ts';

type Planned = TopicPlan['reversals'][number];

/** Part of the data format. */
interface Progress {
  /** The replacements, and since when they have all followed the source, in Unix ms. */
  readonly topics: readonly TopicId[];
  readonly since: number;
  readonly outcome?: 'complete' | 'abandoned';
}

const TOPICS_AT_ONCE = 4;
const CHECK_MS = 200;
/** A round transfers the settings of every topic, so not every check runs one. */
const ROUND_MS = 2_000;
/** After this many checks, it looks at the source's topics again. */
const CHECKS_MAX = 25;
const MAKE_ROOM = 'Free disk space. To keep the old topics instead, run "callboard mirror delete --keep-topics".';

const progressOf = ({ metadata }: MirrorHost, { id }: Mirror): Progress | undefined =>
  readMirrorDocument(metadata.documents, mirrorKeys.replacement(id));

/** The write fails if the document has changed since this call. */
function storingProgress(host: MirrorHost, { id }: Mirror): (progress: Progress | null) => Task {
  const key = mirrorKeys.replacement(id);
  const ifVersion = host.metadata.documents.get(MIRROR_DOCUMENTS, key)?.version ?? 0;
  return (progress) => host.write([{ key, json: progress && JSON.stringify(progress), ifVersion }]);
}

export class Reversal implements Replacer {
  problems: MirrorProblem[] = [];
  refusedLosses: MirrorError | null = null;
  doing = 'starting';
  readonly #host: MirrorHost;
  readonly #sync: MirrorSync;
  readonly #turns = new Turns();
  /** A command that was running before the restart or failover has ended with it. */
  #hasJustStarted = true;
  /** Null unless a step is running. */
  #source: Source | null = null;
  /** The source's ends from after the replacements began to follow it. */
  #goals: { readonly since: number; readonly ends: ReadonlyMap<PartitionId, number> } | null = null;
  /** The last round since the replacements reached those ends. `at` is on the monotonic clock. */
  #round: { readonly since: number; readonly at: number; readonly failure: MirrorError | null } | null = null;

  constructor(host: MirrorHost, sync: MirrorSync) {
    this.#host = host;
    this.#sync = sync;
  }

  exclusively<T>(task: Task<T>): Task<T> {
    return this.#turns.run(task);
  }

  interrupt(): void {
    this.#source?.close();
    this.#source = null;
  }

  *freeze(planned: readonly Planned[]): Task {
    for (const { topic, promoted } of planned)
      if (topic.mirror?.state !== 'reversing') yield* freeze(this.#host, this.#sync.mirror, topic, promoted.id);
  }

  *advance(): Task {
    const problems: MirrorProblem[] = [];
    const failure = yield* attempt(this.exclusively(this.#advance(problems)));
    if (failure instanceof MirrorError) problems.push({ cause: 'storage', message: failure.message });
    const since = this.problems[0]?.since ?? Math.round(this.#host.context.now());
    this.problems = problems.map((problem) => ({ ...problem, since }));
  }

  *#advance(problems: MirrorProblem[]): Task {
    const [host, { mirror }] = [this.#host, this.#sync];
    const isInterrupted = this.#hasJustStarted && isHalfBegun(host, mirror);
    if (isInterrupted || mirror.rehearsal?.phase === 'ending') yield* endRehearsal(host, this.#sync);
    this.#hasJustStarted = false;
    if (mirror.rehearsal !== undefined) return;
    if (progressOf(host, mirror)?.outcome !== undefined) return yield* carryOut(host, mirror);
    if (mirror.state !== 'copying' || host.denial(mirror) !== null) return;
    yield* releaseSetAside(host, mirror);
    // An operator may have deleted a frozen topic while the mirror was paused.
    const isOrphan = ({ mirror: link }: Topic): boolean =>
      host.metadata.topic(link?.replaces?.topic ?? '')?.mirror?.state !== 'reversing';
    yield* removeTopics(host, mirror, replacementsOf(host, mirror).filter(isOrphan));
    if (frozenOf(host, mirror).length === 0) return;
    const source = Source.of(host, mirror);
    this.#source = source;
    const proceed = (doing: string): void => {
      if (source !== this.#source) throw sourceError('the mirror has changed');
      const denial = host.denial(mirror);
      if (denial !== null) throw denial;
      this.doing = doing;
    };
    try {
      yield* this.#replace({ host, source, proceed }, mirror, problems);
    } catch (error) {
      if (source === this.#source || !(error instanceof MirrorError)) throw error;
    } finally {
      if (source !== this.#source) problems.length = 0;
      this.interrupt();
    }
  }

  *#replace(inspection: Inspection, mirror: Mirror, problems: MirrorProblem[]): Task {
    const { host, source, proceed } = inspection;
    const described = yield* attempt(source.topics(null));
    // The mirror's rounds report an unreachable source.
    if (described instanceof MirrorError) return;
    const { reversals } = yield* planTopics(host, source, mirror, described);
    if (reversals.length === 0 || reversals.some(({ topic }) => topic.mirror?.state !== 'reversing')) return;
    const unfilled = reversals.filter(({ topic }) => replacementOf(host, topic)?.mirror?.state !== 'copying');
    yield* this.#check(mirror, unfilled);
    yield* host.map(
      reversals,
      function* (planned) {
        const failure = yield* attempt(prepare(inspection, mirror, planned));
        if (failure instanceof MirrorError)
          problems.push({ cause: 'storage', topic: planned.topic.name, message: failure.message });
      },
      TOPICS_AT_ONCE,
    );
    if (problems.length > 0) return;
    const topics = reversals.flatMap(({ topic }) => replacementOf(host, topic)?.id ?? []).sort();
    if (progressOf(host, mirror)?.topics.join() !== topics.join()) {
      proceed('copying the rest from the source');
      yield* storingProgress(host, mirror)({ topics, since: Math.floor(host.context.now()) });
    }
    yield* liftHold(host, mirror);
    const [progress, store] = [progressOf(host, mirror), storingProgress(host, mirror)];
    if (progress === undefined || progress.outcome !== undefined) return;
    for (let checks = 0; checks < CHECKS_MAX; checks++, yield* host.sleep(CHECK_MS)) {
      const obstacle = yield* this.#obstacle(progress);
      proceed(obstacle ?? 'giving the replacements their names');
      if (obstacle !== null) continue;
      yield* store({ ...progress, outcome: 'complete' });
      return yield* carryOut(host, mirror);
    }
    const occupied = this.#occupied;
    if (occupied !== undefined)
      problems.push({ cause: 'groups', message: `the old topics cannot be replaced: ${occupied}; stop its consumers` });
  }

  /** The note on a group whose members keep its offsets from being copied. */
  get #occupied(): string | undefined {
    return this.#sync.findings.get('groups')?.notes.find((note) => note.endsWith('it has members here'));
  }

  /** A message may have been scheduled between the check of the command and the freeze. */
  *#check(mirror: Mirror, unfilled: readonly Planned[]): Task {
    const host = this.#host;
    const topics = unfilled.map(({ topic }) => topic);
    const reversed = unfilled.filter(({ topic }) => !isRewound(topic.mirror));
    const refused = yield* attempt(checkLosses(host, mirror, reversed));
    this.refusedLosses = refused instanceof MirrorError && refused.fault.code === 'INVALID_REQUEST' ? refused : null;
    if (refused instanceof MirrorError) throw refused;
    yield* checkReplaceable(host, topics, MAKE_ROOM);
    yield* saveSubscriptions(host, mirror, topics);
  }

  /** Says what the replacements still lack of the source as it was when they began to follow it. Null if nothing. */
  *#obstacle({ topics, since }: Progress): Task<string | null> {
    const [host, sync] = [this.#host, this.#sync];
    if (this.#goals?.since !== since) this.#goals = { since, ends: yield* sync.sourceEnds() };
    const { ends } = this.#goals;
    const replacements = sync.copying.filter(({ id }) => topics.includes(id));
    const lacking = yield* host.map(
      replacements.flatMap(({ partitions }) => partitions),
      function* (log) {
        return Math.max(0, (ends.get(log) ?? 0) - (yield* measure(host, log)).end);
      },
    );
    const offsets = lacking.reduce((sum, count) => sum + count, 0);
    if (offsets > 0) return `waiting for ${offsets} offsets`;
    if (this.#round?.since !== since || host.context.monotonic() - this.#round.at >= ROUND_MS) {
      const failure = (yield* sync.copySchemas()) ?? (yield* sync.round()) ?? (yield* sync.copyState());
      this.#round = { since, at: host.context.monotonic(), failure };
    }
    const { failure } = this.#round;
    if (failure !== null && !hasState(sync, { topics, since })) return failure.message;
    if (replacements.some(({ partitions }) => partitions.some((log) => !sync.lags.of(log).isFresh)))
      return 'waiting for partitions that have no leader';
    const uncopied = this.#occupied ?? sync.findings.get('groups')?.problems[0]?.message;
    if (uncopied !== undefined) return uncopied;
    const awaited = sync.offsets.held.some(([, names]) => replacements.some(({ name }) => names.includes(name)));
    if (awaited && (sync.offsets.at ?? 0) < since) return 'waiting for the group offsets';
    const isWithheld = sync.state.withheld !== null && sync.state.saved === undefined;
    return isWithheld || hasState(sync, { topics, since }) ? null : 'waiting for the state of queues and sessions';
  }
}

const replacementOf = ({ metadata }: MirrorHost, { id }: Topic): Topic | undefined =>
  metadata.topic(replacementNameOf(id));

/** Each replacement has reached a cut that the source had after it began to follow. */
function hasState({ state: { cuts, latestAt } }: MirrorSync, { topics, since }: Progress): boolean {
  const recent = cuts.filter(({ at }, index) => (index === 0 ? (latestAt ?? at) : at) >= since);
  return topics.every((topic) => recent.some(({ behind }) => !behind?.includes(topic)));
}

/** Every part of it can be repeated after a crash. */
function* prepare(inspection: Inspection, mirror: Mirror, planned: Planned): Task {
  const { host } = inspection;
  const { topic, promoted, step, promotedAt } = planned;
  // The settings that this cluster has chosen for the topic stay.
  const isOwn = (name: keyof Topic['settings']): boolean =>
    !step.origin?.hasReturned || TOPIC_SETTINGS[name].mirrored !== 'used';
  const own = Object.fromEntries((topic.own ?? []).filter(isOwn).map((name) => [name, topic.settings[name]]));
  const follow = { ...step, settings: { ...own, ...step.settings } };
  if (replacementOf(host, topic)?.mirror?.state === 'copying')
    return void (yield* createReplacement(host, topic, follow));
  yield* host.map([...topic.partitions.entries()], ([index, log]) => confirmFrozen(host, mirror, index, log));
  const tails = yield* tailsOf(inspection, topic, promoted, planned);
  yield* setAsideTails(inspection, mirror, planned, promoted, tails);
  const replacement = yield* createReplacement(host, topic, follow);
  const wasCopy = topic.mirror?.previous?.state === 'copying';
  // The source may already have dropped a tombstone that it has written since the promotion, for a shared record's key.
  const ageMs = wasCopy ? 0 : host.context.now() - (promotedAt ?? 0);
  const { tombstoneRetentionMs } = replacement.settings;
  if (!isCompacted(replacement.settings) || ageMs <= tombstoneRetentionMs)
    yield* copySharedRecords(inspection, planned, replacement, tails, mirror.bytesPerSecond);
  yield* finishFilling(host, replacement);
}

/** The confirmation shows that the leader takes no more writes, and that no other node has taken over. */
function* confirmFrozen(host: MirrorHost, { id: mirror }: Mirror, partition: number, log: PartitionId): Task {
  yield* host.partition(log, { type: 'confirm', mirror });
  const { end, appended } = yield* host.partition<'described'>(log, { type: 'describe' });
  if (end < appended)
    throw new MirrorError(
      fault('UNAVAILABLE', `partition ${partition} has an open transaction or write, which must end`),
    );
}

/** Does what the document has decided. */
function* carryOut(host: MirrorHost, mirror: Mirror): Task {
  const progress = progressOf(host, mirror);
  if (progress?.outcome === undefined) return;
  const replacements = replacementsOf(host, mirror);
  if (progress.outcome === 'complete') {
    yield* takeOver(
      host,
      mirror,
      replacements.filter(({ id }) => progress.topics.includes(id)),
    );
    yield* releaseSetAside(host, mirror);
  } else {
    yield* removeTopics(host, mirror, replacements);
    yield* host.map(frozenOf(host, mirror), function* (topic) {
      yield* removeSetAside(host, mirror, topic);
      yield* host.setLink(mirror.id, topic.id, topic.mirror?.previous ?? null);
    });
  }
  yield* host.write([{ key: mirrorKeys.replacement(mirror.id), json: null }]);
}

/** Whether the replacements take over, whatever happens to the source. */
export const isComplete = (host: MirrorHost, mirror: Mirror): boolean =>
  progressOf(host, mirror)?.outcome === 'complete';

/** Pauses the mirror, and leaves no topic frozen. It does not need the source. */
export function* endReplacement(host: MirrorHost, sync: MirrorSync): Task {
  const mirror = mirrorNamed(host.metadata.documents, sync.mirror.name) ?? sync.mirror;
  if (mirror.state === 'copying') yield* setState(host, mirror, 'paused');
  yield* sync.settle();
  function* end(): Task {
    while (frozenOf(host, mirror).length > 0) {
      const { topics = [], since = 0 } = progressOf(host, mirror) ?? {};
      yield* storingProgress(
        host,
        mirror,
      )({ topics, since, outcome: isComplete(host, mirror) ? 'complete' : 'abandoned' });
      yield* carryOut(host, mirror);
    }
  }
  yield* sync.reversal.exclusively(end());
}
