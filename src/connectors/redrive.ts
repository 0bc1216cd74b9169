/**
 * Keeps a redriven record from replacing a later version of its key. The topic itself says whether there is one, so
 * nothing is stored: the messages after the record are read again and passed through the rule, which yields their keys.
 * The topic's own writers are held back from the end of that search until the record is committed.
 *
 * Within a partition, the offset says which message is later, and between partitions the timestamp.
 */
import { isDeepStrictEqual } from 'node:util';
import { appendTo } from '../base/collections.ts';
import type { ReceivedMessage, SinkContext, TopicReader } from '../plugins/index.ts';
import { DEAD_LETTER } from '../records/properties.ts';
import type { ConnectorRecord, Sink, WriteContext } from './kind.ts';
import { RedrivenMessage } from './record.ts';

/** A longer search continues in the next call, so that other partitions get their turn. */
const CALL_MS_MAX = 500;

type Context = SinkContext<never, unknown>;
/** Returns what the target gets of the first `count` messages. */
export type Replay = (
  messages: readonly ReceivedMessage[],
  context: Context,
) => Promise<{ count: number; records: readonly ConnectorRecord[] }>;

/** A redriven record that has a key. */
interface Candidate extends Pick<ReceivedMessage, 'partition' | 'offset' | 'timestamp' | 'value'> {
  readonly isDeletion: boolean;
  /** An operator has changed it, so its value is not the one in the log. */
  readonly isEdited: boolean;
  /** Whether the log still has a message at its offset. */
  isInLog: boolean;
  isOutdated: boolean;
  /** For a record with a source key and a target key: whether the target key has a later version. */
  isTaken: boolean | undefined;
  /** Why a later version cannot be ruled out. */
  doubt?: string;
}

const isEdited = (message: ReceivedMessage): boolean =>
  message instanceof RedrivenMessage && message.letter.header(DEAD_LETTER.edited) !== undefined;

const idOf = ({ message, index }: ConnectorRecord): string => `${message.offset}/${index}`;

/** The search for one batch of the retry topic. */
class Search {
  readonly candidates = new Map<string, Candidate>();
  /** The next offset to read, by partition. */
  readonly positions = new Map<number, number>();
  /** The offset after the batch. */
  readonly until: number;
  readonly #ids: ReadonlySet<string>;
  /** Without the outdated ones. */
  readonly #byKey = new Map<string, Candidate[]>();
  readonly #byOffset = new Map<number, Candidate[]>();

