/** Publishes a plugin's messages in order, with one request for those of the same turn, or prepares them for a transaction. */

import { setTimeout } from 'node:timers/promises';
import { type BatcherResponse, batcherAddress, type Intercepted } from '../../../actors/batcher/contract.ts';
import type { AppCharge } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import {
  checkMembers,
  checkMessage,
  type OutgoingMessage,
  recordHeaders,
  refuseDeduplication,
  type Sent,
} from '../../client/message.ts';
import { admit } from '../../core/delivery/admission.ts';
import { THROTTLE_MS_MAX } from '../../model/budgets/quota.ts';
import { mayBeOwned } from '../../model/components/components.ts';
import { matchesTopic, type NamedInterceptor } from '../../model/components/plugins.ts';
import { type Fault, fault } from '../../model/faults.ts';
import type { PartitionId, PartitionIndex } from '../../model/ids.ts';
import { contentBytes, type NewMessage, type PublishOutcome } from '../../model/message.ts';
import { checkName, type Topic } from '../../model/topics/topic.ts';
import { DEAD_LETTER, headerText } from '../../records/properties.ts';
import { type Broker, faultOf } from '../broker.ts';
import { denialsOf, requireAccess } from '../owner.ts';
import { expect } from './definition.ts';
import type { TimedContent } from './records.ts';

const VALIDATED_MESSAGES_MAX = 5_000;
const GUARDS_RETRY_MS = 20;
const UNLIMITED_MS = 250;

export interface Draft extends TimedContent {
  readonly topic: string;
  readonly partition?: PartitionIndex;
  /** It will be given to a scheduler, and passes the interceptors then. */
  readonly isScheduled?: boolean;
}

/** A message that its topic will accept. */
export interface Output extends TimedContent {
  readonly target: Topic;
  readonly partition: PartitionIndex;
  readonly log: PartitionId;
}

/** What decides which interceptors and rights apply to a plugin's messages. */
interface Writer {
  readonly name: string;
  readonly hasInterceptor: boolean;
  /** The name again if the plugin has keyed actors, which may belong to an app. */
  readonly actors?: string | undefined;
  readonly deadLetterTopics: readonly (string | undefined)[];
}

interface Pending {
  readonly drafts: Draft[];
  readonly outcomes: Promise<readonly PublishOutcome[]>;
}

const copyOf = (payload: OutgoingMessage['value']): Buffer | null =>
  payload === undefined || payload === null ? null : Buffer.from(payload);

/** @param bytesOf by default copies the key and the value, because the plugin may reuse its buffers before they are sent. */
export function draftOf(message: OutgoingMessage, now: number, bytesOf = copyOf): Draft {
  const invalid = checkMessage(message) ?? checkMembers(message);
  if (invalid !== null) throw invalid;
  refuseDeduplication(message, "a plugin's message");
  const { topic, key, value, headers, partition, timestamp = now } = message;
  expect(checkName('topic', topic).ok, 'topic', topic, 'a topic name');
  expect(partition === undefined || Number.isInteger(partition), 'partition', partition, 'a whole number');
  const content = { topic, key: bytesOf(key), value: bytesOf(value), headers: recordHeaders(headers), timestamp };
  return partition === undefined ? content : { ...content, partition: partition as PartitionIndex };
}

const newMessageOf = (
  { key, value, headers, timestamp, partition }: Omit<Draft, 'topic'>,
  { id }: Topic,
): NewMessage =>
  partition === undefined
    ? { topic: id, key, value, headers, timestamp }
    : { topic: id, key, value, headers, timestamp, partition };

function outputOf(draft: Draft, target: Topic, now: number, spread: number): Output | Fault {
  const admitted = admit(newMessageOf(draft, target), target, now, spread);
  if ('code' in admitted) return admitted;
  const { key, value, headers, timestamp } = draft;
  return { key, value, headers, timestamp, target, partition: admitted.partition, log: admitted.log };
}

function permanentFault(error: unknown): Fault {
  if (error instanceof CallboardError && !error.retryable) return faultOf(error);
  throw error;
}

export class Publisher {
  /** A size for batches that keeps the plugin's writes even: one second's rate of the app to which it wrote last. */
  batchBytesMax = Number.POSITIVE_INFINITY;
  readonly #broker: Broker;
  readonly #now: () => number;
  /** By topic name. Messages collect here while their topic is being looked up. */
  readonly #pending = new Map<string, Pending>();
  /** The topics whose apps were over their produce rates at the last write. */
  readonly #overRate = new Set<string>();
  /** The topics that had no produce rate a moment ago. */
  readonly #unlimited = new Set<string>();
  readonly #writer: Writer;
  #turns = 0;

