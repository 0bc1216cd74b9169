/** Copies one partition of the inbox, of another source such as a topic in `from`, or of the retry topic to the repartition topic, exactly once. */

import { isUtf8 } from 'node:buffer';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { readsTopic } from '../../model/components/components.ts';
import { ACTOR_KEY_HELP, isActorKey } from '../../model/components/keyed-actors.ts';
import { UNVERIFIED_ORIGIN } from '../../model/components/plugins.ts';
import type { Offset } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { outcomeTopicsOf } from '../../model/queues/job.ts';
import { OMITTED_HEADER } from '../../model/topics/derived-topics.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { countUse } from '../owner.ts';
import { expect, listOf } from '../worker/definition.ts';
import type { OffsetStore } from '../worker/offset-store.ts';
import type { Progress } from '../worker/progress.ts';
import type { Output } from '../worker/publisher.ts';
import { asOriginal } from '../worker/redrive.ts';
import type { Cursor } from '../worker/tailer.ts';
import type { Stall } from '../worker-protocol.ts';
import type { CrashFinder } from './crash-finder.ts';
import { seal } from './envelope.ts';
import { answerMessageOf } from './jobs.ts';
import { type Failure, Outputs } from './outputs.ts';
import { readBytesAfter } from './read-size.ts';
import type { KeyedTools } from './tools.ts';

/** A transaction takes no more messages beyond this age or size. */
const TRANSACTION_MS = 100;
const TRANSACTION_BYTES = 4 * MIB;
/** How often the repartition topic is looked up. A growth fences the cursor in any case. */
const TARGET_MS = 50;
const MESSAGE_OVERHEAD_BYTES = 384;

interface Sealed {
  readonly sealed: Output[];
  readonly failures: Failure[];
  /** Absent if no message is left. */
  readonly end?: Offset;
}

export class SourceCursor implements Cursor {
  offset: Offset;
  progress: Progress | undefined;
  bytesMax: number | undefined;
  isEnded = false;
  readonly #tools: KeyedTools;
  readonly #finder: CrashFinder;
  readonly #partition: LedPartition;
  readonly #offsetStore: OffsetStore;
  readonly #count: number | undefined;
  #target: { readonly topic: Topic; readonly until: number } | undefined;

  /** @param count the number of the actors' partitions. The cursor ends when the repartition topic has another. */
  constructor(
    tools: KeyedTools,
    finder: CrashFinder,
    partition: LedPartition,
    offsetStore: OffsetStore,
    count?: number,
  ) {
    this.#count = count;
    this.#tools = tools;
    this.#finder = finder;
    this.#partition = partition;
    this.#offsetStore = offsetStore;
    this.offset = offsetStore.offset;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    this.bytesMax = readBytesAfter(next - this.offset);
    if (next > this.offset) await this.#copy(messages, next);
    this.#tools.stalls.end(this.#partition.id);
    return 0;
  }

  async #copy(messages: Iterable<ReceivedMessage>, next: Offset): Promise<void> {
    const { broker, topics, api, clock } = this.#tools;
    if (this.#target === undefined || clock.monotonic() >= this.#target.until)
      this.#target = { topic: await broker.topic(topics.repartition, false), until: clock.monotonic() + TARGET_MS };
    const target = this.#target.topic;
    this.isEnded = this.#count !== undefined && this.#count !== target.partitions.length;
    if (this.isEnded) return;
    const iterator = messages[Symbol.iterator]();
    await this.#offsetStore.exclusively(async () => {
      while (this.offset < next) {
        const { sealed, failures, end = next } = await this.#sealAnnounced(iterator, target, next);
        const letters = await new Outputs(this.#tools, target, this.#partition.index).deadLetters(failures, 'rejected');
        this.progress?.awaits(`the commit to ${topics.repartition}`);
        await this.#offsetStore.commit(end, new Map(), [...sealed, ...letters]);
        this.progress?.advanced();
        this.offset = end;
        api.count('dead_letters', failures.length);
        countUse(broker, this.#tools.name, 'consume', [[this.#partition.topic, sealed]]);
      }
    });
  }

