/** Request/reply, with the `reply-to` and `correlation-id` headers that MQTT, AMQP and RocketMQ also use. */

import { quoteShort } from '../../base/text.ts';
import { REPLY_REFUSED, REPLY_REPEATED } from '../../model/components/actor-requests.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import { contentBytes } from '../../model/message.ts';
import { retryTopicOf } from '../../model/queues/named-queue.ts';
import { isMailboxFor, REPLY_MAILBOX } from '../../model/replies.ts';
import { DEAD_LETTER, headerBytes, PROPERTY, REPLY_ERROR } from '../../records/properties.ts';
import { Reader } from '../consumer/reader.ts';
import { CallboardError, invalidOption, onCode, toError } from '../errors.ts';
import { wasInterrupted } from '../handlers.ts';
import { type OutgoingMessage, type Payload, refuseDeduplication } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type Duration, duration, positive } from '../options.ts';
import { Producer } from '../producer/producer.ts';
import { SharedSender } from '../producer/shared-sender.ts';
import { ReceivedMessage } from '../received-message.ts';
import type { Topics } from '../topics.ts';
import { abortable, ignore, onAbort, pause } from '../wait.ts';
import { buffersOf, contentOf, errorText } from './content.ts';
import { ensureTopic } from './ensure-topic.ts';
import type { QueueOptions, QueueRunOptions } from './queue-consumer.ts';
import type { QueueMessage } from './queue-message.ts';

export interface RequestOptions extends Omit<CallOptions, 'timeoutMs'> {
  /** How long to wait for the reply; default 30 s. */
  readonly timeoutMs?: Duration | undefined;
  /**
   * Stores the reply in this topic, whose readers all see it. By default only the caller gets it. For a name other than
   * `<topic>.reply` or `<topic>.reply.ANYTHING`, the responder needs `replyTopics`.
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
const POLL_MS = 2_000;
const ACTORS_TOPIC = /^plugin\.([\w-]+)\.(inbox|control)$/;
/** What a frame needs beside a reply's content. */
const FIELDS_BYTES = 1_024;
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
  readonly #mailboxes = new Map<string, Promise<string | undefined>>();
  /** The polls have their own connection, where they keep no other request waiting. */
  #polling: ReconnectingConnection | undefined;
  readonly #pending = new Map<string, Pending>();

  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
    this.#producer = new Producer(connection, topics, { lingerMs: 0 }, ignore);
    this.#sender = new SharedSender(this.#producer);
  }

  async request(
    message: OutgoingMessage,
    { timeoutMs: timeout = 30_000, signal, requireResponder, replyTo: named }: RequestOptions,
  ): Promise<ReceivedMessage> {
    const { clock, random } = this.#connection.options.world;
    refuseDeduplication(message, 'a request');
    const plugin = ACTORS_TOPIC.exec(message.topic)?.[1];
    const replyTo = named ?? (plugin ? actorTopicsOf(plugin).reply : `${message.topic}.reply`);
    const id = random.uuid();
    const timeoutMs = positive('timeoutMs', duration('timeoutMs', timeout));
    const expiresAt = clock.now() + timeoutMs;
    const own = { [PROPERTY.correlationId]: id, [PROPERTY.replyTo]: replyTo, [PROPERTY.expiresAt]: String(expiresAt) };
    // A handler may have copied the headers of the request that it is serving.
    const given = contentOf(message).headers.filter(({ key }) => key !== REPLY_MAILBOX);
    const headers = [...given.map(({ key, value }) => [key, value] as const), ...Object.entries(own)];
    const send = async (): Promise<void> => {
      const mailbox = named === undefined ? await this.#openMailbox(replyTo) : undefined;
      if (mailbox !== undefined) headers.push([REPLY_MAILBOX, mailbox]);
      // Keyed actors always use the mailbox, but responders of other protocols and of 0.6.0 write to the topic.
      if (this.#pending.has(id) && (mailbox === undefined || !plugin)) await this.#listen(replyTo);
      if (this.#pending.has(id)) await this.#sender.send({ ...message, headers });
    };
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
      send()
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
    const [reply, mailbox] = [{ topic, value, headers }, request.header(REPLY_MAILBOX) ?? ''];
    if (!isMailboxFor(mailbox, topic) || !(await this.#sendDirectly(reply, mailbox))) await this.#sender.send(reply);
  }

  /** Returns false if the cluster has no mailboxes. */
  async #sendDirectly(reply: OutgoingMessage, mailbox: string): Promise<boolean> {
    const content = contentOf(reply);
    // The node would close the connection.
    const bytesMax = (this.#connection.greeting?.limits.frameBytes ?? Infinity) - FIELDS_BYTES;
    if (contentBytes(content) > bytesMax)
      throw new CallboardError('FRAME_TOO_LARGE', `a reply may have ${bytesMax} bytes, not ${contentBytes(content)}`);
    const call = { call: 'sendReplies', name: reply.topic, mailbox, messages: [content] } as const;
    return (await this.#connection.call(call).catch(onCode('UNKNOWN_CALL', null))) !== null;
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
    this.#pending.clear();
    this.#polling?.close();
    await Promise.all([
      this.#producer.close(options),
      ...[...this.#inboxes.values()].map(({ reader }) => reader.close()),
    ]);
  }

  /** Resolves with the id of the mailbox for this reply topic, or with undefined if the cluster has no mailboxes. */
  #openMailbox(topic: string): Promise<string | undefined> {
    const opened = this.#mailboxes.get(topic) ?? new Promise((resolve) => void this.#poll(topic, resolve));
    this.#mailboxes.set(topic, opened);
    return opened;
  }

  /** Polls a new mailbox until no request waits, and its last replies are acknowledged. */
  async #poll(name: string, opened: (mailbox: string | undefined) => void): Promise<void> {
    const { clock, random } = this.#connection.options.world;
    const poll = { call: 'takeReplies', name, secret: random.uuid() } as const;
    this.#polling ??= new ReconnectingConnection(this.#connection.options);
    try {
      for (let receipt = 0, waitMs = 0; ; waitMs = POLL_MS) {
        // Each request has its own timeout.
        const taken = await this.#polling.call({ ...poll, receipt, waitMs }, { stallMs: Infinity });
        opened(taken.mailbox);
        receipt = taken.receipt;
        const place = { topic: name, partition: -1, offset: -1, timestamp: clock.now() };
        for (const content of taken.messages) this.#settle(new ReceivedMessage({ ...place, ...buffersOf(content) }));
        if (taken.messages.length === 0 && ![...this.#pending.values()].some(({ replyTo }) => replyTo === name)) break;
      }
    } catch (error) {
      if (toError(error).code !== 'UNKNOWN_CALL') this.#rejectAll(name, toError(error));
      opened(undefined);
    }
    this.#mailboxes.delete(name);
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
      .then(async () => {
        for await (const reply of reader) this.#settle(reply);
      })
      .catch((error) => {
        this.#inboxes.delete(topic);
        this.#topics.forget(topic);
        this.#rejectAll(topic, toError(error));
        return reader.close();
      });
    return opened;
  }

  #rejectAll(topic: string, error: CallboardError): void {
    for (const [id, { replyTo, reject }] of this.#pending)
      if (replyTo === topic && this.#pending.delete(id)) reject(error);
  }

  #settle(reply: ReceivedMessage): void {
    const pending = this.#pending.get(reply.header(PROPERTY.correlationId) ?? '');
    const error = reply.header(REPLY_ERROR);
    if (error === undefined) pending?.resolve(reply);
    else pending?.reject(failureOf(reply, error ?? ''));
  }
}