  constructor(records: readonly ConnectorRecord[], keys: readonly string[][], until: number) {
    this.until = until;
    this.#ids = new Set(records.map(idOf));
    for (const [index, record] of records.entries()) {
      const own = keys[index] ?? [];
      if (own.length === 0) continue;
      const { partition, offset } = record.origin;
      const { isDeletion } = record.source;
      const candidate = {
        partition,
        offset,
        timestamp: record.message.timestamp,
        value: record.message.value,
        isDeletion,
        isEdited: isEdited(record.message),
        isInLog: false,
        isOutdated: false,
        isTaken: own.length > 1 ? false : undefined,
      };
      this.candidates.set(idOf(record), candidate);
      for (const key of own) appendTo(this.#byKey, key, candidate);
      appendTo(this.#byOffset, offset, candidate);
    }
  }

  covers(records: readonly ConnectorRecord[]): boolean {
    const own = records.filter(({ message }) => message.offset < this.until);
    return own.length > 0 && own.every((record) => this.#ids.has(idOf(record)));
  }

  get isSettled(): boolean {
    return this.#byKey.size === 0;
  }

  /** Returns where to continue in a partition, and notes the candidates whose successors are out of reach. */
  async startIn(topic: TopicReader, partition: number, end: number): Promise<number> {
    const { find } = topic.partitions[partition] as TopicReader['partitions'][number];
    const known = this.positions.get(partition);
    const begin = await find('begin');
    let [start, since] = [end, Number.POSITIVE_INFINITY];
    for (const candidate of this.candidates.values()) {
      if (candidate.partition !== partition) since = Math.min(since, candidate.timestamp);
      else if (candidate.offset >= end) candidate.doubt = 'its topic has been replaced';
      else if (topic.expires && Math.max(candidate.offset, known ?? 0) < begin)
        candidate.doubt = 'its topic no longer reaches back to it';
      if (candidate.partition === partition) start = Math.min(start, candidate.offset);
    }
    const byTime = known === undefined && Number.isFinite(since) ? await find(Math.max(0, since)) : -1;
    return Math.max(begin, known ?? (byTime < 0 ? start : Math.min(start, byTime)));
  }

  sawMessage({ partition, offset, value }: ReceivedMessage): void {
    for (const candidate of this.#byOffset.get(offset) ?? []) {
      if (candidate.partition !== partition) continue;
      candidate.isInLog = true;
      if (!candidate.isEdited && !isDeepStrictEqual(value, candidate.value))
        candidate.doubt = 'its topic has been replaced';
    }
  }

  sawVersion(key: string, { partition, offset, timestamp }: ReceivedMessage): void {
    const candidates = this.#byKey.get(key);
    if (candidates === undefined) return;
    for (const one of candidates) {
      const isLater = one.partition === partition ? offset > one.offset : timestamp > one.timestamp;
      one[one.isTaken !== undefined && key.startsWith('target') ? 'isTaken' : 'isOutdated'] ||= isLater;
      // A message from another system has no offset.
      if (one.partition < 0 && timestamp === one.timestamp)
        one.doubt = 'its topic has a version with the same timestamp';
    }
    const left = candidates.filter(({ isOutdated }) => !isOutdated);
    if (left.length === 0) this.#byKey.delete(key);
    else this.#byKey.set(key, left);
  }
}

export class RedriveGuard {
  readonly #sink: Sink;
  readonly #replay: Replay;
  #search: Search | undefined;

  constructor(sink: Sink, replay: Replay) {
    this.#sink = sink;
    this.#replay = replay;
  }

  /** Returns the records that may be written now, and skips, refuses or postpones the others. All are of one topic. */
  async admit(
    records: readonly ConnectorRecord[],
    context: Context,
    writing: WriteContext,
  ): Promise<readonly ConnectorRecord[]> {
    const [first] = records;
    if (first === undefined || first.topic === first.message.topic || this.#sink.keysOf === undefined) return records;
    const topic = await context.readTopic(first.topic);
    if (!this.#search?.covers(records))
      this.#search = new Search(records, await this.#keysOf(records, topic), writing.next);
    const search = this.#search;
    writing.stopAt(search.until);
    if (topic !== undefined && !(await this.#scan(search, topic, context, performance.now() + CALL_MS_MAX))) {
      writing.stopAt(first.message.offset);
      return [];
    }
    if (topic !== undefined && !search.isSettled) {
      await context.holdBack(first.topic);
      await this.#scan(search, topic, context, Number.POSITIVE_INFINITY);
    }
    return this.#decide(
      records.filter(({ message }) => message.offset < writing.next),
      search,
      topic,
      writing,
    );
  }

  #decide(
    records: readonly ConnectorRecord[],
    search: Search,
    topic: TopicReader | undefined,
    writing: WriteContext,
  ): ConnectorRecord[] {
    const refused = new Set<ReceivedMessage>();
    const current = records.filter((record) => {
      const candidate = search.candidates.get(idOf(record));
      if (candidate === undefined || candidate.isOutdated) return candidate === undefined;
      const { partition, isInLog, isDeletion } = candidate;
      const doubt = partition < (topic?.partitions.length ?? 0) ? candidate.doubt : 'its topic has been deleted';
      // Compaction removes a value only for a later version, which may be a tombstone that has expired since.
      if (doubt === undefined) return isInLog || isDeletion || partition < 0 || !topic?.isCompacted;
      refused.add(record.message);
      writing.refuse(
        record.message,
        `it might replace a later version of its key, because ${doubt}; to make it the latest, redrive it with --to ${record.topic}`,
      );
      return false;
    });
    for (const record of current) record.isOutranked = search.candidates.get(idOf(record))?.isTaken === true;
    const written = new Set(current.map(({ message }) => message));
    for (const { message } of records) if (!written.has(message)) writing.skip(message);
    return current.filter(({ message }) => !refused.has(message));
  }

  /** Reads up to the present end of each partition. Returns false if the time was not enough. */
  async #scan(search: Search, topic: TopicReader, context: Context, endAt: number): Promise<boolean> {
    let isFarBehind = false;
    for (const [partition, { find, read }] of topic.partitions.entries()) {
      if (search.isSettled) break;
      const end = await find('end');
      let offset = await search.startIn(topic, partition, end);
      search.positions.set(partition, offset);
      while (offset < end && !search.isSettled) {
        if (isFarBehind && performance.now() > endAt) return false;
        const { messages, next } = await read(offset);
        // The writers cannot pass an open transaction either.
        if (next <= offset) break;
        const { count, records } = await this.#replay(messages, context);
        for (const message of messages) search.sawMessage(message);
        for (const [index, keys] of (await this.#keysOf(records, topic)).entries())
          for (const key of keys) search.sawVersion(key, (records[index] as ConnectorRecord).message);
        offset = messages[count]?.offset ?? next;
        search.positions.set(partition, offset);
        isFarBehind = offset < end;
      }
    }
    return true;
  }

  /** A compacted topic is keyed whatever its target is. */
  async #keysOf(records: readonly ConnectorRecord[], topic: TopicReader | undefined): Promise<string[][]> {
    const keys = await this.#sink.keysOf?.(records);
    const isFollowed = records[0] && (await this.#sink.followsKeys?.(records[0].topic));
    return records.map(({ message: { key } }, index) => {
      const own = keys?.[index] === undefined ? [] : [`target ${keys[index]}`];
      const hasSourceKey = key !== null && (isFollowed || (topic?.isCompacted && own.length === 0));
      return hasSourceKey ? [...own, `source ${key.toString('latin1')}`] : own;
    });
  }
}
