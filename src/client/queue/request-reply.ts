/** Request/reply over topics, with the `reply-to` and `correlation-id` headers that MQTT, AMQP and RocketMQ also use. */

import { quoteShort } from '../../base/text.ts';
import { REPLY_REFUSED, REPLY_REPEATED } from '../../model/components/actor-requests.ts';
import { retryTopicOf } from '../../model/queues/named-queue.ts';
import { DEAD_LETTER, headerBytes, PROPERTY, REPLY_ERROR } from '../../records/properties.ts';
import { Reader } from '../consumer/reader.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { wasInterrupted } from '../handlers.ts';
import { type OutgoingMessage, type Payload, refuseDeduplication } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type Duration, duration, positive } from '../options.ts';
import { Producer } from '../producer/producer.ts';
import { SharedSender } from '../producer/shared-sender.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { Topics } from '../topics.ts';
import { abortable, ignore, onAbort, pause } from '../wait.ts';
import { contentOf, errorText } from './content.ts';
import { ensureTopic } from './ensure-topic.ts';
import type { QueueOptions, QueueRunOptions } from './queue-consumer.ts';
import type { QueueMessage } from './queue-message.ts';

export interface RequestOptions extends Omit<CallOptions, 'timeoutMs'> {
  /** How long to wait for the reply; default 30 s. */
  readonly timeoutMs?: Duration | undefined;
  /**
   * The topic for replies; default `<topic>.reply`. Requesters that share it each read all its replies, so give each user
   * a topic `<topic>.reply.ANYTHING`. For any other name, the responder needs `replyTopics`.
   */
  readonly replyTo?: string;
  /**
   * Fail with NO_RESPONDERS after about a second, instead of waiting for the timeout, if no queue worker is taking the
   * topic's requests. Needs the `describe` right on the responders' queue.
   */
  readonly requireResponder?: boolean;
}

export interface RespondOptions extends QueueOptions, QueueRunOptions {
  /**
   * The topics that a request may name for its reply, besides `<topic>.reply` and `<topic>.reply.*`. A name that ends
   * with `*` is a prefix. Every requester can make the responder write to these.
   */
  readonly replyTopics?: readonly string[] | undefined;
}

/** Returns the reply's value. An exception is sent to the requester. */
export type Responder = (request: ReceivedMessage & { readonly signal: AbortSignal }) => Payload | Promise<Payload>;

interface Pending {
  readonly replyTo: string;
  resolve(reply: ReceivedMessage): void;
  reject(error: unknown): void;
}

const RESPONDER_CHECK_MS = 500;
const REPLY_TOPIC_SETTINGS = { retentionMs: 3_600_000, segmentMs: 3_600_000 };

function failureOf(reply: ReceivedMessage, message: string): CallboardError {
  const isRefused = reply.header(REPLY_REFUSED) !== undefined;
  const hint = isRefused ? 'The request was refused, and has changed nothing.' : '';
  return Object.assign(new CallboardError('RESPONDER_FAILED', message, { hint }), {
    reply: { isRefused, isRepeated: reply.header(REPLY_REPEATED) !== undefined },
  });
}

export function replyTopicsOf({ replyTopics = [] }: RespondOptions): readonly string[] {
  if (Array.isArray(replyTopics) && replyTopics.every((name) => typeof name === 'string')) return replyTopics;
  throw invalidOption('replyTopics must be an array of topic names');
}

/** A reply is written with the responder's rights, so the requester must not be free to choose its topic. */
function checkReplyTopic(request: QueueMessage, topic: string, replyTopics: readonly string[]): CallboardError | null {
  const origin = (request.topic.endsWith(retryTopicOf('')) && request.header(DEAD_LETTER.topic)) || request.topic;
  const allowed = [`${origin}.reply`, `${origin}.reply.*`, ...replyTopics];
  if (allowed.some((name) => (name.endsWith('*') ? topic.startsWith(name.slice(0, -1)) : topic === name))) return null;
  const message = `${PROPERTY.replyTo} must be one of ${allowed.join(', ')}, not ${quoteShort(topic)}`;
  return new CallboardError('INVALID_REQUEST', message, {
    hint: "The responder's option replyTopics allows other topics.",
  });
}