  /** `from.key` can end the process like a handler, and its message is found in the same way. */
  #sealAnnounced(messages: Iterator<ReceivedMessage>, target: Topic, next: Offset): Promise<Sealed> {
    const { behavior, topics, failures, stalls } = this.#tools;
    const finder = this.#finder;
    if (behavior.from?.key === undefined || this.#partition.topic.name === topics.inbox)
      return this.#sealSome(messages, target);
    const stall = finder.stallOf(this.#partition, this.offset, next);
    return failures.within('choosing an actor', () =>
      finder.isSearching
        ? this.#sealSome(messages, target, stall)
        : stalls.during(stall, () => this.#sealSome(messages, target)),
    );
  }

  /** @param search set while the cause of a crash is being searched. */
  async #sealSome(messages: Iterator<ReceivedMessage>, target: Topic, search?: Stall): Promise<Sealed> {
    const finder = this.#finder;
    const { plan, clock, behavior } = this.#tools;
    const sealed: Output[] = [];
    const failures: Failure[] = [];
    const isRedriven = this.#partition.topic.name === plan.retryTopic;
    const source = this.#partition.topic.name;
    const hasAnswers = behavior.jobs?.flatMap(outcomeTopicsOf).includes(source) === true;
    const hasMessages = !hasAnswers || readsTopic({ ...plan, reads: listOf(behavior.from?.topics) }, source);
    const [now, endsAt] = [clock.now(), performance.now() + TRANSACTION_MS];
    let bytes = 0;
    for (let read = messages.next(); !read.done; read = messages.next()) {
      const message = isRedriven ? asOriginal(plan, read.value) : read.value;
      const { offset } = read.value;
      const crash = search && finder.verdictOn(search, String(offset));
      try {
        if (crash !== undefined) throw new Error(`from.key ended the plugin's process: ${crash}`);
        const answer = hasAnswers ? answerMessageOf(this.#tools, message) : undefined;
        if (answer !== undefined) sealed.push(seal(answer.key as Buffer, answer, target, now));
        const keyOf = (): Buffer | null => (hasMessages ? this.#keyOf(message) : null);
        const key = search ? await finder.alone(search, String(offset), keyOf) : keyOf();
        if (key !== null) sealed.push(seal(key, message, target, now));
      } catch (error) {
        this.#tools.failures.report(
          'choosing an actor',
          error,
          `at ${message.topic}/${message.partition} offset ${message.offset}`,
        );
        failures.push({ message, key: '', error: errorText(error), attempts: 1 });
      }
      bytes += MESSAGE_OVERHEAD_BYTES + contentBytes(message);
      if (
        crash !== undefined ||
        bytes >= TRANSACTION_BYTES ||
        (behavior.from?.key !== undefined && performance.now() >= endsAt)
      )
        return { sealed, failures, end: (offset + 1) as Offset };
    }
    return { sealed, failures };
  }

  /** Null skips the message. */
  #keyOf(message: ReceivedMessage): Buffer | null {
    const { behavior, topics, plan } = this.#tools;
    const { topic, key, offset } = message;
    if (topic === plan.retryTopic && message.header(UNVERIFIED_ORIGIN) !== undefined)
      throw new Error('it may have bypassed an interceptor');
    if (this.#partition.topic.name !== topic && message.header(OMITTED_HEADER))
      throw new RangeError('its dead letter was truncated');
    if (topic === topics.control && this.#partition.topic.name !== topic)
      throw new TypeError(`a change cannot be redriven; send it to ${topic} again`);
    // Of the dead letters that name this topic, only alarms have no offset.
    if (topic === topics.repartition && offset >= 0) throw new TypeError(`only the plugin may write to ${topic}`);
    if (behavior.from?.key !== undefined && ![topics.inbox, topics.control, topics.repartition].includes(topic)) {
      const chosen = behavior.from.key(message);
      if (chosen === null) return null;
      if (!isActorKey(chosen)) expect(false, 'the result of from.key', chosen, `${ACTOR_KEY_HELP}, or null`);
      return Buffer.from(chosen);
    }
    const isPlain = key !== null && key.length <= KIB && key[0] !== 0;
    const isValid = key !== null && key.length > 0 && isUtf8(key) && (isPlain || isActorKey(key.toString()));
    expect(isValid, "the message's key", key, ACTOR_KEY_HELP);
    return key;
  }
}
