/**
 * Keeps cuts of the source's state. Nothing acts on them before a promotion.
 *
 * Each cut is saved once its logs are copied, with the list of the topics whose copies are `behind` it. For such a topic,
 * two earlier cuts are kept: the latest that it has reached, which a promotion would use, and the next, which it will reach
 * first. A topic that the source has deleted is behind all later cuts, and so keeps its last state.
 *
 * A cut covers up to 25 logs, and leaves out those that are not in use. The end offsets of the state logs of the 16
 * queue coordinators and the four schedulers are read at the same moment. The end offsets of the schedulers' four
 * payload logs and of the relocation log are read afterwards, so they include every record that the state refers to.
 */
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import {
  holdOf,
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
  readMirrorDocument,
  rewindOf,
} from '../../../src/model/mirror/documents.ts';
import { isRewound, STATE_TOPIC } from '../../../src/model/mirror/link.ts';
import { adoptionOf, POSITION, type SavedCut, type StateCut } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { Goals } from '../consistency/goals.ts';
import { placeHold } from '../hold.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { sourceCut, type Withheld } from '../kafka/callboard.ts';
import type { Source } from '../kafka/source.ts';
import { trimTo } from '../local-log.ts';
import { cutOf, neededCuts } from './cuts.ts';
import { createStateTopic, type Evidence, isOvertaken, placeOf, StateLogs } from './logs.ts';

export interface StateOwner {
  readonly mirror: Mirror;
  readonly copying: Topic[];
  /** Creates the copies of the source's present topics, and waits a moment for their records. */
  readGoals(): Task<Goals>;
}

/** A busy source may delete the start of a log between a cut and its reading. */
const OVERTAKEN_MAX = 5;
/** An earlier cut keeps its topic from being trimmed. After this time, later cuts go to a new one. */
const SHARED_MS_MAX = 300_000;

const spanOf = (cut: Pick<StateCut, 'logs'> | undefined, log: PartitionId) => cut?.logs.find(([one]) => one === log);

export class StateCopy {
  /** Why the latest attempt got no cut. */
  withheld: Withheld | null = null;
  readonly #host: MirrorHost;
  readonly #owner: StateOwner;
  /** By the time of their cut. A cut that has lost them in a restart takes the next that are read. */
  readonly #goals = new Map<number, Goals>();
  /** When the source was last found unchanged. */
  #confirmedAt = 0;
  #readers = 0;

  constructor(host: MirrorHost, owner: StateOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  /** The latest first. */
  get cuts(): SavedCut[] {
    const stored = readMirrorDocument<SavedCut>(this.#host.metadata.documents, mirrorKeys.cut(this.#owner.mirror.id));
    if (stored === undefined) return [];
    const { earlier = [], ...latest } = stored;
    return [latest, ...earlier].filter((cut) => cut.topic === null || this.topicOf(cut) !== undefined);
  }

  get saved(): SavedCut | undefined {
    return this.cuts[0];
  }

  /** The hidden topic with the logs of the latest cut, or with those that are being copied for the first. */
  get topic(): Topic | undefined {
    return this.topicOf(this.saved) ?? this.#topics[0];
  }

  topicOf(cut: SavedCut | undefined): Topic | undefined {
    return cut === undefined || cut.topic === null ? undefined : this.#host.metadata.topic(cut.topic);
  }

  get #topics(): Topic[] {
    const { mirror } = this.#owner;
    return this.#host.topicsOf(mirror).filter(({ name }) => name.startsWith(STATE_TOPIC + mirror.id));
  }

  /** The copies that a rewind has frozen. They are behind every later cut, in case the rewind is abandoned. */
  get #frozen(): TopicId[] {
    const topics = this.#host.topicsOf(this.#owner.mirror);
    return topics.flatMap(({ id, mirror }) => (isRewound(mirror) && mirror?.previous?.state === 'copying' ? id : []));
  }

  /** When the source had the latest cut, in Unix ms. */
  get latestAt(): number | null {
    const { saved } = this;
    return saved === undefined ? null : Math.max(saved.at, this.#confirmedAt);
  }

  /** The topics whose state is older than the latest cut, each with the time of that state. */
  get held(): { readonly topic: Topic; readonly at: number; readonly isGone: boolean }[] {
    const { cuts } = this;
    const behind = new Set(cuts[0]?.behind);
    return (behind.size > 0 ? this.#owner.copying : []).flatMap((topic) => {
      const { id } = topic;
      if (!behind.has(id)) return [];
      return { topic, at: (cutOf(cuts, id) as SavedCut).at, isGone: cuts[0]?.gone?.includes(id) ?? false };
    });
  }