  constructor(broker: Broker, now: () => number, writer: Writer) {
    this.#writer = writer;
    this.#broker = broker;
    this.#now = now;
  }

  /**
   * An interceptor that publishes would wait for itself, or for another one that publishes too. Its messages therefore pass
   * none, and are refused where that would bypass another plugin's. The topics of plugins take their internal records.
   */
  #skipsInterceptors(topic: string): boolean {
    return this.#writer.hasInterceptor || mayBeOwned(topic);
  }

  /** The interceptors of other plugins that this plugin's messages to the topics would skip. */
  async #findGuards(topics: readonly string[]): Promise<NamedInterceptor[]> {
    if (!this.#writer.hasInterceptor) return [];
    for (; ; await setTimeout(GUARDS_RETRY_MS)) {
      const guards = await this.#broker.gateway<NamedInterceptor[] | null>({ type: 'findGuards', topics });
      if (guards !== null) return guards.filter(({ name }) => name !== this.#writer.name);
    }
  }

  #checkBypass({ topic, headers }: Draft, guards: readonly NamedInterceptor[]): Fault | null {
    if (guards.length === 0 || mayBeOwned(topic)) return null;
    const source = this.#sourceOf(topic, headers);
    const guard = guards.find(
      ({ patterns }) => matchesTopic(patterns, topic) && !(source && matchesTopic(patterns, source)),
    );
    if (guard === undefined) return null;
    return fault(
      'REJECTED_RECORD',
      `a message to ${topic} would bypass the interceptor of plugin ${guard.name}; publish it from a plugin without an interceptor`,
    );
  }

  /** A dead letter skips the interceptors that have seen its original. In other topics, its headers may be a client's. */
  #sourceOf(topic: string, headers: NewMessage['headers']) {
    return this.#writer.deadLetterTopics.includes(topic) ? headerText(headers, DEAD_LETTER.topic) : undefined;
  }

  #withSource(topic: string, message: NewMessage): NewMessage {
    const copiedFrom = this.#sourceOf(topic, message.headers);
    return copiedFrom ? { ...message, copiedFrom } : message;
  }

  async publish(message: OutgoingMessage): Promise<Sent> {
    const draft = draftOf(message, this.#now());
    const { topic, timestamp } = draft;
    const { drafts, outcomes } = this.#pending.get(topic) ?? this.#open(topic);
    const count = drafts.push(draft);
    const outcome = (await outcomes)[count - 1] as Exclude<PublishOutcome, { handle: string }>;
    if ('fault' in outcome) throw CallboardError.from(outcome.fault);
    return { topic, partition: outcome.partition, offset: outcome.offset, timestamp };
  }

  /** Counts bytes that the plugin writes to a topic against the produce rate of its app or the topic's. It does not wait. */
  charge(topic: string, bytes: number): void {
    if (this.#unlimited.has(topic)) return;
    void this.#charge(topic, bytes).then((throttleMs) => throttleMs > 0 && this.#overRate.add(topic));
  }

  /** Waits until the apps to which the plugin has written take more. Call it between batches, where no deadline runs. */
  async whenCharged(signal?: AbortSignal): Promise<void> {
    for (const topic of this.#overRate) {
      for (let throttleMs = THROTTLE_MS_MAX; throttleMs >= THROTTLE_MS_MAX; ) {
        throttleMs = await this.#charge(topic, 0);
        await setTimeout(throttleMs, undefined, { signal });
      }
      this.#overRate.delete(topic);
    }
  }

  /** Returns the throttle time. The gateway does not answer while its shard restarts. */
  async #charge(topic: string, amount: number): Promise<number> {
    const request = { type: 'chargeApp', topic, amount, actors: this.#writer.actors } as const;
    const charge = await this.#broker.gateway<AppCharge>(request).catch(() => null);
    this.batchBytesMax = charge?.bytesPerSecond ?? this.batchBytesMax;
    if (charge === null && this.#unlimited.size < this.#unlimited.add(topic).size)
      void setTimeout(UNLIMITED_MS, undefined, { ref: false }).then(() => this.#unlimited.delete(topic));
    return charge?.throttleMs ?? 0;
  }

  /** Chooses the partitions. @throws CallboardError if a topic, its schema or an interceptor refuses a message. */
  async prepare(drafts: readonly Draft[]): Promise<Output[]> {
    const results = await this.prepareEach(drafts, this.#turns++);
    for (const result of results) if ('code' in result) throw CallboardError.from(result);
    return results as Output[];
  }

  /**
   * Returns a fault in place of each message that is refused for good.
   * @param spread chooses the partition of the messages without a key.
   */
  async prepareEach(drafts: readonly Draft[], spread: number): Promise<(Output | Fault)[]> {
    if (drafts.length === 0) return [];
    const access = { actors: this.#writer.actors, action: 'write', topics: drafts.map(({ topic }) => topic) } as const;
    const topics: Map<string, Topic | Fault> = await denialsOf(this.#broker, access);
    for (const { topic } of drafts)
      if (!topics.has(topic)) topics.set(topic, await this.#broker.topic(topic).catch(permanentFault));
    const guards = await this.#findGuards([...topics.keys()]);
    const now = this.#now();
    const results = drafts.map((draft): Output | Fault => {
      const target = topics.get(draft.topic) as Topic | Fault;
      return 'code' in target ? target : (this.#checkBypass(draft, guards) ?? outputOf(draft, target, now, spread));
    });
    const checked = await this.#broker.gateway<string[]>({ type: 'checkedTopics', topics: [...topics.keys()] });
    for (const skips of checked.length > 0 ? [false, true] : []) {
      const indexes = [...drafts.keys()].filter((index) => {
        const { topic, isScheduled = false } = drafts[index] as Draft;
        const isAdmitted = !('code' in (results[index] as Output | Fault));
        return isAdmitted && checked.includes(topic) && skips === (isScheduled || this.#skipsInterceptors(topic));
      });
      for (let from = 0; from < indexes.length; from += VALIDATED_MESSAGES_MAX) {
        const part = indexes.slice(from, from + VALIDATED_MESSAGES_MAX);
        const verdicts = await this.#check(
          part.map((index) => results[index] as Output),
          skips,
        );
        for (const [at, verdict] of verdicts.entries()) {
          const index = part[at] as number;
          const { target } = results[index] as Output;
          if (!verdict.ok) results[index] = permanentFault(CallboardError.from(verdict.fault));
          else if (!skips) {
            const { key, value, headers } = verdict.value;
            results[index] = outputOf({ ...(drafts[index] as Draft), key, value, headers }, target, now, spread);
          }
        }
      }
    }
    return results;
  }

  /** Passes the outputs to their topics' interceptors and schemas, without storing them. */
  async #check(outputs: readonly Output[], skipsInterceptors: boolean): Promise<Intercepted['results']> {
    const { results }: Intercepted = await this.#broker.ask(batcherAddress(this.#broker.node, 0), {
      type: 'publish',
      messages: outputs.map((output) => this.#withSource(output.target.name, newMessageOf(output, output.target))),
      interceptOnly: true,
      ...(skipsInterceptors && { fromPlugin: true }),
    });
    return results;
  }

  #open(name: string): Pending {
    const drafts: Draft[] = [];
    const send = async (): Promise<readonly PublishOutcome[]> => {
      const allowed = requireAccess(this.#broker, { actors: this.#writer.actors, action: 'write', topics: [name] });
      const lookups = Promise.all([allowed.then(() => this.#broker.topic(name)), this.#findGuards([name])]);
      const [{ id }, guards] = await lookups.finally(() => this.#pending.delete(name));
      const refusals = drafts.map((draft) => this.#checkBypass(draft, guards));
      const messages = drafts
        .filter((_, index) => refusals[index] === null)
        .map((draft) => this.#withSource(name, { ...draft, topic: id }));
      if (messages.length === 0) return refusals.map((refusal) => ({ fault: refusal as Fault }));
      this.charge(
        name,
        messages.reduce((sum, message) => sum + contentBytes(message), 0),
      );
      const { outcomes }: BatcherResponse = await this.#broker.ask(batcherAddress(this.#broker.node, 0), {
        type: 'publish',
        messages,
        ...(this.#skipsInterceptors(name) && { fromPlugin: true }),
      });
      let sent = 0;
      return refusals.map((refusal) => (refusal ? { fault: refusal } : (outcomes[sent++] as PublishOutcome)));
    };
    const pending = { drafts, outcomes: send() };
    this.#pending.set(name, pending);
    return pending;
  }
}
