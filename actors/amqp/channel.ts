/** One AMQP channel: its delivery tags, consumers, confirms and transaction. Queues and exchanges are the coordinators'. */

import { assert } from '../../src/base/assert.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { ChannelDetails } from '../../src/model/amqp/reports.ts';
import { contentBytes } from '../../src/model/message.ts';
import { TTL_MS_MAX } from '../../src/protocols/amqp/arguments.ts';
import { IncomingMessage } from '../../src/protocols/amqp/content.ts';
import {
  AmqpError,
  closesConnection,
  NO_ROUTE,
  type Reason,
  reason,
  reasonOf,
} from '../../src/protocols/amqp/errors.ts';
import { decodeMethod, FRAME, type FrameWriter } from '../../src/protocols/amqp/frames.ts';
import type { ClientTraits } from '../../src/protocols/amqp/handshake.ts';
import type { Method, MethodName } from '../../src/protocols/amqp/methods.ts';
import { HEADER } from '../../src/protocols/amqp/properties.ts';
import { EMPTY, type Reader, shortText } from '../../src/protocols/amqp/wire.ts';
import { isPayload } from '../../src/records/payload.ts';
import { PROPERTY, textHeader } from '../../src/records/properties.ts';
import type { RecordHeader } from '../../src/records/record.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { ChannelLinks } from './channel-links.ts';
import { Confirms } from './confirms.ts';
import {
  type Answer,
  type AttachCommand,
  type ChannelId,
  type ConsumeCommand,
  type Declaration,
  type DeliveryCount,
  type Outgoing,
  type Overtaken,
  type Publish,
  type PublishStatus,
  REPLY_TO,
  type Route,
  type SessionCommand,
  type SessionPush,
  type SettledRange,
  STATUS,
  type TopologyMethod,
  type Upcoming,
} from './contract.ts';
import type { CoordinatorLink } from './coordinator-link.ts';
import type { Coordinators } from './coordinators.ts';
import { isDeclaration, lookAhead } from './look-ahead.ts';
import { BATCH_BYTES, type PendingPublish, type Publisher, type PublishingChannel } from './publisher.ts';
import { SentCounts } from './sent-counts.ts';
import { type Unacked, UnackedDeliveries } from './unacked.ts';
import type { WaitingChannels } from './waiting-channels.ts';

export interface ChannelOwner {
  readonly link: PushConnection;
  readonly options: AmqpOptions;
  readonly output: FrameWriter;
  readonly traits: ClientTraits;
  readonly user: string | undefined;
  readonly waiting: WaitingChannels;
  fail(why: Reason, cause?: MethodName): void;
  forget(channel: Channel): void;
  openChannel(number: number): void;
  /** Requests a call of {@link Channel.checkAckTimeout} at this monotonic time. */
  expectAck(deadline: number): void;
}

interface Consumer {
  readonly command: ConsumeCommand;
  readonly link: CoordinatorLink;
  readonly ackTimeoutMs: number | undefined;
  /** Of a stream consumer: it had got to this position before a failover. */
  repeatsBelow: number;
}

interface Transaction {
  readonly publishes: PendingPublish[];
  readonly settled: { readonly delivery: Unacked; readonly action: SettledRange['action'] }[];
  bytes: number;
}

const CONSUMERS_MAX = 10_000;
const ACCEPTING_MAX = 32;
/** A channel that sends more messages between two declarations of a queue stops counting them. */
const COUNTED_MAX = 1_000;
/** Heap estimates. */
const CHANNEL_BYTES = 1_000;
const CONSUMER_BYTES = 1_000;
const UNACKED_BYTES = 100;

const emptyTransaction = (): Transaction => ({ publishes: [], settled: [], bytes: 0 });
const precondition = (detail: string): AmqpError => new AmqpError('PRECONDITION_FAILED', detail);
const STALE_COMMIT = reason('PRECONDITION_FAILED', 'tx rolled back: a failover has requeued a message that it settles');
const PARTIAL_COMMIT = reason('PRECONDITION_FAILED', 'partial tx completion');

