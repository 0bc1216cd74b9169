/** The exchanges, queues and bindings of a virtual host, their records in the state log, and routing through them. */
import type { Timer } from '../../../runtime/actor.ts';
import { RepeatedChecks } from '../../../src/access/indirect.ts';
import type { Principal, Security } from '../../../src/model/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { RecordHeader } from '../../../src/model/record.ts';
import {
  EXCHANGE_TYPES,
  type ExchangeArguments,
  type QueueArguments,
  queueSettingsOf,
} from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import { type Binding, bindingId, createMatcher, type Matcher } from '../../../src/protocols/amqp/matchers.ts';
import { noteRefusal } from '../../delivery/refusals.ts';
import type { ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import { alternateRights, bindingRights } from './rights.ts';

interface Definition<Arguments> {
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly args: Arguments;
}

export interface ExchangeDefinition extends Definition<ExchangeArguments> {
  readonly type: string;
  readonly internal: boolean;
  /** The recorded user. That of a queue is kept with its handle. */
  runAs?: Principal;
}

export interface QueueDefinition extends Definition<QueueArguments> {
  /** The connection that owns an exclusive queue. */
  readonly owner: string | null;
  /** Logged only for auto-delete queues. */
  readonly hadConsumer?: true;
}

type Change =
  | { readonly type: 'exchange'; readonly definition: ExchangeDefinition }
  | { readonly type: 'queue'; readonly definition: QueueDefinition; readonly id: number }
  | { readonly type: 'exchangeDeleted' | 'queueDeleted'; readonly name: string }
  | { readonly type: 'bound' | 'unbound'; readonly binding: Binding }
  /** Replaces a recorded user. Earlier releases ignore it. */
  | ({ readonly type: 'assigned'; readonly runAs: Principal } & Assignee);

type Assignee = { readonly exchange: string } | { readonly binding: Binding };

export type TopologyRecord = Change & { readonly vhost: string };

export interface Exchange {
  readonly definition: ExchangeDefinition;
  readonly matcher: Matcher;
  readonly outgoing: Set<Binding>;
  readonly incoming: Set<Binding>;
}

export interface QueueConsumer {
  readonly exclusive: boolean;
  wake(): void;
  cancelled(): void;
}

export interface AmqpQueue {
  definition: QueueDefinition;
  readonly handle: QueueHandle;
  readonly isStream: boolean;
  /** The user whose share the definition counts against. */
  readonly chargedTo: string | undefined;
  readonly incoming: Set<Binding>;
  readonly consumers: Set<QueueConsumer>;
  expiry: Timer | null;
}

const PREDECLARED = new Map([
  ['', 'direct'],
  ['amq.match', 'headers'],
  ...EXCHANGE_TYPES.map((type) => [`amq.${type}`, type] as const),
]);
const TIMER_MS_MAX = 3_600_000;

/** Heap estimates. A binding may need a trie node for each word. */
const DEFINITION_BYTES = 1_500;
const bindingBytes = (id: string, { routingKey, args }: Binding): number =>
  400 * (1 + routingKey.split('.').length) + 3 * id.length + 8 * args.length;

export class VirtualHost {
  readonly name: string;
  readonly exchanges = new Map<string, Exchange>();
  readonly queues = new Map<string, AmqpQueue>();
  readonly queuesById = new Map<number, AmqpQueue>();
  readonly bindings = new Map<string, Binding>();
  /** The exclusive queues of each connection. */
  readonly owned = new Map<string, Set<AmqpQueue>>();
  readonly #host: ExtensionHost<TopologyRecord>;
  readonly #bindingChecks: RepeatedChecks<Binding>;
  readonly #alternateChecks: RepeatedChecks<ExchangeDefinition>;

  constructor(host: ExtensionHost, security: Security, name: string) {
    this.#host = host;
    this.#bindingChecks = new RepeatedChecks(security, (binding) => bindingRights(name, binding));
    this.#alternateChecks = new RepeatedChecks(security, (definition) => alternateRights(name, definition));
    this.name = name;
    for (const [exchange, type] of PREDECLARED)
      this.#addExchange({ name: exchange, type, durable: true, autoDelete: false, internal: false, args: {} });
  }

  /** Names a queue or exchange in an error. */
  describe(type: 'queue' | 'exchange', name: string): string {
    return `${type} '${name}' in vhost '${this.name}'`;
  }

  exchange(name: string): Exchange {
    const exchange = this.exchanges.get(name);
    if (exchange === undefined) throw new AmqpError('NOT_FOUND', `no ${this.describe('exchange', name)}`);
    return exchange;
  }

  /** May report a queue more than once. Each exchange is visited once, which ends cycles. */
  route(
    first: string,
    keys: readonly string[],
    headers: readonly RecordHeader[],
    found: (queue: string) => void,
  ): void {
    if (first === '') {
      keys.forEach(found);
      return;
    }
    const reached = new Set<string>().add(first);
    for (const name of reached) {
      const exchange = this.exchanges.get(name);
      let alternate = exchange?.definition.args['alternate-exchange'];
      if (name === '') keys.forEach(found);
      exchange?.matcher.match(keys, headers, (binding) => {
        const { destinationType, destination, runAs } = binding;
        if (runAs !== undefined && this.#isRefused(destination, this.#bindingChecks.deny(binding, runAs))) return;
        alternate = undefined;
        if (destinationType === 'queue') found(destination);
        else reached.add(destination);
      });
      if (exchange === undefined || alternate === undefined) continue;
      const { definition } = exchange;
      if (!this.#isRefused(alternate, this.#alternateChecks.deny(definition, definition.runAs))) reached.add(alternate);
    }
  }

  #isRefused(destination: string, denial: Fault | null): boolean {
    if (denial !== null) noteRefusal(this.#host.context, 'binding', qualifiedName(this.name, destination), denial);
    return denial !== null;
  }

  // ---- changes

  #checkMemory(runAs: Principal | undefined): void {
    if (this.#host.full) throw new AmqpError('PRECONDITION_FAILED', 'queue memory is full; consume or delete queues');
    const exceeded = this.#host.checkShare(runAs);
    if (exceeded !== null) throw new AmqpError('PRECONDITION_FAILED', exceeded.message);
  }

  createExchange(definition: ExchangeDefinition): void {
    this.#checkMemory(definition.runAs);
    this.#propose({ type: 'exchange', definition });
  }

  /** @param topic the virtual host's topic. */
  createQueue(definition: QueueDefinition, topic: string, runAs: Principal | undefined): AmqpQueue {
    const ref = { name: qualifiedName(this.name, definition.name), extension: AMQP_EXTENSION, scope: this.name };
    const handle = this.#host.declare(ref, queueSettingsOf(definition.args, topic), { runAs });
    if (!handle.ok) throw new AmqpError('PRECONDITION_FAILED', handle.fault.message);
    this.#propose({ type: 'queue', definition, id: handle.value.id });
    return this.queues.get(definition.name) as AmqpQueue;
  }

  /** The binding must be new. */
  bind(binding: Binding): void {
    this.#checkMemory(binding.runAs);
    this.#propose({ type: 'bound', binding });
  }

  assign(assignee: Assignee, runAs: Principal): void {
    this.#propose({ type: 'assigned', ...assignee, runAs });
  }

  assignQueue({ handle }: AmqpQueue, runAs: Principal): void {
    this.#host.declare(handle.ref, {}, { runAs });
  }

  unbind(binding: Binding): void {
    if (!this.bindings.has(bindingId(binding))) return;
    this.#propose({ type: 'unbound', binding });
    this.#autoDeleteSources([binding]);
  }

  deleteExchange({ definition, incoming }: Exchange): void {
    const removed = [...incoming];
    this.#propose({ type: 'exchangeDeleted', name: definition.name });
    this.#autoDeleteSources(removed);
  }

  deleteQueue(queue: AmqpQueue): void {
    const removed = [...queue.incoming];
    this.#propose({ type: 'queueDeleted', name: queue.definition.name });
    for (const consumer of queue.consumers) consumer.cancelled();
    queue.expiry?.cancel();
    this.#host.delete(queue.handle);
    this.#autoDeleteSources(removed);
  }

  addConsumer(queue: AmqpQueue, consumer: QueueConsumer): void {
    const { definition, handle } = queue;
    queue.consumers.add(consumer);
    queue.expiry?.cancel();
    if (definition.autoDelete && !definition.hadConsumer)
      this.#propose({ type: 'queue', definition: { ...definition, hadConsumer: true }, id: handle.id });
  }

  /** Deletes an auto-delete queue that has lost its last consumer. */
  deleteIfUnused(queue: AmqpQueue): void {
    if (queue.definition.hadConsumer && queue.consumers.size === 0 && this.queuesById.has(queue.handle.id))
      this.deleteQueue(queue);
  }

  /** Restarts the `x-expires` timer. */
  touch(queue: AmqpQueue, remainingMs = queue.definition.args['x-expires']): void {
    queue.expiry?.cancel();
    if (remainingMs === undefined || queue.consumers.size > 0) return;
    const timer = this.#host.after(Math.min(TIMER_MS_MAX, remainingMs), () => {
      if (queue.expiry !== timer || queue.consumers.size > 0 || !this.queuesById.has(queue.handle.id)) return;
      if (remainingMs > TIMER_MS_MAX) this.touch(queue, remainingMs - TIMER_MS_MAX);
      else this.deleteQueue(queue);
    });
    queue.expiry = timer;
  }

  #autoDeleteSources(removed: Binding[]): void {
    for (const { source } of removed) {
      const exchange = this.exchanges.get(source);
      if (!exchange?.definition.autoDelete || exchange.outgoing.size > 0) continue;
      for (const binding of exchange.incoming) removed.push(binding);
      this.#propose({ type: 'exchangeDeleted', name: source });
    }
  }

  // ---- state log

  #propose(change: Change): void {
    this.#host.propose({ ...change, vhost: this.name });
  }

  apply(change: Change): void {
    switch (change.type) {
      case 'exchange':
        this.#addExchange(change.definition);
        break;
      case 'queue':
        this.#setQueue(change.definition, change.id);
        break;
      case 'bound':
        this.#addBinding({ ...change.binding, args: new Uint8Array(change.binding.args) });
        break;
      case 'unbound':
        this.#removeBinding(change.binding);
        break;
      case 'assigned':
        this.#setUser(change, change.runAs);
        break;
      case 'exchangeDeleted':
        this.#removeExchange(this.exchange(change.name));
        break;
      case 'queueDeleted':
        this.#removeQueue(this.queues.get(change.name) as AmqpQueue);
        break;
    }
  }

  *snapshot(): Generator<TopologyRecord> {
    const vhost = this.name;
    for (const [name, { definition }] of this.exchanges)
      if (!PREDECLARED.has(name)) yield { type: 'exchange', vhost, definition };
    for (const [id, { definition }] of this.queuesById) yield { type: 'queue', vhost, definition, id };
    for (const binding of this.bindings.values()) yield { type: 'bound', vhost, binding };
  }

  #addExchange(definition: ExchangeDefinition): void {
    const matcher = createMatcher(definition.args['x-delayed-type'] ?? definition.type);
    this.exchanges.set(definition.name, { definition, matcher, outgoing: new Set(), incoming: new Set() });
    this.#host.charge(DEFINITION_BYTES, definition.runAs?.user);
  }

  #setUser(assignee: Assignee, runAs: Principal): void {
    const subject =
      'binding' in assignee
        ? this.bindings.get(bindingId(assignee.binding))
        : this.exchange(assignee.exchange).definition;
    if (subject === undefined) return;
    const bytes = 'source' in subject ? bindingBytes(bindingId(subject), subject) : DEFINITION_BYTES;
    this.#host.charge(-bytes, subject.runAs?.user);
    this.#host.charge(bytes, runAs.user);
    subject.runAs = runAs;
  }

  #removeExchange({ definition, incoming, outgoing }: Exchange): void {
    for (const bindings of [incoming, outgoing]) for (const binding of bindings) this.#removeBinding(binding);
    this.exchanges.delete(definition.name);
    this.#host.charge(-DEFINITION_BYTES, definition.runAs?.user);
  }

  #setQueue(definition: QueueDefinition, id: number): void {
    const { name, owner, args } = definition;
    const existing = this.queues.get(name);
    if (existing !== undefined) {
      existing.definition = definition;
      return;
    }
    const handle = this.#host.queue(id) as QueueHandle;
    const queue: AmqpQueue = {
      definition,
      handle,
      isStream: args['x-queue-type'] === 'stream',
      chargedTo: handle.runAs?.user,
      incoming: new Set(),
      consumers: new Set(),
      expiry: null,
    };
    this.queues.set(name, queue);
    this.queuesById.set(id, queue);
    if (owner !== null) this.owned.set(owner, (this.owned.get(owner) ?? new Set<AmqpQueue>()).add(queue));
    this.#host.charge(DEFINITION_BYTES, queue.chargedTo);
  }

  #removeQueue(queue: AmqpQueue): void {
    const { name, owner } = queue.definition;
    for (const binding of queue.incoming) this.#removeBinding(binding);
    this.queues.delete(name);
    this.queuesById.delete(queue.handle.id);
    if (owner !== null && this.owned.get(owner)?.delete(queue) && this.owned.get(owner)?.size === 0)
      this.owned.delete(owner);
    this.#host.charge(-DEFINITION_BYTES, queue.chargedTo);
  }

  #addBinding(binding: Binding): void {
    const id = bindingId(binding);
    this.bindings.set(id, binding);
    for (const index of this.#indexesOf(binding)) index?.add(binding);
    this.#host.charge(bindingBytes(id, binding), binding.runAs?.user);
  }

  #removeBinding(equal: Binding): void {
    const id = bindingId(equal);
    const binding = this.bindings.get(id) as Binding;
    this.bindings.delete(id);
    for (const index of this.#indexesOf(binding)) index?.delete(binding);
    this.#host.charge(-bindingBytes(id, binding), binding.runAs?.user);
  }

  #indexesOf({ source, destinationType, destination }: Binding) {
    const { matcher, outgoing } = this.exchange(source);
    return [matcher, outgoing, (destinationType === 'queue' ? this.queues : this.exchanges).get(destination)?.incoming];
  }
}
