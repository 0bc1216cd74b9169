/**
 * Copies the partitions of one mirror that a shard leads. Each source broker has one fetch in flight for all its
 * partitions, while the previous response is appended, so a broker takes the memory of two responses.
 */
import type { PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { type Mirror, stopOf } from '../../../src/model/mirror/documents.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Task } from '../../messaging/task.ts';
import { MIRRORS_HOME, mirrorsAddress } from '../contract.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { type Fetched, type FetchPosition, isSameTopic, Source, type SourcePartition } from '../kafka/source.ts';
import { copySchemasOf } from '../schemas/records.ts';
import { PartitionCopy } from './partition-copy.ts';

const TICK_MS = 200;
const REPORT_MS = 1_000;
const CHECK_MS_MAX = 120_000;
const PROBLEMS_MAX = 20;
const FETCH_WAIT_MS = 500;
const FETCH_BYTES_MAX = 4 * MIB;
const PARTITION_BYTES_MIN = MIB;
/** More take turns, which makes the source watch each again. */
const PARTITIONS_PER_FETCH_MAX = 5_000;
/** For a source that has refused a whole fetch, as it does if its memory has no room for the partitions. */
const PARTITIONS_AFTER_REFUSAL = 2_000;
const PARTITIONS_PER_MS = 20;
/** The other partitions go on without one whose append takes longer. */
const APPEND_WAIT_MS = 500;

export class Copier {
  readonly mirror: Mirror;
  readonly #host: MirrorHost;
  readonly #source: Source;
  /** A partition that has got records moves to the end, so that each has its turn at a full response (KIP-74). */
  readonly #copies = new Map<PartitionId, PartitionCopy>();
  readonly #epochs = new Map<PartitionId, number | undefined>();
  readonly #fetching = new Set<number>();
  /** This shard's part of the mirror's rate limit, in bytes per second; 0 is unlimited. */
  #rate = 0;
  /** When the bytes that were fetched so far are within the rate. */
  #paidAt = 0;
  #partitionsMax = PARTITIONS_PER_FETCH_MAX;
  #isFindingLeaders = false;
  #isClosed = false;

  constructor(host: MirrorHost, mirror: Mirror) {
    this.mirror = mirror;
    this.#host = host;
    this.#source = Source.of(host, mirror, (openedAt) => this.#checkSource(openedAt));
    host.spawn(this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#copies.clear();
    this.#source.close();
  }

  /** Takes up and drops partitions. A new local epoch may have a shorter log, so its copy starts afresh. */
  reconcile(): void {
    const host = this.#host;
    const { metadata, context } = host;
    const wanted = new Set<PartitionId>();
    let total = 0;
    for (const topic of host.topicsOf(this.mirror)) {
      if (topic.mirror?.state !== 'copying') continue;
      total += topic.partitions.length;
      for (const [index, log] of topic.partitions.entries()) {
        if (log % context.shards !== context.shard || !metadata.leads(log)) continue;
        const stop = stopOf(metadata.documents, this.mirror.id, topic.id, index);
        if (stop !== undefined && stop.cause !== 'skip') continue;
        const epoch = metadata.cluster.placementOf(log)?.epoch;
        const known = this.#epochs.get(log) === epoch ? this.#copies.get(log) : undefined;
        if (known === undefined) this.#copies.set(log, new PartitionCopy(host, this.mirror.id, topic, index));
        else known.topic = topic;
        this.#epochs.set(log, epoch);
        wanted.add(log);
      }
    }
    for (const log of this.#copies.keys()) if (!wanted.has(log) && this.#copies.delete(log)) this.#epochs.delete(log);
    this.#rate = ((this.mirror.bytesPerSecond ?? 0) * wanted.size) / Math.max(1, total);
  }

  /** Has the manager check that the source has not gone back in time. Over a slow link that outlasts a request. */
  *#checkSource(openedAt: number): Task {
    const host = this.#host;
    while (!this.#isClosed) {
      const ageMs = host.context.monotonic() - openedAt;
      const manager = leaderAddress(host.metadata, MIRRORS_HOME, mirrorsAddress);
      const failure = yield* attempt(host.ask(manager, { type: 'checkSource', mirror: this.mirror.id, ageMs }));
      if (!(failure instanceof MirrorError)) return;
      if (failure.fault.code === 'INVALID_REQUEST' || ageMs > CHECK_MS_MAX) throw failure;
      yield* host.sleep(TICK_MS);
    }
  }

  /** No partition is copied while the mirror's user lacks its right. */
  #permitted(): PartitionCopy[] {
    return this.#host.denial(this.mirror) === null ? [...this.#copies.values()] : [];
  }

  *#run(): Task {
    const host = this.#host;
    for (let tick = 1; !this.#isClosed; tick++) {
      const due = this.#permitted().filter(({ isDue, busySince }) => isDue && busySince === null);
      for (const copy of due) if (copy.fetchOffset < 0) host.spawn(copy.locate());
      const unplaced = due.filter(({ place }) => place === null);
      if (unplaced.length > 0 && !this.#isFindingLeaders) host.spawn(this.#findLeaders(unplaced));
      for (const { place, fetchOffset } of due)
        if (place !== null && fetchOffset >= 0 && !this.#fetching.has(place.leader))
          host.spawn(this.#follow(place.leader));
      if (tick % (REPORT_MS / TICK_MS) === 0) this.#report();
      yield* host.sleep(TICK_MS);
    }
  }

  #report(): void {
    const problems = [...this.#copies.values()].flatMap(({ problem }) => problem ?? []).slice(0, PROBLEMS_MAX);
    if (problems.length === 0) return;
    const { context, metadata } = this.#host;
    const manager = leaderAddress(metadata, MIRRORS_HOME, mirrorsAddress);
    context.send(manager, { type: 'fetchProblems', mirror: this.mirror.id, problems });
  }

  *#findLeaders(copies: readonly PartitionCopy[]): Task {
    this.#isFindingLeaders = true;
    const topics = yield* attempt(this.#source.topics([...new Set(copies.map(({ topic }) => topic.name))]));
    this.#isFindingLeaders = false;
    for (const copy of copies) {
      const found = topics instanceof MirrorError ? undefined : topics.get(copy.topic.name);
      const topicPartition = found?.partitions.find(({ partition }) => partition === copy.index);
      if (topics instanceof MirrorError) copy.fail('source', topics.message);
      else if (found === undefined || topicPartition === undefined)
        copy.fail('source', `the source does not have the partition${found?.error ? ` (${found.error})` : ''}`);
      else if (!isSameTopic(found.id, copy.topic)) copy.fail('source', 'the source has another topic of this name');
      else if (topicPartition.leader < 0) copy.fail('source', 'the partition has no leader at the source');
      else copy.place = topicPartition;
    }
  }

  #readyAt(leader: number): PartitionCopy[] {
    const slowBefore = this.#host.context.monotonic() - APPEND_WAIT_MS;
    return this.#permitted().filter(
      ({ place, fetchOffset, isDue, busySince }) =>
        place?.leader === leader && fetchOffset >= 0 && isDue && (busySince === null || busySince > slowBefore),
    );
  }

  *#follow(leader: number): Task {
    const host = this.#host;
    this.#fetching.add(leader);
    let appended: ReturnType<MirrorHost['spawn']> | undefined;
    for (;;) {
      const waitMs = this.#paidAt - host.context.monotonic();
      if (waitMs > 0) yield* host.sleep(waitMs);
      const ready = this.#readyAt(leader);
      const unchecked = ready.filter(({ needsCheck }) => needsCheck);
      if (unchecked.length > 0) {
        yield* host.map(unchecked, (copy) => copy.checkAnchor(this.#source));
        // More partitions may have become ready meanwhile.
        continue;
      }
      const copies = ready.slice(0, this.#partitionsMax);
      if (copies.length === 0) break;
      const places = copies.map(({ place, fetchOffset }) => ({ ...(place as SourcePartition), offset: fetchOffset }));
      const isPartial = copies.length < ready.length;
      // A long request is repeated less often, unless other partitions may soon want to join it.
      const isWhole = this.#permitted().every(
        ({ place, fetchOffset, isDue }) => place !== null && fetchOffset >= 0 && isDue,
      );
      const idleMs = isWhole ? Math.max(FETCH_WAIT_MS, Math.ceil(places.length / 2)) : FETCH_WAIT_MS;
      const parts = yield* attempt(this.#fetch(leader, places, isPartial ? FETCH_WAIT_MS / 10 : idleMs));
      if (parts instanceof MirrorError) {
        if (this.#source.openConnection(leader)?.closed === null) this.#partitionsMax = PARTITIONS_AFTER_REFUSAL;
        for (const copy of copies) copy.fail('source', parts.message);
        break;
      }
      if (appended !== undefined) yield* appended(APPEND_WAIT_MS);
      if (host.denial(this.mirror) !== null) break;
      const current = copies.flatMap((copy, at) => {
        const part = parts[at] as Fetched;
        if (this.#copies.get(copy.log) !== copy) return [];
        if ((part.bytes.length > 0 || isPartial) && this.#copies.delete(copy.log)) this.#copies.set(copy.log, copy);
        return copy.busySince === null && copy.fetchOffset === places[at]?.offset ? { copy, part } : [];
      });
      appended = host.spawn(this.#append(leader, current));
    }
    this.#fetching.delete(leader);
  }

  *#fetch(leader: number, places: readonly FetchPosition[], waitMs: number): Task<Fetched[]> {
    const rate = this.#rate;
    const bytesMax = rate > 0 ? Math.min(FETCH_BYTES_MAX, Math.max(KIB, Math.ceil(rate / 4))) : FETCH_BYTES_MAX;
    const partitionBytesMax = Math.max(PARTITION_BYTES_MIN, Math.ceil(bytesMax / places.length));
    const startedAt = this.#host.context.monotonic();
    const parts = yield* this.#source.fetch(leader, places, { waitMs, bytesMax, partitionBytesMax });
    const bytes = parts.reduce((sum, part) => sum + part.bytes.length, 0);
    // A request lists every partition, so with many of them, records gather a little before the next one.
    if (places.length >= PARTITIONS_PER_MS && bytes < bytesMax / 2)
      yield* this.#host.sleep(places.length / PARTITIONS_PER_MS);
    if (rate > 0) this.#paidAt = Math.max(this.#paidAt, startedAt) + (1_000 * bytes) / rate;
    return parts;
  }

  *#append(leader: number, taken: readonly { copy: PartitionCopy; part: Fetched }[]): Task {
    const source = this.#source;
    const isCrowded = taken.some(({ part }) => part.bytes.length > 0);
    for (const { copy, part } of taken) copy.noteResponse(part, isCrowded);
    const runs = taken.map(({ part }) => part.bytes);
    const schemasOf = copySchemasOf(this.#host, this.mirror, runs);
    const outcomes = yield* this.#host.map(
      [...taken.entries()],
      ([run, { copy, part }]) => copy.take(source, part, schemasOf(run)),
      Math.max(1, taken.length),
    );
    const frame = taken.find(({ part }) => part.bytes.length > 0)?.part.bytes;
    if (frame !== undefined && outcomes.every(Boolean)) source.openConnection(leader)?.recycle(frame);
  }
}