export class RequestReply {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #producer: Producer;
  readonly #sender: SharedSender;
  readonly #inboxes = new Map<string, { readonly reader: Reader; readonly opened: Promise<void> }>();
  readonly #pending = new Map<string, Pending>();

  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
    this.#producer = new Producer(connection, topics, { lingerMs: 0 }, ignore);
    this.#sender = new SharedSender(this.#producer);
  }

  async request(
    message: OutgoingMessage,
    { timeoutMs: timeout = 30_000, signal, requireResponder, replyTo = `${message.topic}.reply` }: RequestOptions,
  ): Promise<ReceivedMessage> {
    const { clock, random } = this.#connection.options.world;
    refuseDeduplication(message, 'a request');
    const id = random.uuid();
    const timeoutMs = positive('timeoutMs', duration('timeoutMs', timeout));
    const expiresAt = clock.now() + timeoutMs;
    const own = { [PROPERTY.correlationId]: id, [PROPERTY.replyTo]: replyTo, [PROPERTY.expiresAt]: String(expiresAt) };
    const headers = [
      ...contentOf(message).headers.map(({ key, value }) => [key, value] as const),
      ...Object.entries(own),
    ];
    let cancelTimeout = ignore;
    const ended = requireResponder ? new AbortController() : undefined;
    const reply = new Promise<ReceivedMessage>((resolve, reject) => {
      this.#pending.set(id, { replyTo, resolve, reject });
      cancelTimeout = clock.after(timeoutMs, () =>
        reject(
          new CallboardError('TIMED_OUT', `no reply to a request on ${message.topic} within ${timeoutMs} ms`, {
            hint: 'The request may still be handled, so a second one may repeat its effect.',
          }),
        ),
      );
      this.#listen(replyTo)
        .then(() => (this.#pending.has(id) ? this.#sender.send({ ...message, headers }) : undefined))
        .then(() => ended && this.#watchResponders(message.topic, ended.signal))
        .catch(reject);
    });
    return abortable(reply, signal).finally(() => {
      cancelTimeout();
      ended?.abort();
      this.#pending.delete(id);
    });
  }

  async respond(
    request: QueueMessage,
    responder: Responder,
    replyTopics: readonly string[],
    onError: (error: CallboardError) => void,
  ): Promise<void> {
    const topic = request.header(PROPERTY.replyTo);
    if (!topic) return request.reject(`the request has no ${PROPERTY.replyTo} header`);
    const refusal = checkReplyTopic(request, topic, replyTopics);
    if (refusal !== null) {
      onError(refusal);
      return request.reject(refusal.message);
    }
    const headers: Record<string, Payload> = {
      [PROPERTY.correlationId]: headerBytes(request.headers, PROPERTY.correlationId),
    };
    let value: Payload;
    try {
      const result = await new Promise<Payload>((resolve, reject) => {
        // A timeout is answered like an exception, so the request is not delivered again.
        onAbort(request.signal, () => {
          if (request.signal.reason.code !== 'TIMED_OUT') return;
          if (!request.settled) void request.ack();
          reject(request.signal.reason);
        });
        Promise.resolve(responder(request)).then(resolve, reject);
      });
      value = contentOf({ topic, value: result }).value;
    } catch (error) {
      // Another responder takes over a request that was interrupted by `close`.
      if (wasInterrupted([request], error)) throw error;
      // The causes are not for the requester.
      headers[REPLY_ERROR] = errorText(toError(error).message);
      if (error !== request.signal.reason) onError(toError(error));
    }
    await this.#sender.send({ topic, value, headers });
  }

  /** Rejects once the topic's queues have had no lease and made no delivery between two checks. */
  async #watchResponders(name: string, signal: AbortSignal): Promise<void> {
    const { id } = await this.#topics.refresh(name, { signal });
    for (let before = -1; ; ) {
      await pause(this.#connection.options.world.clock, RESPONDER_CHECK_MS, signal);
      const parts = (await this.#connection.call({ call: 'listQueues' }, { signal })).queues.filter(
        ({ queue, bindings }) => ('topic' in queue ? queue.topic === id : bindings.includes(id)),
      );
      const delivered = parts.reduce((sum, { totals }) => sum + totals.delivered, 0);
      if (delivered === before && parts.every(({ leased }) => leased === 0))
        throw new CallboardError('NO_RESPONDERS', `no responder is taking the requests on ${name}`);
      before = delivered;
    }
  }

  async close(options: { readonly signal?: AbortSignal }): Promise<void> {
    for (const { reject } of this.#pending.values()) reject(new CallboardError('CLOSED', 'the client was closed'));
    await Promise.all([
      this.#producer.close(options),
      ...[...this.#inboxes.values()].map(({ reader }) => reader.close()),
    ]);
  }

  /** Resolves once the reader is positioned, so that it cannot miss a reply. */
  #listen(topic: string): Promise<void> {
    const known = this.#inboxes.get(topic);
    if (known !== undefined) return known.opened;
    const reader = new Reader(
      () => new ReconnectingConnection(this.#connection.options),
      this.#topics,
      { topic, from: 'end' },
      ignore,
    );
    const opened = ensureTopic(this.#connection, this.#topics, topic, { settings: REPLY_TOPIC_SETTINGS }).then(() =>
      reader.open(),
    );
    this.#inboxes.set(topic, { reader, opened });
    opened
      .then(() => this.#dispatch(reader))
      .catch((error) => {
        this.#inboxes.delete(topic);
        this.#topics.forget(topic);
        for (const { replyTo, reject } of this.#pending.values()) if (replyTo === topic) reject(toError(error));
        return reader.close();
      });
    return opened;
  }

  async #dispatch(reader: Reader): Promise<void> {
    for await (const reply of reader) {
      const pending = this.#pending.get(reply.header(PROPERTY.correlationId) ?? '');
      const error = reply.header(REPLY_ERROR);
      if (error === undefined) pending?.resolve(reply);
      else pending?.reject(failureOf(reply, error ?? ''));
    }
  }
}
