/** Copies the source's state logs, unchanged, into a hidden topic, and compares the two. */
import { toCopyable } from '../../../src/core/mirror/batches.ts';
import { batchDigests } from '../../../src/core/mirror/digests.ts';
import { holdsPayloads, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import { COPIED_LOGS, COPIED_LOGS_SETTINGS, type LogSpan } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { sourceBatches } from '../kafka/callboard.ts';
import type { Source } from '../kafka/source.ts';
import { appendRange, measure, NO_BYTES, readLocal } from '../local-log.ts';
import { copySchemasOf } from '../schemas/records.ts';

/** A sign that the source has gone back in time: it has other records or fewer than the copy, or it cannot tell. */
export interface Evidence {
  readonly kind: 'other' | 'shorter' | 'unknown';
  readonly message: string;
}

export const placeOf = ({ partitions }: Topic, log: PartitionId): PartitionId =>
  partitions[COPIED_LOGS.indexOf(log)] as PartitionId;

export const isOvertaken = (outcome: unknown): boolean =>
  outcome instanceof MirrorError && outcome.fault.code === 'OFFSET_OUT_OF_RANGE';

export const createStateTopic = (host: MirrorHost, { name, id }: Mirror, topic: string): Task<Topic> =>
  host.changeTopic({
    action: 'follow',
    link: { name, id, state: 'aside', sourceTopic: '' },
    ...{ name: topic, partitions: COPIED_LOGS.length, settings: COPIED_LOGS_SETTINGS, configText: {} },
  });

interface Read {
  readonly bytes: Uint8Array;
  readonly next: number;
}

const digestText = ({ bytes }: Read, end: number): string =>
  JSON.stringify(batchDigests(bytes).filter(({ offset }) => offset < end));

export class StateLogs {
  readonly #host: MirrorHost;
  readonly #source: Source;
  readonly #topic: Topic;

  constructor(host: MirrorHost, source: Source, topic: Topic) {
    this.#host = host;
    this.#source = source;
    this.#topic = topic;
  }

  *#fetch(log: PartitionId, from: number): Task<Read> {
    const { batchBytesMax, crc32c } = this.#host;
    const read = toCopyable(yield* sourceBatches(this.#source, log, from), [], { from, batchBytesMax }, crc32c);
    if (read.next > from) return read;
    throw sourceError(`state log ${log}: ${read.obstacle?.message ?? `offset ${from} cannot be read`}`);
  }

  /** It starts with the last batch that it has, and returns false if the source has another one there. */
  *copy(mirror: Mirror, [log, begin, end]: LogSpan): Task<boolean> {
    const { id, bytesPerSecond } = mirror;
    const host = this.#host;
    const place = placeOf(this.#topic, log);
    let start: number = (yield* measure(host, place)).end;
    let read: Read | undefined;
    // The copy may have passed the cut, because a read returns all that the source has.
    const last = Math.min(start, end) - 1;
    if (last >= begin) {
      const own = yield* readLocal(host, place, last, 1);
      read = yield* this.#fetch(log, last);
      if (own.next > last && digestText(read, own.next) !== digestText(own, own.next)) return false;
    }
    for (; start < end; read = undefined) {
      if (read === undefined || read.next <= start)
        read = begin === end ? { bytes: NO_BYTES, next: end } : yield* this.#fetch(log, Math.max(start, begin));
      // Delayed messages of all topics share a log, so a registry that is down must not hold it back.
      if (holdsPayloads(log)) yield* copySchemasOf(host, mirror, [read.bytes])(0);
      yield* appendRange(host, place, id, { start, end: read.next, bytes: read.bytes });
      start = read.next;
      if (bytesPerSecond) yield* host.sleep((1_000 * read.bytes.length) / bytesPerSecond);
    }
    return true;
  }

  *isEqual([log, begin, end]: LogSpan): Task<boolean> {
    for (let offset = begin; offset < end; ) {
      const theirs = yield* this.#fetch(log, offset);
      const own = yield* readLocal(this.#host, placeOf(this.#topic, log), offset, MIB);
      const next = Math.min(theirs.next, own.next, end);
      if (next <= offset || digestText(theirs, next) !== digestText(own, next)) return false;
      offset = next;
    }
    return true;
  }
}
