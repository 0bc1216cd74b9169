/**
 * Checks that the source still has what was copied from it. A source cannot go back in time without a restart, which ends
 * its connections. So a connection that may change the copy is used only after a check that began once it was open.
 *
 * Other records at copied offsets are proof, and hold the mirror at once. A shorter log or an earlier version is also what
 * a deposed leader would show, so with several brokers it counts only if it lasts, and all of them name the same leaders.
 */
import { chunks } from '../../../src/base/collections.ts';
import { hasDiverged, toCopyable } from '../../../src/core/mirror/batches.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { holdOf, type Mirror, mirrorKeys, stopOf } from '../../../src/model/mirror/documents.ts';
import type { TopicFacts } from '../../../src/model/mirror/state.ts';
import { mayHaveGaps } from '../../../src/model/topics/erasure.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { placeHold } from '../hold.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { topicFacts } from '../kafka/callboard.ts';
import { isOutOfRange, isSameTopic, Source, type SourcePartition, type SourceTopic } from '../kafka/source.ts';
import { lastAnchorOf, measure } from '../local-log.ts';
import type { StateCopy } from '../state/copy.ts';
import type { Evidence } from '../state/logs.ts';
import { Turns } from '../turns.ts';
import { hasAnchor } from './anchors.ts';

interface TimelineOwner {
  readonly mirror: Mirror;
  readonly state: StateCopy;
  readonly copying: Topic[];
}

/** A partition whose copy has records. */
interface Witness {
  readonly topic: Topic;
  readonly place: SourcePartition;
  readonly end: number;
  /** Of the last batch; -1 if it has no records. */
  readonly timestamp: number;
}

/** Longer than a failover, and than the time after which a broker that is cut off gives up its partitions. */
const SHORTER_MS_MAX = 20_000;
/** A source that is starting has no leaders yet. After this time the mirror continues with what it could check. */
const UNKNOWN_MS_MAX = 10_000;
const NAMES_PER_REQUEST = 200;
const ONE_BATCH = { waitMs: 0, bytesMax: 1, partitionBytesMax: 1 };

/**
 * Such a topic may lose copied records in an ordinary restart. That stops its partition, and not the mirror.
 * @param sendsFlushed the source sends only records that all replicas have on disk.
 */
const isVolatile = ({ settings }: TopicFacts, sendsFlushed: boolean): boolean =>
  settings.engine === 'memory' || (settings.durability !== 'fsync' && !sendsFlushed);

export class Timeline {
  readonly #host: MirrorHost;
  readonly #owner: TimelineOwner;
  readonly #turns = new Turns();
  #last: { readonly startedAt: number; readonly failure: MirrorError | null } | null = null;
  /** Since when every check has found evidence of each kind, on the monotonic clock. */
  readonly #since = new Map<Evidence['kind'], number>();

