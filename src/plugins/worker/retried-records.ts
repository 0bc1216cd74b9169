/**
 * Recognizes the copies that a consumer group's client writes to its retry and dead-letter topics. Any client can set
 * their headers, so a record counts as a copy only if it equals a stored record that the group consumes.
 */

import { createHash } from 'node:crypto';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import type { MessageContent } from '../../model/message.ts';
import { retryTopicOf } from '../../model/queues/named-queue.ts';
import { withoutHistory } from '../../model/topics/derived-topics.ts';
import { isInternal, type Topic } from '../../model/topics/topic.ts';
import { DEAD_LETTER, headerNumber } from '../../records/properties.ts';
import { type Broker, faultOf } from '../broker.ts';
import { committedMessages, inBatches } from './records.ts';

const READ_BYTES = 256 * KIB;
const MESSAGES_MAX = 1_000;
/** Bounds the search of the retry topic for one batch, beyond the first read of each partition. */
const SEARCH_READS_MAX = 16;

export const groupOfCopies = (topic: string): string | undefined => /^(.+)\.(?:retry|dlq)$/.exec(topic)?.[1];

/** Leaves out the timestamp, which a client may set again for each attempt. */
export function fingerprintOf({ key, value, headers }: MessageContent): string {
  const hash = createHash('sha256');
  for (const part of [key, value, ...headers.flatMap((one) => [Buffer.from(one.key), one.value])])
    hash.update(`${part?.length}:`).update(part ?? '');
  return hash.digest('base64');
}

const identityOf = ({ key, value, headers }: MessageContent): string =>
  fingerprintOf({ key, value, headers: withoutHistory(headers) });

/** Turns a permanent refusal, such as for a deleted offset, into null. */
const orNull = <T>(request: Promise<T>): Promise<T | null> =>
  request.catch((error) => (faultOf(error).retryable ? Promise.reject(error) : null));

/** Lives for one batch. */
export class RetriedRecords {
  readonly #broker: Broker;
  readonly #group: string;
  readonly #sources = new Map<string, Topic | null>();
  #pending: Promise<ReadonlySet<string>> | undefined;
  #lastRead: { readonly log: PartitionId; readonly messages: readonly ReceivedMessage[] } | undefined;

  constructor(broker: Broker, group: string) {
    this.#broker = broker;
    this.#group = group;
  }

  /**
   * `unverified`: the record names an original that has been deleted, so a copy and a forgery look the same.
   * @throws CallboardError if the original cannot be read now. The client then sends its copy again.
   */
  async classify(record: ReceivedMessage): Promise<'copy' | 'new' | 'unverified'> {
    if (record.header(DEAD_LETTER.queue) !== this.#group) return 'new';
    const fingerprint = identityOf(record);
    const original = await this.#originalOf(record);
    if (typeof original === 'object' && identityOf(original) === fingerprint) return 'copy';
    // Retention or compaction may have removed the original since the previous retry.
    this.#pending ??= this.#pendingRetries();
    if ((await this.#pending).has(fingerprint)) return 'copy';
    return original === 'deleted' ? 'unverified' : 'new';
  }

  async #originalOf(record: ReceivedMessage): Promise<ReceivedMessage | 'deleted' | undefined> {
    const name = record.header(DEAD_LETTER.topic) ?? '';
    if (!this.#sources.has(name)) this.#sources.set(name, await this.#consumedTopic(name));
    const logs = this.#sources.get(name)?.partitions;
    const log = logs?.[headerNumber(record.headers, DEAD_LETTER.partition) ?? -1];
    const offset = headerNumber(record.headers, DEAD_LETTER.offset) ?? -1;
    if (log === undefined || !Number.isSafeInteger(offset) || offset < 0) return undefined;
    const find = () => this.#lastRead?.messages.find((message) => message.offset === offset);
    if (this.#lastRead?.log !== log || find() === undefined)
      this.#lastRead = { log, messages: (await this.#read(log, offset)).messages };
    const original = find();
    if (original !== undefined) return original;
    const end = await this.#broker.offsetAt(log, 'end');
    return offset < end ? 'deleted' : undefined;
  }

  /** Null unless the group has committed an offset in the topic, or has a member that reads it. */
  async #consumedTopic(name: string): Promise<Topic | null> {
    const [broker, group] = [this.#broker, this.#group];
    const topic = isInternal(name) ? null : await broker.findTopic(name);
    if (topic === null) return null;
    const { report } = (await orNull(broker.group({ call: 'inspectGroup', group } as const))) ?? {};
    if (report?.kind === 'consumer' && report.members.some(({ topics }) => topics.includes(name))) return topic;
    const committed = await orNull(broker.group({ call: 'committed', group } as const));
    return committed?.parts.some((part) => part.topic === topic.id) ? topic : null;
  }

  /** The first records of the retry topic that the group has not committed. A failing one is not committed before its copy. */
  async #pendingRetries(): Promise<Set<string>> {
    const broker = this.#broker;
    const found = new Set<string>();
    const topic = await broker.findTopic(retryTopicOf(this.#group));
    if (topic === null) return found;
    const committed = await orNull(broker.group({ call: 'committed', group: this.#group } as const));
    let reads = 0;
    for (const [index, log] of topic.partitions.entries()) {
      const own = committed?.parts.find((part) => part.topic === topic.id && part.partition === index);
      const begin = await broker.offsetAt(log, 'begin');
      const first = Math.max(begin, own?.offset ?? 0);
      for (let offset = first; offset === first || reads++ < SEARCH_READS_MAX; ) {
        const { messages, next } = await this.#read(log, offset);
        if (next <= offset) break;
        for (const message of messages) found.add(identityOf(message));
        offset = next;
      }
    }
    return found;
  }

  async #read(log: PartitionId, from: number): Promise<{ messages: ReceivedMessage[]; next: number }> {
    const offset = from as Offset;
    const read = await orNull(this.#broker.partition<'records'>(log, { type: 'read', offset, bytesMax: READ_BYTES }));
    if (read === null) return { messages: [], next: from };
    // A compressed read can expand to far more than fits in memory.
    const [messages = [], more] = inBatches(committedMessages(read, '', 0, offset), () => MESSAGES_MAX);
    return { messages, next: more?.[0].offset ?? read.next };
  }
}
