/**
 * The exchanges, queues and bindings of a virtual host, their records in the state log, and routing through them. Each
 * of its coordinators has all of the definitions, but the messages and consumers of only its own queues.
 */
import type { Timer } from '../../../runtime/actor.ts';
import { assert } from '../../../src/base/assert.ts';
import { denyMapping, RepeatedChecks } from '../../../src/core/access/indirect.ts';
import type { Principal, Security } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { mergeQueueSettings } from '../../../src/model/queues/queue-settings.ts';
import { compilePattern } from '../../../src/model/safe-pattern.ts';
import {
  DELAYED_TYPE,
  type ExchangeArguments,
  PREDECLARED_EXCHANGES,
  type QueueArguments,
  queueSettingsOf,
  reachesLimit,
  rejectsPublishes,
  routingTypeOf,
} from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import {
  type Binding,
  bindingId,
  createMatcher,
  type Matcher,
  trieNodesOf,
} from '../../../src/protocols/amqp/matchers.ts';
import {
  type Governors,
  POLICIES_MAX,
  Policies,
  type StoredPolicy,
  withPolicies,
} from '../../../src/protocols/amqp/policies.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { DeadLetterConditions, ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';
import { AMQP_EXTENSION, type Outgoing, REPLY_TO } from '../contract.ts';
import type { Environment } from './environment.ts';
import { ITEMS_PER_STEP, inSteps } from './in-steps.ts';
import { alternateRights, bindingRights, type Link, type LinkParts, linkOf, rightOn } from './rights.ts';
import type { Source } from './sources.ts';
import type { ExchangeTraffic, QueueCounts } from './traffic.ts';
import { QueueTraffic } from './traffic.ts';

