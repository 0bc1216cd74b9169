/** The copy of one partition at its leader. Its progress is the local log end, so it keeps nothing that a crash could lose. */

import { assert } from '../../../src/base/assert.ts';
import { type Anchor, hasDiverged, lastAnchorIn, toCopyable } from '../../../src/core/mirror/batches.ts';
import { STALL_MS } from '../../../src/model/components/stalls.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { mirrorKeys, readMirrorDocument, type Stop } from '../../../src/model/mirror/documents.ts';
import type { MirrorCause, MirrorProblem, Skipped } from '../../../src/model/mirror/reports.ts';
import { mayHaveGaps } from '../../../src/model/topics/erasure.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import { type BatchRange, checkContinuation, RANGE_OFFSETS_MAX } from '../../../src/records/batch-range.ts';
import type { Task } from '../../messaging/task.ts';
import { hasAnchor } from '../consistency/anchors.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { bypassOf, LOADING } from '../interceptors.ts';
import { type Fetched, isOutOfRange, type Source, type SourcePartition } from '../kafka/source.ts';
import { appendRange, lastAnchorOf, trimTo } from '../local-log.ts';

const RETRY_MS = [100, 2_000] as const;
/** A failure is reported once it has lasted this long, which a failover does not. */
const REPORT_AFTER_MS = 5_000;

export class PartitionCopy {
  topic: Topic;
  readonly index: number;
  readonly log: PartitionId;
  /** Null until the source's metadata is known, and again after an error. */
  place: SourcePartition | null = null;
  /** When the append that is in flight began, on the monotonic clock; null if there is none. */
  busySince: number | null = null;
  readonly #host: MirrorHost;
  readonly #mirror: string;
  /** The local log's bounds, counting the append in flight. Null until they are read, and again after an error. */
  #local: { begin: number; end: number; anchor: Anchor | null } | null = null;
  /** The source has shown the anchor since its last error, which every change of its leader causes. */
  #isChecked = false;
  /** The source has been asked for the anchor's checksum since then. */
  #isAsked = false;
  /** The source's start offset, if the copy is to continue there. */
  #skipTo = 0;
  #failure: { readonly since: number; readonly cause: MirrorCause; readonly message: string } | null = null;
  /** Set while the source has records that its responses do not bring. */
  #wait: { readonly since: number; readonly message: string } | null = null;
  #retryMs: number = RETRY_MS[0];
  #notBefore = 0;

  constructor(host: MirrorHost, mirror: string, topic: Topic, index: number) {
    this.#host = host;
    this.#mirror = mirror;
    this.topic = topic;
    this.index = index;
    this.log = topic.partitions[index] as PartitionId;
  }

  get isDue(): boolean {
    return this.#host.context.monotonic() >= this.#notBefore;
  }

  /** -1 while the local log end is unknown. */
  get fetchOffset(): number {
    if (this.#local === null) return -1;
    const { anchor, end } = this.#local;
    return anchor === null || this.#isChecked ? Math.max(end, this.#skipTo) : anchor.base;
  }

  get problem(): MirrorProblem | null {
    const { context } = this.#host;
    const ageOf = (of: { since: number } | null): number => (of === null ? 0 : context.monotonic() - of.since);
    const stall = this.#wait && ageOf(this.#wait) >= STALL_MS ? ({ ...this.#wait, cause: 'stalled' } as const) : null;
    const found = ageOf(this.#failure) >= REPORT_AFTER_MS ? this.#failure : stall;
    if (found === null) return null;
    return { ...found, topic: this.topic.name, partition: this.index, since: Math.round(context.now() - ageOf(found)) };
  }

  /** A source of 0.6.0 reports no interceptors. Its copies go on, because a standby is upgraded before its source. */
  get #bypass(): string | null {
    const { name, origin } = this.topic;
    if (origin !== undefined && origin.interceptors === undefined) return null;
    return bypassOf(this.#host, name, origin?.interceptors);
  }

  get #stopKey(): string {
    return mirrorKeys.stop(this.#mirror, this.topic.id, this.index);
  }

  fail(cause: 'source' | 'storage' | 'schemas' | 'conflict', message: string): void {
    const now = this.#host.context.monotonic();
    this.#failure = { since: this.#failure?.since ?? now, cause, message };
    this.#notBefore = now + this.#retryMs;
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS[1]);
    this.#isChecked = false;
    this.#isAsked = false;
    if (cause === 'source') this.place = null;
    else this.#local = null;
  }

  #succeed(): void {
    this.#failure = null;
    this.#retryMs = RETRY_MS[0];
  }

