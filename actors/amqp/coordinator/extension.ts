/** The AMQP extension of a queue coordinator. It owns whole virtual hosts, and the sessions of their connections. */
import type { Address } from '../../../runtime/actor.ts';
import { denyIndirect } from '../../../src/access/indirect.ts';
import type { Review } from '../../../src/access/review.ts';
import type { EnqueueOptions } from '../../../src/delivery/consumer.ts';
import { NO_SECURITY, type Security } from '../../../src/model/access.ts';
import type { AmqpOptions } from '../../../src/model/amqp/options.ts';
import type { AmqpQuery } from '../../../src/model/amqp/reports.ts';
import { type Fault, ok, type Result } from '../../../src/model/faults.ts';
import type { NewMessage, StoredMessage } from '../../../src/model/message.ts';
import { recordDeath } from '../../../src/protocols/amqp/deaths.ts';
import { copyKeysOf, HEADER } from '../../../src/protocols/amqp/properties.ts';
import { shortText } from '../../../src/protocols/amqp/wire.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { WithMetadata } from '../../messaging/leaders.ts';
import type { DeadLetter, ExtensionHost, QueueExtension, QueueHandle } from '../../queue-coordinator/extension.ts';
import type { AttachCommand, SessionCommand } from '../contract.ts';
import { Client, type Environment } from './client.ts';
import { listTopology, reviewVirtualHost } from './reports.ts';
import { deadLetterRights, denySource, topicRight } from './rights.ts';
import { NO_SESSION, Session } from './session.ts';
import { addressedTo, exchangeOf, routingKeyOf, Sources, type SourcesRecord } from './sources.ts';
import { type AmqpQueue, type TopologyRecord, VirtualHost } from './virtual-host.ts';

/** `started` tells the restart of a standalone node from that of the coordinator alone. */
type AmqpRecord = SourcesRecord | TopologyRecord | { readonly type: 'started'; readonly at: number };
type Command = AttachCommand | SessionCommand | AmqpQuery;
type Respond = (result: Result<unknown>) => void;

interface Init extends WithMetadata {
  readonly amqp: AmqpOptions;
  readonly startedAt: number;
  readonly requests?: { readonly security?: Security };
}

/** After a failover, connections have this long to reclaim their exclusive and auto-delete queues. */
const RECLAIM_MS = 10_000;

const keyOf = ({ node, name }: Address): string => `${node}/${name}`;

export class AmqpExtension implements QueueExtension<AmqpRecord, Command> {
  readonly #init: Init;
  readonly #environment: Environment;
  readonly #vhosts = new Map<string, VirtualHost>();
  readonly #sessions = new Map<string, Session>();
  readonly #grownStreams = new Set<AmqpQueue>();
  #startedAt: number | null = null;

  constructor(host: ExtensionHost) {
    this.#init = host.init as Init;
    this.#environment = {
      host,
      sources: new Sources(host, this.#init.amqp),
      security: this.#init.requests?.security ?? NO_SECURITY,
    };
  }

  apply(record: AmqpRecord): void {
    if (record.type === 'sources') this.#environment.sources.apply(record);
    else if (record.type === 'started') this.#startedAt = record.at;
    else this.#vhost(record.vhost).apply(record);
  }