interface Definition<Arguments> {
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly args: Arguments;
  /** The arguments as they were given, in JSON. */
  readonly declaredArgs?: string;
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

/** Set for a queue that a secondary holds. */
export interface Placement {
  readonly at: PartitionId;
  /** The name of the virtual host's topic. */
  readonly topic: string;
  readonly runAs?: Principal;
}

/** Part of the storage format. A queue's `id` has a meaning only in the log of the coordinator that holds it. */
export type Change =
  | { readonly type: 'exchange'; readonly definition: ExchangeDefinition }
  | { readonly type: 'queue'; readonly definition: QueueDefinition; readonly id: number; readonly remote?: Placement }
  | { readonly type: 'exchangeDeleted' | 'queueDeleted'; readonly name: string; readonly undo?: string }
  | { readonly type: 'bound' | 'unbound'; readonly binding: Binding }
  /** Null deletes the policy. `topic` is that of the virtual host. */
  | {
      readonly type: 'policy';
      readonly name: string;
      readonly operator: boolean;
      readonly policy: StoredPolicy | null;
      readonly topic: string;
    }
  /** Replaces a recorded user. */
  | ({ readonly type: 'assigned'; readonly runAs: Principal } & Assignee);

/**
 * Part of the storage format. The settings of many local queues are following a changed
 * policy. `topic` is that of the virtual host, or null at the end.
 */
export interface Reconfiguring {
  readonly type: 'reconfiguring';
  readonly vhost: string;
  readonly topic: string | null;
}

/** A queue with its earlier arguments, if they are known. */
type Outdated = readonly [LocalQueue, QueueArguments | null];

type Assignee = { readonly exchange: string } | { readonly binding: Binding };

/** The coordinator's role in the virtual host. */
export interface TopologyOwner {
  /** A coordinator of the virtual host has used up its queue memory. */
  readonly full: boolean;
  /** Logs the change, which applies it. */
  propose(change: Change): void;
  /** Deletes a queue that has expired or lost its last consumer. */
  discard(queue: LocalQueue): void;
  advance(): void;
}

export interface Exchange {
  readonly definition: ExchangeDefinition;
  /** The definition with the alternate exchange in effect, and the user who has named that. */
  effective: ExchangeDefinition;
  readonly matcher: Matcher;
  /** Counted at the primary, from the first message on. */
  traffic: ExchangeTraffic | null;
  readonly outgoing: Set<Binding>;
  readonly incoming: Set<Binding>;
}

export interface QueueConsumer {
  readonly tag: string;
  readonly exclusive: boolean;
  wake(): void;
  /** Sends a direct reply that was never stored. Returns false if the consumer cannot take it now. */
  passOn(message: Outgoing, source: Source): boolean;
  cancelled(): void;
}

export interface AmqpQueue {
  definition: QueueDefinition;
  /** The arguments in effect. Those of the definition serve only to compare declarations. */
  args: QueueArguments;
  remote: Placement | undefined;
  /** Null if another coordinator holds the queue. */
  readonly handle: QueueHandle | null;
  readonly isStream: boolean;
  /** When it was created, loaded or last bound. Unix ms. */
  boundAt: number;
  /** The user whose share the definition counts against. */
  readonly chargedTo: string | undefined;
  /** The user under whom a local queue is counted in {@link VirtualHost.declarers}. */
  declarer: string | undefined;
  readonly incoming: Set<Binding>;
  readonly consumers: Set<QueueConsumer>;
  expiry: Timer | null;
  /** At a secondary: the queue waits for its deletion. */
  abandoned: boolean;
  /** At the primary: the messages that it has routed to a secondary's queue. */
  arrivals: number;
  /** The round whose sync brings the latest of those messages. */
  arrivalRound: number;
  /** Identifies the last record that reached the queue, which several bindings may match. */
  routingStamp: number;
  readonly traffic: QueueTraffic;
}

/** An operator may need a policy to free memory, so a full node takes this many, and changes to the existing ones. */
const POLICIES_WHEN_FULL = 4;

export type LocalQueue = AmqpQueue & { readonly handle: QueueHandle };

/** Part of the storage format: what dead letters need to know of their queue, which they may outlive. */
export interface DeadLetterSource extends DeadLetterConditions {
  readonly terms: { readonly name: string; readonly args: QueueArguments };
}

/** Where routing takes a message. `via` has the links at which it must wait first, and is normally empty. */
export interface Destinations {
  /** The links at which a message waits even if they are allowed, because earlier messages do. */
  readonly waitsAt?: ReadonlySet<Link> | undefined;
  /** May be called more than once for a queue, first for the routes without waiting. */
  queue(name: string, via: readonly Link[]): void;
  /**
   * Returns true if the message stops at this delayed exchange.
   * @param runAs the user whose binding or alternate exchange has led there.
   */
  delayed(exchange: string, runAs: Principal | undefined, via: readonly Link[]): boolean;
}

/** A part of a route that begins with a link at which the message must wait. */
interface Detour extends Pick<Binding, 'destinationType' | 'destination'> {
  readonly runAs?: Principal | undefined;
  readonly via: readonly Link[];
}

export const NO_LINKS: readonly Link[] = [];
const REMOVED_LINK = fault('ACCESS_DENIED', 'their binding or alternate exchange was removed; declare it again');

export const isLocal = (queue: AmqpQueue): queue is LocalQueue => queue.handle !== null;

export const declarerOf = ({ handle, remote }: AmqpQueue): Principal | undefined => (handle ?? remote)?.runAs;

export const countsOf = ({ handle, consumers, abandoned }: LocalQueue) => ({
  ready: handle.ready,
  unacked: handle.leasedCount,
  consumers: consumers.size,
  credit: handle.credit,
  abandoned,
});

const TIMER_MS_MAX = 3_600_000;
const NO_NAMES: readonly string[] = [];

/** Heap estimates. */
const definitionBytes = ({ name, declaredArgs = '' }: Definition<unknown>): number =>
  1_400 + 2 * (name.length + declaredArgs.length);
/** A local queue may have settings of its own, and a timer for `x-expires`. */
const queueBytes = ({ definition, handle }: AmqpQueue): number => definitionBytes(definition) + (handle ? 600 : 0);
const POLICY_BYTES = 6_000;

export class VirtualHost {
  readonly name: string;
  readonly primary: PartitionId;
  readonly exchanges = new Map<string, Exchange>();
  readonly queues = new Map<string, AmqpQueue>();
  readonly queuesById = new Map<number, LocalQueue>();
  /** The number of queues of each coordinator. */
  readonly sizes = new Map<PartitionId, number>();
  /** The users whose shares the local queues count against. */
  readonly declarers = new Map<string, { principal: Principal; queues: number }>();
  readonly bindings = new Map<string, Binding>();
  /** The exclusive queues of each connection. */
  readonly owned = new Map<string, Set<AmqpQueue>>();
  policies = new Policies();
  reconfiguring: Reconfiguring['topic'] = null;
  #reconfigurations = 0;
  /** The local queues whose length limit is enforced where messages are published. See {@link VirtualHost.rejecting}. */
  readonly #limitedEarly = new Set<LocalQueue>();
  readonly #host: ExtensionHost;
  /** When a path between exchanges last changed. Unix ms. */
  reroutedAt = 0;
  readonly #owner: TopologyOwner;
  readonly #security: Security;
  readonly #bindingLinks = new WeakMap<Binding, Link>();
  readonly #bindingChecks: RepeatedChecks<Binding>;
  readonly #alternateChecks: RepeatedChecks<ExchangeDefinition>;

