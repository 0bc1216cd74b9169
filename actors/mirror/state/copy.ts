/**
 * Keeps the source's state logs, unchanged, in a hidden topic. Nothing acts on them before a promotion. A cut is saved
 * only once the records that it refers to are copied too.
 */
import { toCopyable } from '../../../src/core/mirror/batches.ts';
import { batchDigests } from '../../../src/core/mirror/digests.ts';
import { FORMATS_DOCUMENTS, markerOf, supports } from '../../../src/model/features.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import { BATCH_BYTES_MAX, MIB } from '../../../src/model/limits.ts';
import {
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
  readMirrorDocument,
} from '../../../src/model/mirror/documents.ts';
import { STATE_TOPIC } from '../../../src/model/mirror/link.ts';
import {
  adoptionOf,
  COPIED_LOGS,
  type LogSpan,
  type SavedCut,
  type StateCut,
} from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { sourceBatches, sourceCut, type Withheld } from '../kafka/callboard.ts';
import type { Source } from '../kafka/source.ts';
import { appendRange, measure, NO_BYTES, readLocal, trimTo } from '../local-log.ts';

export interface StateOwner {
  readonly mirror: Mirror;
  /** Creates the copies of the source's present topics. Returns where the source's log of each local partition ends. */
  sourceEnds(): Task<Map<PartitionId, number>>;
  /** The names of the topics that will not catch up by themselves. */
  stoppedTopics(): Set<string | undefined>;
}

interface Pending {
  readonly cut: StateCut;
  readonly at: number;
  /** The offsets that the copies have yet to reach. */
  readonly goals: Map<PartitionId, number>;
  readonly goalsAt: number;
  /** The goals for which it no longer waits. */
  readonly waived: Set<PartitionId>;
}

/** After this time a cut is saved although a new or stopped topic lags, so that it cannot hold back the state of all. */
const PENDING_MS_MAX = 30_000;
/** A busy source may delete the start of a log between a cut and its reading. */
const OVERTAKEN_MAX = 5;
const LOGS_AT_ONCE = 4;
const SETTINGS = {
  engine: 'local',
  durability: 'fsync',
  cleanup: 'delete',
  keyIndex: false,
  keepUnconsumed: false,
  retentionMs: -1,
  retentionBytes: -1,
  segmentBytes: 8 * MIB,
  batchBytesMax: BATCH_BYTES_MAX,
} as const;

export const placeOf = ({ partitions }: Topic, log: PartitionId): PartitionId =>
  partitions[COPIED_LOGS.indexOf(log)] as PartitionId;

const isOvertaken = (outcome: unknown): boolean =>
  outcome instanceof MirrorError && outcome.fault.code === 'OFFSET_OUT_OF_RANGE';

export class StateCopy {
  /** Why the latest attempt got no cut. */
  withheld: Withheld | null = null;
  readonly #host: MirrorHost;
  readonly #owner: StateOwner;
  #pending: Pending | null = null;
  /** When the source was last found unchanged. */
  #confirmedAt = 0;
  /** When the goals of the saved cut were read. Its own time precedes the copies that were created for it. */
  #savedAt = 0;
  #readers = 0;
  /** The partitions that have not reached the saved cut. */
  #behind = new Set<PartitionId>();