  *snapshot(): Generator<AmqpRecord> {
    if (this.#startedAt !== null) yield { type: 'started', at: this.#startedAt };
    yield* this.#environment.sources.snapshot();
    for (const vhost of this.#vhosts.values()) yield* vhost.snapshot();
  }

  loaded(): void {
    if (this.#startedAt === null) return;
    this.#recover();
    this.#environment.sources.loaded();
  }

  topicsChanged(): void {
    this.#environment.sources.topicsChanged();
  }

  command(command: Command, from: Address, respond: Respond): void {
    const { host, sources } = this.#environment;
    const session = this.#sessions.get(keyOf(from));
    if (command.op === 'list') respond(ok(listTopology(this.#vhosts.get(command.vhost), sources, command)));
    else if (command.op === 'attach')
      sources.whenReady(command.vhost, (failure) =>
        failure === null ? this.#attach(command, from, respond) : respond({ ok: false, fault: failure }),
      );
    else if (command.op === 'detach') {
      this.down(from);
      host.whenCommitted(() => respond(ok({})));
    } else if (session === undefined) respond(NO_SESSION);
    else session.handle(command, respond);
  }

  down(address: Address): void {
    const session = this.#sessions.get(keyOf(address));
    if (session === undefined) return;
    const { vhost, connection } = session.client;
    this.#sessions.delete(keyOf(address));
    session.close(true);
    for (const queue of vhost.owned.get(connection) ?? []) vhost.deleteQueue(queue);
  }

  route(message: StoredMessage, add: (queue: QueueHandle, options?: EnqueueOptions) => void): void {
    const { host, sources, security } = this.#environment;
    const tag = sources.tagOf(message.topic);
    if (tag === undefined) return;
    const source = sources.get(tag);
    const denial = denySource(security, source, 'publish');
    if (denial !== null) {
      noteRefusal(host.context, 'mapping', source.topicName, denial);
      return;
    }
    const vhost = this.#vhosts.get(source.vhost);
    const { headers } = message;
    const skipped = headers.filter(({ key }) => key === HEADER.skipQueue).map(({ value }) => shortText(value));
    vhost?.route(
      exchangeOf(source, message),
      [routingKeyOf(source, message), ...copyKeysOf(headers)],
      headers,
      (name) => {
        const queue = vhost.queues.get(name);
        if (queue === undefined || skipped.includes(name)) return;
        add(queue.handle, { tag });
        if (queue.isStream) this.#grownStreams.add(queue);
      },
    );
  }

  routed(): void {
    for (const { consumers } of this.#grownStreams) for (const consumer of consumers) consumer.wake();
    this.#grownStreams.clear();
  }

  denyDeadLetter(handle: QueueHandle, message: StoredMessage): Fault | null {
    const { sources, security } = this.#environment;
    const vhost = this.#vhost((handle.ref as { scope: string }).scope);
    const { definition } = vhost.queuesById.get(handle.id) as AmqpQueue;
    const target = sources.targetOf(vhost.name, definition.args['x-dead-letter-exchange'] ?? '');
    if (target === undefined) return null;
    const rights = [topicRight('read', sources.latestOf(message.topic)), ...deadLetterRights(target, definition)];
    return denyIndirect(security, handle.runAs, rights) ?? denySource(security, target, 'store');
  }

  review(review: Review): void {
    for (const vhost of this.#vhosts.values()) reviewVirtualHost(review, vhost, this.#environment.sources);
  }

  deadLetter(handle: QueueHandle, { message, reason }: DeadLetter): NewMessage | null {
    const { host, sources } = this.#environment;
    const vhost = this.#vhost((handle.ref as { scope: string }).scope);
    const { name: queue, args } = (vhost.queuesById.get(handle.id) as AmqpQueue).definition;
    const { 'x-dead-letter-exchange': exchange = '', 'x-dead-letter-routing-key': newKey } = args;
    const target = sources.targetOf(vhost.name, exchange);
    if (target === undefined || !vhost.exchanges.has(exchange)) return null;
    const source = sources.latestOf(message.topic);
    const routingKey = routingKeyOf(source, message);
    const headers = recordDeath(message.headers, {
      queue,
      reason,
      exchange: exchangeOf(source, message),
      routingKey,
      replacesKey: newKey !== undefined,
      now: host.context.now(),
    });
    return addressedTo(target, exchange, newKey ?? routingKey)(headers, message.value);
  }

  #attach(command: AttachCommand, from: Address, respond: Respond): void {
    const earlier = this.#sessions.get(keyOf(from));
    if (earlier?.client.connection === command.connection) earlier.close(false);
    else this.down(from);
    if (this.#startedAt === null) this.#logStart();
    const session = new Session(new Client(this.#environment, this.#vhost(command.vhost), from, command));
    this.#sessions.set(keyOf(from), session);
    this.#environment.host.watch(from);
    respond(ok({}));
    session.resume(command);
  }

  /** Waits for a barrier, because confirmed messages may still have to pass through a transient exchange. */
  #recover(): void {
    const { host } = this.#environment;
    host.barrier((failure) => {
      if (failure !== null) return void host.after(1_000, () => this.#recover());
      const hasRestarted = !this.#init.metadata?.clustered && this.#startedAt !== this.#init.startedAt;
      if (hasRestarted) this.#deleteTransient();
      for (const vhost of this.#vhosts.values())
        for (const queue of vhost.queues.values()) {
          const expiresMs = queue.definition.args['x-expires'];
          if (expiresMs !== undefined) vhost.touch(queue, Math.max(expiresMs, RECLAIM_MS));
        }
      host.after(RECLAIM_MS, () => this.#deleteUnclaimed());
    });
  }

  #deleteTransient(): void {
    for (const vhost of this.#vhosts.values()) {
      for (const queue of vhost.queues.values()) if (!queue.definition.durable) vhost.deleteQueue(queue);
      for (const exchange of vhost.exchanges.values()) if (!exchange.definition.durable) vhost.deleteExchange(exchange);
    }
    this.#logStart();
  }

  #deleteUnclaimed(): void {
    const connections = new Set([...this.#sessions.values()].map(({ client }) => client.connection));
    for (const vhost of this.#vhosts.values())
      for (const queue of vhost.queues.values()) {
        const { owner, durable } = queue.definition;
        if (owner !== null && !connections.has(owner)) vhost.deleteQueue(queue);
        else if (!durable) vhost.deleteIfUnused(queue);
      }
  }

  #logStart(): void {
    this.#environment.host.propose({ type: 'started', at: this.#init.startedAt } satisfies AmqpRecord);
  }

  #vhost(name: string): VirtualHost {
    const vhost = this.#vhosts.get(name) ?? new VirtualHost(this.#environment.host, this.#environment.security, name);
    this.#vhosts.set(name, vhost);
    return vhost;
  }
}
