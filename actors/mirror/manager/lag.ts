/** Measures how far each mirrored partition is behind its source. */
import type { PartitionId } from '../../../src/model/ids.ts';
import type { MirrorProblem } from '../../../src/model/mirror/reports.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { isSameTopic, type Source, type SourceTopic } from '../kafka/source.ts';
import { measure } from '../local-log.ts';

export interface PartitionLag {
  /** The local end and the source's high watermark, as last seen; null if they never were. */
  end: number | null;
  sourceEnd: number | null;
  /** The local start offset. */
  begin: number;
  /** When `sourceEnd` was first seen, on the monotonic clock. */
  grewAt: number;
  /** Both ends were read by the last measurement. */
  isFresh: boolean;
  /** The latest time at which the source is known to have had no more than the copy has, in Unix ms. */
  currentAt: number;
  /** A start of the source's log that waits for a later cut, and when it was seen. */
  seenStart?: { readonly offset: number; readonly at: number };
  /** An end of the source that the copy has yet to reach, and when it was seen. */
  goal: { readonly end: number; readonly at: number } | null;
}

/** Both sides take a moment to appoint the leader of a new partition, or a new leader. */
const REPORT_AFTER_MS = 5_000;

export class Lags {
  problems: readonly MirrorProblem[] = [];
  readonly #host: MirrorHost;
  readonly #lags = new Map<PartitionId, PartitionLag & { failingSince: number | null }>();
  #startedAt = -1;

  constructor(host: MirrorHost) {
    this.#host = host;
  }

  of(log: PartitionId): PartitionLag & { failingSince: number | null } {
    let lag = this.#lags.get(log);
    if (lag === undefined) {
      lag = {
        begin: 0,
        end: null,
        sourceEnd: null,
        grewAt: 0,
        isFresh: false,
        currentAt: 0,
        goal: null,
        failingSince: null,
      };
      this.#lags.set(log, lag);
    }
    return lag;
  }

  /** Null records mean that the source's end is unknown. */
  total({ partitions, createdAt }: Topic): { lagRecords: number | null; lagSeconds: number } {
    const now = this.#host.context.now();
    let lagRecords: number | null = 0;
    let oldest = now;
    for (const { end, sourceEnd, isFresh, currentAt } of partitions.map((log) => this.of(log))) {
      if (end === null || sourceEnd === null) lagRecords = null;
      else if (lagRecords !== null) lagRecords += Math.max(0, sourceEnd - end);
      if (!isFresh || (sourceEnd ?? 0) > (end ?? 0)) oldest = Math.min(oldest, currentAt || createdAt);
    }
    return { lagRecords, lagSeconds: Math.round(now - oldest) / 1_000 };
  }

  /** @param described the source's topics, or null if it cannot be reached. */
  *measure(source: Source, topics: readonly Topic[], described: ReadonlyMap<string, SourceTopic> | null): Task {
    const host = this.#host;
    const at = host.context.now();
    const startedAt = host.context.monotonic();
    const partitions = topics.flatMap((topic) => {
      const found = described?.get(topic.name);
      const topicPartitions = found && isSameTopic(found.id, topic) ? found.partitions : [];
      return topic.partitions.map((log, partition) => ({
        topic: topic.name,
        partition,
        log,
        place: topicPartitions[partition],
      }));
    });
    const placed = partitions.flatMap(({ log, place }) => (place === undefined ? [] : { log, place }));
    const sourceEnds = yield* source.offsets(
      placed.map(({ place }) => place),
      'end',
    );
    const byLog = new Map(placed.map(({ log }, index) => [log, sourceEnds[index]]));
    const readings = yield* host.map(partitions, ({ log }) => attempt(this.#read(log, byLog.get(log))), 64);
    // A slow measurement must not replace a later one.
    if (startedAt < this.#startedAt) return;
    this.#startedAt = startedAt;
    this.problems = partitions.flatMap(({ topic, partition, log }, index) => {
      const problem = this.#note(log, readings[index] as Reading | MirrorError, byLog.get(log), at);
      return problem === null ? [] : { ...problem, topic, partition };
    });
  }

  *#read(log: PartitionId, sourceEnd: number | string | undefined): Task<Reading> {
    const { begin, end } = yield* measure(this.#host, log);
    const isCurrent = typeof sourceEnd === 'number' && end >= sourceEnd;
    let timestamp = -1;
    // The gap of a transaction marker has no timestamp.
    for (let offset = end - 1; !isCurrent && timestamp < 0 && offset >= Math.max(0, end - 3); offset--)
      ({ timestamp } = yield* measure(this.#host, log, offset));
    return { begin, end, timestamp };
  }

  #note(log: PartitionId, reading: Reading | MirrorError, sourceEnd: number | string | undefined, at: number) {
    const lag = this.of(log);
    const before = lag.end;
    lag.isFresh = typeof sourceEnd === 'number' && !(reading instanceof MirrorError);
    if (typeof sourceEnd === 'number' && sourceEnd !== lag.sourceEnd)
      [lag.sourceEnd, lag.grewAt] = [sourceEnd, this.#host.context.monotonic()];
    if (!(reading instanceof MirrorError)) {
      lag.begin = reading.begin;
      lag.end = reading.end;
      if (lag.goal !== null && reading.end >= lag.goal.end)
        [lag.currentAt, lag.goal] = [Math.max(lag.currentAt, lag.goal.at), null];
      if (typeof sourceEnd === 'number') lag.goal ??= { end: sourceEnd, at };
      const isCurrent = typeof sourceEnd === 'number' && reading.end >= sourceEnd;
      lag.currentAt = Math.max(lag.currentAt, isCurrent ? at : reading.timestamp <= at ? reading.timestamp : 0);
    }
    const problem = problemOf(reading, sourceEnd, before);
    lag.failingSince = problem && (lag.failingSince ?? this.#startedAt);
    const failingMs = this.#startedAt - (lag.failingSince ?? this.#startedAt);
    return problem && failingMs >= REPORT_AFTER_MS ? { ...problem, since: Math.round(at - failingMs) } : null;
  }
}

interface Reading {
  readonly begin: number;
  readonly end: number;
  /** Of the last copied batch; -1 if it is unknown or not needed. */
  readonly timestamp: number;
}

function problemOf(
  reading: Reading | MirrorError,
  sourceEnd: number | string | undefined,
  endBefore: number | null,
): Pick<MirrorProblem, 'cause' | 'message'> | null {
  if (reading instanceof MirrorError) return { cause: 'storage', message: reading.message };
  if (typeof sourceEnd === 'string') return { cause: 'source', message: `cannot read the source's end: ${sourceEnd}` };
  if (sourceEnd === undefined || endBefore === null || endBefore <= sourceEnd) return null;
  return {
    cause: 'diverged',
    message: `the source was truncated: it ends at ${sourceEnd}, and the copy at ${reading.end}`,
  };
}
