/** Executes the commands of one connection. */
import { type Fault, failed, ok, type Result } from '../../../src/model/faults.ts';
import { reasonOf } from '../../../src/protocols/amqp/errors.ts';
import type { Answer, AttachCommand, ChannelId, ProgressCommand, SessionCommand } from '../contract.ts';
import { ChannelFeed } from './channel-feed.ts';
import type { Client } from './client.ts';
import { publishAll } from './publishing.ts';
import { executeTopology } from './topology.ts';

type Command = Exclude<SessionCommand, { op: 'detach' }>;

export const NO_SESSION = failed('UNAVAILABLE', 'the connection has lost its session');

export class Session {
  readonly client: Client;
  readonly #channels = new Map<ChannelId, ChannelFeed>();
  #closed = false;

  constructor(client: Client) {
    this.client = client;
  }

  /** Registers the consumers of an earlier session, and cancels those that are no longer possible. */
  resume({ resume, epoch }: AttachCommand): void {
    for (const command of resume)
      this.#attempt(command, ({ error }) => {
        if (error === undefined || command.op !== 'consume') return;
        const origin = { epoch, channel: command.channel, consumer: command.consumer, queue: 0 };
        this.client.push({ type: 'amqpCancelled', origin, error: error.replyCode === 404 ? null : error });
      });
  }

  handle(command: Command, respond: (result: Result<Answer>) => void): void {
    const { environment, vhost } = this.client;
    const run = (failure: Fault | null): void => {
      if (failure !== null) respond({ ok: false, fault: failure });
      else if (this.#closed) respond(NO_SESSION);
      else this.#attempt(command, (answer) => respond(ok(answer)));
    };
    if (command.op === 'publish') environment.sources.whenReady(vhost.name, run);
    else if (this.#needsBarrier(command))
      environment.sources.whenReady(vhost.name, (failure) =>
        failure === null ? environment.host.barrier(run) : run(failure),
      );
    else run(null);
  }

  close(autoDelete: boolean): void {
    this.#closed = true;
    for (const channel of this.#channels.values()) channel.close(autoDelete);
  }

  #needsBarrier(command: Command): boolean {
    const { queues } = this.client.vhost;
    if (command.op === 'get') return queues.get(command.queue)?.handle.ready === 0;
    if (command.op === 'consume') return queues.get(command.method.queue)?.isStream === true;
    return command.op === 'topology';
  }

  #attempt(command: Command, respond: (answer: Answer) => void): void {
    try {
      this.#execute(command, respond);
    } catch (thrown) {
      const error = reasonOf(thrown);
      if (command.op === 'topology' && error.replyCode === 403) {
        const { method } = command;
        if ('queue' in method) this.client.audit(method.name, 'queue', method.queue, 'ACCESS_DENIED');
        else this.client.audit(method.name, 'exchange', method.exchange, 'ACCESS_DENIED');
      }
      respond({ error });
    }
  }

  #execute(command: Command, respond: (answer: Answer) => void): void {
    const { client } = this;
    const commit = (answer: Answer = {}): void => client.environment.host.whenCommitted(() => respond(answer));
    switch (command.op) {
      case 'publish':
        publishAll(client, command.messages, (statuses) => respond({ statuses }));
        break;
      case 'progress':
        this.#progress(command);
        respond({});
        break;
      case 'topology':
        commit({ reply: executeTopology(client, command.method, command.serverNamed) });
        break;
      // The answer must precede the first delivery, so it does not wait for a commit.
      case 'consume':
        respond(this.#channel(command.channel).consume(command));
        break;
      case 'get':
        this.#channel(command.channel).get(command.queue, command.noAck, respond);
        break;
      case 'prefetch':
        this.#channel(command.channel).setPrefetch(command.count);
        respond({});
        break;
      case 'cancel':
        this.#channels.get(command.channel)?.cancel(command.consumer);
        respond({});
        break;
      case 'closeChannel':
        this.#closeChannel(command.channel);
        commit();
        break;
      case 'login':
        client.principal = command.principal;
        respond({});
        break;
      case 'commit':
        commit();
        break;
    }
  }

  #progress({ settled, closed, written }: ProgressCommand): void {
    const { window } = this.client;
    for (const range of settled) this.#channels.get(range.origin.channel)?.settle(range);
    for (const id of closed) this.#closeChannel(id);
    const wasFull = window.bytes <= 0;
    window.bytes += written;
    if (!wasFull || window.bytes <= 0) return;
    // The first channel to wake may fill the window again, so the start varies.
    const channels = [...this.#channels.values()];
    const start = Math.floor(this.client.environment.host.context.random.next() * channels.length);
    for (const channel of [...channels.splice(start), ...channels]) channel.wake();
  }

  #channel(id: ChannelId): ChannelFeed {
    const channel = this.#channels.get(id) ?? new ChannelFeed(this.client, id);
    this.#channels.set(id, channel);
    return channel;
  }

  #closeChannel(id: ChannelId): void {
    this.#channels.get(id)?.close(true);
    this.#channels.delete(id);
  }
}
