/** Implements `Context` for one incarnation of an actor. It cannot be used after that incarnation ends. */

import { AssertionError } from '../../src/base/assert.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { NodeId, ShardId } from '../../src/model/ids.ts';
import type {
  Actor,
  ActorDisk,
  ActorNetwork,
  ActorSummary,
  ActorVisitor,
  Address,
  ArenaRef,
  Down,
  Message,
  Peers,
  Sent,
  Timer,
} from '../actor.ts';
import type { Answer } from '../ask.ts';
import type { BrokerTime } from '../broker-time.ts';
import type { CounterName, GaugeName, Logger, Ports, Random, SocketHandlers } from '../ports.ts';
import { type IoOwner, TrackedDisk, TrackedNetwork } from './actor-io.ts';
import { Answered, Asks, HasRoom } from './asks.ts';
import type { Host, KernelCell, KernelContext, Watch } from './host.ts';
import { ResourceTracker } from './resource-tracker.ts';

const passData = (handlers: SocketHandlers, chunk: Uint8Array): void => handlers.data(chunk);

export class ActorContext implements KernelContext, IoOwner {
  readonly self: Address;
  readonly resources = new ResourceTracker();
  readonly #host: Host;
  readonly #cell: KernelCell;
  #disk: ActorDisk<Message> | null = null;
  #network: ActorNetwork<Message> | null = null;
  #log: Logger | null = null;
  /** Active watches, by target name. */
  watches: Map<string, Watch> | null = null;
  lastRequest = 0;
  #asks: Asks | null = null;

  constructor(host: Host, cell: KernelCell, self: Address) {
    this.#host = host;
    this.#cell = cell;
    this.self = self;
  }

  get node(): NodeId {
    return this.#host.node;
  }
  get shard(): ShardId {
    return this.#host.shard;
  }
  get shards(): number {
    return this.#host.shards;
  }
  get peers(): Peers | null {
    return this.#host.remote;
  }

  get ports(): Ports {
    return this.#host.ports;
  }
  get time(): BrokerTime {
    return this.#host.time;
  }
  get random(): Random {
    return this.#host.ports.random;
  }
  get log(): Logger {
    this.#log ??= new ActorLog(this.#host.ports.logger, this.self.name);
    return this.#log;
  }
  get disk(): ActorDisk<Message> {
    this.#disk ??= new TrackedDisk(this);
    return this.#disk;
  }
  get network(): ActorNetwork<Message> {
    this.#network ??= new TrackedNetwork(this);
    return this.#network;
  }
  get asks(): Asks {
    this.#asks ??= new Asks(this, this.#host.router);
    return this.#asks;
  }

  now(): number {
    return this.#host.time.now();
  }
  monotonic(): number {
    return this.#host.ports.clock.monotonic();
  }
  busyMs(): number {
    return this.#host.ports.clock.busyMs?.() ?? 0;
  }

  send<To extends Message>(to: Address<To>, message: To): Sent {
    this.#assertAlive();
    return this.#host.router.send(to as Address, message, this.self);
  }

  reply(to: Address, message: Message): void {
    this.#assertAlive();
    this.#host.router.reply(to, message, this.self);
  }

  call<To extends Message>(to: Address<To>, message: To): Sent {
    this.#assertAlive();
    const { router } = this.#host;
    const address = to as Address;
    return router.call(address, message, this.self, false) ? 'sent' : router.send(address, message, this.self);
  }

  callBack(to: Address, message: Message): void {
    this.#assertAlive();
    const { router } = this.#host;
    if (!router.call(to, message, this.self, true)) router.reply(to, message, this.self);
  }

  ask(to: unknown, message: unknown, then: (reply: never) => void, deadline: number, retryMs?: number): number {
    return this.asks.ask(to as Address, message as Message, then as (reply: Answer) => void, deadline, retryMs);
  }

  tell<To extends Message>(to: Address<To>, message: To, left?: () => void): void {
    this.asks.tell(to as Address, message, left);
  }

  alarm(at: number, run: () => void): number {
    return this.asks.alarm(at, run);
  }

  forget(request: number): void {
    this.#asks?.forget(request);
  }

  fail(request: number, why: Fault): void {
    this.#asks?.fail(request, why);
  }

  bind<To extends Message>(address: Address<To>): Address<To> {
    return this.#host.router.bind(address as Address);
  }

  wake(): void {
    this.#assertAlive();
    this.#cell.wake();
  }

  whenWritable(to: Address, message: Message): void {
    this.#assertAlive();
    this.#host.router.whenWritable(to, this, message);
  }

