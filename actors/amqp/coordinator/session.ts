/** Executes the commands of one connection. */

import type { Address } from '../../../runtime/actor.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { causeOf, closesConnection, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { PURGE_RETRY_MS } from '../../queue-coordinator/contract.ts';
import {
  type Answer,
  type AttachCommand,
  CHANNEL_CLOSED,
  type ChannelId,
  type ProgressCommand,
  type RejoinCommand,
  type SessionCommand,
  type TopologyCommand,
} from '../contract.ts';
import { anticipate } from './anticipation.ts';
import { ChannelFeed, type ChannelNote } from './channel-feed.ts';
import type { Client, Identity } from './client.ts';
import { Primary } from './primary.ts';
import { Publishing } from './publishing.ts';
import type { Done } from './role.ts';
import { NO_COUNTS } from './sync.ts';
import { dependsOnRouting, executeTopology, type Inspected, withoutLineEnds } from './topology.ts';
import type { AmqpQueue, LocalQueue } from './virtual-host.ts';

type Command = Exclude<SessionCommand, { op: 'detach' }>;

type Respond = (result: Result<Answer>) => void;

/** What restores a session after a planned move. The notes of its channels follow. */
export interface SessionNote extends Identity {
  readonly op: 'session';
  readonly address: Address;
  readonly windowBytes: number;
  /** See {@link ProgressCommand.serial}. Absent in the stored notes of earlier releases. */
  readonly lastSerial?: number;
}

const DONE = ok({});
const FOLLOWING_METHODS = new Set([
  'queue.purge',
  'queue.delete',
  'queue.unbind',
  'exchange.delete',
  'exchange.unbind',
]);
export const NO_SESSION = failed('UNAVAILABLE', 'the connection has lost its session');

const queueOf = (command: Command & { op: 'get' | 'consume' }): string =>
  command.op === 'get' ? command.queue : command.method.queue;

const arrivalsChangeHead = ({ args }: AmqpQueue): boolean =>
  (args['x-max-priority'] ?? args['x-max-length'] ?? args['x-max-length-bytes']) !== undefined;

export const unlessFailed =
  (respond: (result: Result<never>) => void, then: () => void): Done =>
  (failure) =>
    failure === null ? then() : respond({ ok: false, fault: failure });

export class Session {
  readonly client: Client;
  readonly #channels = new Map<ChannelId, ChannelFeed>();
  readonly #publishing: Publishing;
  #closed = false;
  #lastSerial = 0;
  /** After a planned move, the output window is kept here until the connection has rejoined. */
  #withheldBytes: number | null = null;

  constructor(client: Client) {
    this.client = client;
    this.#publishing = new Publishing(client);
  }

  *handOver(): Generator<SessionNote | ChannelNote> {
    const { identity, address, window } = this.client;
    const windowBytes = this.#withheldBytes ?? window.bytes;
    yield { op: 'session', ...identity, address, windowBytes, lastSerial: this.#lastSerial };
    for (const channel of this.#channels.values()) yield* channel.handOver();
  }

  takeOver(note: SessionNote | ChannelNote): void {
    if (note.op === 'session') {
      this.#withheldBytes = note.windowBytes;
      this.#lastSerial = note.lastSerial ?? 0;
      this.client.window.bytes = 0;
    } else if (note.op === 'held') this.#channel(note.channel).takeOver(note);
    else this.resume({ resume: [note], unacked: [] });
  }

  isAwaiting({ connection, epoch }: RejoinCommand): boolean {
    return this.#withheldBytes !== null && connection === this.client.connection && epoch === this.client.epoch;
  }

  rejoined(): void {
    const { window } = this.client;
    window.bytes = this.#withheldBytes as number;
    this.#withheldBytes = null;
    window.offer();
  }

  /** Registers the consumers of an earlier session, and cancels those that are no longer possible. */
  resume({ resume, unacked }: Pick<AttachCommand, 'resume' | 'unacked'>): void {
    const { epoch } = this.client;
    for (const [channel, consumer, count] of unacked) this.#channel(channel).addCredit(consumer, -count);
    for (const { channel } of resume) this.#channel(channel);
    for (const command of resume)
      this.#attempt(command, (answer) => {
        // A queue of the same name at another coordinator is a new one.
        const { error, at } = answer.ok ? answer.value : {};
        if ((error ?? at) === undefined || command.op !== 'consume') return;
        const { log } = this.client.environment.host;
        const origin = { log, epoch, channel: command.channel, consumer: command.consumer, queue: 0 };
        this.client.push({
          type: 'amqpCancelled',
          origin,
          error: error === undefined || error.replyCode === 404 ? null : error,
        });
      });
  }

  handle(command: Command, respond: Respond): void {
    if (command.op === 'publish' && this.client.role.ready) this.#publishing.store(command, respond);
    else this.#prepare(command, respond);
  }

