/**
 * Brings redriven dead letters back to the place where they failed.
 *
 * A redrive writes to the plugin's retry topic, whose reader does not have the stores of other nodes. So for a store per
 * partition, a RedriveCursor copies each message to its original partition of `RETRY_TOPIC.SOURCE`. The owner of the source's
 * partition reads that one too, with the same store and transactional id.
 */

import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import { UNVERIFIED_ORIGIN } from '../../model/components/plugins.ts';
import type { Offset, PartitionIndex } from '../../model/ids.ts';
import { BATCH_BYTES_MAX } from '../../model/limits.ts';
import { redriveRetention } from '../../model/topics/derived-topics.ts';
import { checkName, type Topic } from '../../model/topics/topic.ts';
import { DEAD_LETTER } from '../../records/properties.ts';
import type { Broker } from '../broker.ts';
import type { ActorContext, SinkContext } from '../index.ts';
import type { ConsumePlan } from './consume-plan.ts';
import { deadLettersOf } from './dead-letters.ts';
import type { OffsetStore } from './offset-store.ts';
import { type Draft, draftOf, type Publisher } from './publisher.ts';
import { type Batch, inBatches, offsetAfter } from './records.ts';
import type { Cursor } from './tailer.ts';

/** A partition of redriven messages names the partition whose store they use. */
export type ReadPartition = LedPartition & { readonly source?: LedPartition };

interface RedriveTools {
  readonly plan: ConsumePlan;
  readonly broker: Broker;
  readonly publisher: Publisher;
  readonly clock: { now(): number };
  readonly api: Pick<ActorContext, 'count'>;
}

export const hasStorePerPartition = ({ hasStore, isSingleton, sink, actors }: ConsumePlan): boolean =>
  hasStore && !isSingleton && sink === undefined && actors === undefined;

/** Gives a redriven message its first topic, partition and offset, if the plugin reads that topic. */
export function asOriginal(plan: ConsumePlan, message: ReceivedMessage): ReceivedMessage {
  const numberOf = (name: string): number => Number(message.header(name) || Number.NaN);
  const topic = message.header(DEAD_LETTER.topic);
  const partition = numberOf(DEAD_LETTER.partition);
  const offset = numberOf(DEAD_LETTER.offset);
  const timestamp = numberOf(DEAD_LETTER.timestamp);
  if (
    !topic ||
    message.header(UNVERIFIED_ORIGIN) !== undefined ||
    !checkName('topic', topic).ok ||
    !plan.reads(topic) ||
    partition !== (partition | 0) ||
    !Number.isSafeInteger(offset)
  )
    return message;
  return new ReceivedMessage({
    ...message,
    topic,
    partition,
    offset,
    ...(Number.isSafeInteger(timestamp) && { timestamp }),
  });
}

/** Applies what a sink's writer does with an original to the message in the retry topic. */
export function contextForOriginal(
  context: SinkContext<unknown, unknown>,
  original: ReceivedMessage,
  stored: ReceivedMessage,
): SinkContext<unknown, unknown> {
  const own = (message: ReceivedMessage): ReceivedMessage => (message === original ? stored : message);
  return {
    ...context,
    next: original.offset + 1,
    reject: (message, error) => context.reject(own(message), error),
    stage: (message, source) => context.stage(message, source && own(source)),
    stopAt: (offset) => context.stopAt(offset > original.offset ? context.next : stored.offset),
  };
}

/** Returns the partitions that hold redriven messages for these. */
export function redrivenFor(
  plan: ConsumePlan,
  sources: readonly LedPartition[],
  topics: readonly Topic[],
): ReadPartition[] {
  const byName = new Map(topics.map((topic) => [topic.name, topic]));
  return sources.flatMap((source) => {
    const topic = byName.get(`${plan.retryTopic}.${source.topic.name}`);
    const id = topic?.partitions[source.index];
    return topic === undefined || id === undefined ? [] : { id, topic, index: source.index, source };
  });
}

export class RedriveCursor implements Cursor {
  readonly #tools: RedriveTools;
  readonly #retryTopic: Topic;
  readonly #offsetStore: OffsetStore;

  constructor(tools: RedriveTools, { topic }: LedPartition, offsetStore: OffsetStore) {
    this.#tools = tools;
    this.#retryTopic = topic;
    this.#offsetStore = offsetStore;
  }

  get offset(): Offset {
    return this.#offsetStore.offset;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    await this.#offsetStore.exclusively(async () => {
      for (const batch of inBatches(messages, () => this.#tools.plan.batchMax)) await this.#copy(batch);
      if (next > this.offset) await this.#offsetStore.commit(next, new Map(), []);
    });
    return 0;
  }

  async #copy(batch: Batch): Promise<void> {
    const { plan, broker, publisher, clock, api } = this.#tools;
    const counts = new Map([[plan.retryTopic, 0]]);
    const drafts: Draft[] = [];
    const homeless = new Map<ReceivedMessage, string>();
    for (const message of batch) {
      const { topic, partition } = asOriginal(plan, message);
      const count = counts.get(topic) ?? (await this.#prepareTopicFor(topic));
      counts.set(topic, count);
      if (partition >= 0 && partition < count)
        drafts.push({
          ...message,
          topic: `${plan.retryTopic}.${topic}`,
          partition: partition as PartitionIndex,
          timestamp: clock.now(),
        });
      else
        homeless.set(
          message,
          'it has no store, because it is not known to come from a partition that the plugin reads; redrive with --to TOPIC',
        );
    }
    for (const letter of homeless.size > 0 ? await deadLettersOf(broker, plan, homeless) : [])
      drafts.push(draftOf(letter, clock.now()));
    await this.#offsetStore.commit(offsetAfter(batch), new Map(), await publisher.prepare(drafts));
    api.count('dead_letters', homeless.size);
  }

  /** Returns the source's number of partitions. */
  async #prepareTopicFor(source: string): Promise<number> {
    const { plan, broker } = this.#tools;
    const count = (await broker.findTopic(source))?.partitions.length ?? 0;
    const settings = {
      ...redriveRetention(this.#retryTopic.settings, true),
      cleanup: 'delete',
      batchBytesMax: BATCH_BYTES_MAX,
    } as const;
    if (count > 0) await broker.ensureTopic(`${plan.retryTopic}.${source}`, count, settings);
    return count;
  }
}