  constructor({ host, security }: Environment, name: string, owner: TopologyOwner) {
    this.#host = host;
    this.#owner = owner;
    this.#security = security;
    this.primary = coordinatorOfScope(name);
    this.#bindingChecks = new RepeatedChecks(security, (binding) => bindingRights(name, binding));
    this.#alternateChecks = new RepeatedChecks(security, (definition) => alternateRights(name, definition));
    this.name = name;
    for (const [exchange, type] of PREDECLARED_EXCHANGES)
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

  /**
   * Each exchange is visited once, which ends cycles. The routes on which the message must wait are followed last, so
   * that they lead only to the queues that it does not reach otherwise.
   */
  route(
    first: string,
    keys: readonly string[],
    headers: readonly RecordHeader[],
    found: Destinations,
    start = NO_LINKS,
  ): void {
    let via = start;
    if (first === '') {
      for (const key of keys) found.queue(key, via);
      return;
    }
    const reached = new Map<string, Principal | undefined>().set(first, undefined);
    const detours: Detour[] = [];
    let visited = 0;
    for (const [name, reachedAs] of reached) {
      const exchange = this.exchanges.get(name);
      if (exchange && !(exchange.effective.type === DELAYED_TYPE && found.delayed(name, reachedAs, via))) {
        const { effective: definition, matcher } = exchange;
        let alternate = definition.args['alternate-exchange'];
        if (name === '') for (const key of keys) found.queue(key, via);
        matcher.match(keys, headers, (binding) => {
          const { destinationType, destination, runAs } = binding;
          alternate = undefined;
          if (this.#denyBinding(binding) !== null || found.waitsAt?.has(this.#linkOf(binding)))
            detours.push({ ...binding, via: [...via, this.#linkOf(binding)] });
          else if (destinationType === 'queue') found.queue(destination, via);
          else if (!reached.has(destination)) reached.set(destination, runAs);
        });
        if (alternate !== undefined && !reached.has(alternate)) {
          const { runAs } = definition;
          const isRefused = this.#alternateChecks.deny(definition, runAs) !== null;
          if (isRefused || found.waitsAt?.has(linkOf('alternate', name, alternate))) {
            const links = [...via, linkOf('alternate', name, alternate)];
            detours.push({ destinationType: 'exchange', destination: alternate, runAs, via: links });
          } else reached.set(alternate, runAs);
        }
      }
      for (visited++; visited === reached.size && detours.length > 0; ) {
        const detour = detours.shift() as Detour;
        via = detour.via;
        if (detour.destinationType === 'queue') found.queue(detour.destination, via);
        else if (!reached.has(detour.destination)) reached.set(detour.destination, detour.runAs);
      }
    }
  }

  #denyBinding(binding: Binding): Fault | null {
    const { runAs } = binding;
    return runAs === undefined ? null : this.#bindingChecks.deny(binding, runAs);
  }

  #linkOf(binding: Binding): Link {
    const link = this.#bindingLinks.get(binding) ?? linkOf('binding', bindingId(binding));
    this.#bindingLinks.set(binding, link);
    return link;
  }

  /** Returns the reason if messages may not pass the link now. */
  denyLink(link: Link): Fault | null {
    const [kind, name, target = ''] = JSON.parse(link) as LinkParts;
    if (kind === 'binding') {
      const binding = this.bindings.get(name);
      return binding === undefined ? REMOVED_LINK : this.#denyBinding(binding);
    }
    if (kind === 'mapping')
      return denyMapping(
        this.#security,
        this.#security.topic(name),
        'publish',
        rightOn('write', 'exchange', this.name, target),
      );
    const definition = this.exchanges.get(name)?.effective;
    return definition?.args['alternate-exchange'] === target
      ? this.#alternateChecks.deny(definition, definition.runAs)
      : REMOVED_LINK;
  }

  /** The one place where a queue's arguments in effect are decided. */
  argumentsOf({ name, args, durable, autoDelete }: QueueDefinition, policies = this.policies): QueueArguments {
    if (name.startsWith(REPLY_TO)) return args;
    const type = args['x-queue-type'] ?? 'classic';
    const merged = withPolicies(args, policies.of(type, name));
    const isProtected = args['x-protected'] ?? policies.protectionOf(type, name);
    if (isProtected === undefined) return merged;
    // A temporary queue is never protected, and a protected one never expires.
    const { 'x-expires': _, ...lasting } = merged;
    return isProtected && durable && !autoDelete
      ? { ...lasting, 'x-protected': true }
      : { ...merged, 'x-protected': false };
  }

  governorsOfExchange(name: string): Governors {
    return name === '' ? { ordinary: undefined, operator: undefined } : this.policies.of('exchange', name);
  }

  /** The policy that has named the dead-letter exchange, if the queue's declaration has not. */
  deadLetterPolicyOf({ definition: { name, args }, args: effective }: AmqpQueue): StoredPolicy | undefined {
    if ('x-dead-letter-exchange' in args || effective === args) return undefined;
    return this.policies.of(args['x-queue-type'] ?? 'classic', name).ordinary?.policy;
  }

  deadLetterSourceOf(queue: AmqpQueue): DeadLetterSource {
    return { runAs: this.deadLetterUserOf(queue), terms: { name: queue.definition.name, args: queue.args } };
  }

  deadLetterUserOf(queue: AmqpQueue): Principal | undefined {
    const policy = this.deadLetterPolicyOf(queue);
    return policy === undefined ? declarerOf(queue) : policy.runAs;
  }

  /**
   * The local queues that are at the limit of a `reject-publish` policy. Only the primary's routing can refuse a stored
   * message, so a secondary reports its full queues instead, and they exceed their limits by the messages in flight.
   */
  get rejecting(): readonly string[] {
    if (this.#limitedEarly.size === 0) return NO_NAMES;
    const isFull = ({ args, handle }: LocalQueue): boolean => reachesLimit(args, handle.ready, handle.readyBytes);
    return [...this.#limitedEarly].filter(isFull).map(({ definition }) => definition.name);
  }

  statisticsOf(queue: LocalQueue): QueueCounts {
    const traffic = queue.traffic.report(this.#host.context.monotonic());
    const { readyBytes, leasedBytes, charged, indexBytes, settings, consumers } = queue.handle;
    const active = settings.singleActiveConsumer && [...queue.consumers].find((one: object) => one === consumers[0]);
    const sizes = { readyBytes, unackedBytes: leasedBytes, memoryBytes: queueBytes(queue) + charged + indexBytes };
    return { ...countsOf(queue), statistics: { ...sizes, ...traffic, ...(active && { activeTag: active.tag }) } };
  }

  // ---- changes

  #checkMemory(runAs: Principal | undefined, evenIfFull = false): void {
    if (this.#owner.full && !evenIfFull)
      throw new AmqpError('PRECONDITION_FAILED', this.#host.refusal('another declaration').message);
    const exceeded = this.#host.checkShare(runAs);
    if (exceeded !== null) throw new AmqpError('PRECONDITION_FAILED', exceeded.message);
  }

  createExchange(definition: ExchangeDefinition): void {
    this.#checkMemory(definition.runAs);
    this.execute({ type: 'exchange', definition });
  }

  /**
   * @param topic the virtual host's topic.
   * @param at the secondary that is to hold the queue.
   */
  createQueue(definition: QueueDefinition, topic: string, runAs: Principal | undefined, at?: PartitionId): AmqpQueue {
    this.#checkMemory(runAs);
    const settings = mergeQueueSettings(undefined, queueSettingsOf(this.argumentsOf(definition), topic), true);
    if (!settings.ok) throw new AmqpError('PRECONDITION_FAILED', settings.fault.message);
    const id = at === undefined ? this.#declare(definition, topic, runAs) : 0;
    this.execute({ type: 'queue', definition, id, ...(at && { remote: { at, topic, ...(runAs && { runAs }) } }) });
    return this.queues.get(definition.name) as AmqpQueue;
  }

  /** The binding must be new. */
  bind(binding: Binding): void {
    this.#checkMemory(binding.runAs);
    this.execute({ type: 'bound', binding });
  }

  assign(assignee: Assignee, runAs: Principal): void {
    this.execute({ type: 'assigned', ...assignee, runAs });
  }

  assignPolicy(policy: StoredPolicy, runAs: Principal): void {
    this.execute({
      type: 'policy',
      name: policy.name,
      operator: policy.operator,
      policy: { ...policy, runAs },
      topic: '',
    });
  }

  assignQueue(queue: AmqpQueue, runAs: Principal): void {
    const { handle, remote } = queue;
    if (handle !== null) this.#host.declare(handle.ref, {}, { runAs });
    this.execute({ ...this.#recordOf(queue), ...(remote && { remote: { ...remote, runAs } }) });
  }

  /** Replaces the declared arguments of a live queue. Its type and priorities must stay the same. */
  redefineQueue(queue: AmqpQueue, args: QueueArguments, topic: string): void {
    const definition = { ...queue.definition, args };
    if (isLocal(queue)) this.#declare(definition, topic, undefined);
    this.execute({ ...this.#recordOf(queue), definition });
  }

  setPolicy(name: string, operator: boolean, policy: StoredPolicy | null, topic: string): void {
    const policies = this.policies.with(name, operator, policy);
    if (policy !== null)
      this.#checkMemory(policy.runAs, policies.all.length <= Math.max(POLICIES_WHEN_FULL, this.policies.all.length));
    if (policies.all.length > POLICIES_MAX)
      throw new AmqpError('PRECONDITION_FAILED', `a vhost may have ${POLICIES_MAX} policies`);
    for (const { definition, remote } of this.queues.values())
      if (remote !== undefined && this.argumentsOf(definition, policies)['x-overflow'] === 'reject-publish-dlx')
        throw new AmqpError(
          'PRECONDITION_FAILED',
          `${this.describe('queue', definition.name)} cannot change to reject-publish-dlx; set the policy before you declare the queue`,
        );
    this.execute({ type: 'policy', name, operator, policy, topic });
  }

  /** Leaves the virtual host as it was when it was new. Yields after each change. */
  *clear(): Generator<void> {
    for (const queue of this.queues.values()) yield this.deleteQueue(queue);
    for (const [name, exchange] of this.exchanges)
      if (!PREDECLARED_EXCHANGES.has(name)) yield this.deleteExchange(exchange);
    for (const binding of this.bindings.values()) yield this.unbind(binding);
    for (const { name, operator } of this.policies.all)
      yield this.execute({ type: 'policy', name, operator, policy: null, topic: '' });
  }

  /** Whether it has only what a new virtual host has. */
  get isEmpty(): boolean {
    const definitions = this.queues.size + this.bindings.size + this.policies.all.length;
    return definitions === 0 && this.exchanges.size === PREDECLARED_EXCHANGES.size && this.reconfiguring === null;
  }

  /** Releases the memory of an empty virtual host. */
  dispose(): void {
    for (const exchange of this.exchanges.values()) this.#removeExchange(exchange);
  }

  unbind(binding: Binding): void {
    if (!this.bindings.has(bindingId(binding))) return;
    this.execute({ type: 'unbound', binding });
    this.#autoDeleteSources([binding]);
  }

  deleteExchange({ definition, incoming }: Exchange): void {
    const removed = [...incoming];
    this.execute({ type: 'exchangeDeleted', name: definition.name });
    this.#autoDeleteSources(removed);
  }

  deleteQueue(queue: AmqpQueue, undo?: string): void {
    const removed = [...queue.incoming];
    this.execute({ type: 'queueDeleted', name: queue.definition.name, ...(undo && { undo }) });
    this.#autoDeleteSources(removed);
  }

  /** Logs a change that has been checked, and creates or deletes the local queue that it concerns. */
  execute(change: Change): void {
    if (change.type === 'policy') {
      this.#executePolicy(change);
      return;
    }
    const deleted = change.type === 'queueDeleted' ? this.queues.get(change.name) : undefined;
    if (change.type === 'queue' && change.remote?.at === this.#host.log) {
      const id = this.#declare(change.definition, change.remote.topic, change.remote.runAs);
      this.#owner.propose({ ...change, id });
      this.touch(this.queuesById.get(id) as LocalQueue);
    } else this.#owner.propose(change);
    if (deleted === undefined || !isLocal(deleted)) return;
    if (change.type === 'queueDeleted') this.#host.keep(deleted.handle, change.undo, true);
    for (const consumer of deleted.consumers) consumer.cancelled();
    deleted.expiry?.cancel();
    this.#host.delete(deleted.handle, this.deadLetterSourceOf(deleted));
  }

  #executePolicy(change: Change & { type: 'policy' }): void {
    const before = [...this.queuesById.values()].map((queue) => [queue, queue.args] as const);
    this.#owner.propose(change);
    // Without a topic, only the policy's user has changed, or the virtual host has no queues.
    const changed = change.topic === '' ? [] : before.filter(([queue, args]) => queue.args !== args);
    if (changed.length >= ITEMS_PER_STEP) this.#logReconfiguring(change.topic);
    this.#reconfigure(changed, change.topic);
  }

  /** Call after a replay. */
  resumeReconfiguring(): void {
    if (this.reconfiguring !== null)
      this.#reconfigure(
        [...this.queuesById.values()].map((queue) => [queue, null]),
        this.reconfiguring,
      );
  }

  #reconfigure(queues: readonly Outdated[], topic: string): void {
    this.#reconfigurations++;
    inSteps(this.#host, this.#updateSettings(queues, topic), () => {
      if (--this.#reconfigurations > 0 || this.reconfiguring === null) return;
      this.#logReconfiguring(null);
      this.#host.whenCommitted(() => this.#owner.advance());
    });
  }

  *#updateSettings(queues: readonly Outdated[], topic: string): Generator<void> {
    for (const [queue, args] of queues) {
      if (this.queuesById.has(queue.handle.id) && JSON.stringify(args) !== JSON.stringify(queue.args)) {
        this.#declare(queue.definition, topic, undefined);
        if (args !== null && args['x-expires'] !== queue.args['x-expires']) this.touch(queue);
      }
      yield;
    }
  }

  #logReconfiguring(topic: string | null): void {
    this.#host.propose({ type: 'reconfiguring', vhost: this.name, topic } satisfies Reconfiguring);
  }

  #isLimitedEarly(args: QueueArguments): boolean {
    return this.#host.log !== this.primary && rejectsPublishes(args);
  }

  #declare(definition: QueueDefinition, topic: string, runAs: Principal | undefined): number {
    const args = this.argumentsOf(definition);
    const ref = { name: qualifiedName(this.name, definition.name), extension: AMQP_EXTENSION, scope: this.name };
    const settings = {
      ...queueSettingsOf(args, topic),
      ...(this.#isLimitedEarly(args) && { lengthMax: -1, lengthBytesMax: -1 }),
    };
    const handle = this.#host.declare(ref, settings, { runAs, evenIfFull: true });
    assert(handle.ok, 'the settings of a queue were not checked');
    return handle.value.id;
  }

  addConsumer(queue: LocalQueue, consumer: QueueConsumer): void {
    const { definition } = queue;
    queue.consumers.add(consumer);
    queue.expiry?.cancel();
    if (!definition.autoDelete || definition.hadConsumer) return;
    // The other coordinators need not know.
    const change = { ...this.#recordOf(queue), definition: { ...definition, hadConsumer: true } };
    this.#host.propose({ ...change, vhost: this.name });
  }

  /** Deletes an auto-delete queue that has lost its last consumer. */
  deleteIfUnused(queue: LocalQueue): void {
    if (queue.definition.hadConsumer && queue.consumers.size === 0 && this.queuesById.has(queue.handle.id))
      this.#owner.discard(queue);
  }

  /** Restarts the `x-expires` timer. */
  touch(queue: LocalQueue, remainingMs = queue.args['x-expires']): void {
    queue.expiry?.cancel();
    if (remainingMs === undefined || queue.consumers.size > 0) return;
    const timer = this.#host.after(Math.min(TIMER_MS_MAX, remainingMs), () => {
      if (queue.expiry !== timer || queue.consumers.size > 0 || !this.queuesById.has(queue.handle.id)) return;
      if (queue.args['x-protected']) return;
      if (remainingMs > TIMER_MS_MAX) this.touch(queue, remainingMs - TIMER_MS_MAX);
      else this.#owner.discard(queue);
    });
    queue.expiry = timer;
  }

  #autoDeleteSources(removed: Binding[]): void {
    for (const { source } of removed) {
      const exchange = this.exchanges.get(source);
      if (!exchange?.definition.autoDelete || exchange.outgoing.size > 0) continue;
      for (const binding of exchange.incoming) removed.push(binding);
      this.execute({ type: 'exchangeDeleted', name: source });
    }
  }

  // ---- state log

  apply(change: Change): void {
    switch (change.type) {
      case 'exchange':
        this.#addExchange({ ...change.definition });
        break;
      case 'queue':
        this.#setQueue(change);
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
      case 'policy':
        this.#applyPolicy(change);
        break;
      case 'exchangeDeleted':
        this.#removeExchange(this.exchange(change.name));
        break;
      case 'queueDeleted':
        this.#removeQueue(this.queues.get(change.name) as AmqpQueue);
        break;
    }
  }

  *snapshot(): Generator<Change> {
    for (const policy of this.policies.all)
      yield { type: 'policy', name: policy.name, operator: policy.operator, policy, topic: '' };
    for (const [name, { definition }] of this.exchanges)
      if (!PREDECLARED_EXCHANGES.has(name)) yield { type: 'exchange', definition };
    for (const queue of this.queues.values()) yield this.#recordOf(queue);
    for (const binding of this.bindings.values()) yield { type: 'bound', binding };
  }

  #recordOf({ definition, handle, remote }: AmqpQueue): Change & { type: 'queue' } {
    return { type: 'queue', definition, id: handle?.id ?? 0, ...(remote && { remote }) };
  }

  #applyPolicy({ name, operator, policy }: Change & { type: 'policy' }): void {
    const before = this.policies.get(name, operator);
    if (before !== undefined) this.#host.charge(-POLICY_BYTES, before.runAs?.user);
    if (policy !== null) this.#host.charge(POLICY_BYTES, policy.runAs?.user);
    this.policies = this.policies.with(name, operator, policy);
    this.reroutedAt = this.#host.context.now();
    // Only the names that either version matches can change their policy.
    const patterns = [before, policy].flatMap((one) => (one ? compilePattern(one.pattern) : []));
    const mayChange = (name: string): boolean => patterns.some((pattern) => pattern.test(name));
    for (const [name, exchange] of this.exchanges)
      if (mayChange(name)) exchange.effective = this.#effective(exchange.definition);
    for (const [name, queue] of this.queues) if (mayChange(name)) this.#setArguments(queue);
  }

  #effective(definition: ExchangeDefinition): ExchangeDefinition {
    const { ordinary } = this.governorsOfExchange(definition.name);
    if (ordinary?.alternate === undefined || 'alternate-exchange' in definition.args) return definition;
    const { runAs: _, ...rest } = definition;
    const { runAs } = ordinary.policy;
    return { ...rest, args: { ...definition.args, 'alternate-exchange': ordinary.alternate }, ...(runAs && { runAs }) };
  }