  #prepare(given: Command, respond: Respond): void {
    const { role, environment, vhost } = this.client;
    const command = given.op === 'topology' ? withoutLineEnds(vhost, given) : given;
    if (command.op === 'get' || command.op === 'consume') {
      this.#channel(command.channel);
      if (role instanceof Primary) role.announceConsumer(queueOf(command));
    }
    // A queue with messages needs the barrier only for its count, so its get waits for no write.
    const hasMessages = command.op === 'get' && Boolean(vhost.queues.get(command.queue)?.handle?.ready);
    const run = unlessFailed(respond, () => this.#attempt(command, respond));
    const catchUp = (): void => {
      if (command.op === 'topology' && command.method.name.endsWith('bind')) this.client.primary.expectChange();
      if (command.op === 'get' && !hasMessages)
        this.client.primary.whenOverflowMoved(() => environment.host.barrier(run));
      else environment.host.barrier(run);
    };
    const catchUpWithPublishes = (): void =>
      !hasMessages && this.#followsPublishes(command) ? role.whenStored(catchUp) : catchUp();
    if (this.#needsBarrier(command)) role.whenReady(unlessFailed(respond, catchUpWithPublishes));
    else if (command.op === 'publish')
      role.whenReady(run, (exchange) => command.messages.some((message) => message[1] === exchange));
    else if (command.op === 'check' || command.op === 'topology') role.whenReady(run);
    else run(null);
  }

  /** The queues that it consumes. */
  get consumed(): LocalQueue[] {
    return [...this.#channels.values()].flatMap(({ consumed }) => consumed);
  }

  close(autoDelete: boolean): void {
    this.#closed = true;
    for (const channel of this.#channels.values()) channel.close(autoDelete);
  }

  /** A secondary needs none, because the primary has waited for it before sending the connection there. */
  #needsBarrier(command: Command): boolean {
    const { role, vhost, environment } = this.client;
    if (command.op === 'topology')
      return environment.host.rerouting || Boolean(command.upcoming?.length) || dependsOnRouting(vhost, command);
    if (command.op === 'count') return role instanceof Primary && vhost.queues.get(command.queue)?.handle === null;
    if (command.op !== 'get' && command.op !== 'consume') return false;
    const queue = role instanceof Primary ? vhost.queues.get(queueOf(command)) : undefined;
    if (queue === undefined) return false;
    if (queue.handle === null && !this.#savesRoundTrips) return true;
    if (command.op === 'consume') return queue.isStream;
    return queue.handle !== null || !command.isChecked || arrivalsChangeHead(queue);
  }

  /** Whether the queues of secondaries may be read without waiting for a barrier. */
  get #savesRoundTrips(): boolean {
    return this.client.environment.metadata.clustered && this.client.primary.hasRoutedConfirmed;
  }

  /** Whether it must not overtake the unconfirmed messages of other connections, because it would miss or strand them. */
  #followsPublishes(command: Command): boolean {
    if (command.op === 'get')
      return command.attempt === 'second' || this.client.vhost.queues.get(command.queue)?.remote === undefined;
    if (command.op !== 'topology') return false;
    const { method } = command;
    return method.name === 'queue.declare' ? method.passive : FOLLOWING_METHODS.has(method.name);
  }

  #attempt(command: Command, respond: Respond, inspected?: Inspected): void {
    try {
      if (this.#closed) respond(NO_SESSION);
      else if (command.op === 'topology') this.#changeTopology(command, respond, inspected);
      else if (this.#hasLostChannel(command)) respond(ok({ error: CHANNEL_CLOSED }));
      else if (this.#isFirstConsumer(command))
        this.client.environment.host.whenCommitted(() => this.#attempt(command, respond));
      else if (!this.#redirects(command, respond)) this.#execute(command, respond);
    } catch (thrown) {
      const error = reasonOf(thrown);
      if (command.op === 'topology' && (error.replyCode === 403 || /purge|delete/.test(command.method.name))) {
        const { method } = command;
        const facts = { error: error.replyCode === 403 ? 'ACCESS_DENIED' : 'INVALID_REQUEST' };
        if ('queue' in method) this.client.audit(method.name, 'queue', method.queue, facts);
        else this.client.audit(method.name, 'exchange', method.exchange, facts);
      }
      // A passive declaration asks whether something exists. The connection counts the errors that close it.
      const isProbe = command.op === 'topology' && error.replyCode === 404 && 'passive' in command.method;
      if (!isProbe && !closesConnection(error)) this.client.refused(null, causeOf(error));
      respond(ok({ error }));
    }
  }

  /** The channel is created when the command arrives, and an error may close it while the command waits. */
  #hasLostChannel(command: Command): boolean {
    return (command.op === 'get' || command.op === 'consume') && !this.#channels.has(command.channel);
  }

  #isFirstConsumer(command: Command): boolean {
    if (command.op !== 'get' && command.op !== 'consume') return false;
    return this.client.role.logConsumer(queueOf(command));
  }

  /** Sends the consumer of a secondary's queue there, once that has all the messages that the primary has routed. */
  #redirects(command: Command, respond: Respond): boolean {
    const { role, vhost } = this.client;
    if ((command.op !== 'get' && command.op !== 'consume') || !(role instanceof Primary)) return false;
    const queue = vhost.queues.get(queueOf(command));
    if (queue?.remote === undefined) return false;
    const { at } = queue.remote;
    if (command.op === 'consume') role.consumed.add(queue);
    const isStoring = command.op === 'get' && command.attempt === undefined && role.storing > 0;
    const arrivals = command.op === 'get' && !this.#needsBarrier(command) ? queue.arrivals : undefined;
    role.whenSupplied(
      queue,
      unlessFailed(respond, () => respond(ok({ at, isStoring, arrivals }))),
    );
    return true;
  }

  #count(name: string, respond: Respond): void {
    const { role, vhost } = this.client;
    const queue = vhost.queues.get(name);
    if (role instanceof Primary && queue?.remote !== undefined) {
      const { arrivals } = queue;
      role.whenSupplied(
        queue,
        unlessFailed(respond, () => respond(ok({ arrivals }))),
      );
    } else respond(ok({ messageCount: queue?.handle?.ready }));
  }

  #changeTopology(command: TopologyCommand, respond: Respond, inspected?: Inspected): void {
    const result = executeTopology(this.client, command, inspected);
    if (result === null) {
      respond(DONE);
      return;
    }
    if ('name' in result) {
      const anticipated = anticipate(this.client, this.#publishing, command.upcoming ?? []);
      if (command.method.name === 'queue.purge') this.#settle(respond, { reply: result });
      else this.#define(respond, { reply: result, anticipated });
      return;
    }
    const { queue, action } = result;
    if (queue.handle !== null) {
      this.client.environment.host.after(PURGE_RETRY_MS, () => this.#attempt(command, respond));
      return;
    }
    const { arrivals } = queue;
    this.client.primary.inspect(
      [queue],
      action,
      (counts) =>
        counts.ok
          ? this.#attempt(command, respond, counts.value[0] && { ...NO_COUNTS, ...counts.value[0], queue, arrivals })
          : respond(counts),
      {
        isAllowed: () => action !== 'purge' || this.client.mayRead(queue),
        ...(command.undo && { undo: command.undo }),
      },
    );
  }

  #settle(respond: Respond, answer: Answer = {}): void {
    this.client.role.whenSettled(unlessFailed(respond, () => respond(ok(answer))));
  }

  #define(respond: Respond, answer: Answer = {}): void {
    this.client.role.whenDefined(unlessFailed(respond, () => respond(ok(answer))));
  }