/**
 * Executes the methods of one channel. `AmqpConnection` passes it the client's frames (`frame`) and the coordinators'
 * deliveries (`pushed`). The channel keeps only what the protocol scopes to it. The connection's `Publisher` batches
 * its messages, `ChannelLinks` reaches the coordinators and applies a shared prefetch limit, and the coordinators own
 * the queues, exchanges and leases.
 *
 * Publishes, acks and nacks are passed on at once, and `published` later gets the outcome of each message. Any other
 * method first waits for the outcomes of the connection's earlier messages (`#executeInOrder`), and the channel's later
 * frames are held back until it is answered (`#expect`). Only a declaration that changes nothing may overtake messages
 * (`#declare`).
 *
 * A channel starts in plain mode, and can switch once, to confirm mode or to transactions. A transaction keeps its
 * messages and acks here until `tx.commit`. After an error, `#fail` sends `channel.close`, and the channel is no longer
 * `open`: it ignores all but the closing handshake, and the coordinators requeue its deliveries.
 *
 * Invariants:
 * - Methods are answered in the order in which the client sent them. A reply never overtakes a message of the channel
 *   that is expected to be returned or to close the channel (`#risky`).
 * - Delivery tags ascend and are never reused. A delivery that needs an ack is in `#unacked` until the client settles
 *   it. In a transaction it then is in `settled`, from where a rollback returns it.
 * - A message gets at most one outcome. Its `basic.return` precedes its confirm.
 * - The channel is never both in confirm mode and transactional. A commit stores its messages before it applies its
 *   acks.
 * - Consumer tags are unique, at most one consumer takes direct replies, and `#consumerBytes` is the sum over the
 *   consumers.
 * - A channel that is not open has no partial message and no transaction, and delivers nothing.
 */
export class Channel implements PublishingChannel {
  /** Identifies the channel to the coordinators. Unlike the client's `number`, the connection never reuses it. */
  readonly id: ChannelId;
  readonly number: number;
  readonly #owner: ChannelOwner;
  readonly #links: ChannelLinks;
  readonly #publisher: Publisher;
  /** By the numbers that the channel gives them, which deliveries carry in their origin. */
  readonly #consumers = new Map<number, Consumer>();
  readonly #unacked = new UnackedDeliveries();
  readonly #confirms: Confirms;
  /** The message whose header or body frames are still arriving. */
  #incoming: IncomingMessage | null = null;
  /** Null unless the channel is transactional. A commit or rollback starts the next one. */
  #transaction: Transaction | null = null;
  #lastTag = 0;
  #lastConsumer = 0;
  #lastQueue = '';
  /** The count in the reply for {@link Channel.#lastQueue}, and the messages sent since; undefined if they tell nothing. */
  #expected: { readonly count: number; readonly sent: SentCounts; messages: number } | undefined;
  /** The exchanges that have accepted a message, so that the next ones will hardly close the channel. */
  readonly #accepting = new Set<string>();
  /** How many of the channel's messages have no outcome. Those of a transaction that was rolled back never get one. */
  #pending = 0;
  /** How many of those must get their outcome until the last one that may be returned or close the channel has it. */
  #risky = 0;
  /** The coordinator has already made this many of the next declarations, and has checked the messages between them. */
  #anticipated = 0;
  /** The prefetch limit for each consumer that starts from now on, or 0. */
  #prefetch = 0;
  #consumerBytes = 0;
  /** While a `queue.delete` runs: the consumers whose `basic.cancel` must follow its reply. */
  #cancelledTags: string[] | null = null;
  /** The client has sent `channel.open` for this number ahead of its `close-ok`. */
  #isReopened = false;
  /** False once the broker has sent `channel.close`. */
  open = true;

  constructor(
    owner: ChannelOwner,
    session: { coordinators: Coordinators; publisher: Publisher },
    id: ChannelId,
    number: number,
  ) {
    this.#owner = owner;
    this.#links = new ChannelLinks(session.coordinators, id);
    this.#publisher = session.publisher;
    this.#confirms = new Confirms(owner.output, number);
    this.id = id;
    this.number = number;
  }