  /** Returns false if the task has failed, and may still be using its bytes. */
  *#exclusively(task: Task): Task<boolean> {
    assert(this.busySince === null, 'a copy has one operation in flight');
    this.busySince = this.#host.context.monotonic();
    const failure = yield* attempt(task);
    this.busySince = null;
    if (failure instanceof MirrorError) this.fail('storage', failure.message);
    return !(failure instanceof MirrorError);
  }

  /** Finds where the local log ends, and its last batch with records. */
  locate(): Task<boolean> {
    return this.#exclusively(this.#locate());
  }

  *#locate(): Task {
    this.#local = yield* lastAnchorOf(this.#host, this.log);
    this.#skipTo = 0;
  }

  /** The next fetch would begin with the anchor, and {@link checkAnchor} may avoid that. */
  get needsCheck(): boolean {
    return !this.#isChecked && !this.#isAsked && this.busySince === null && Boolean(this.#local?.anchor);
  }

  *checkAnchor(source: Source): Task {
    const [local, topicPartition] = [this.#local, this.place];
    this.#isAsked = true;
    if (!local?.anchor || topicPartition === null) return;
    const isFound = yield* hasAnchor(source, topicPartition, local.anchor, local.end);
    if (isFound && this.#local === local && this.place === topicPartition) this.#isChecked = true;
  }

  /**
   * Notes whether a response shows records that the copy does not get. A slow link or the rate limit only delays the
   * responses, and so does not count.
   * @param isCrowded other partitions have records in the response, which may have left no room.
   */
  noteResponse({ error, end, highWatermark, bytes }: Fetched, isCrowded: boolean): void {
    const offset = this.fetchOffset;
    // A source that throttles its client omits the partition.
    if (error !== null || (highWatermark < 0 && bytes.length === 0)) return;
    const isHeldBack = end >= 0 && end <= offset;
    const message = isHeldBack
      ? `waiting for the end of the source's open transaction at offset ${end}`
      : `waiting for the records from offset ${offset}, which the source has but does not send`;
    const isWaiting = bytes.length === 0 && highWatermark > offset && (isHeldBack || !isCrowded);
    this.#wait = isWaiting ? { since: this.#wait?.since ?? this.#host.context.monotonic(), message } : null;
  }

  /**
   * Takes the response to a fetch at {@link fetchOffset}. Returns false if its bytes may still be in use.
   * @param schemas ends once the records' schemas are copied, or gives the reason why they are not.
   */
  take(source: Source, fetched: Fetched, schemas: Task<MirrorError | null>): Task<boolean> {
    return this.#exclusively(isOutOfRange(fetched) ? this.#outOfRange(source) : this.#take(fetched, schemas));
  }

  *#take({ error, aborted, bytes: raw }: Fetched, schemas: Task<MirrorError | null>): Task {
    const local = this.#local;
    if (error !== null) return this.fail('source', `the source refuses the fetch: ${error}`);
    if (local === null) return;
    const { batchBytesMax, crc32c } = this.#host;
    const { bytes, next, obstacle } = toCopyable(raw, aborted, { from: this.fetchOffset, batchBytesMax }, crc32c);
    if (obstacle !== null && bytes.length === 0)
      return obstacle.isCorrupt
        ? this.fail('source', obstacle.message)
        : yield* this.#stop('unsupported', obstacle.message);
    const range = { start: local.end, end: next, bytes };
    if (this.#contradicts(local.anchor, range))
      return yield* this.#stop('diverged', `the source has other records than the copy before offset ${local.end}`);
    this.#isChecked ||= bytes.length > 0;
    if (next > local.end) {
      const bypass = this.#bypass;
      if (bypass !== null) return this.fail(bypass === LOADING ? 'storage' : 'conflict', bypass);
      assert(this.#isChecked || local.anchor === null, 'a copy must find its last batch at the source before it grows');
      assert(bytes.length > 0 || next === this.#skipTo, 'a copy skips only the offsets that the source has deleted');
      local.end = next;
      local.anchor = lastAnchorIn(bytes) ?? local.anchor;
      const lacking = yield* schemas;
      if (lacking !== null) return this.fail('schemas', `its records wait for their schema: ${lacking.message}`);
      yield* appendRange(this.#host, this.log, this.#mirror, range);
      if (this.#maySkip) yield* this.#host.write([{ key: this.#stopKey, json: null }]);
    }
    // The manager follows the source's other deletions, because it knows which records a promotion would need.
    const start = this.#skipTo > range.start ? Math.min(this.#skipTo, local.end) : 0;
    if (start > local.begin) {
      yield* trimTo(this.#host, this.log, this.#mirror, start);
      local.begin = start;
    }
    this.#succeed();
  }

  #contradicts(anchor: Anchor | null, range: BatchRange): boolean {
    if (range.bytes.length === 0) return false;
    if (anchor === null || this.#isChecked) return checkContinuation(range, range.start) !== null;
    return hasDiverged(
      anchor,
      range.start,
      range.bytes,
      isCompacted(this.topic.settings) || mayHaveGaps(this.#host.metadata, this.topic),
    );
  }

  get #maySkip(): boolean {
    return readMirrorDocument<Stop>(this.#host.metadata.documents, this.#stopKey)?.cause === 'skip';
  }

  *#outOfRange(source: Source): Task {
    const [local, topicPartition, asked] = [this.#local, this.place, this.fetchOffset];
    if (local === null || topicPartition === null) return;
    const [begin = ''] = yield* source.offsets([topicPartition], 'begin');
    const [end = ''] = yield* source.offsets([topicPartition], 'end');
    if (typeof begin === 'string' || typeof end === 'string')
      return this.fail('source', `cannot read the source's offsets: ${typeof begin === 'string' ? begin : end}`);
    if (end < local.end)
      return yield* this.#stop('diverged', `the source was truncated: it ends at ${end}, and the copy at ${local.end}`);
    if (begin <= asked) return this.fail('source', `the source reports offset ${asked} as out of range`);
    if (begin - local.end > RANGE_OFFSETS_MAX)
      return yield* this.#stop('unsupported', `the source starts at ${begin}; the limit is ${RANGE_OFFSETS_MAX}`);
    if (begin > local.end && local.end > 0 && !this.#maySkip)
      return yield* this.#stop(
        'overtaken',
        `the source deleted offsets ${local.end} to ${begin - 1} before they were copied`,
      );
    if (begin > local.end && local.end > 0) yield* this.#noteSkipped(local.end, begin);
    local.anchor = null;
    this.#skipTo = begin;
  }

  /** For the promotion's report. A skip that is repeated after a crash counts once. */
  *#noteSkipped(from: number, to: number): Task {
    const key = mirrorKeys.skipped(this.#mirror, this.topic.id, this.index);
    const before = readMirrorDocument<Skipped>(this.#host.metadata.documents, key) ?? { from, to: from, offsets: 0 };
    const offsets = before.offsets + to - Math.max(from, before.to);
    yield* this.#host.write([{ key, json: JSON.stringify({ ...before, to, offsets } satisfies Skipped) }]);
  }

  /** The fetcher drops the partition when it sees the document. */
  *#stop(cause: MirrorCause, message: string): Task {
    const { context } = this.#host;
    context.log.error(
      { topic: this.topic.name, partition: this.index, reason: message },
      'a mirrored partition has stopped',
    );
    this.#local = null;
    this.#notBefore = context.monotonic() + RETRY_MS[1];
    yield* this.#host.write([{ key: this.#stopKey, json: JSON.stringify({ cause, message } satisfies Stop) }]);
  }
}
