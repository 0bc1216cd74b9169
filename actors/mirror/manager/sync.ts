/** Keeps everything of one mirror but its records in step with the source, and knows what goes wrong. */

import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { ERASE_HISTORY } from '../../../src/model/metadata/documents.ts';
import {
  type Hold,
  holdOf,
  type Mirror,
  mirrorKeys,
  mirrorNamed,
  stopOf,
} from '../../../src/model/mirror/documents.ts';
import { MIRROR_DOCUMENTS } from '../../../src/model/mirror/link.ts';
import type { MirrorCause, MirrorProblem } from '../../../src/model/mirror/reports.ts';
import { selectsTopic } from '../../../src/model/mirror/spec.ts';
import { adoptionOf } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { Goals } from '../consistency/goals.ts';
import { OffsetsCopy } from '../consistency/offsets.ts';
import { Timeline } from '../consistency/timeline.ts';
import { placeHold } from '../hold.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { ForeignCluster, isSameTopic, Source, type SourceTopic } from '../kafka/source.ts';
import { SchemaCopy } from '../schemas/copy.ts';
import { Adopter } from '../state/adoption.ts';
import { StateCopy } from '../state/copy.ts';
import type { Plan } from '../state/plan.ts';
import type { Unit } from '../state/survey.ts';
import { Turns } from '../turns.ts';
import { syncAcls } from './acls.ts';
import { setState } from './definitions.ts';
import { Lags } from './lag.ts';
import { followLogStarts } from './log-starts.ts';
import { copyAttachments } from './settings.ts';
import { Shortenings } from './shortenings.ts';
import { CopiedProgress, restoreSubscriptions } from './subscriptions.ts';
import { planTopics, type TopicPlan } from './topics.ts';

const ROUND_MS = 2_000;
/** A large source gets longer pauses, of this many times the duration of a round. */
const REST_FACTOR = 4;
/** The age of the offsets and of the state is what a disaster costs, so their rounds take up to two thirds of the time. */
const URGENT_REST_FACTOR = 0.5;
/** The progress of queues is only for display, and takes a replay of their logs. */
const PROGRESS_REST_FACTOR = 20;
const REST_MS_MAX = 30_000;
const SCHEMAS_MS = 10_000;
/** A fetcher repeats its problems every second. */
const FETCH_PROBLEMS_MS = 2_500;

interface Findings {
  readonly problems: readonly MirrorProblem[];
  readonly notes: readonly string[];
}

const WITHHELD = {
  denied:
    'queues, delayed messages, MQTT sessions and retained values, and AMQP queues are not copied, because the login may not alter the source cluster',
  unsupported:
    'queues, delayed messages, MQTT sessions and retained values, AMQP queues, topic modes, schema bindings and settings such as keepUnconsumed and mqttPrefix are not copied while a node of the source runs an earlier release',
};

/** Replaces the frozen topics of a reversal or rewind. */
export interface Replacer {
  readonly problems: readonly MirrorProblem[];
  /** Why a reverse that has already frozen its topics needs `discard`. */
  readonly refusedLosses: MirrorError | null;
  /** For the progress of a command. */
  readonly doing: string;
  freeze(planned: TopicPlan['reversals']): Task;
  /** Takes the replacement, or the end of a rehearsal, as far as it can go now. */
  advance(): Task;
  /** Runs a task that must not overlap with {@link advance}. */
  exclusively<T>(task: Task<T>): Task<T>;
  /** Ends the step that is running, because the mirror has changed. */
  interrupt(): void;
}

export class MirrorSync {
  mirror: Mirror;
  readonly lags: Lags;
  readonly shortenings: Shortenings;
  readonly state: StateCopy;
  readonly reversal: Replacer;
  readonly offsets: OffsetsCopy;
  readonly timeline: Timeline;
  readonly #adopter: Adopter;
  /** When the source last answered, in Unix ms. */
  seenAt: number | null = null;
  /** What the last run of each step has found. */
  readonly findings = new Map<string, Findings>();
  readonly #host: MirrorHost;
  readonly #fetchProblems = new Map<string, { readonly problems: readonly MirrorProblem[]; readonly at: number }>();
  readonly #rounds = new Turns();
  /** They do not overlap, so that a group offset never replaces one that was read later. */
  readonly #offsetRounds = new Turns();
  readonly #cuts = new Turns();
  readonly #promotions = new Turns();
  readonly #schemaRounds = new Turns();
  #isCallboard = false;
  #source: Source;
  #isDenied = false;
  #wasHeld = false;
  #isClosed = false;