  #setArguments(queue: AmqpQueue): void {
    const args = this.argumentsOf(queue.definition);
    queue.args = args;
    if (!isLocal(queue)) return;
    queue.handle.traits = {
      unackedUpToMemory: true,
      ranksConsumers: args['x-queue-type'] === 'quorum',
      deadLetterConditions: [args['x-dead-letter-exchange'], this.deadLetterPolicyOf(queue)?.runAs],
    };
    if (this.#isLimitedEarly(args)) this.#limitedEarly.add(queue);
    else this.#limitedEarly.delete(queue);
  }

  #addExchange(definition: ExchangeDefinition): void {
    const matcher = createMatcher(routingTypeOf(definition), definition.args);
    this.exchanges.set(definition.name, {
      definition,
      effective: this.#effective(definition),
      matcher,
      traffic: null,
      outgoing: new Set(),
      incoming: new Set(),
    });
    this.#host.charge(definitionBytes(definition), definition.runAs?.user);
  }

  #setUser(assignee: Assignee, runAs: Principal): void {
    const subject =
      'binding' in assignee
        ? this.bindings.get(bindingId(assignee.binding))
        : this.exchange(assignee.exchange).definition;
    if (subject === undefined) return;
    const bytes = 'source' in subject ? this.#bindingBytes(bindingId(subject), subject) : definitionBytes(subject);
    this.#host.charge(-bytes, subject.runAs?.user);
    this.#host.charge(bytes, runAs.user);
    subject.runAs = runAs;
  }

  #removeExchange({ definition, incoming, outgoing }: Exchange): void {
    for (const bindings of [incoming, outgoing]) for (const binding of bindings) this.#removeBinding(binding);
    this.exchanges.delete(definition.name);
    this.#host.charge(-definitionBytes(definition), definition.runAs?.user);
  }

  #setQueue({ definition, id, remote }: Change & { type: 'queue' }): void {
    const { name, owner, args } = definition;
    const at = remote?.at ?? this.primary;
    const handle = at === this.#host.log ? (this.#host.queue(id) as QueueHandle) : null;
    const existing = this.queues.get(name);
    if (existing !== undefined) {
      existing.definition = { ...existing.definition, ...definition };
      existing.remote = remote;
      this.#setDeclarer(existing, handle?.runAs);
      this.#setArguments(existing);
      return;
    }
    const queue: AmqpQueue = {
      definition,
      args,
      remote,
      handle,
      isStream: args['x-queue-type'] === 'stream',
      chargedTo: (handle ?? remote)?.runAs?.user,
      declarer: undefined,
      boundAt: this.#host.context.now(),
      incoming: new Set(),
      consumers: new Set(),
      expiry: null,
      abandoned: false,
      arrivals: 0,
      arrivalRound: 0,
      routingStamp: 0,
      traffic: new QueueTraffic(this.#host.context.monotonic()),
    };
    this.queues.set(name, queue);
    this.#setDeclarer(queue, handle?.runAs);
    this.#setArguments(queue);
    if (isLocal(queue)) this.queuesById.set(id, queue);
    this.#resize(queue, 1);
    if (owner !== null) this.owned.set(owner, (this.owned.get(owner) ?? new Set<AmqpQueue>()).add(queue));
    this.#host.charge(queueBytes(queue), queue.chargedTo);
  }

  #removeQueue(queue: AmqpQueue): void {
    const { name, owner } = queue.definition;
    for (const binding of queue.incoming) this.#removeBinding(binding);
    this.queues.delete(name);
    this.#setDeclarer(queue, undefined);
    if (isLocal(queue) && this.queuesById.delete(queue.handle.id)) this.#limitedEarly.delete(queue);
    this.#resize(queue, -1);
    if (owner !== null && this.owned.get(owner)?.delete(queue) && this.owned.get(owner)?.size === 0)
      this.owned.delete(owner);
    this.#host.charge(-queueBytes(queue), queue.chargedTo);
  }

  #setDeclarer(queue: AmqpQueue, principal: Principal | undefined): void {
    const former = queue.declarer === undefined ? undefined : this.declarers.get(queue.declarer);
    if (former !== undefined && --former.queues === 0) this.declarers.delete(former.principal.user);
    queue.declarer = principal?.user;
    if (principal !== undefined)
      this.declarers.set(principal.user, { principal, queues: (this.declarers.get(principal.user)?.queues ?? 0) + 1 });
  }

  #resize({ remote }: AmqpQueue, by: number): void {
    const at = remote?.at ?? this.primary;
    this.sizes.set(at, (this.sizes.get(at) ?? 0) + by);
  }

  #addBinding(binding: Binding): void {
    const id = bindingId(binding);
    this.bindings.set(id, binding);
    const queue = binding.destinationType === 'queue' ? this.queues.get(binding.destination) : undefined;
    if (queue === undefined) this.reroutedAt = this.#host.context.now();
    else queue.boundAt = this.#host.context.now();
    for (const index of this.#indexesOf(binding)) index?.add(binding);
    this.#host.charge(this.#bindingBytes(id, binding), binding.runAs?.user);
  }

  #removeBinding(equal: Binding): void {
    const id = bindingId(equal);
    const binding = this.bindings.get(id) as Binding;
    this.bindings.delete(id);
    for (const index of this.#indexesOf(binding)) index?.delete(binding);
    this.#host.charge(-this.#bindingBytes(id, binding), binding.runAs?.user);
  }

  #bindingBytes(id: string, binding: Binding): number {
    const nodes = trieNodesOf(routingTypeOf(this.exchange(binding.source).definition), binding);
    return 400 * (1 + nodes) + 3 * id.length + 8 * binding.args.length;
  }

  #indexesOf({ source, destinationType, destination }: Binding) {
    const { matcher, outgoing } = this.exchange(source);
    return [matcher, outgoing, (destinationType === 'queue' ? this.queues : this.exchanges).get(destination)?.incoming];
  }
}
