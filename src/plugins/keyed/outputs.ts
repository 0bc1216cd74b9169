/** Turns what actors have published, sent, replied and given up on into the records of a transaction. */

import { quoteShort } from '../../base/text.ts';
import { CallboardError } from '../../client/errors.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { REPLY_REFUSED, REPLY_REPEATED } from '../../model/components/actor-requests.ts';
import { isInbox, type TraceHeaders } from '../../model/components/keyed-actors.ts';
import { type Fault, fault } from '../../model/faults.ts';
import type { PartitionId } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { DeadLetterReason } from '../../model/queues/queue.ts';
import { type DirectReply, isMailboxFor, REPLY_MAILBOX } from '../../model/replies.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { headerBytes, PROPERTY, REPLY_ERROR, textHeader } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { faultOf } from '../broker.ts';
import { deadLettersOf } from '../worker/dead-letters.ts';
import { type Draft, draftOf, type Output } from '../worker/publisher.ts';
import { seal } from './envelope.ts';
import { checkJob, type FoundQueues } from './jobs.ts';
import type { KeyedTools } from './tools.ts';
import { traceHeadersOf, withTrace } from './trace.ts';

export interface Reply {
  readonly request: ReceivedMessage;
  /** The actor's. */
  readonly key: string;
  readonly value: Buffer | null;
  readonly error?: string | undefined;
  readonly isRefused?: boolean | undefined;
  readonly isRepeated?: boolean;
  /** Default: that of the request. */
  readonly trace?: TraceHeaders | undefined;
}

export type Outgoing = Output | DirectReply;

export interface Failure {
  readonly message: ReceivedMessage;
  readonly key: string;
  readonly error: string;
  readonly attempts: number;
  /** Another attempt would not have helped. */
  readonly isRefused?: boolean;
}

/** A request in a topic of `from` may be meant for another responder, so only those in the plugin's own topics always get a reply. */
export const awaitsReply = ({ topics }: KeyedTools, { topic, headers }: ReceivedMessage): boolean =>
  headers.length > 0 &&
  (topic === topics.inbox || topic === topics.control) &&
  headerBytes(headers, PROPERTY.replyTo) !== undefined;

/**
 * The record key with which the reply topic's mapping delivers to an MQTT name or AMQP routing key. It must lie below the
 * actor's key, so that the right to ask one actor gives no way to write to the callers of another.
 */
function mappedKeyOf(address: string, key: string, { mqttPrefix, amqpExchange }: TopicSettings): string | undefined {
  const names: string[] = [];
  if (mqttPrefix && address.startsWith(`${mqttPrefix}/`)) names.push(address.slice(mqttPrefix.length + 1));
  if (amqpExchange) names.push(mqttPrefix ? address.replace(/[./]/g, (sign) => (sign === '.' ? '/' : '.')) : address);
  return names.find((name) => name === key || name.startsWith(key + (mqttPrefix ? '/' : '.')));
}

/** It lives for one transaction. */
export class Outputs {
  readonly #tools: KeyedTools;
  readonly #repartition: Topic;
  readonly #spread: number;
  readonly #topics = new Map<string, Topic | null>();
  readonly #queues: FoundQueues = new Map();

  /** @param spread chooses the partition of the messages without a key. */
  constructor(tools: KeyedTools, repartition: Topic, spread: number) {
    this.#tools = tools;
    this.#repartition = repartition;
    this.#spread = spread;
  }