  constructor(host: MirrorHost, mirror: Mirror, replacerOf: (sync: MirrorSync) => Replacer) {
    this.mirror = mirror;
    this.#host = host;
    this.#source = this.#connect();
    this.timeline = new Timeline(host, this);
    this.offsets = new OffsetsCopy(host, this);
    this.lags = new Lags(host);
    this.shortenings = new Shortenings(host);
    this.state = new StateCopy(host, this);
    this.#adopter = new Adopter(host, this);
    this.reversal = replacerOf(this);
    host.spawn(this.#repeat(ROUND_MS, () => this.reversal.advance(), 0));
    host.spawn(this.#repeat(ROUND_MS, () => this.#rounds.run(this.#round())));
    host.spawn(this.#repeat(ROUND_MS, () => this.#copyOffsets(), URGENT_REST_FACTOR));
    host.spawn(this.#repeat(ROUND_MS, () => this.copyState(), URGENT_REST_FACTOR));
    host.spawn(this.#repeat(ROUND_MS, () => this.finishPromotion()));
    host.spawn(this.#repeat(SCHEMAS_MS, () => this.copySchemas()));
    const progress = new CopiedProgress(host);
    host.spawn(this.#repeat(ROUND_MS, () => this.#promotions.run(this.#showProgress(progress)), PROGRESS_REST_FACTOR));
  }

  get copying(): Topic[] {
    return this.#host.topicsOf(this.mirror).filter(({ mirror }) => mirror?.state === 'copying');
  }

  get hold(): Hold | undefined {
    return holdOf(this.#host.metadata.documents, this.mirror.id);
  }

  get #mayCopy(): boolean {
    const isTrusted = this.hold === undefined && !this.timeline.isInDoubt;
    return this.mirror.state === 'copying' && isTrusted && this.#host.denial(this.mirror) === null;
  }

  #connect(): Source {
    return Source.of(this.#host, this.mirror, (openedAt) => this.timeline.confirm(openedAt));
  }

  get fetchProblems(): MirrorProblem[] {
    const since = this.#host.context.monotonic() - FETCH_PROBLEMS_MS;
    return [...this.#fetchProblems.values()].flatMap(({ problems, at }) => (at > since ? problems : []));
  }

  noteFetchProblems(fetcher: string, problems: readonly MirrorProblem[]): void {
    this.#fetchProblems.set(fetcher, { problems, at: this.#host.context.monotonic() });
  }

  update(mirror: Mirror): void {
    const isHeld = this.hold !== undefined && !this.hold.isForeign;
    if (JSON.stringify(mirror) === JSON.stringify(this.mirror) && isHeld === this.#wasHeld) return;
    // A hold ends the connections that the rounds in flight would use.
    this.#wasHeld = isHeld;
    this.mirror = mirror;
    this.#source.close();
    this.#source = this.#connect();
    this.reversal.interrupt();
    this.findings.clear();
  }

  close(): void {
    this.#isClosed = true;
    this.reversal.interrupt();
    this.#source.close();
  }

  /** Only a source that is slow twice in a row gets a longer pause. One long round, or a failed one, is a hung link. */
  *#repeat(everyMs: number, make: () => Task<unknown>, restFactor = REST_FACTOR): Task {
    const { context } = this.#host;
    yield* this.#host.sleep(1);
    for (let beforeMs = 0; !this.#isClosed; ) {
      const startedAt = context.monotonic();
      const outcome = yield* attempt(make());
      const tookMs = context.monotonic() - startedAt;
      const usualMs = outcome instanceof MirrorError ? 0 : tookMs;
      const restMs = Math.min(REST_MS_MAX, restFactor * Math.min(beforeMs, usualMs));
      beforeMs = usualMs;
      yield* this.#host.sleep(Math.max(everyMs - tookMs, everyMs / 10, restMs));
    }
  }

  /** Runs a step and keeps what it finds. Returns its failure, if any. */
  *#step(name: string, cause: MirrorCause, task: Task<Partial<Findings> | undefined>): Task<MirrorError | null> {
    const source = this.#source;
    const outcome = yield* attempt(task);
    const isFailure = outcome instanceof MirrorError;
    const found = isFailure ? { problems: [{ cause, message: outcome.message }] } : outcome;
    if (source === this.#source) this.#keep(name, found ?? {});
    return isFailure ? outcome : null;
  }

  /** A problem that the step's previous run has found too keeps the time at which it began. */
  #keep(step: string, { problems = [], notes = [] }: Partial<Findings>): void {
    const keyOf = ({ topic, cause }: MirrorProblem): string => `${topic} ${cause}`;
    const began = new Map(this.findings.get(step)?.problems.map((problem) => [keyOf(problem), problem.since]));
    const now = Math.round(this.#host.context.now());
    const dated = problems.map((problem) => ({ ...problem, since: began.get(keyOf(problem)) ?? now }));
    this.findings.set(step, { problems: dated, notes });
  }

  /** Measures the lag. Returns the source's topics, or the reason why it has not answered. */
  *measure(): Task<Map<string, SourceTopic> | MirrorError> {
    const source = this.#source;
    const described = yield* attempt(source.topics(null));
    const isFailure = described instanceof MirrorError;
    if (described instanceof ForeignCluster && this.mirror.state !== 'promoted')
      yield* attempt(placeHold(this.#host, this.mirror, described.message, true));
    if (!isFailure) this.seenAt = this.#host.context.now();
    const problems = isFailure ? [{ cause: 'source', message: described.message } as const] : [];
    if (source === this.#source) this.#keep('source', { problems });
    yield* this.lags.measure(source, this.copying, isFailure ? null : described);
    return described;
  }

  /**
   * Copies topics, ACL rules and group offsets once. Returns the first failure.
   * @param planned the topics of a planned promotion.
   */
  *round(isFinal = false, planned?: readonly Topic[]): Task<MirrorError | null> {
    const failure = yield* this.#rounds.run(this.#round(planned));
    const isReachable = !this.findings.get('source')?.problems.length;
    const ofOffsets = isReachable ? yield* this.#copyOffsets(isFinal, planned) : null;
    return failure ?? ofOffsets;
  }

  *#round(planned?: readonly Topic[]): Task<MirrorError | null> {
    yield* attempt(this.#reseal());
    if (this.mirror.state === 'promoted') return null;
    if (this.timeline.isOpen || this.hold?.isForeign)
      yield* attempt(this.timeline.confirm(this.#host.context.monotonic()));
    const described = yield* this.measure();
    if (described instanceof MirrorError) return described;
    if (this.hold !== undefined) return sourceError(this.hold.message);
    if (this.timeline.isInDoubt) return sourceError('the source may have gone back in time');
    if (this.mirror.state === 'paused') return null;
    const denial = this.#host.denial(this.mirror);
    if (denial !== null && !this.#isDenied) this.#host.context.log.warn({ mirror: this.mirror.name }, denial.message);
    this.#isDenied = denial !== null;
    if (denial !== null) return denial;
    const failures = [
      yield* this.#step('topics', 'source', this.#copyTopics(described)),
      yield* this.#step('starts', 'source', followLogStarts(this.#host, this.#source, this, described, planned)),
      yield* this.#step('subscriptions', 'storage', restoreSubscriptions(this.#host, this.mirror)),
      this.mirror.acls ? yield* this.#step('acls', 'acls', syncAcls(this.#host, this.#source, this.mirror)) : null,
    ];
    return failures.find((failure) => failure !== null) ?? null;
  }

  /** Brings the secrets under the first of the encryption keys. */
  *#reseal(): Task {
    const { mirror } = this;
    const { tools, metadata } = this.#host;
    const key = mirrorKeys.mirror(mirror.name);
    const stored = metadata.documents.get(MIRROR_DOCUMENTS, key);
    if (tools.keyring.isCurrent(mirror.secrets) || stored?.json !== JSON.stringify(mirror)) return;
    const secrets = tools.keyring.seal(JSON.stringify(this.#host.secretsOf(mirror)), mirror.id);
    yield* this.#host.write([
      { key, json: JSON.stringify({ ...mirror, secrets }), ifVersion: stored.version },
      ERASE_HISTORY,
    ]);
  }

  *#copyTopics(described: ReadonlyMap<string, SourceTopic>): Task<Findings> {
    const host = this.#host;
    const { mirror } = this;
    this.shortenings.beginRound();
    const plan = yield* planTopics(host, this.#source, mirror, described);
    const { follows, reversals, problems, notes } = plan;
    this.#isCallboard ||= plan.isCallboard;
    this.shortenings.isBlind = plan.facts.length === 0 && this.state.withheld !== null;
    yield* host.map(follows, function* (step) {
      const changed = yield* attempt(host.changeTopic(step));
      if (changed instanceof MirrorError)
        problems.push({
          cause: changed.fault.retryable ? 'storage' : 'conflict',
          topic: step.name,
          message: changed.message,
        });
    });
    for (const facts of plan.facts) {
      const copy = host.metadata.topic(facts.name);
      if (copy?.mirror?.id !== mirror.id || copy.mirror.state !== 'copying' || copy.origin?.topic !== facts.id)
        continue;
      yield* this.shortenings.adopt(mirror, facts, copy);
      notes.push(...(yield* copyAttachments(host, facts, copy)));
    }
    yield* this.reversal.freeze(reversals);
    if (follows.length > 0) yield* this.lags.measure(this.#source, this.copying, described);
    const known = new Set(this.findings.get('topics')?.problems.map(({ topic, cause }) => `${topic} ${cause}`));
    for (const { topic, cause, message: reason } of problems)
      if (!known.has(`${topic} ${cause}`))
        host.context.log.warn({ mirror: mirror.name, topic, cause, reason }, 'a topic cannot be mirrored');
    return { problems, notes };
  }

  *#showProgress(progress: CopiedProgress): Task {
    const { mirror, state } = this;
    // A promotion suspends the coordinators.
    if (mirror.state === 'copying' && this.#host.denial(mirror) === null && !adoptionOf(this.#host.metadata.documents))
      yield* state.reading(progress.apply(mirror, state, this.copying));
  }

  /** Returns its failure, if any. */
  *#copyOffsets(isFinal = false, planned?: readonly Topic[]): Task<MirrorError | null> {
    function* advance(sync: MirrorSync): Task<Partial<Findings>> {
      const round = { source: sync.#source, isFinal, planned, copiesQueues: sync.state.withheld === null };
      return sync.#mayCopy ? { notes: yield* sync.offsets.advance(round) } : (sync.findings.get('groups') ?? {});
    }
    return yield* this.#explained(
      'groups',
      yield* this.#offsetRounds.run(this.#step('groups', 'groups', advance(this))),
    );
  }

  /** The round reports an unreachable source, so a step does not. */
  *#explained(step: string, failure: MirrorError | null): Task<MirrorError | null> {
    if (failure !== null && (yield* this.measure()) instanceof MirrorError) this.findings.delete(step);
    return failure;
  }

  /** The offsets of a partition whose source is another log by now would be meaningless here. */
  endOf(log: PartitionId): number | null {
    const { topic } = this.#host.client.topics.ownerOf(log) ?? {};
    const stop =
      topic && stopOf(this.#host.metadata.documents, this.mirror.id, topic.id, topic.partitions.indexOf(log));
    const { isFresh, end } = this.lags.of(log);
    return isFresh && stop?.cause !== 'diverged' ? end : null;
  }

  /** Where the source's log of each local partition ends. */
  *sourceEnds(): Task<Map<PartitionId, number>> {
    const described = yield* this.measure();
    if (described instanceof MirrorError) throw described;
    const logs = this.copying.flatMap(({ partitions }) => partitions);
    return new Map(logs.map((log) => [log, this.lags.of(log).sourceEnd ?? 0]));
  }

  *readGoals(): Task<Goals> {
    const source = this.#source;
    let described = yield* this.measure();
    const problems = (): Set<string | undefined> =>
      new Set(this.findings.get('topics')?.problems.map(({ topic }) => topic));
    if (!(described instanceof MirrorError) && this.#unfollowed(described).some((name) => !problems().has(name))) {
      yield* this.#rounds.run(this.#round());
      described = yield* this.measure();
    }
    if (described instanceof MirrorError) throw described;
    const goals = new Goals(this.#host, this.lags, this.copying, described, this.#unfollowed(described));
    yield* goals.approach(source);
    return goals;
  }

  /** The selected topics that lack the copy of a partition. One that cannot be created here is not mirrored. */
  #unfollowed(described: ReadonlyMap<string, SourceTopic>): string[] {
    const conflicts = this.findings.get('topics')?.problems.filter(({ cause }) => cause === 'conflict') ?? [];
    const isOverLimit = conflicts.some(({ topic }) => topic === undefined);
    const copies = new Map(this.copying.map((topic) => [topic.name, topic]));
    const refused = new Set(conflicts.map(({ topic }) => topic));
    return [...described.values()].flatMap(({ name, id, partitions }) => {
      const copy = copies.get(name) ?? this.#host.metadata.topic(name);
      if (copy?.mirror?.id !== this.mirror.id)
        return partitions.length > 0 && selectsTopic(this.mirror, name) && !refused.has(name) && !isOverLimit
          ? name
          : [];
      const isWhole = isSameTopic(id, copy) && copy.partitions.length >= partitions.length;
      return copy.mirror.state === 'promoted' || (copy.mirror.state === 'copying' && isWhole) ? [] : name;
    });
  }

  // ---- queues, schedulers and sessions

  /** Why a Callboard source's state is not being copied. */
  get stateNotes(): string[] {
    const { withheld, saved } = this.state;
    const { copying } = this;
    if (copying.length === 0 || !(this.#isCallboard || copying.some(({ origin }) => origin))) return [];
    if (withheld !== null) return [WITHHELD[withheld]];
    return saved
      ? []
      : ['queues, delayed messages, MQTT sessions and retained values, and AMQP queues are not copied yet'];
  }

  /**
   * Returns its failure, if any.
   * @param topics it fails unless these have the records that the present state refers to.
   */
  *copyState(topics?: readonly Topic[]): Task<MirrorError | null> {
    if (!this.#mayCopy) return null;
    let isSaved = true;
    function* advance(sync: MirrorSync): Task<undefined> {
      isSaved = yield* sync.state.advance(sync.#source, topics);
    }
    const failure = yield* this.#explained('state', yield* this.#cuts.run(this.#step('state', 'state', advance(this))));
    return failure ?? (isSaved ? null : sourceError('the state refers to records that are not copied yet'));
  }

  *end(): Task {
    if (this.mirror.rehearsal !== undefined) return;
    yield* setState(
      this.#host,
      mirrorNamed(this.#host.metadata.documents, this.mirror.name) ?? this.mirror,
      'promoted',
    );
  }

  /** Here and below, null stands for all topics. */
  preview(topics: readonly TopicId[] | null, isPlanned = false): Task<Plan | null> {
    return this.#promotions.run(this.#adopter.preview(topics, isPlanned));
  }

  promote(topics: readonly TopicId[] | null, plan: Plan | null, wasPlanned = false): Task {
    return this.#promotions.run(this.#adopter.promote(topics, plan, wasPlanned));
  }

  discardState(units: readonly Unit[]): Task {
    return this.#promotions.run(this.#adopter.discard(units));
  }

  /** Returns once the rounds that are running have ended. */
  *settle(): Task {
    for (const turns of [this.#rounds, this.#offsetRounds, this.#cuts, this.#schemaRounds])
      yield* turns.run(this.#host.sleep(1));
  }

  abandonPromotion(): Task {
    return this.#promotions.run(this.#adopter.abandon());
  }

  /** Continues a promotion that was interrupted, and removes the state that no topic needs any more. */
  *finishPromotion(): Task<MirrorError | null> {
    function* finish(sync: MirrorSync): Task<undefined> {
      yield* sync.#adopter.resume();
      const { mirror, state } = sync;
      if (mirror.state === 'promoted' && (state.topic || state.saved) && sync.copying.length === 0)
        yield* state.remove();
    }
    return yield* this.#promotions.run(this.#step('promotion', 'promotion', finish(this)));
  }

  // ---- schemas

  /**
   * Returns its failure, if any.
   * @param isThorough also reads the versions that were copied before.
   */
  *copySchemas(isThorough = false): Task<MirrorError | null> {
    const { schemasUrl, state, id } = this.mirror;
    const isHeld = holdOf(this.#host.metadata.documents, id) !== undefined;
    return schemasUrl === null || state !== 'copying' || isHeld || this.#host.denial(this.mirror) !== null
      ? null
      : yield* this.#schemaRounds.run(this.#step('schemas', 'schemas', this.#copySchemas(isThorough)));
  }

  *#copySchemas(isThorough: boolean): Task<Partial<Findings>> {
    const sync = this;
    // A registry does not show which cluster it belongs to, so the brokers vouch for it.
    function* confirm(): Task {
      const described = yield* sync.measure();
      if (described instanceof MirrorError) throw described;
      const hold = holdOf(sync.#host.metadata.documents, sync.mirror.id);
      if (hold !== undefined) throw sourceError(hold.message);
    }
    const copy = SchemaCopy.of(this.#host, this.mirror);
    return { notes: copy === null ? [] : yield* copy.copyAll(confirm, isThorough) };
  }
}
