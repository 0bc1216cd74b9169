/**
 * Owns queues, their bindings and their leases. Kind `queue-coordinator`, keyed by its state log, from
 * FIRST_QUEUE_PARTITION upwards. It serves one replay of that log and then stops, which tells its consumers to register
 * again; the starter brings it back on the log's leader. Before a planned move, it hands them over instead.
 * Lives on: shard `key % shards`, which is that of its partition queues' partitions. View: its queues.
 */

import type { Actor, ActorFactory, Address, Context, Down, Message } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import { isMoveRecord } from '../../src/core/delivery/move.ts';
import { QUEUE_RECORD_TYPES } from '../../src/core/delivery/queue-state.ts';
import { ANONYMOUS } from '../../src/model/access/access.ts';
import { type EmitMetric, queueSamples } from '../../src/model/activity/metrics.ts';
import { type Fault, fault, MOVED } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import type { QueueReply } from '../../src/requests/calls/queues.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { markInUse } from '../delivery/in-use.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { StateLog, type StateMachine } from '../state/log.ts';
import { QueueCalls } from './calls.ts';
import {
  type HandOverRequest,
  NO_REPLY,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  type RetentionAnswer,
  type RetentionQuery,
} from './contract.ts';
import { Dispatcher } from './dispatcher.ts';
import { type CoordinatorRecord, Engine, type QueueCoordinatorInit } from './engine.ts';
import type { ExtensionFactory } from './extension.ts';
import { Departure, isCoordinator, isVacant, vacate } from './hand-over/departure.ts';
import { NOTES_TAKEN, type Note, Notes } from './hand-over/notes.ts';
import { eraseHistoryInRounds } from './history-eraser.ts';
import { extensionHost } from './host.ts';
import { lossGuard } from './loss-guard.ts';
import { Retention } from './retention.ts';
import { recheckOf } from './rights.ts';
import { RoutedPublisher } from './routed-publisher.ts';
import { Router } from './router.ts';

type Extensions = Readonly<Record<string, ExtensionFactory>>;
type Incoming = QueueCoordinatorRequest | RetentionQuery | HandOverRequest;

/** Limits the requests that wait for the replay, and those that wait for a commit or a barrier. */
const WAITING_MAX = 50_000;
const VACANCY_POLL_MS = 5;

/** Its sender holds its later requests once this one is refused as moved. */
const isClientCall = (message: Incoming): boolean =>
  message.type === 'queueRequest' && message.ask.call !== 'queueCommand';

/** @param extensions must include those of disabled protocols, because their records may be in the log. */
export const queueCoordinatorWith =
  (extensions: Extensions): ActorFactory<QueueCoordinatorInit> =>
  (context, key, init) =>
    new QueueCoordinator(context, id(Number(key)), init, extensions);

function assemble(engine: Engine, extensions: Extensions) {
  const router = new Router(engine);
  const publisher = new RoutedPublisher(engine);
  router.onUndelivered = (message, rejected) => publisher.noteUndelivered(message, rejected);
  engine.reader.mayLag = () => engine.state.followers.size > 0 && router.mayLag;
  engine.reader.mayRead = lossGuard(engine, router);
  for (const [name, create] of Object.entries(extensions))
    engine.extensions.set(name, create(extensionHost(name, engine, router, publisher)));
  const notes = new Notes(engine);
  const calls = new QueueCalls(engine, router, publisher);
  return {
    engine,
    router,
    publisher,
    calls,
    dispatcher: new Dispatcher(engine),
    retention: new Retention(engine),
    notes,
    departure: new Departure(engine, notes),
  };
}

export function decodeRecord(value: unknown, extensions: Extensions): CoordinatorRecord | null {
  const record = value as CoordinatorRecord | null;
  if (typeof record?.type !== 'string') return null;
  const known =
    record.type === 'extension'
      ? Object.hasOwn(extensions, record.name)
      : QUEUE_RECORD_TYPES.has(record.type) || isMoveRecord(record);
  return known ? record : null;
}

/** An engine that only replays records and takes snapshots, in another actor. Its state log is never started. */
export function detachedEngine(
  client: BrokerClient,
  init: QueueCoordinatorInit,
  log: PartitionId,
  extensions: Extensions,
): Engine {
  const unused = new StateLog<CoordinatorRecord>(client.context as Context, log, null as never, init.codec);
  return assemble(new Engine(client, init, log, unused), extensions).engine;
}