  constructor(host: MirrorHost, owner: StateOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  get topic(): Topic | undefined {
    return this.#host.metadata.topic(STATE_TOPIC + this.#owner.mirror.id);
  }

  get saved(): SavedCut | undefined {
    const cut = readMirrorDocument<SavedCut>(this.#host.metadata.documents, mirrorKeys.cut(this.#owner.mirror.id));
    return cut?.topic === null || cut?.topic === this.topic?.id ? cut : undefined;
  }

  /** The time at which the source had the saved state, in Unix ms. */
  get at(): number | null {
    const { saved } = this;
    return saved === undefined ? null : Math.max(saved.at, this.#confirmedAt);
  }

  /** JSON by `KIND/NAME`. */
  get definitions(): Map<string, string> {
    const prefix = mirrorKeys.definition(this.#owner.mirror.id);
    const documents = mirrorDocumentsUnder(this.#host.metadata.documents, prefix);
    return new Map(documents.map(({ key, json }) => [key.slice(prefix.length), json]));
  }

  /** Keeps the logs of the saved cut while the task runs. */
  *reading<T>(task: Task<T>): Task<T> {
    this.#readers++;
    try {
      return yield* task;
    } finally {
      this.#readers--;
    }
  }

  /**
   * Calls must not overlap. Returns false if the latest cut still waits for records.
   * @param only takes a new cut in any case, which waits only for these topics.
   */
  *advance(source: Source, only?: readonly Topic[]): Task<boolean> {
    yield* this.#saveIfReached();
    for (let attempts = 1; ; attempts++) {
      const failure = yield* attempt(this.#take(source, only !== undefined));
      if (!(failure instanceof MirrorError)) break;
      if (!isOvertaken(failure) || attempts === OVERTAKEN_MAX) throw failure;
    }
    yield* this.#saveIfReached(only);
    return this.#pending === null;
  }

  *#take(source: Source, isUrgent: boolean): Task {
    const host = this.#host;
    const at = Math.floor(host.context.now());
    const isSupported = supports(host.metadata.cluster, 'mirrorState');
    const cut = isSupported ? yield* sourceCut(source, this.saved?.version ?? '') : 'unsupported';
    this.withheld = typeof cut === 'string' ? cut : null;
    if (typeof cut === 'string' && this.saved) throw sourceError(`the source no longer shows its state (${cut})`);
    if (typeof cut === 'string') return;
    if (this.#pending !== null && !isUrgent) {
      if (at - this.#pending.at > PENDING_MS_MAX) this.#waive(this.#pending);
      return;
    }
    const { saved } = this;
    const changed = cut.logs.filter((span) => !saved?.logs.some((known) => known.join() === span.join()));
    if (changed.length === 0 && saved?.version === cut.version && !this.#mayCatchUp(saved)) {
      this.#confirmedAt = at;
      return;
    }
    if (saved === undefined) yield* host.write([markerOf('mirrorState')], FORMATS_DOCUMENTS);
    if (changed.length > 0) {
      const topic = this.topic ?? (yield* this.#createTopic());
      yield* host.map(changed, (span) => this.#copyLog(source, topic, span), LOGS_AT_ONCE);
    }
    this.#pending = { cut, at, waived: new Set(), goals: yield* this.#owner.sourceEnds(), goalsAt: host.context.now() };
  }

  /** An unchanged cut is saved again once the copies that were behind it have caught up. */
  #mayCatchUp({ behind = [] }: SavedCut): boolean {
    if (behind.length === 0) return false;
    const stopped = this.#owner.stoppedTopics();
    return behind.some((topic) => !stopped.has(this.#host.metadata.topic(topic)?.name ?? ''));
  }

  /** Any other topic must be waited for: a message that the saved cut holds may have moved into its missing records. */
  #waive({ goals, waived }: Pending): void {
    const stopped = this.#owner.stoppedTopics();
    const savedAt = this.saved === undefined ? 0 : Math.max(this.saved.at, this.#savedAt);
    for (const log of goals.keys()) {
      const topic = this.#host.client.topics.ownerOf(log)?.topic;
      if (topic && (topic.createdAt > savedAt || this.#behind.has(log) || stopped.has(topic.name))) waived.add(log);
    }
  }

  #createTopic(): Task<Topic> {
    const { name, id } = this.#owner.mirror;
    return this.#host.changeTopic({
      action: 'follow',
      link: { name, id, state: 'aside', sourceTopic: '' },
      ...{ name: STATE_TOPIC + id, partitions: COPIED_LOGS.length, settings: SETTINGS, configText: {} },
    });
  }

  *#fetch(source: Source, log: PartitionId, from: number): Task<{ bytes: Uint8Array; next: number }> {
    const { batchBytesMax, crc32c } = this.#host;
    const read = toCopyable(yield* sourceBatches(source, log, from), [], { from, batchBytesMax }, crc32c);
    if (read.next > from) return read;
    throw sourceError(`state log ${log}: ${read.obstacle?.message ?? `offset ${from} cannot be read`}`);
  }

  /** It starts with the last batch that it has, which shows whether the source has lost records since. */
  *#copyLog(source: Source, topic: Topic, [log, begin, end]: LogSpan): Task {
    const host = this.#host;
    const { id, bytesPerSecond } = this.#owner.mirror;
    const place = placeOf(topic, log);
    let start: number = (yield* measure(host, place)).end;
    // Another node may have copied a later cut, so only a new one shows that the source's log is shorter.
    const latest = start > end ? yield* sourceCut(source, '') : undefined;
    const isShorter = typeof latest === 'object' && !latest.logs.some((span) => span[0] === log && span[2] >= start);
    if (isShorter || (start > begin && !(yield* this.#isEqual(source, topic, [log, start - 1, start])))) {
      yield* this.remove();
      throw sourceError(`the source has lost records of its state log ${log}, so the state is copied again`);
    }
    while (start < end) {
      const { bytes, next } =
        begin === end ? { bytes: NO_BYTES, next: end } : yield* this.#fetch(source, log, Math.max(start, begin));
      yield* appendRange(host, place, id, { start, end: next, bytes });
      start = next;
      if (bytesPerSecond) yield* host.sleep((1_000 * bytes.length) / bytesPerSecond);
    }
  }

  *#isEqual(source: Source, topic: Topic, [log, begin, end]: LogSpan): Task<boolean> {
    for (let offset = begin; offset < end; ) {
      const theirs = yield* this.#fetch(source, log, offset);
      const own = yield* readLocal(this.#host, placeOf(topic, log), offset, MIB);
      const next = Math.min(theirs.next, own.next, end);
      const textOf = (bytes: Uint8Array): string =>
        JSON.stringify(batchDigests(bytes).filter((digest) => digest.offset < next && digest.count > 0));
      if (next <= offset || textOf(theirs.bytes) !== textOf(own.bytes)) return false;
      offset = next;
    }
    return true;
  }

  /** The logs of the saved cut whose batches are not those that the source still has. */
  *differences(source: Source): Task<PartitionId[]> {
    const { saved, topic } = this;
    const found: PartitionId[] = [];
    for (const span of saved?.logs ?? []) {
      const isEqual = yield* attempt(this.#isEqual(source, topic as Topic, span));
      if (isEqual === false) found.push(span[0]);
      else if (isEqual !== true && !isOvertaken(isEqual)) throw isEqual;
    }
    return found;
  }

  *#saveIfReached(only?: readonly Topic[]): Task {
    const [host, pending] = [this.#host, this.#pending];
    if (pending === null) return;
    const { goals } = pending;
    const awaited = new Set(only?.flatMap(({ partitions }) => partitions) ?? goals.keys());
    for (const log of new Set([...awaited, ...goals.keys()])) {
      const goal = goals.get(log);
      const isCopying = goal !== undefined && host.client.topics.ownerOf(log)?.topic.mirror?.state === 'copying';
      const reached = isCopying && (yield* attempt(measure(host, log)));
      if (!reached || (!(reached instanceof MirrorError) && reached.end >= goal)) goals.delete(log);
      else if (awaited.has(log) && !pending.waived.has(log)) return;
    }
    const { id, state } = this.#owner.mirror;
    if (state === 'copying' && adoptionOf(host.metadata.documents)?.mirror !== id) yield* this.#save(pending);
  }

  *#save({ cut: { definitions, ...cut }, at, goals, goalsAt, waived }: Pending): Task {
    const host = this.#host;
    const { id } = this.#owner.mirror;
    const { topic, saved } = this;
    const [before, after] = [definitions ? this.definitions : new Map<string, string>(), new Map(definitions)];
    const changed = [...new Set([...before.keys(), ...after.keys()])].filter(
      (key) => before.get(key) !== after.get(key),
    );
    this.#pending = null;
    this.#savedAt = goalsAt;
    this.#behind = new Set([...waived].filter((log) => goals.has(log)));
    if (topic === undefined && cut.logs.length > 0) throw sourceError('the topic of the state was deleted');
    const behind = [...new Set([...goals.keys()].flatMap((log) => host.client.topics.ownerOf(log)?.topic.id ?? []))];
    yield* host.write([
      ...changed.map((key) => ({ key: mirrorKeys.definition(id, key), json: after.get(key) ?? null })),
      {
        key: mirrorKeys.cut(id),
        json: JSON.stringify({ ...cut, at, topic: topic?.id ?? null, behind } satisfies SavedCut),
      },
    ]);
    for (const [log, begin] of cut.logs)
      if (this.#readers === 0 && begin > (saved?.logs.find(([known]) => known === log)?.[1] ?? 0))
        yield* trimTo(host, placeOf(topic as Topic, log), id, begin);
  }

  /** Makes what is saved about each of these topics apply to the duplicate that replaces it. */
  *carryOver(successors: ReadonlyMap<TopicId, TopicId>): Task {
    const { saved } = this;
    if (saved?.behind === undefined) return;
    const behind = saved.behind.map((topic) => successors.get(topic) ?? topic);
    this.#pending = null;
    yield* this.#host.write([
      { key: mirrorKeys.cut(this.#owner.mirror.id), json: JSON.stringify({ ...saved, behind }) },
    ]);
  }

  *remove(): Task {
    const host = this.#host;
    const { id } = this.#owner.mirror;
    const documents = mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.cut(id));
    this.#pending = null;
    const removed =
      this.topic && (yield* attempt(host.changeTopic({ action: 'remove', topic: this.topic.id, mirror: id })));
    // A deletion of the mirror and the end of its promotion may both remove it.
    if (removed instanceof MirrorError && removed.fault.code !== 'UNKNOWN_TOPIC') throw removed;
    yield* host.write(documents.map(({ key }) => ({ key, json: null })));
  }
}