  after(ms: number, due: Message | (() => void)): Timer {
    this.#assertAlive();
    const message = typeof due === 'function' ? { type: 'resume', run: due } : due;
    return this.resources.startTimer(this.#host.ports.clock, ms, this, message);
  }

  watch(address: Address): void {
    this.#assertAlive();
    this.#host.router.watch(this, address, true);
  }

  unwatch(address: Address): void {
    this.#assertAlive();
    const watch = this.watches?.get(address.name);
    if (watch !== undefined && this.#asks?.isWatching(address.name)) watch.isExplicit = false;
    else this.#host.router.unwatch(this, address.name);
  }

  spawn<Child extends Message>(kind: string, key: string, init: unknown): Address<Child> {
    this.#assertAlive();
    return this.#host.spawn(this.#cell, kind, key, init) as Address<Child>;
  }

  stop(reason?: 'moved'): void {
    this.#cell.stopSoon(this, reason ?? 'stopped');
  }

  inSteps(work: Iterator<void>): void {
    this.#cell.inSteps(this, work);
  }

  allocate(length: number, spareBytes = 0): ArenaRef | null {
    this.#assertAlive();
    const arenaRef = this.#host.arena.allocate(length, spareBytes);
    arenaRef?.moveTo(this.resources);
    return arenaRef;
  }

  whenAllocatable(message: Message): void {
    this.#assertAlive();
    this.#host.whenAllocatable(this, message);
  }

  run(functionName: string, argument: unknown, toMessage: (error: string | null, result: unknown) => Message): void {
    this.resources.begin();
    this.#host.ports.pool.run(functionName, argument, (error, result) => {
      if (this.resources.finish()) this.complete(() => toMessage(error, result));
    });
  }

  when<T>(begin: (done: (value: T) => void) => void, toMessage: (value: T) => Message): void {
    this.resources.begin();
    begin((value) => {
      if (this.resources.finish()) this.complete(() => toMessage(value));
    });
  }

  count(counter: CounterName, by: number): void {
    this.#host.ports.counters.add(counter, by);
  }

  gauge(counter: GaugeName, value: number): void {
    this.#host.ports.counters.set(counter, value);
  }

  visitActors(visit: ActorVisitor): void {
    this.#host.visitActors(visit);
  }

  listActors(): ActorSummary[] {
    return this.#host.listActors();
  }

  // ---- kernel-only methods

  /** Passes a message of the reply lane to the actor, together with what it means for the actor's requests. */
  passReply(actor: Actor, message: Message, from: Address): void {
    const refusals = message.type === 'down' ? this.#asks?.down(message as Down) : null;
    actor.receive(this.wrapAnswer(message), message instanceof HasRoom ? message.target : from);
    if (refusals) actor.receive(refusals, from);
  }

  wrapAnswer(message: Message): Message {
    const isAnswer = this.lastRequest > 0 && (message as Answer).request > 0;
    return isAnswer ? new Answered(message as Answer, this.#asks) : message;
  }

  dropAsks(): void {
    this.#asks?.dropIdle();
    this.#asks = null;
  }

  checkInvariants(): void {
    this.#asks?.checkInvariants();
  }

  /** Delivers a message to this actor on the reply lane. */
  notify(message: Message): void {
    if (!this.resources.ended) this.#cell.enqueueReply(message, this.self);
  }

  complete(make: () => Message): void {
    this.runGuarded(() => this.notify(make()));
  }

  runGuarded(run: () => void): void {
    this.#cell.runGuarded(this, run, undefined, undefined);
  }

  receiveData(handlers: SocketHandlers, chunk: Uint8Array): void {
    this.#cell.runGuarded(this, passData, handlers, chunk);
  }

  deliver(message: Message): Sent {
    this.#assertAlive();
    return this.#host.router.send(this.self, message, this.self);
  }

  #assertAlive(): void {
    if (this.resources.ended) throw new AssertionError(`${this.self.name}: this incarnation has ended`);
  }
}

/** Adds the actor's name to every log line. */
class ActorLog implements Logger {
  readonly #logger: Logger;
  readonly #actor: string;

  constructor(logger: Logger, actor: string) {
    this.#logger = logger;
    this.#actor = actor;
  }

  debug(fields: Readonly<Record<string, unknown>>, message: string): void {
    this.#logger.debug({ actor: this.#actor, ...fields }, message);
  }
  info(fields: Readonly<Record<string, unknown>>, message: string): void {
    this.#logger.info({ actor: this.#actor, ...fields }, message);
  }
  warn(fields: Readonly<Record<string, unknown>>, message: string): void {
    this.#logger.warn({ actor: this.#actor, ...fields }, message);
  }
  error(fields: Readonly<Record<string, unknown>>, message: string): void {
    this.#logger.error({ actor: this.#actor, ...fields }, message);
  }
}