  get bytes(): number {
    const buffered = (this.#incoming?.bytes ?? 0) + (this.#transaction?.bytes ?? 0);
    return CHANNEL_BYTES + this.#consumerBytes + this.#unacked.size * UNACKED_BYTES + buffered;
  }

  frame(type: number, payload: Reader): void {
    let cause: MethodName | undefined = this.#incoming?.method.name;
    try {
      if (this.#incoming !== null) {
        if (this.#incoming.add(type, payload, this.#owner.options.messageBytesMax)) this.#publish(this.#incoming);
      } else if (type === FRAME.method) {
        const method = decodeMethod(payload);
        cause = method.name;
        this.#receive(method);
      } else if (this.open) throw new AmqpError('UNEXPECTED_FRAME', `expected a method, got a frame of type ${type}`);
    } catch (error) {
      const why = reasonOf(error);
      this.#afterPublishes(() => this.#fail(why, cause));
    }
  }

  /** The commands that restore the channel in a new session. */
  resumption(link: CoordinatorLink): AttachCommand['resume'] {
    for (const { origin, position } of this.#unacked.values()) {
      const consumer = this.#consumers.get(origin.consumer);
      if (consumer?.link !== link || consumer.command.resumeAt === null) continue;
      consumer.repeatsBelow = Math.max(consumer.repeatsBelow, consumer.command.resumeAt);
      consumer.command.resumeAt = Math.min(consumer.command.resumeAt, position);
    }
    const consumers = [...this.#consumers.values()].filter((consumer) => consumer.link === link);
    return this.open ? [...this.#links.resumption(link), ...consumers.map(({ command }) => command)] : [];
  }

  unackedAt(link: CoordinatorLink): DeliveryCount[] {
    return this.open ? this.#links.unackedAt(link) : [];
  }

  inspect(): ChannelDetails {
    const consumers = [...this.#consumers.values()].map(({ command: { method, prefetch }, ackTimeoutMs }) => ({
      tag: method.consumerTag,
      queue: method.queue,
      noAck: method.noAck,
      exclusive: method.exclusive,
      prefetch,
      ackTimeoutMs: ackTimeoutMs ?? this.#owner.options.ackTimeoutMs,
    }));
    const modes = { confirms: this.#confirms.enabled, transactional: this.#transaction !== null };
    return { number: this.number, prefetch: this.#prefetch, unacked: this.#unacked.size, ...modes, consumers };
  }

  checkInvariants(): void {
    const settled = new Set(this.#transaction?.settled.map(({ delivery }) => delivery.tag));
    let previous = 0;
    for (const { tag } of this.#unacked.values()) {
      assert(tag > previous && tag <= this.#lastTag, 'delivery tags must ascend');
      assert(!settled.has(tag), 'a delivery must not be both unacked and settled');
      previous = tag;
    }
    const commands = [...this.#consumers.values()].map(({ command }) => command);
    const bytes = commands.reduce((sum, { method }) => sum + CONSUMER_BYTES + method.args.length, 0);
    assert(bytes === this.#consumerBytes, 'the memory of the consumers must equal their sum');
    assert(new Set(commands.map(({ method }) => method.consumerTag)).size === commands.length, 'tags must be unique');
    assert(commands.filter(({ forReplies }) => forReplies).length <= 1, 'only one consumer may take direct replies');
    assert(!this.#confirms.enabled || this.#transaction === null, 'confirms and transactions exclude each other');
    assert(this.open || (this.#incoming === null && this.#transaction === null), 'a closed channel must hold nothing');
  }

  lendCredit(): void {
    this.#links.lend();
  }

  checkAckTimeout(now: number): void {
    const deadline = this.#unacked.earliestDeadline;
    const limits = 'see amqp.ackTimeoutMs and x-consumer-timeout';
    if (!this.open) return;
    if (now < deadline) this.#owner.expectAck(deadline);
    else
      this.#fail(
        reason('PRECONDITION_FAILED', `delivery acknowledgement on channel ${this.number} timed out; ${limits}`),
      );
  }

  /** Returns the deadline for a delivery that is sent now. */
  #expectAck(timeoutMs = this.#owner.options.ackTimeoutMs): number {
    if (timeoutMs === 0) return Number.POSITIVE_INFINITY;
    const deadline = Math.ceil(this.#owner.link.context.monotonic()) + timeoutMs;
    this.#owner.expectAck(deadline);
    return deadline;
  }

  #receive(method: Method): void {
    if (!this.open) this.#whileClosing(method);
    else if (method.name === 'basic.publish') this.#incoming = new IncomingMessage(method);
    else if (method.name === 'basic.ack') this.#settle(method.deliveryTag, method.multiple, 'ack');
    else if (method.name === 'basic.nack' || method.name === 'basic.reject')
      this.#settle(method.deliveryTag, 'multiple' in method && method.multiple, method.requeue ? 'nack' : 'reject');
    else if (isDeclaration(method)) this.#declare(method);
    else this.#executeInOrder(method);
  }

  /** Many programs declare before each message. A declaration that changes nothing need not wait for the previous one. */
  #declare(method: Declaration): void {
    if (this.#anticipated > 0) this.#anticipated--;
    const overtakes =
      this.#publisher.idle || this.#risky > 0 || this.#transaction !== null ? undefined : this.#overtakenBy(method);
    const answered = ({ reply }: Answer): void => {
      if (reply !== undefined && this.open) this.#replyToTopology(method, reply);
      else this.#executeInOrder(method);
    };
    if (overtakes === undefined) answered({});
    else this.#links.call({ op: 'topology', method, serverNamed: false, overtakes }, this.#pauseUntil(answered));
  }

  /** Undefined if the declaration has to wait for the connection's messages. */
  #overtakenBy(method: Declaration): Overtaken | undefined {
    if (method.name !== 'queue.declare' || method.noWait) return { pending: 0, expected: undefined };
    const pending = this.#publisher.pendingFor(method.queue);
    if (pending === undefined) return undefined;
    const last = method.queue === this.#lastQueue ? this.#expected : undefined;
    const routed = { pending: pending.routed, expected: last?.sent.routed ?? [] };
    return { pending: pending.direct, expected: last && last.count + last.sent.direct, routed };
  }

  #lookAhead(): Upcoming[] {
    if (this.#anticipated > 0 || this.#transaction !== null) return [];
    const { waiting, options } = this.#owner;
    return lookAhead(waiting.framesOf(this.number), options.messageBytesMax, (incoming) => ({
      message: this.#messageOf(incoming, EMPTY),
      bodyBytes: incoming.body.length,
    }));
  }

  /** Holds back the channel's frames, and runs the step once the connection's earlier messages have their outcomes. */
  #afterPublishes(step: () => void): void {
    if (this.#publisher.idle) step();
    else this.#publisher.afterPending(this.#pauseUntil(step));
  }

  #pauseUntil<Values extends unknown[]>(done: (...values: Values) => void): (...values: Values) => void {
    return this.#owner.waiting.pauseUntil(this.number, done);
  }

  #executeInOrder(method: Method): void {
    this.#afterPublishes(() => {
      try {
        if (this.open) this.#execute(method);
        else this.#whileClosing(method);
      } catch (error) {
        this.#fail(reasonOf(error), method.name);
      }
    });
  }

  /** amqplib reuses the number at once, while its `close-ok` still waits behind the old channel's messages. */
  #whileClosing({ name }: Method): void {
    if (name === 'channel.close') this.#send({ name: 'channel.close-ok' });
    else if (name === 'channel.open') this.#isReopened = true;
    else if (name === 'channel.close-ok') {
      this.#owner.forget(this);
      if (this.#isReopened) this.#owner.openChannel(this.number);
    }
  }

  #execute(method: Method): void {
    switch (method.name) {
      case 'exchange.declare':
      case 'exchange.delete':
      case 'exchange.bind':
      case 'exchange.unbind':
      case 'queue.declare':
      case 'queue.delete':
      case 'queue.bind':
      case 'queue.unbind':
      case 'queue.purge':
        this.#changeTopology(method);
        break;
      case 'basic.qos':
        this.#setPrefetch(method);
        break;
      case 'basic.consume':
        this.#consume(method);
        break;
      case 'basic.cancel':
        this.#cancel(method);
        break;
      case 'basic.cancel-ok':
        break;
      case 'basic.get':
        this.#get(method);
        break;
      case 'basic.recover':
      case 'basic.recover-async':
        if (!method.requeue) throw new AmqpError('NOT_IMPLEMENTED', 'requeue=false');
        for (const { origin, position } of this.#unacked.take(0, true)) this.#links.settle(origin, position, 'nack');
        if (method.name === 'basic.recover') this.#send({ name: 'basic.recover-ok' });
        break;
      case 'confirm.select':
        if (this.#transaction !== null) throw precondition('cannot switch from tx to confirm mode');
        this.#confirms.enabled = true;
        this.#reply(method, { name: 'confirm.select-ok' });
        break;
      case 'tx.select':
        if (this.#confirms.enabled) throw precondition('cannot switch from confirm to tx mode');
        this.#transaction ??= emptyTransaction();
        this.#send({ name: 'tx.select-ok' });
        break;
      case 'tx.commit':
        this.#commit(method);
        break;
      case 'tx.rollback':
        this.#unacked.restore(this.#endTransaction().settled.map(({ delivery }) => delivery));
        this.#owner.expectAck(this.#unacked.earliestDeadline);
        this.#send({ name: 'tx.rollback-ok' });
        break;
      case 'channel.flow':
        if (!method.active) throw new AmqpError('NOT_IMPLEMENTED', 'active=false');
        this.#send({ name: 'channel.flow-ok', active: true });
        break;
      case 'channel.close':
        this.#owner.forget(this);
        this.#links.callAll(
          { op: 'closeChannel', channel: this.id },
          this.#pauseUntil(() => this.#send({ name: 'channel.close-ok' })),
        );
        break;
      case 'access.request':
        this.#send({ name: 'access.request-ok', ticket: 1 });
        break;
      case 'channel.open':
        throw new AmqpError('CHANNEL_ERROR', "second 'channel.open' seen");
      default:
        throw new AmqpError('COMMAND_INVALID', `unexpected method ${method.name}`);
    }
  }

  #changeTopology(given: TopologyMethod): void {
    const serverNamed = given.name === 'queue.declare' && given.queue === '' && !given.passive;
    let method = given;
    if ('queue' in method && method.queue === '') {
      const queue = serverNamed ? this.#freshName('amq.gen-') : this.#queueNamed('');
      method =
        'routingKey' in method ? { ...method, queue, routingKey: method.routingKey || queue } : { ...method, queue };
    }
    if (method.name === 'queue.delete') this.#cancelledTags = [];
    if (method.name === 'exchange.delete') this.#accepting.delete(method.exchange);
    // A new binding must not count for the earlier messages.
    if (this.#expected?.messages) this.#expected = undefined;
    const upcoming = isDeclaration(given) ? this.#lookAhead() : [];
    this.#call(method, { op: 'topology', method, serverNamed, upcoming }, ({ reply, anticipated = 0 }) => {
      this.#anticipated += anticipated;
      this.#replyToTopology(method, reply as Method);
      const cancelled = this.#cancelledTags ?? [];
      this.#cancelledTags = null;
      for (const consumerTag of cancelled) this.#notifyCancelled(consumerTag);
    });
  }

  #replyToTopology(method: TopologyMethod, reply: Method): void {
    if (reply.name === 'queue.declare-ok') {
      this.#lastQueue = reply.queue;
      const isCounted = !('noWait' in method && method.noWait);
      this.#expected = isCounted
        ? { count: reply.messageCount, sent: new SentCounts(reply.queue), messages: 0 }
        : undefined;
    } else if (!isDeclaration(method)) this.#expected = undefined;
    this.#reply(method, reply);
  }

  // ---- publishing

  #messageOf({ method, headers }: IncomingMessage, body: Uint8Array): Publish {
    if (method.immediate) throw new AmqpError('NOT_IMPLEMENTED', 'immediate=true');
    let checked = headers;
    for (const header of headers) {
      const replacement = this.#checked(header);
      if (replacement !== header) checked = headers.with(headers.indexOf(header), replacement);
    }
    return [this.id, method.exchange, method.routingKey, checked, body];
  }

  #publish(incoming: IncomingMessage): void {
    const { method, headers, body, bytes } = incoming;
    this.#incoming = null;
    const message = this.#messageOf(incoming, body);
    const sequence = this.#confirms.next();
    const entry = { channel: this, message, mandatory: method.mandatory, sequence, bytes, number: 0 };
    const { services, traffic } = this.#owner.link;
    services.meter?.received(traffic, 1, body.length);
    traffic.produced.noteName(method.exchange);
    this.#count(message, method.mandatory);
    this.#owner.link.publishedBytes += contentBytes({ key: null, value: body, headers }) + method.routingKey.length;
    if (this.#transaction === null) this.#publisher.add(entry);
    else {
      entry.message = copied(message);
      this.#growTransaction(this.#transaction, bytes).publishes.push(entry);
      this.#publisher.check(entry);
    }
  }

  /** A message is risky if it may close the channel or be returned, which must precede the next reply. */
  #count(message: Publish, isMandatory: boolean): void {
    const expected = this.#expected;
    if (expected !== undefined && (++expected.messages > COUNTED_MAX || !expected.sent.add(message)))
      this.#expected = undefined;
    this.#pending++;
    if (isMandatory || (this.#anticipated === 0 && !this.#accepting.has(message[1]))) this.#risky = this.#pending;
  }

  /** Validates a property, and fills in the address for direct reply-to. */
  #checked(header: RecordHeader): RecordHeader {
    const { key, value } = header;
    if (key === PROPERTY.userId && shortText(value) !== this.#owner.user)
      throw precondition(
        `user_id property set to '${shortText(value)}' but authenticated user was '${this.#owner.user}'`,
      );
    if (key === HEADER.expiration) {
      const text = shortText(value) ?? '';
      if (!/^\d{1,15}$/.test(text) || Number(text) > TTL_MS_MAX)
        throw precondition(`invalid expiration '${text}': must be 0 to ${TTL_MS_MAX} ms`);
    }
    if (key !== PROPERTY.replyTo || shortText(value) !== REPLY_TO) return header;
    const consumer = this.#findConsumer(({ forReplies }) => forReplies);
    if (consumer === undefined) throw precondition('fast reply consumer does not exist');
    return textHeader(key, consumer.method.queue);
  }

  published({ message, mandatory, sequence }: PendingPublish, status: PublishStatus): void {
    const isRefused = status !== STATUS.routed && status !== STATUS.unroutable;
    assert(this.#pending > 0 && this.#pending >= this.#risky, 'only a pending message can get an outcome');
    this.#pending--;
    if (this.#risky > 0) this.#risky--;
    if (!isRefused && this.#accepting.size < ACCEPTING_MAX) this.#accepting.add(message[1]);
    if (status !== STATUS.routed)
      this.#owner.link.context.count(isRefused ? 'amqp_publishes_refused' : 'amqp_messages_unroutable', 1);
    const meter = status === STATUS.unroutable ? this.#owner.link.services.meter : undefined;
    if (meter !== undefined) meter.unroutable[mandatory ? 'returned' : 'dropped']++;
    if (status === STATUS.unroutable && mandatory) {
      const [, exchange, routingKey, headers, body] = message;
      this.#send({ name: 'basic.return', ...NO_ROUTE, exchange, routingKey });
      this.#owner.output.content(this.number, headers, body);
    }
    if (typeof status === 'object') this.#fail(status, 'basic.publish');
    else if (isRefused && this.#transaction !== null) this.#fail(PARTIAL_COMMIT, 'tx.commit');
    else if (sequence > 0) this.#confirms.add(sequence, !isRefused);
  }

  flushConfirms(): void {
    this.#confirms.flush();
  }

  // ---- transactions

  /** Notes the route of a transaction's message, or closes the channel if the coordinator would refuse the message. */
  checked(entry: PendingPublish, result: Route | Reason): void {
    if (result !== null && typeof result === 'object') this.#fail(result, 'basic.publish');
    else if (entry.message.length === 5) {
      entry.message = [...entry.message, result] as never;
      (this.#transaction as Transaction).bytes += result?.length ?? 0;
    }
  }

  #growTransaction(transaction: Transaction, bytes: number): Transaction {
    const { transactionBytesMax } = this.#owner.options;
    transaction.bytes += bytes;
    if (transaction.bytes > transactionBytesMax)
      throw precondition(`a transaction may hold ${transactionBytesMax} bytes (amqp.transactionBytesMax)`);
    return transaction;
  }

  #endTransaction(): Transaction {
    const transaction = this.#transaction;
    if (transaction === null) throw precondition('channel is not transactional');
    this.#transaction = emptyTransaction();
    return transaction;
  }

  /** A coordinator stores all of a batch or nothing. Several batches are checked again first, as a right may be gone. */
  #commit(method: Method): void {
    const { publishes = [], bytes = 0 } = this.#transaction ?? {};
    if (bytes >= BATCH_BYTES) for (const entry of publishes) this.#publisher.check(entry);
    this.#afterPublishes(() => this.open && this.#applyTransaction(method));
  }

  /** Acks follow the publishes, so a crash in between repeats a message instead of losing its results. */
  #applyTransaction(method: Method): void {
    const { publishes, settled } = this.#endTransaction();
    const holdsAll = (): boolean => settled.every(({ delivery }) => this.#links.isCurrent(delivery.origin));
    if (!holdsAll()) {
      this.#fail(STALE_COMMIT, method.name);
      return;
    }
    for (const entry of publishes) this.#publisher.add(entry);
    this.#afterPublishes(() => {
      if (!this.open) return;
      for (const { delivery, action } of settled) this.#links.settle(delivery.origin, delivery.position, action);
      const committed = this.#expect(method, () => {
        if (holdsAll()) this.#send({ name: 'tx.commit-ok' });
        else this.#fail(PARTIAL_COMMIT, method.name);
      });
      this.#links.callAll({ op: 'commit' }, committed);
    });
  }