  /** When the source had the oldest state that a promotion would use, apart from that of deleted topics. */
  get at(): number | null {
    const { latestAt } = this;
    return latestAt && this.held.reduce((oldest, { at, isGone }) => (isGone ? oldest : Math.min(oldest, at)), latestAt);
  }

  /** JSON by `KIND/NAME`. */
  get definitions(): Map<string, string> {
    return this.#documents(mirrorKeys.definition(this.#owner.mirror.id));
  }

  /** For an earlier cut, with the definitions that the source has deleted since. */
  definitionsOf(cut: SavedCut): Map<string, string> {
    const former = cut.at === this.saved?.at ? [] : this.#documents(mirrorKeys.former(this.#owner.mirror.id));
    return new Map([...former, ...this.definitions]);
  }

  #documents(prefix: string): Map<string, string> {
    const documents = mirrorDocumentsUnder(this.#host.metadata.documents, prefix);
    return new Map(documents.map(({ key, json }) => [key.slice(prefix.length), json]));
  }

  get #rewoundAt(): number {
    return rewindOf(this.#host.metadata.documents, this.#owner.mirror.id)?.at ?? -1;
  }

  /** The latest cut, unless it is from before a rewind. */
  get #current(): SavedCut | undefined {
    const { saved } = this;
    return saved !== undefined && saved.at > this.#rewoundAt ? saved : undefined;
  }

  /** Keeps the logs of the saved cuts while the task runs. */
  *reading<T>(task: Task<T>): Task<T> {
    this.#readers++;
    try {
      return yield* task;
    } finally {
      this.#readers--;
    }
  }

  /** Takes a cut. Calls must not overlap. Returns false if one of the `wanted` topics has not reached that cut. */
  *advance(source: Source, wanted: readonly Topic[] = []): Task<boolean> {
    // The records that a cut from before a rewind lacks will never come.
    for (const at of this.#goals.keys()) if (at <= this.#rewoundAt) this.#goals.delete(at);
    for (const goals of this.#goals.values()) yield* goals.refresh();
    let failure = yield* attempt(this.#take(source));
    for (let attempts = 1; isOvertaken(failure) && attempts < OVERTAKEN_MAX; attempts++)
      failure = yield* attempt(this.#take(source));
    if (failure instanceof MirrorError) {
      // The last records before the loss of a source may have completed a cut.
      if (this.#goals.size > 0) yield* attempt(this.#save(this.cuts));
      throw failure;
    }
    return !this.held.some(({ topic, isGone }) => !isGone && wanted.some(({ id }) => id === topic.id));
  }

  *#take(source: Source): Task {
    const host = this.#host;
    const at = Math.floor(host.context.now());
    const current = this.#current;
    const answer = yield* sourceCut(source, current?.version ?? '');
    this.withheld = typeof answer === 'string' ? answer : null;
    if (typeof answer === 'string' && this.saved) throw sourceError(`the source no longer shows its state (${answer})`);
    if (typeof answer === 'string') return;
    const { definitions, ...cut } = answer;
    const [regression] = regressionsOf(current, cut);
    if (regression !== undefined) throw sourceError(`the source shows an earlier state: ${regression.message}`);
    const isSame = (one?: StateCut): boolean =>
      JSON.stringify([one?.logs, one?.version, one?.counters, one?.undoable]) ===
      JSON.stringify([cut.logs, cut.version, cut.counters, cut.undoable]);
    if (isSame(current)) {
      if (this.held.some(({ isGone }) => !isGone)) yield* this.#readGoals();
      yield* this.#save(this.cuts);
      this.#confirmedAt = at;
      return;
    }
    const topic = cut.logs.length > 0 ? yield* this.#copyLogs(source, cut) : undefined;
    this.#goals.set(at, yield* this.#readGoals());
    yield* this.#save([{ ...cut, at, topic: topic?.id ?? null }, ...this.cuts], definitions);
  }

  *#readGoals(): Task<Goals> {
    const latest = yield* this.#owner.readGoals();
    for (const { at, behind = [], gone = [] } of this.cuts)
      if (this.#goals.has(at)) this.#goals.get(at)?.learnFrom(latest);
      else if (behind.length > gone.length && at > this.#rewoundAt) this.#goals.set(at, latest);
    return latest;
  }

  *#copyLogs(source: Source, { logs }: StateCut): Task<Topic> {
    const host = this.#host;
    const { mirror } = this.#owner;
    const name = this.#nextTopicName();
    const topic = host.metadata.topic(name) ?? (yield* createStateTopic(host, mirror, name));
    const before = this.saved?.topic === topic.id ? this.saved : undefined;
    const changed = logs.filter((span) => span.join() !== spanOf(before, span[0])?.join());
    const copies = new StateLogs(host, source, topic);
    const continued = yield* host.map(changed, (span) => copies.copy(mirror, span));
    const log = changed[continued.indexOf(false)]?.[0];
    if (log === undefined) return topic;
    const reason = `state log ${log} has other records than its copy`;
    yield* before === undefined ? this.#removeTopic(topic) : placeHold(host, mirror, reason);
    throw sourceError(reason);
  }

  /** The name does not change until a cut has been saved in the topic, so a restart continues to fill the same one. */
  #nextTopicName(): string {
    const { id } = this.#owner.mirror;
    const [latest, ...earlier] = this.cuts;
    const topic = this.topicOf(latest);
    if (latest === undefined) return STATE_TOPIC + id;
    const keepsDeleted = (cut: SavedCut): boolean =>
      cut.topic === latest.topic &&
      latest.at - cut.at > SHARED_MS_MAX &&
      latest.logs.some(([log, begin]) => begin > (spanOf(cut, log)?.[1] ?? 0));
    if (this.#current !== undefined && topic !== undefined && !earlier.some(keepsDeleted)) return topic.name;
    return `${STATE_TOPIC}${id}${topic === undefined && earlier.length === 0 ? '' : `_${latest.at}`}`;
  }

  /** Updates the list of the topics that are behind a cut. It only gets shorter. */
  #updated(cut: SavedCut): SavedCut {
    const goals = this.#goals.get(cut.at);
    if (goals === undefined) return cut;
    const ids = new Map(this.#owner.copying.map(({ name, id }) => [name, id]));
    const idsOf = (names: Iterable<string>): TopicId[] => [...names].flatMap((name) => ids.get(name) ?? []);
    const before = cut.behind && new Set(cut.behind);
    const isStill = (topic: TopicId): boolean => before?.has(topic) ?? true;
    const gone = [...new Set([...(cut.gone ?? []), ...idsOf(goals.gone).filter(isStill)])];
    const lagging = [...idsOf(goals.lagging), ...this.#frozen].filter(isStill);
    return { ...cut, behind: [...new Set([...gone, ...lagging])], gone };
  }

  /** @param all the latest first. */
  *#save(all: readonly SavedCut[], definitions?: StateCut['definitions']): Task {
    const host = this.#host;
    const { documents } = host.metadata;
    const { id, state } = this.#owner.mirror;
    const before = this.cuts;
    const copying = new Set([...this.#owner.copying.map((topic) => topic.id), ...this.#frozen]);
    const cuts = neededCuts(
      all.map((cut) => this.#updated(cut)),
      copying,
    );
    const [latest, ...earlier] = cuts;
    const mayChange = state === 'copying' && adoptionOf(documents)?.mirror !== id && !holdOf(documents, id);
    const isChanged = latest !== undefined && JSON.stringify(cuts) !== JSON.stringify(before);
    if (mayChange && isChanged) {
      const former = earlier.length > 0 ? [] : mirrorDocumentsUnder(documents, mirrorKeys.former(id));
      yield* host.write([
        ...(definitions ? this.#definitionWrites(latest, definitions, earlier.length > 0) : []),
        { key: mirrorKeys.cut(id), json: JSON.stringify({ ...latest, ...(earlier.length > 0 && { earlier }) }) },
        ...former.map(({ key }) => ({ key, json: null })),
      ]);
    }
    const open = this.cuts.filter(({ behind = [], gone = [] }) => behind.length > gone.length);
    for (const at of this.#goals.keys()) if (!open.some((cut) => cut.at === at)) this.#goals.delete(at);
    if (mayChange && isChanged) yield* this.#trim(before, cuts);
  }

  #definitionWrites({ behind = [] }: SavedCut, definitions: NonNullable<StateCut['definitions']>, keeps: boolean) {
    const { id } = this.#owner.mirror;
    const [before, after] = [this.definitions, new Map(definitions)];
    return [...new Set([...before.keys(), ...after.keys()])].flatMap((key) => {
      const [old, json = null] = [before.get(key), after.get(key)];
      // A shovel would skip the messages that the copy lacks.
      const target = json !== null && key.startsWith(POSITION) && this.#host.metadata.topic(JSON.parse(json).topic);
      if (old === json || (target && behind.includes(target.id))) return [];
      const former = json === null && keeps ? [{ key: mirrorKeys.former(id, key), json: old ?? null }] : [];
      return [...former, { key: mirrorKeys.definition(id, key), json }];
    });
  }

  /** Deletes the records and the topics that no cut needs any more. */
  *#trim(before: readonly SavedCut[], cuts: readonly SavedCut[]): Task {
    const host = this.#host;
    const { id } = this.#owner.mirror;
    const isRead = (): boolean => this.#readers > 0 || adoptionOf(host.metadata.documents)?.mirror === id;
    const isNewCut = cuts[0]?.at !== before[0]?.at;
    for (const topic of this.#topics) {
      const [was, oldest] = [before, cuts].map((all) => all.findLast((cut) => cut.topic === topic.id));
      if (oldest === undefined && isNewCut && !isRead()) yield* this.#removeTopic(topic);
      for (const [log, begin] of oldest?.logs ?? [])
        if (begin > (spanOf(was, log)?.[1] ?? 0) && !isRead()) yield* trimTo(host, placeOf(topic, log), id, begin);
    }
  }

  /** Compares the end of the latest cut with the source. */
  *evidence(source: Source): Task<Evidence[]> {
    const current = this.#current;
    const found = current && (yield* attempt(this.reading(this.#compareEnds(source, current))));
    return found instanceof MirrorError ? [{ kind: 'unknown', message: found.message }] : (found ?? []);
  }

  *#compareEnds(source: Source, saved: SavedCut): Task<Evidence[]> {
    const cut = yield* sourceCut(source, saved.version);
    if (typeof cut === 'string') return [];
    const shared = saved.logs.filter(([log, own, end]) => {
      const [, begin = 0, sourceEnd = 0] = spanOf(cut, log) ?? [];
      return Math.max(own, begin) < end && end <= sourceEnd;
    });
    // The mirror may have removed its copy while the source answered.
    const topic = this.topicOf(saved);
    if (topic === undefined) return regressionsOf(saved, cut);
    const copies = new StateLogs(this.#host, source, topic);
    const areEqual = yield* this.#host.map(shared, ([log, , end]) => copies.isEqual([log, end - 1, end]));
    const log = shared[areEqual.indexOf(false)]?.[0];
    if (log === undefined) return regressionsOf(saved, cut);
    return [{ kind: 'other', message: `state log ${log} has other records than its copy` }];
  }

  /** The logs of the latest cut whose batches are not those that the source still has, and whether the source has more. */
  *differences(source: Source): Task<{ readonly logs: PartitionId[]; readonly isBehind: boolean }> {
    const { saved } = this;
    const cut = yield* sourceCut(source, saved?.version ?? '');
    if (typeof cut === 'string') throw sourceError(`the source no longer shows its state (${cut})`);
    const logs: PartitionId[] = [];
    for (const [log, own, end] of saved?.logs ?? []) {
      const [, begin = 0, sourceEnd = 0] = spanOf(cut, log) ?? [];
      const copies = new StateLogs(this.#host, source, this.topicOf(saved) as Topic);
      if (sourceEnd < end || !(yield* copies.isEqual([log, Math.max(own, begin), end]))) logs.push(log);
    }
    const hasGrown = cut.logs.some(([log, , end]) => end > (spanOf(saved, log)?.[2] ?? 0));
    return { logs, isBehind: hasGrown || cut.version !== saved?.version };
  }

  *#removeTopic({ id: topic }: Topic): Task {
    const removed = yield* attempt(this.#host.changeTopic({ action: 'remove', topic, mirror: this.#owner.mirror.id }));
    // A deletion of the mirror and the end of its promotion may both remove it.
    if (removed instanceof MirrorError && removed.fault.code !== 'UNKNOWN_TOPIC') throw removed;
  }

  /** Makes what is saved about each of these topics apply to the duplicate that replaces it. */
  *carryOver(successors: ReadonlyMap<TopicId, TopicId>): Task {
    const follow = (topics: readonly TopicId[] = []): TopicId[] =>
      topics.map((topic) => successors.get(topic) ?? topic);
    const [latest, ...earlier] = this.cuts.map((cut) => ({
      ...cut,
      behind: follow(cut.behind),
      gone: follow(cut.gone),
    }));
    this.#goals.clear();
    if (latest !== undefined)
      yield* this.#host.write([
        { key: mirrorKeys.cut(this.#owner.mirror.id), json: JSON.stringify({ ...latest, earlier }) },
      ]);
  }

  *remove(): Task {
    const host = this.#host;
    const documents = mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.cut(this.#owner.mirror.id));
    this.#goals.clear();
    for (const topic of this.#topics) yield* this.#removeTopic(topic);
    yield* host.write(documents.map(({ key }) => ({ key, json: null })));
  }
}

function regressionsOf(saved: SavedCut | undefined, cut: StateCut): Evidence[] {
  const shorter = (saved?.logs ?? []).flatMap(([log, , end]) => {
    const sourceEnd = spanOf(cut, log)?.[2] ?? 0;
    return sourceEnd < end ? `state log ${log} ends at ${sourceEnd}, and its copy at ${end}` : [];
  });
  const reverted = Object.entries(saved?.counters ?? {}).flatMap(([name, version]) =>
    (cut.counters?.[name] ?? version) < version ? `its metadata (${name}) has an earlier version than was copied` : [],
  );
  return [...shorter, ...reverted].map((message) => ({ kind: 'shorter', message }));
}
