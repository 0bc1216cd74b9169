/**
 * Owns queues, their bindings and their leases. Kind `queue-coordinator`, keyed by its state log, from
 * FIRST_QUEUE_PARTITION upwards. It serves one replay of that log and then stops, which tells its consumers to register
 * again; the starter brings it back on the log's leader.
 * Lives on: shard `key % shards`, which is that of its partition queues' partitions. View: its queues.
 */

import type { Actor, ActorFactory, Address, Context, Down, Message } from '../runtime/actor.ts';
import { isMoveRecord } from '../src/delivery/move.ts';
import { QUEUE_RECORD_TYPES } from '../src/delivery/queue-state.ts';
import { type Fault, fault } from '../src/model/faults.ts';
import { id, type PartitionId } from '../src/model/ids.ts';
import { type EmitMetric, queueSamples } from '../src/model/metrics.ts';
import type { QueueReply } from '../src/requests/queues.ts';
import { BrokerClient } from './delivery/broker-client.ts';
import { markInUse } from './delivery/in-use.ts';
import { resume } from './messaging/continuation.ts';
import { QueueCalls } from './queue-coordinator/calls.ts';
import {
  NO_REPLY,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  type RetentionAnswer,
  type RetentionQuery,
} from './queue-coordinator/contract.ts';
import { Dispatcher } from './queue-coordinator/dispatcher.ts';
import { type CoordinatorRecord, Engine, type QueueCoordinatorInit } from './queue-coordinator/engine.ts';
import type { ExtensionFactory } from './queue-coordinator/extension.ts';
import { extensionHost } from './queue-coordinator/host.ts';
import { LossGuard } from './queue-coordinator/loss-guard.ts';
import { Retention } from './queue-coordinator/retention.ts';
import { recheckOf } from './queue-coordinator/rights.ts';
import { RoutedPublisher } from './queue-coordinator/routed-publisher.ts';
import { Router } from './queue-coordinator/router.ts';
import { StateLog, type StateMachine } from './state/log.ts';

type Extensions = Readonly<Record<string, ExtensionFactory>>;
type Incoming = QueueCoordinatorRequest | RetentionQuery;

/** Limits the requests that wait for the replay, and those that wait for a commit or a barrier. */
const WAITING_MAX = 50_000;

/** @param extensions must include those of disabled protocols, because their records may be in the log. */
export const queueCoordinatorWith =
  (extensions: Extensions): ActorFactory<QueueCoordinatorInit> =>
  (context, key, init) =>
    new QueueCoordinator(context, id(Number(key)), init, extensions);

function assemble(engine: Engine, extensions: Extensions) {
  const router = new Router(engine);
  const publisher = new RoutedPublisher(engine);
  const guard = new LossGuard(engine, router);
  router.onUndelivered = (message, rejected) => publisher.noteUndelivered(message, rejected);
  engine.reader.mayRead = (log, waiter) => guard.mayRead(log, waiter);
  for (const [name, create] of Object.entries(extensions))
    engine.extensions.set(name, create(extensionHost(name, engine, router, publisher)));
  const calls = new QueueCalls(engine, router, publisher);
  return { engine, router, publisher, calls, dispatcher: new Dispatcher(engine), retention: new Retention(engine) };
}

class QueueCoordinator implements Actor, StateMachine<CoordinatorRecord> {
  readonly #context: Context;
  readonly #client: BrokerClient;
  readonly #extensions: Extensions;
  readonly #log: StateLog<CoordinatorRecord>;
  readonly #queued: { readonly message: Incoming; readonly from: Address }[] = [];
  #parts: ReturnType<typeof assemble>;
  #phase: 'loading' | 'starting' | 'serving' | 'draining' | 'ended' = 'loading';
  #turnRequested = false;

  constructor(context: Context, log: PartitionId, init: QueueCoordinatorInit, extensions: Extensions) {
    this.#extensions = extensions;
    this.#context = context;
    this.#client = new BrokerClient(context, init);
    let requests = 0;
    this.#log = new StateLog(context, log, this, init.codec, () => ++requests, init.metadata);
    this.#parts = assemble(new Engine(this.#client, init, log, this.#log), extensions);
    this.#log.start();
  }