  constructor(host: MirrorHost, owner: TimelineOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  /** The last check has not settled everything, so it should be repeated. */
  get isOpen(): boolean {
    return this.#since.size > 0;
  }

  /** The source seems to have lost something, so the connections that are already open must wait too. */
  get isInDoubt(): boolean {
    return this.#since.has('shorter');
  }

  /** Throws unless the source has passed a check that began after `openedAt`, on the monotonic clock. */
  confirm(openedAt: number): Task {
    return this.#turns.run(this.#confirm(openedAt));
  }

  *#confirm(openedAt: number): Task {
    const { context, metadata } = this.#host;
    const hold = holdOf(metadata.documents, this.#owner.mirror.id);
    if (hold !== undefined && !hold.isForeign) {
      this.#since.clear();
      throw sourceError(hold.message);
    }
    if (this.#last === null || this.#last.startedAt < openedAt) {
      const startedAt = context.monotonic();
      const source = Source.of(this.#host, this.#owner.mirror);
      const failure = yield* attempt(this.#check(source));
      source.close();
      this.#last = { startedAt, failure: failure instanceof MirrorError ? failure : null };
    }
    if (this.#last.failure !== null) throw this.#last.failure;
  }

  *#check(source: Source): Task {
    const host = this.#host;
    const { mirror, state } = this.#owner;
    const described = yield* attempt(source.topics(null));
    if (described instanceof MirrorError) {
      this.#since.clear();
      throw described;
    }
    const all = [...(yield* this.#ofTopics(source, described)), ...(yield* state.evidence(source))];
    const [other, shorter, unknown] = (['other', 'shorter', 'unknown'] as const).map((kind) => {
      const found = all.find((one) => one.kind === kind);
      const now = host.context.monotonic();
      if (found === undefined) this.#since.delete(kind);
      else if (!this.#since.has(kind)) this.#since.set(kind, now);
      return found && { message: found.message, ms: now - (this.#since.get(kind) ?? now) };
    });
    const isCertain =
      shorter !== undefined &&
      (source.brokers.size === 1 || (shorter.ms >= SHORTER_MS_MAX && (yield* this.#brokersAgree(source, described))));
    const proof = other ?? (isCertain ? shorter : undefined);
    if (proof !== undefined) yield* placeHold(host, mirror, proof.message);
    const doubt = proof ?? shorter ?? (unknown !== undefined && unknown.ms < UNKNOWN_MS_MAX ? unknown : undefined);
    if (doubt !== undefined) throw sourceError(`the source may have gone back in time: ${doubt.message}`);
    if (holdOf(host.metadata.documents, mirror.id)?.isForeign)
      yield* host.write([{ key: mirrorKeys.hold(mirror.id), json: null }]);
  }

  /** A broker that cannot be reached has no vote. */
  *#brokersAgree(source: Source, described: ReadonlyMap<string, SourceTopic>): Task<boolean> {
    const names = this.#owner.copying.map(({ name }) => name);
    const leadersIn = (topics: typeof described): string =>
      names.map((name) => topics.get(name)?.partitions.map(({ leader }) => leader)).join();
    const views = yield* this.#host.map([...source.brokers.keys()], (broker) => attempt(source.topics(names, broker)));
    return views.every((view) => view instanceof MirrorError || leadersIn(view) === leadersIn(described));
  }

  *#ofTopics(source: Source, described: ReadonlyMap<string, SourceTopic>): Task<Evidence[]> {
    const host = this.#host;
    const topics = this.#owner.copying.filter((topic) => {
      const found = described.get(topic.name);
      return found?.error === null && isSameTopic(found.id, topic);
    });
    const facts = new Map<string, TopicFacts>();
    const names = topics.map(({ name }) => name);
    for (const some of chunks(names, NAMES_PER_REQUEST))
      for (const one of (yield* topicFacts(source, some)) ?? []) facts.set(one.name, one);
    const reverted = topics.filter(
      ({ name, origin }) => (facts.get(name)?.version ?? Number.POSITIVE_INFINITY) < (origin?.version ?? 0),
    );
    // The release that added the counters also withholds what its leader has not flushed.
    const sendsFlushed = source.brokers.size === 1 && this.#owner.state.saved?.counters !== undefined;
    const volatile = new Set(
      [...facts.values()].filter((one) => isVolatile(one, sendsFlushed)).map(({ name }) => name),
    );
    const places = topics
      .filter(({ name }) => !volatile.has(name))
      .flatMap((topic) =>
        (described.get(topic.name)?.partitions ?? [])
          .slice(0, topic.partitions.length)
          .map((place) => ({ topic, place })),
      );
    const measured = yield* host.map(places, ({ topic, place }) => attempt(this.#witness(topic, place)), 64);
    const witnesses = measured.flatMap((one) => (one === null || one instanceof MirrorError ? [] : one));
    return [
      ...reverted.map(({ name }): Evidence => ({ kind: 'shorter', message: `topic ${name} has earlier settings` })),
      ...measured.flatMap((one): Evidence[] =>
        one instanceof MirrorError ? [{ kind: 'unknown', message: one.message }] : [],
      ),
      ...(yield* this.#ofPartitions(source, witnesses)),
    ];
  }

  *#witness(topic: Topic, place: SourcePartition): Task<Witness | null> {
    const host = this.#host;
    if (stopOf(host.metadata.documents, this.#owner.mirror.id, topic.id, place.partition)) return null;
    const log = topic.partitions[place.partition] as PartitionId;
    const { begin, end } = yield* measure(host, log);
    if (end === 0) return null;
    let timestamp = -1;
    // The gap of a transaction marker has no timestamp.
    for (let offset = end - 1; timestamp < 0 && offset >= Math.max(begin, end - 3); offset--)
      ({ timestamp } = yield* measure(host, log, offset));
    return { topic, place, end, timestamp };
  }

  /** A last batch is fetched only if the source does not find its timestamp, so a check transfers almost nothing. */
  *#ofPartitions(source: Source, witnesses: readonly Witness[]): Task<Evidence[]> {
    const topicPartitions = witnesses.map(({ place }) => place);
    const ends = yield* source.offsets(topicPartitions, 'end');
    const found = yield* source.find(topicPartitions, (index) => Math.max(0, witnesses[index]?.timestamp ?? 0));
    const timeline = this;
    let proof: Evidence | undefined;
    const evidence = yield* this.#host.map([...witnesses.entries()], function* ([index, witness]): Task<Evidence[]> {
      const { place, end, timestamp } = witness;
      const [name, sourceEnd = '', first] = [`${place.topic}/${place.partition}`, ends[index], found[index]];
      if (typeof sourceEnd === 'string') return [{ kind: 'unknown', message: `${name} cannot be read: ${sourceEnd}` }];
      if (sourceEnd < end)
        return [{ kind: 'shorter', message: `${name} ends at ${sourceEnd}, and its copy at ${end}` }];
      const isFound = typeof first === 'object' && first.timestamp === timestamp && first.offset < end;
      if (isFound || proof !== undefined) return [];
      const differs = yield* attempt(timeline.#differs(source, witness));
      if (differs instanceof MirrorError) return [{ kind: 'unknown', message: `${name}: ${differs.message}` }];
      if (differs) proof = { kind: 'other', message: `${name} has other records than its copy before offset ${end}` };
      return [];
    });
    return proof ? [proof] : evidence.flat();
  }

  *#differs(source: Source, { topic, place }: Witness): Task<boolean> {
    const host = this.#host;
    const { anchor, end } = yield* lastAnchorOf(host, topic.partitions[place.partition] as PartitionId);
    if (anchor === null || (yield* hasAnchor(source, place, anchor, end))) return false;
    const [part] = yield* source.fetch(place.leader, [{ ...place, offset: anchor.base }], ONE_BATCH);
    // The source has deleted the batch.
    if (part !== undefined && isOutOfRange(part)) return false;
    if (part === undefined || part.error !== null) throw sourceError(`the source refuses the fetch: ${part?.error}`);
    const limits = { from: anchor.base, batchBytesMax: Number.POSITIVE_INFINITY };
    const { bytes } = toCopyable(part.bytes, part.aborted, limits, host.crc32c);
    if (bytes.length === 0) throw sourceError(`the source sends no records for offset ${anchor.base}`);
    return hasDiverged(anchor, end, bytes, isCompacted(topic.settings) || mayHaveGaps(host.metadata, topic));
  }
}