  /** Returns a fault in place of each message that is refused, and null in place of a reply that has no recipient. */
  async prepare(messages: readonly (Draft | Reply)[]): Promise<(Outgoing | Fault | null)[]> {
    const { publisher, topics, clock } = this.#tools;
    const drafts: (Draft | DirectReply | Fault | null)[] = [];
    for (const message of messages)
      if ('request' in message) drafts.push(await this.#draftOf(message));
      else if ('isJob' in message) drafts.push(await checkJob(this.#tools, message, this.#queues));
      else
        drafts.push(
          message.topic !== topics.inbox && isInbox(message.topic) ? await this.#ifStarted(message) : message,
        );
    const prepared = await publisher.prepareEach(
      drafts.filter((draft): draft is Draft => draft !== null && 'timestamp' in draft),
      this.#spread,
    );
    const results = (await this.#ifWritable(prepared)).values();
    const now = clock.now();
    return drafts.map((draft) => {
      if (draft === null || !('timestamp' in draft)) return draft;
      const result = results.next().value as Output | Fault;
      if ('code' in result || draft.topic !== topics.inbox) return result;
      // A message between the plugin's own actors skips the inbox, which saves a transaction.
      return seal(draft.key as Uint8Array, { ...draft, partition: -1, offset: -1 }, this.#repartition, now);
    });
  }

  /** A partition that is full or has no leader would refuse the whole commit, and so stop all keys. */
  async #ifWritable(results: readonly (Output | Fault)[]): Promise<readonly (Output | Fault)[]> {
    const { broker, topics } = this.#tools;
    const distinct = new Set<PartitionId>();
    for (const result of results) if ('log' in result && result.target.name !== topics.inbox) distinct.add(result.log);
    if (distinct.size === 0) return results;
    const refusals = new Map(await broker.gateway<[PartitionId, Fault][]>({ type: 'checkLogs', logs: [...distinct] }));
    if (refusals.size === 0) return results;
    return results.map((result) => {
      const refusal = 'log' in result && refusals.get(result.log);
      return refusal ? { ...refusal, message: `${result.target.name}: ${refusal.message}` } : result;
    });
  }

  /** Like {@link deadLetters}, but returns the reason if they are refused. */
  deadLettersOrRefusal(failures: readonly Failure[]): Promise<Outgoing[] | string> {
    return this.deadLetters(failures, 'delivery-limit').catch((error) => faultOf(error).message);
  }

  /** Also tells the callers that wait for a reply. @throws CallboardError if a dead letter is refused. */
  async deadLetters(failures: readonly Failure[], reason: DeadLetterReason): Promise<Outgoing[]> {
    if (failures.length === 0) return [];
    const { broker, plan, publisher, clock } = this.#tools;
    const drafts: Draft[] = [];
    for (const count of new Set(failures.map(({ attempts }) => attempts)))
      for (const isRefused of [false, true]) {
        const errors = failures
          .filter((one) => one.attempts === count && Boolean(one.isRefused) === isRefused)
          .map(({ message, error }) => [message, error] as const);
        if (errors.length === 0) continue;
        for (const letter of await deadLettersOf(broker, plan, errors, isRefused ? 'rejected' : reason, count))
          drafts.push(draftOf(letter, clock.now()));
      }
    const asked = failures.filter(({ message }) => awaitsReply(this.#tools, message));
    const replies = asked.map(({ message, key, error }) => ({ request: message, key, value: null, error }));
    const letters = await this.#ifWritable(await publisher.prepare(drafts));
    for (const letter of letters) if ('code' in letter) throw CallboardError.from(letter);
    return [...(letters as Output[]), ...(await this.notices(replies))];
  }

  /** Prepares replies that no handler has made, and drops those that are refused. */
  async notices(replies: readonly Reply[]): Promise<Outgoing[]> {
    if (replies.length === 0) return [];
    return (await this.prepare(replies)).filter((reply): reply is Outgoing => reply !== null && !('code' in reply));
  }

  /** Publishing would create the inbox of a misspelt name, which nothing reads. */
  async #ifStarted(draft: Draft): Promise<Draft | Fault> {
    const name = draft.topic.split('.')[1];
    return (await this.#topic(draft.topic))
      ? draft
      : fault('UNKNOWN_TOPIC', `no plugin named ${name} has started keyed actors`);
  }

  async #draftOf({
    request,
    key,
    value,
    error,
    isRefused,
    isRepeated,
    trace = traceHeadersOf(request),
  }: Reply): Promise<Draft | DirectReply | Fault | null> {
    const headers: RecordHeader[] = [
      ...withTrace(
        request.headers.filter((header) => header.key === PROPERTY.correlationId),
        trace,
      ),
    ];
    if (error !== undefined) headers.push(textHeader(REPLY_ERROR, error));
    if (isRefused) headers.push(textHeader(REPLY_REFUSED, 'true'));
    if (isRepeated) headers.push(textHeader(REPLY_REPEATED, 'true'));
    const [mailbox, topic] = [request.header(REPLY_MAILBOX) ?? '', this.#tools.topics.reply];
    if (isMailboxFor(mailbox, topic) && request.header(PROPERTY.replyTo) === topic)
      return this.#ifFits({ topic, mailbox, value, headers });
    const recipient = await this.#recipientOf(request, key);
    return recipient && { ...recipient, value, headers, timestamp: this.#tools.clock.now() };
  }

  /** The reply topic's limit also applies to a reply that bypasses it. */
  async #ifFits(reply: DirectReply): Promise<DirectReply | Fault> {
    const bytes = reply.value?.length ?? 0;
    const bytesMax = bytes <= KIB ? KIB : ((await this.#topic(reply.topic))?.settings.batchBytesMax ?? MIB);
    if (bytes <= bytesMax) return reply;
    return fault('BATCH_TOO_LARGE', `the reply has ${bytes} bytes; the batchBytesMax of ${reply.topic} is ${bytesMax}`);
  }

  /** A record does not say who wrote it, so a reply never leaves the plugin's own reply topics. */
  async #recipientOf(request: ReceivedMessage, key: string): Promise<Pick<Draft, 'topic' | 'key'> | null> {
    const { topics, failures, api } = this.#tools;
    const address = request.header(PROPERTY.replyTo);
    const settings = (await this.#topic(topics.reply))?.settings;
    // MQTT 3 cannot name a response topic.
    if (!address)
      return settings?.mqttPrefix && request.header('mqtt.qos') ? { topic: topics.reply, key: Buffer.from(key) } : null;
    if (`${address}.`.startsWith(`${topics.reply}.`) && (await this.#topic(address)))
      return { topic: address, key: null };
    const mapped = settings && mappedKeyOf(address, key, settings);
    if (mapped !== undefined) return { topic: topics.reply, key: Buffer.from(mapped) };
    api.count('replies_dropped');
    failures.report(
      'reply',
      `reply-to must be ${topics.reply}, an existing topic ${topics.reply}.*, or start with the actor's key under the mqttPrefix or amqpExchange of ${topics.reply}`,
      `from the key ${quoteShort(key)} to ${quoteShort(address)}`,
    );
    return null;
  }

  async #topic(name: string): Promise<Topic | null> {
    if (!this.#topics.has(name)) this.#topics.set(name, await this.#tools.broker.findTopic(name));
    return this.#topics.get(name) ?? null;
  }
}