  #execute(command: Exclude<Command, TopologyCommand>, respond: Respond): void {
    const { client } = this;
    switch (command.op) {
      case 'publish':
        this.#publishing.store(command, respond);
        break;
      case 'check':
        respond(ok(this.#publishing.check(command)));
        break;
      case 'progress':
        this.#progress(command);
        respond(DONE);
        break;
      // The answer must precede the first delivery, so it does not wait for a commit.
      case 'consume':
        respond(ok(this.#channel(command.channel).consume(command)));
        break;
      case 'get':
        this.#channel(command.channel).get(command, (answer) => respond(ok(answer)));
        break;
      case 'count':
        this.#count(command.queue, respond);
        break;
      case 'prefetch':
        this.#channel(command.channel).credit.setLimit(command);
        respond(DONE);
        break;
      case 'lend':
        this.#channel(command.channel).credit.borrow(command.count, () => respond(DONE));
        break;
      case 'cancel':
        if (this.#channels.get(command.channel)?.cancel(command.consumer)?.definition.autoDelete) this.#define(respond);
        else respond(DONE);
        break;
      case 'closeChannel':
        // A channel that has only published has no acks to store.
        if (this.#closeChannel(command.channel)) this.#settle(respond);
        else respond(DONE);
        break;
      case 'login':
        client.principal = command.principal;
        respond(DONE);
        break;
      case 'commit':
        client.environment.host.whenCommitted(() => respond(DONE));
        break;
    }
  }

  #progress({ settled, forgotten, closed, written, serial }: ProgressCommand): void {
    if (serial !== undefined && serial <= this.#lastSerial) return;
    this.#lastSerial = serial ?? this.#lastSerial;
    const { window } = this.client;
    for (const range of settled) this.#channels.get(range.origin.channel)?.settle(range);
    for (const [channel, consumer, count] of forgotten) this.#channels.get(channel)?.addCredit(consumer, count);
    for (const id of closed) this.#closeChannel(id);
    window.bytes += written;
    window.offer();
  }

  #channel(id: ChannelId): ChannelFeed {
    const channel = this.#channels.get(id) ?? new ChannelFeed(this.client, id);
    this.#channels.set(id, channel);
    return channel;
  }

  #closeChannel(id: ChannelId): boolean {
    this.#channels.get(id)?.close(true);
    return this.#channels.delete(id);
  }
}