/**
 * Decides which messages reach the parts, and in which order the parts work. While it serves, `receive` passes requests to
 * `QueueCalls`, and `afterTurn` runs the callbacks of commits, routes, delivers, passes barriers and writes the state log.
 *
 * The phases follow each other in this order, and none is entered twice:
 * - `vacant`: the previous incarnation has handed over, and the controller has yet to appoint its successor. Usually it ends
 *   at once. Calls of clients are refused as moved. Other requests wait, and are refused in the same way when the phase ends.
 * - `loading`: the state log is replayed. If the replay starts again, all parts are replaced. Requests wait, or are refused
 *   while the log has a failure.
 * - `starting`: it waits for a commit and for the list of topics. Requests still wait. If the predecessor has left notes, the
 *   waiting calls of clients are then refused as moved, because they may have overtaken others.
 * - `serving`: the only phase that routes, delivers, and tells consumers and extensions of actors that are down. A planned
 *   move is a series of steps within it; see `Departure`, which drops requests without a response.
 * - `draining`: the node is stopping. Requests are refused. The parts' timers and responses are dropped, and the
 *   callbacks that wait for the engine's commits never run. The actor stops once the state log is idle.
 * - `ended`: the log is lost or handed over, and the actor is stopping. Only the state log still gets its messages.
 * A phase may be cut short by `draining` or `ended`.
 *
 * What always holds:
 * - An incarnation serves one replay. If the state log discards its state after `loading`, the actor ends.
 * - No request reaches a part before `serving`. Waiting requests are admitted in order, and none waits here afterwards.
 * - It stops with the reason `moved` only if the requests that it has left unanswered have had no effect.
 */
class QueueCoordinator implements Actor, StateMachine<CoordinatorRecord> {
  readonly owner = 'queues';
  readonly callTypes = ['records', 'published'];
  readonly #context: Context;
  readonly #client: BrokerClient;
  readonly #extensions: Extensions;
  readonly #log: StateLog<CoordinatorRecord>;
  /** The requests that wait for `serving`. */
  readonly #queued: { readonly message: Incoming; readonly from: Address }[] = [];
  #parts: ReturnType<typeof assemble>;
  #phase: 'vacant' | 'loading' | 'starting' | 'serving' | 'draining' | 'ended' = 'vacant';
  /** The predecessor's, until the start. */
  #notes: Note[] = [];
  /** The first step of a planned move, if it came before `serving`. It is carried out at the start. */
  #earlyFinish: { readonly message: HandOverRequest; readonly from: Address } | null = null;
  /** A message to itself is on its way, so that the remaining work gets another turn. */
  #turnRequested = false;

  constructor(context: Context, log: PartitionId, init: QueueCoordinatorInit, extensions: Extensions) {
    this.#extensions = extensions;
    this.#context = context;
    this.#client = new BrokerClient(context, init);
    this.#log = new StateLog(context, log, this, init.codec, init.metadata);
    this.#parts = assemble(new Engine(this.#client, init, log, this.#log), extensions);
    this.#loadUnlessVacant();
  }

