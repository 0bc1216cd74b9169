/**
 * Where the source's partitions ended just after some offsets or state were read. These may rest on any record before
 * those ends, so they take effect only once the copies have reached them.
 */

import type { PartitionId } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { batchesIn, readNextOffset, readProducerId } from '../../../src/records/batch.ts';
import { isControl, isTransactional } from '../../../src/records/control.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { ongoingProducers } from '../kafka/administration.ts';
import { isSameTopic, type Source, type SourcePartition, type SourceTopic } from '../kafka/source.ts';
import { measure } from '../local-log.ts';
import type { Lags } from '../manager/lag.ts';

const WAIT_MS = 1_000;
const POLL_MS = 100;
/** Stands for the partitions of a topic that have no copy. */
const NO_COPY = -1 as PartitionId;
const UNKNOWN = Number.POSITIVE_INFINITY;
/** A larger open transaction counts as lag. */
const UNCOMMITTED = { waitMs: 0, bytesMax: 64 * KIB, partitionBytesMax: 64 * KIB, isUncommitted: true };
const PROBES_MAX = 64;

export class Goals {
  /** The names of the copies whose topic the source has deleted. */
  readonly gone = new Set<string>();
  readonly #host: MirrorHost;
  readonly #lags: Lags;
  /** The ends that have not been reached, by topic name. */
  readonly #ends = new Map<string, Map<PartitionId, number>>();
  /** The partitions whose copy has not grown since the ends were read. */
  readonly #idle = new Map<PartitionId, SourcePartition>();

  /**
   * @param lags measured together with `described`.
   * @param unfollowed the names of the source's topics that should have a copy of each partition, and do not.
   */
  constructor(
    host: MirrorHost,
    lags: Lags,
    copies: readonly Topic[],
    described: ReadonlyMap<string, SourceTopic>,
    unfollowed: readonly string[],
  ) {
    this.#host = host;
    this.#lags = lags;
    for (const topic of copies) {
      const { name, partitions, origin } = topic;
      const found = described.get(name);
      if (found === undefined || !isSameTopic(found.id, topic)) {
        this.gone.add(name);
        continue;
      }
      // Every restart of the source stops such a copy, and would otherwise hold back all offsets and queues.
      if (origin?.isInMemory) continue;
      const ends = new Map<PartitionId, number>();
      for (const [index, log] of partitions.entries()) {
        const [{ isFresh, end, sourceEnd }, topicPartition] = [lags.of(log), found.partitions[index]];
        if (!isFresh || end === null || sourceEnd === null) ends.set(log, UNKNOWN);
        else if (end < sourceEnd) ends.set(log, sourceEnd);
        if (topicPartition !== undefined && Number.isFinite(ends.get(log))) this.#idle.set(log, topicPartition);
      }
      if (ends.size > 0) this.#ends.set(name, ends);
    }
    for (const name of unfollowed) this.#ends.set(name, new Map([[NO_COPY, UNKNOWN]]));
  }

  /** The names of the topics that lack records. */
  get lagging(): string[] {
    return [...this.#ends.keys()];
  }

  /** Gives the copies a moment, which under normal load is enough. */
  *approach(source: Source): Task {
    const { context } = this.#host;
    const until = context.monotonic() + WAIT_MS;
    const mayAdvance = (): boolean => [...this.#ends.values()].some((ends) => [...ends.values()].some(Number.isFinite));
    for (yield* this.refresh(); mayAdvance() && context.monotonic() < until; yield* this.refresh())
      yield* this.#host.sleep(POLL_MS);
    if (this.#idle.size > 0) yield* attempt(this.#excuseOpenTransactions(source));
    this.#idle.clear();
  }

  /** Drops the ends that the copies have reached. It does not need the source. */
  *refresh(): Task {
    const goals = this;
    const open = [...this.#ends].flatMap(([name, ends]) =>
      [...ends].flatMap(([log, end]) => (end === UNKNOWN ? [] : { name, log, end })),
    );
    yield* this.#host.map(open, function* ({ name, log, end }) {
      const measured = yield* attempt(measure(goals.#host, log));
      if (measured instanceof MirrorError) return;
      const lag = goals.#lags.of(log);
      if (measured.end > (lag.end ?? 0)) {
        lag.end = measured.end;
        goals.#idle.delete(log);
      }
      if (measured.end >= end) goals.#reach(name, log);
    });
  }

  /** Later ends include these, so they replace those that are unknown, and settle what they have reached. */
  learnFrom(later: Goals): void {
    for (const [name, ends] of this.#ends) {
      const theirs = later.#ends.get(name);
      if (later.gone.has(name)) this.gone.add(name);
      if (theirs === undefined) this.#ends.delete(name);
      else if (ends.has(NO_COPY)) this.#ends.set(name, new Map(theirs));
      else if (!theirs.has(NO_COPY))
        for (const [log, end] of ends)
          if (theirs.has(log)) ends.set(log, Math.min(end, theirs.get(log) as number));
          else this.#reach(name, log);
    }
  }

  #reach(name: string, log: PartitionId): void {
    const ends = this.#ends.get(name);
    this.#idle.delete(log);
    if (ends?.delete(log) && ends.size === 0) this.#ends.delete(name);
  }

  /**
   * Nothing can rest on the records of a transaction that is still open. Its coordinator is asked first, because the
   * offsets of a transaction can be visible before each partition has its marker.
   */
  *#excuseOpenTransactions(source: Source): Task {
    const producers = yield* ongoingProducers(source);
    for (const [log, topicPartition] of producers.size > 0 ? [...this.#idle].slice(0, PROBES_MAX) : []) {
      const offset = this.#lags.of(log).end ?? 0;
      const [part] = yield* source.fetch(topicPartition.leader, [{ ...topicPartition, offset }], UNCOMMITTED);
      let next = offset;
      for (const batch of part?.end === offset ? batchesIn(part.bytes) : []) {
        const isOpen = isTransactional(batch) && !isControl(batch) && producers.has(readProducerId(batch));
        if (!isOpen) break;
        next = readNextOffset(batch);
      }
      if (next > offset && next === part?.highWatermark) this.#reach(topicPartition.topic, log);
    }
  }
}