  receive(message: Message, from: Address): void {
    if (this.#log.receive(message, from) || this.#phase === 'ended') return;
    const { engine, calls } = this.#parts;
    engine.now = this.#context.now();
    if (message.type === 'queueRequest' || message.type === 'retentionQuery') this.#admit(message as Incoming, from);
    else if (message.type === 'drain') this.#drain();
    else if (this.#phase === 'draining') message.lease?.release();
    else if (message.type === 'sharedReadEnded') engine.reader.wakeJoined();
    else this.#client.receive(message);
    if (message.type === 'down' && this.#phase === 'serving') {
      const { address } = message as Down;
      calls.consumers.down(address);
      for (const extension of engine.extensions.values()) extension.down?.(address);
    }
    engine.seal();
  }

  afterTurn(): void {
    if (this.#phase === 'serving') this.#work();
    else this.#flush();
    if (this.#phase === 'draining' && this.#log.idle) this.#context.stop();
  }

  /** Reports the queues of extensions. MQTT has one per session, so those share a series. */
  metrics(emit: EmitMetric): void {
    if (this.#phase !== 'serving') return;
    const sessions = { count: 0, pending: 0, leased: 0 };
    for (const queue of this.#parts.engine.state.visible()) {
      const { extension, ref, window } = queue;
      if (extension === 'mqtt') {
        sessions.count++;
        sessions.pending += queue.ready + window.counts.delayed + window.counts.parked;
        sessions.leased += window.counts.leased;
      } else if (extension !== undefined)
        for (const sample of queueSamples(`${extension}:${ref.name}`, queue.report(0, []))) emit(...sample);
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
    if (this.#phase === 'serving')
      for (const extension of this.#parts.engine.extensions.values()) extension.deposed?.();
    if (this.#phase !== 'loading') {
      this.#phase = 'ended';
      this.#context.stop();
      return;
    }
    const { state, init, log } = this.#parts.engine;
    state.dispose();
    this.#parts = assemble(new Engine(this.#client, init, log, this.#log), this.#extensions);
  }

  apply(record: CoordinatorRecord): void {
    this.#parts.engine.apply(record);
  }

  decode(value: unknown): CoordinatorRecord | null {
    const record = value as CoordinatorRecord | null;
    if (typeof record?.type !== 'string') return null;
    const known =
      record.type === 'extension'
        ? Object.hasOwn(this.#extensions, record.name)
        : QUEUE_RECORD_TYPES.has(record.type) || isMoveRecord(record);
    return known ? record : null;
  }

  snapshot(): Iterable<CoordinatorRecord> {
    return this.#parts.engine.snapshot();
  }

  loaded(): void {
    if (this.#log.failure !== null) this.#admitQueued();
    if (this.#phase !== 'loading' || this.#log.refusal !== null) return;
    this.#phase = 'starting';
    markInUse(this.#client, () => this.#client.topics.start((deleted) => this.#topicsChanged(deleted)));
  }

  // ---- serving

  #topicsChanged(deleted: boolean): void {
    const { engine, router, calls } = this.#parts;
    for (const queue of deleted ? engine.state.queues.values() : []) if (engine.isOrphaned(queue)) engine.delete(queue);
    engine.topicsVersion++;
    router.topicsChanged();
    calls.bindings.topicsChanged();
    if (this.#phase === 'starting') this.#start();
    else for (const extension of engine.extensions.values()) extension.topicsChanged?.();
  }

  #start(): void {
    const { engine, router, calls } = this.#parts;
    this.#phase = 'serving';
    engine.replaying = false;
    for (const queue of engine.state.queues.values()) {
      queue.beginRecovery();
      queue.wake();
    }
    engine.pages.refreshStale();
    router.start();
    calls.bindings.start();
    for (const extension of engine.extensions.values()) extension.loaded?.();
    this.#admitQueued();
  }

  #work(): void {
    const { engine, router, dispatcher, publisher } = this.#parts;
    engine.beginTurn();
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

  #endWork(): void {
    const { engine, router, publisher } = this.#parts;
    publisher.confirm();
    router.advanceBarriers();
    publisher.flush();
    if ((engine.endTurn() || router.busy) && !this.#turnRequested) this.#requestTurn();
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

  #admit(message: Incoming, from: Address): void {
    const { engine, router, calls, retention } = this.#parts;
    const { request } = message;
    const respond = (reply: QueueReply | Fault): void => {
      const response: QueueCoordinatorResponse =
        'call' in reply ? { type: 'queueReply', request, reply } : { type: 'refused', request, fault: reply };
      if (request !== NO_REPLY && message.type === 'queueRequest') this.#context.reply(from, response);
    };
    const commit = (reply: QueueReply | Fault): void => {
      if (request === NO_REPLY) return;
      // A request that changes nothing commits nothing, so a deposed leader would answer it from stale state.
      const isFrequent = 'call' in reply && (reply.call === 'settle' || reply.call === 'cancelAcquire');
      engine.whenCommitted(() =>
        isFrequent ? respond(reply) : this.#log.whenConfirmed((failure) => respond(failure ?? reply)),
      );
    };
    // A sender that wants no reply could not learn of a refusal; its credit limits it instead.
    const waiting = this.#queued.length + (request === NO_REPLY ? 0 : engine.awaitingCommit + router.pendingBarriers);
    if (this.#log.failure !== null) respond(this.#log.failure);
    else if (this.#phase === 'draining') respond(fault('SHUTTING_DOWN', 'the node is stopping'));
    else if (waiting >= WAITING_MAX) respond(fault('OVERLOADED', 'too many queue requests are pending'));
    else if (this.#phase !== 'serving') this.#queued.push({ message, from });
    else if (message.type === 'queueRequest')
      calls.handle(message.ask, {
        principal: message.principal,
        origin: message.origin,
        recheck: recheckOf(engine, message),
        from,
        respond,
        commit,
      });
    else
      retention.answer(message, (lowest, counted) =>
        this.#log.whenConfirmed((failure) => {
          if (failure === null)
            this.#context.reply(from, { type: 'retentionAnswer', request, lowest, counted } satisfies RetentionAnswer);
        }),
      );
  }

  #drain(): void {
    if (this.#phase === 'serving') {
      for (const extension of this.#parts.engine.extensions.values()) extension.draining?.();
      this.#parts.engine.checkpoint();
    }
    this.#phase = 'draining';
  }
}