  receive(message: Message, from: Address): void {
    if ((this.#phase !== 'vacant' && this.#log.receive(message, from)) || this.#phase === 'ended') return;
    const { engine, calls, departure } = this.#parts;
    if (message.type === 'handOver' && (message as HandOverRequest).step === 'wait') {
      departure.prolong((message as HandOverRequest).epoch);
      return;
    }
    if (departure.step === 'saving') {
      message.arenaRef?.release();
      return;
    }
    engine.readClock();
    if (message.type === 'queueRequest' || message.type === 'retentionQuery' || message.type === 'handOver')
      this.#admit(message as Incoming, from);
    else if (message.type === 'drain') this.#drain();
    else if (this.#phase === 'draining') message.arenaRef?.release();
    else if (message.type === 'sharedReadEnded') engine.reader.wakeJoined();
    else this.#client.receive(message);
    if (message.type === 'down' && this.#phase === 'serving') {
      const { address, reason } = message as Down;
      engine.arrivals.forget(address);
      calls.consumers.down(address);
      for (const extension of engine.extensions.values())
        extension.down?.(address, reason === 'moved', reason === 'unreachable');
    }
    engine.seal();
  }

  /** A batch's records and its outcome share one turn. A lone confirm that is the only work left needs none. */
  takeCall(message: Message, from: Address): boolean {
    this.receive(message, from);
    if ((message as Continuation).answer?.type !== 'published' || !this.#parts.publisher.hasLoneResult) return true;
    this.afterTurn();
    return false;
  }

  afterTurn(): void {
    if (this.#phase !== 'serving') this.#flush();
    else if (this.#parts.departure.step !== 'saving') this.#work();
    else if (this.#log.uncommitted === 0) this.#end();
    if (this.#phase === 'draining' && this.#log.idle) this.#context.stop();
  }

  checkInvariants(): void {
    const { engine, router, calls, departure } = this.#parts;
    engine.checkInvariants();
    if (this.#phase === 'serving') {
      assert(!engine.replaying, 'a coordinator must serve only after its replay');
      assert(this.#queued.length + this.#notes.length === 0, 'the start must take all waiting requests and notes');
      engine.state.checkInvariants();
      router.checkInvariants();
      calls.consumers.checkInvariants();
      for (const extension of engine.extensions.values()) extension.checkInvariants?.();
    } else if (this.#phase !== 'draining' && this.#phase !== 'ended')
      assert(engine.replaying && departure.step === 'none', 'a coordinator must not serve or depart before its start');
  }

  /** Reports the queues of extensions. MQTT has one per session, so those share a series. */
  metrics(emit: EmitMetric): void {
    if (this.#phase !== 'serving') return;
    const sessions = { count: 0, pending: 0, leased: 0 };
    for (const queue of this.#parts.engine.state.visible()) {
      const { extension, ref, window } = queue;
      const lost = this.#parts.engine.losses.get(queue)?.at(this.#context.monotonic());
      if (lost) emit('queue_recent_discards', [extension === undefined ? ref.name : `${extension}:${ref.name}`], lost);
      if (extension === 'mqtt') {
        sessions.count++;
        const pending = queue.ready + window.counts.delayed + window.counts.parked;
        if (pending > 0) emit('user_mqtt_pending_messages', [queue.runAs?.user ?? ANONYMOUS], pending);
        sessions.pending += pending;
        sessions.leased += window.counts.leased;
      } else if (extension !== undefined)
        for (const sample of queueSamples(`${extension}:${ref.name}`, queue.report(0, []))) emit(...sample);
    }
    for (const [store, losses] of Object.entries(this.#parts.engine.mqttLosses)) {
      const lost = losses.at(this.#context.monotonic());
      if (lost > 0) emit('queue_recent_discards', [`mqtt:${store}`], lost);
    }
    if (sessions.count === 0) return;
    // A shared counter would fall whenever a session ends, so there are only gauges.
    emit('queue_pending_messages', ['mqtt:sessions'], sessions.pending);
    emit('queue_leased_messages', ['mqtt:sessions'], sessions.leased);
  }

  inspect(): unknown {
    const { state, mover } = this.#parts.engine;
    return {
      phase: this.#phase,
      queues: state.queues.size,
      routedPartitions: state.routed.size,
      pendingMoveBytes: mover.state.bytes,
    };
  }

  stopped(): void {
    this.#parts.engine.state.dispose();
    this.#parts.engine.reader.close();
  }

  // ---- StateMachine

  reset(): void {
    if (this.#phase !== 'loading') {
      this.#end();
      return;
    }
    const { state, init, log } = this.#parts.engine;
    state.dispose();
    this.#parts = assemble(new Engine(this.#client, init, log, this.#log), this.#extensions);
  }

  apply(record: CoordinatorRecord): void {
    this.#parts.notes.apply(record);
    this.#parts.engine.apply(record);
  }

  decode(value: unknown): CoordinatorRecord | null {
    return decodeRecord(value, this.#extensions);
  }

  *snapshot(): Generator<CoordinatorRecord> {
    yield* this.#parts.engine.snapshot();
    yield* this.#parts.notes.records;
  }

  loaded(): void {
    if (this.#log.failure !== null) this.#admitQueued();
    if (this.#phase !== 'loading' || this.#log.refusal !== null) return;
    this.#phase = 'starting';
    const { notes } = this.#parts;
    this.#notes = notes.read();
    if (notes.records.length > 0) this.#log.propose(NOTES_TAKEN);
    this.#log.whenCommitted((failure) => {
      if (failure === null)
        markInUse(this.#client, () => this.#client.topics.start((deleted) => this.#topicsChanged(deleted)));
    });
  }

  // ---- moving

  /** The senders of the requests that have waited may have repeated them already, so none is served. */
  #loadUnlessVacant(): void {
    if (isVacant(this.#parts.engine)) this.#client.after(VACANCY_POLL_MS, () => this.#loadUnlessVacant());
    else {
      this.#redirectQueued();
      this.#phase = 'loading';
      this.#log.start();
    }
  }

  #redirectQueued(matches: (message: Incoming) => boolean = () => true): void {
    for (const queued of this.#queued.splice(0)) {
      if (matches(queued.message)) this.#respond(queued.message, queued.from, MOVED);
      else this.#queued.push(queued);
    }
  }

  #handOver(message: HandOverRequest, from: Address): void {
    const { engine, departure } = this.#parts;
    const response = { type: 'handedOver', request: message.request };
    const respond = (): void => this.#context.reply(from, response);
    // The other coordinators may need this one to finish their requests, so it goes on loading.
    if (message.step === 'finish' && this.#phase !== 'serving') {
      this.#earlyFinish = { message, from };
      respond();
      return;
    }
    vacate(engine, message.epoch);
    if (!isVacant(engine) || this.#phase === 'vacant' || this.#phase === 'draining') respond();
    else if (this.#phase === 'loading') this.#end();
    else if (this.#phase === 'starting') this.#queued.push({ message, from });
    else departure.handle(message, respond);
  }

  #end(): void {
    const { engine, departure } = this.#parts;
    const hasAnsweredAll = this.#phase === 'loading' || departure.step === 'saving';
    if (this.#phase === 'serving') for (const extension of engine.extensions.values()) extension.deposed?.();
    this.#phase = 'ended';
    this.#context.stop(hasAnsweredAll ? 'moved' : undefined);
  }

  // ---- serving

  #topicsChanged(deleted: boolean): void {
    const { engine, router, calls } = this.#parts;
    if (this.#phase === 'starting') this.#parts.notes.restoreWindows(this.#notes);
    engine.topicsChanged(deleted);
    router.topicsChanged();
    calls.bindings.topicsChanged();
    if (this.#phase === 'starting') this.#start();
    else for (const extension of engine.extensions.values()) extension.topicsChanged?.();
  }

  #start(): void {
    const { engine, router, calls } = this.#parts;
    assert(this.#phase === 'starting', 'a coordinator must start serving only once, after its replay');
    this.#phase = 'serving';
    engine.endReplay();
    for (const queue of engine.state.queues.values()) {
      queue.beginRecovery();
      engine.hidden.adopt(queue);
      queue.wake();
    }
    engine.pages.refreshStale();
    router.start();
    calls.bindings.start();
    calls.popExpiry.start();
    engine.keeper.start();
    eraseHistoryInRounds(engine, this.#log);
    for (const extension of engine.extensions.values()) extension.loaded?.();
    // These may have overtaken requests that the predecessor's node has refused.
    if (this.#notes.length > 0) this.#redirectQueued(isClientCall);
    this.#parts.notes.restore(this.#notes.splice(0));
    if (this.#earlyFinish !== null) this.#handOver(this.#earlyFinish.message, this.#earlyFinish.from);
    this.#admitQueued();
  }

  #work(): void {
    const { engine, router, dispatcher, publisher, calls, departure } = this.#parts;
    engine.beginTurn();
    if (departure.step !== 'none') calls.redirectPolls();
    if (
      departure.step === 'flushing' ||
      engine.arrivals.holdsMessages ||
      (engine.touched.size > 0 && !router.mayDeliver())
    ) {
      this.#endWork(true);
      return;
    }
    if (engine.kept.run()) router.topicsChanged();
    router.route(publisher.isWaiting);
    if (dispatcher.needsSteps) this.#context.inSteps(this.#dispatchInSteps());
    else {
      dispatcher.run();
      this.#endWork();
    }
  }

  *#dispatchInSteps(): Generator<void> {
    yield* this.#parts.dispatcher.runInSteps();
    this.#endWork();
  }

  /** @param isHeld routing and deliveries wait for a message or a timer. */
  #endWork(isHeld = false): void {
    const { engine, router, publisher, departure } = this.#parts;
    publisher.confirm();
    router.advanceBarriers();
    publisher.flush();
    router.prepare(publisher.isWaiting);
    const hasWork = engine.endTurn(isHeld) || (!isHeld && (engine.touched.size > 0 || router.busy));
    if (hasWork && !this.#turnRequested) this.#requestTurn();
    departure.advance();
    this.#flush();
  }

  #flush(): void {
    this.#log.flush();
    this.#client.afterTurn();
  }

  #requestTurn(): void {
    this.#turnRequested = true;
    const nextTurn = resume(() => {
      this.#turnRequested = false;
    });
    this.#context.reply(this.#context.self, nextTurn);
  }

  #admitQueued(): void {
    for (const { message, from } of this.#queued.splice(0)) this.#admit(message, from);
  }

  #respond({ type, request }: Incoming, to: Address, reply: QueueReply | Fault): void {
    const response: QueueCoordinatorResponse =
      'call' in reply ? { type: 'queueReply', request, reply } : { type: 'refused', request, fault: reply };
    if (request !== NO_REPLY && type === 'queueRequest') this.#context.reply(to, response);
  }

  #admit(message: Incoming, from: Address): void {
    if (message.type === 'handOver') this.#handOver(message, from);
    else if (this.#phase === 'vacant' && isClientCall(message)) this.#respond(message, from, MOVED);
    else if (message.type !== 'queueRequest' || !this.#parts.departure.ignores(message, from))
      this.#serve(message, from);
  }

  /** If another node leads, either it or the sender has yet to learn of a move. */
  #refusalOf(failure: Fault): Fault {
    return failure.code === 'NOT_LEADER' && this.#isLedElsewhere ? { ...failure, moved: true } : failure;
  }

  get #isLedElsewhere(): boolean {
    const { metadata } = this.#client;
    return (metadata.leaderOf(this.#parts.engine.log) ?? metadata.node) !== metadata.node;
  }

  #serve(message: QueueCoordinatorRequest | RetentionQuery, from: Address): void {
    const { engine, router, calls, retention, departure } = this.#parts;
    const { request } = message;
    const respond = (reply: QueueReply | Fault): void => {
      departure.open.delete(respond);
      // A request that fails because another coordinator moves may have had an effect here.
      const isPassedOn = 'moved' in reply && message.type === 'queueRequest' && message.ask.call !== 'acquire';
      this.#respond(message, from, isPassedOn ? fault(reply.code, reply.message) : reply);
    };
    const commit = (reply: QueueReply | Fault): void => {
      if (request === NO_REPLY) return;
      // A request that changes nothing commits nothing, so a deposed leader would answer it from stale state.
      const call = 'call' in reply && reply.call;
      const isFrequent = call === 'settle' || call === 'cancelAcquire';
      if (isFrequent || (call === 'addJobs' && !this.#client.metadata.clustered))
        engine.whenLogged(() => respond(reply));
      else engine.whenCommitted(() => this.#log.whenConfirmed((failure) => respond(failure ?? reply)));
    };
    // A sender that wants no reply could not learn of a refusal; its credit limits it instead.
    const waiting = this.#queued.length + (request === NO_REPLY ? 0 : engine.awaitingCommit + router.pendingBarriers);
    if (this.#log.failure !== null) this.#respond(message, from, this.#refusalOf(this.#log.failure));
    else if (this.#phase === 'draining') respond(fault('SHUTTING_DOWN', 'the node is stopping'));
    else if (waiting >= WAITING_MAX) respond(fault('OVERLOADED', 'too many queue requests are pending'));
    else if (this.#phase !== 'serving') this.#queued.push({ message, from });
    else if (message.type === 'queueRequest') {
      if (this.#client.metadata.clustered && request !== NO_REPLY && !isCoordinator(from)) departure.open.add(respond);
      calls.handle(message.ask, {
        principal: message.principal,
        origin: message.origin,
        recheck: recheckOf(engine, message),
        from,
        respond,
        commit,
      });
    } else
      retention.answer(message, (answer) =>
        this.#log.whenConfirmed((failure) => {
          if (failure === null)
            this.#context.reply(from, { type: 'retentionAnswer', request, ...answer } satisfies RetentionAnswer);
        }),
      );
  }

  #drain(): void {
    // A late request has started this incarnation. Any other reason than `moved` would look like a failure to its senders.
    if (this.#phase === 'vacant' || (this.#phase === 'loading' && this.#isLedElsewhere)) {
      this.#redirectQueued();
      this.#phase = 'ended';
      this.#context.stop('moved');
      return;
    }
    if (this.#phase === 'serving') {
      for (const extension of this.#parts.engine.extensions.values()) extension.draining?.();
      this.#parts.engine.checkpoint();
    }
    this.#phase = 'draining';
  }
}