  // ---- consuming

  #setPrefetch(method: Method<'basic.qos'>): void {
    const { prefetchSize, prefetchCount: count } = method;
    if (prefetchSize !== 0) throw new AmqpError('NOT_IMPLEMENTED', `prefetch_size!=0 (${prefetchSize})`);
    const confirm = (): void => this.#send({ name: 'basic.qos-ok' });
    if (method.global || this.#owner.traits.sharesPrefetch)
      this.#links.setPrefetch(count, this.#expect(method, confirm));
    else {
      this.#prefetch = count;
      // As in RabbitMQ, a limit per consumer replaces that of the channel.
      if (this.#links.hasPrefetch) this.#links.setPrefetch(0, this.#expect(method, confirm));
      else confirm();
    }
  }

  #consume(given: Method<'basic.consume'>): void {
    const consumerTag = given.consumerTag || this.#freshName('amq.ctag-');
    const forReplies = given.queue === REPLY_TO;
    if (this.#findConsumer(({ method }) => method.consumerTag === consumerTag))
      throw new AmqpError('NOT_ALLOWED', `attempt to reuse consumer tag '${consumerTag}'`);
    if (this.#consumers.size >= CONSUMERS_MAX)
      throw new AmqpError('NOT_ALLOWED', `a channel may have ${CONSUMERS_MAX} consumers`);
    if (forReplies && !given.noAck) throw precondition('reply consumer cannot acknowledge');
    if (forReplies && this.#findConsumer((other) => other.forReplies)) throw precondition('reply consumer already set');
    const queue = forReplies ? this.#freshName(`${REPLY_TO}.`) : this.#queueNamed(given.queue);
    const command: ConsumeCommand = {
      op: 'consume',
      channel: this.id,
      consumer: ++this.#lastConsumer,
      method: { ...given, queue, consumerTag },
      prefetch: this.#prefetch,
      forReplies,
      resumeAt: null,
    };
    const start = (): void =>
      this.#call(given, command, ({ startsAt = null, queueId, ackTimeoutMs }, link) => {
        this.#consumers.set(command.consumer, {
          command: { ...command, resumeAt: startsAt, queueId },
          link,
          repeatsBelow: 0,
          ackTimeoutMs,
        });
        this.#consumerBytes += CONSUMER_BYTES + given.args.length;
        this.#reply(given, { name: 'basic.consume-ok', consumerTag });
      });
    if (given.noAck) start();
    else this.#links.expectConsumer(this.#expect(given, start));
  }

  #cancel(method: Method<'basic.cancel'>): void {
    const { consumerTag } = method;
    const found = this.#findConsumer((consumer) => consumer.method.consumerTag === consumerTag);
    const cancelled = this.#expect(method, () => {
      if (found !== undefined) this.#removeConsumer(found);
      this.#reply(method, { name: 'basic.cancel-ok', consumerTag });
    });
    this.#links.callAll({ op: 'cancel', channel: this.id, consumer: found?.consumer ?? 0 }, cancelled);
  }

  #findConsumer(matches: (consumer: ConsumeCommand) => boolean): ConsumeCommand | undefined {
    return [...this.#consumers.values()].find(({ command }) => matches(command))?.command;
  }

  #removeConsumer({ consumer, method }: ConsumeCommand): void {
    if (this.#consumers.delete(consumer)) this.#consumerBytes -= CONSUMER_BYTES + method.args.length;
  }

  #get(method: Method<'basic.get'>): void {
    const { noAck } = method;
    this.#expected = undefined;
    const queue = this.#queueNamed(method.queue);
    this.#call(method, { op: 'get', channel: this.id, queue, noAck }, ({ got, ackTimeoutMs }) => {
      if (got === undefined) return this.#send({ name: 'basic.get-empty', clusterId: '' });
      const { origin, message, messageCount } = got;
      const [position, redelivered, exchange, routingKey] = message;
      const tag = ++this.#lastTag;
      if (!noAck) this.#unacked.add({ tag, origin, position, deadline: this.#expectAck(ackTimeoutMs) });
      this.#send({ name: 'basic.get-ok', deliveryTag: tag, redelivered, exchange, routingKey, messageCount });
      this.#sendContent(message);
    });
  }

  /** Handles a coordinator's deliveries, its cancellation of a consumer, or its request for prefetch credit. */
  pushed(push: SessionPush): void {
    const { origin } = push;
    const known = this.#consumers.get(origin.consumer);
    const consumer = known?.command;
    if (push.type === 'amqpStarved' && this.open) this.#links.starved(origin);
    if (push.type === 'amqpStarved' || consumer === undefined || !this.open) return;
    const { consumerTag, noAck } = consumer.method;
    if (push.type === 'amqpCancelled') {
      this.#removeConsumer(consumer);
      if (push.error !== null) this.#fail(push.error, 'basic.consume');
      else this.#notifyCancelled(consumerTag);
      return;
    }
    this.#expected = undefined;
    const deadline = noAck ? 0 : this.#expectAck(known?.ackTimeoutMs);
    let copiedBytes = push.cost;
    for (const { 5: body } of push.messages) if (isPayload(body)) copiedBytes -= body.length;
    this.#owner.output.reserve(copiedBytes);
    if (!noAck) this.#links.delivered(origin, push.messages.length);
    for (const message of push.messages) {
      const { 0: position, 2: exchange, 3: routingKey } = message;
      const redelivered = message[1] || position < (known as Consumer).repeatsBelow;
      const tag = ++this.#lastTag;
      if (!noAck) this.#unacked.add({ tag, origin, position, deadline });
      if (consumer.resumeAt !== null) consumer.resumeAt = position + 1;
      this.#owner.output.deliver(this.number, { consumerTag, deliveryTag: tag, redelivered, exchange, routingKey });
      this.#sendContent(message);
    }
  }

  #notifyCancelled(consumerTag: string): void {
    if (this.#cancelledTags !== null) this.#cancelledTags.push(consumerTag);
    else if (this.#owner.traits.acceptsCancel) this.#send({ name: 'basic.cancel', consumerTag, noWait: true });
  }

  #sendContent({ 4: headers, 5: body }: Outgoing): void {
    const { output, link } = this.#owner;
    const omitted = output.content(this.number, headers, body);
    if (omitted > 0) link.context.count('amqp_properties_omitted', omitted);
    link.services.meter?.sent(link.traffic, 1, body.length);
  }

  #settle(tag: number, multiple: boolean, action: SettledRange['action']): void {
    for (const delivery of this.#unacked.take(tag, multiple)) {
      if (this.#transaction === null) this.#links.settle(delivery.origin, delivery.position, action);
      else this.#growTransaction(this.#transaction, UNACKED_BYTES).settled.push({ delivery, action });
    }
  }

  // ---- names and replies

  /** An empty name stands for the queue that the channel declared last. */
  #queueNamed(name: string): string {
    if (name === '' && this.#lastQueue === '') throw new AmqpError('NOT_FOUND', 'no previously declared queue');
    return name || this.#lastQueue;
  }

  #freshName(prefix: string): string {
    return prefix + Buffer.from(this.#owner.link.context.random.bytes(16)).toString('base64url');
  }

  #call(method: Method, command: SessionCommand, done: (answer: Answer, link: CoordinatorLink) => void): void {
    this.#links.call(command, this.#expect(method, done));
  }

  /** Holds back the channel's frames until the returned function gets the answer to a method. */
  #expect<Rest extends unknown[]>({ name }: Method, done: (answer: Answer, ...rest: Rest) => void) {
    return this.#pauseUntil((answer: Answer, ...rest: Rest) => {
      if (!this.open) this.#links.failed();
      else if (answer.error) this.#fail(answer.error, name);
      else done(answer, ...rest);
    });
  }

  #reply(request: Method, reply: Method): void {
    if (!('noWait' in request && request.noWait)) this.#send(reply);
  }

  #send(method: Method): void {
    this.#owner.output.method(this.number, method);
  }

  #fail(why: Reason, cause?: MethodName): void {
    if (closesConnection(why)) this.#owner.fail(why, cause);
    else if (this.open) {
      this.flushConfirms();
      this.open = false;
      this.#incoming = null;
      this.#transaction = null;
      this.#links.failed();
      this.#owner.link.context.count('amqp_channel_errors', 1);
      this.#owner.output.close(this.number, why, cause);
    }
  }
}

/** A transaction may stay open for long, and views would pin whole socket reads. */
function copied([channel, exchange, routingKey, headers, body]: Publish): Publish {
  return [
    channel,
    exchange,
    routingKey,
    headers.map(({ key, value }) => ({ key, value: value && new Uint8Array(value) })),
    new Uint8Array(body),
  ];
}
