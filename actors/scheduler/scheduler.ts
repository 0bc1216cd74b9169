/**
 * Holds delayed, repeating and deduplicated messages and appends them to their partitions when they are due. Kind `scheduler`, keyed by its state
 * log. It starts on demand, and once it has been used, also with the node and after a failover.
 *
 * The handle by which a client cancels a delayed message contains the message's original due time. The scheduler therefore
 * remembers its latest 16 shifts for steps of the clock, so that it can still find the message of an older handle.
 *
 * When the clock steps, the scheduler logs a shift of the due times, and writes a snapshot with the new ones.
 *
 * Lives on: shard `key % shards`. View: the waiting messages of its partitions.
 */

import type { Actor, Address, Context, Message } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import { decodeScheduleRecord, type ScheduleRecord } from '../../src/core/delivery/schedule/schedule.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import type { CompileCron } from '../../src/model/queues/repeat.ts';
import { eraseWithinMsOf } from '../../src/model/topics/erasure.ts';
import type { SchedulingReply } from '../../src/requests/calls/scheduling.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { markInUse } from '../delivery/in-use.ts';
import type { WithServices } from '../requests/request-context.ts';
import { StateLog, type StateMachine } from '../state/log.ts';
import type { StateCodec } from '../state/record.ts';
import { SchedulerCalls } from './calls.ts';
import type { SchedulerLimits, SchedulerRequest, SchedulerResponse } from './contract.ts';
import { Tenure } from './tenure.ts';

export interface SchedulerInit extends WithServices {
  readonly codec: StateCodec;
  readonly schedulerLimits: SchedulerLimits;
  readonly schedulerBudget: HeapBudget;
  readonly compileCron: CompileCron;
}

interface Incoming extends SchedulerRequest {
  readonly from: Address;
}

/** Requests are refused while this much is pending. */
const PENDING_BYTES_MAX = 16 * MIB;

const bytesOf = ({ ask }: SchedulerRequest): number =>
  2 * KIB + ('batch' in ask ? ask.batch.length : 0) + ('times' in ask ? (ask.ids ? 600 : 16) * ask.times.length : 0);

export function makeScheduler(context: Context, key: string, init: SchedulerInit): Actor {
  return new Scheduler(context, id<PartitionId>(Number(key)), init);
}

class Scheduler implements Actor, StateMachine<ScheduleRecord> {
  readonly owner = 'schedulers';
  readonly #context: Context;
  readonly #client: BrokerClient;
  readonly #log: StateLog<ScheduleRecord>;
  #tenure: Tenure;
  /** Null until this tenure's log is writable. */
  #calls: SchedulerCalls | null = null;
  readonly #queued: Incoming[] = [];
  readonly #serving = new Set<Incoming>();
  #pendingBytes = 0;
  #usage: 'unmarked' | 'marking' | 'marked' = 'unmarked';
  #draining = false;

  constructor(context: Context, partition: PartitionId, init: SchedulerInit) {
    this.#context = context;
    this.#client = new BrokerClient(context, init);
    this.#log = new StateLog(context, partition, this, init.codec, init.metadata);
    this.#tenure = new Tenure({
      context,
      partition,
      log: this.#log,
      client: this.#client,
      limits: init.schedulerLimits,
      budget: init.schedulerBudget,
      crc32c: init.codec.crc32c,
      security: init.requests.security,
      compileCron: init.compileCron,
    });
    this.#client.topics.start((deleted) => {
      this.#calls?.topicsChanged(deleted);
      this.loaded();
    });
    this.#log.start();
  }

  receive(message: Message, from: Address): void {
    if (message.type === 'scheduling') this.#admit({ ...(message as SchedulerRequest), from });
    else if (message.type === 'drain') {
      this.#draining = true;
      this.#endTenure(fault('SHUTTING_DOWN', 'the node is stopping'));
    } else if (!this.#log.receive(message, from)) this.#client.receive(message);
  }

  afterTurn(): void {
    if (this.#log.refusal === null) this.#calls?.followClock();
    this.#serveQueued();
    this.#log.flush();
    this.#client.afterTurn();
    if (this.#draining && this.#log.idle) this.#context.stop();
  }

  inspect(): unknown {
    return { waiting: this.#tenure.schedule.count, pendingBytes: this.#pendingBytes };
  }

  stopped(): void {
    this.#tenure.dispose();
  }

  // ---- StateMachine

  reset(): void {
    this.#endTenure(fault('UNAVAILABLE', 'the scheduler is reloading its state'));
    this.#tenure.dispose();
    this.#tenure = new Tenure(this.#tenure.services);
  }

  apply(record: ScheduleRecord): void {
    this.#tenure.schedule.apply(record);
    if (record.type === 'repeat') this.#tenure.repeatedTopics.add(record.topic);
    if (record.type !== 'moveFinished' && record.type !== 'cancelled') return;
    const { metadata } = this.#client;
    const withinMs = eraseWithinMsOf(metadata, metadata.topic(record.topic)) ?? Number.POSITIVE_INFINITY;
    this.#tenure.eraseWithinMs = Math.min(this.#tenure.eraseWithinMs, withinMs);
  }

  decode(value: unknown): ScheduleRecord | null {
    return decodeScheduleRecord(value);
  }

  snapshot(): Iterable<ScheduleRecord> {
    return this.#tenure.schedule.snapshot();
  }

  loaded(): void {
    if (this.#log.refusal === null && this.#client.topics.loaded && !this.#draining)
      this.#calls ??= new SchedulerCalls(this.#tenure);
  }

  // ---- requests

  #admit(incoming: Incoming): void {
    const overloaded = this.#pendingBytes >= PENDING_BYTES_MAX;
    this.#pendingBytes += bytesOf(incoming);
    if (overloaded) this.#refuse(incoming, fault('OVERLOADED', 'too many scheduler requests are pending'));
    else this.#queued.push(incoming);
  }

  #serveQueued(): void {
    const failure = this.#draining ? fault('SHUTTING_DOWN', 'the node is stopping') : this.#log.failure;
    if (failure !== null) for (const incoming of this.#queued.splice(0)) this.#refuse(incoming, failure);
    // Without the mark, nothing would start this actor after a restart.
    if (this.#usage === 'unmarked' && this.#queued.some(({ ask }) => 'batch' in ask)) {
      this.#usage = 'marking';
      markInUse(this.#client, () => {
        this.#usage = 'marked';
      });
    }
    if (this.#calls === null || this.#usage === 'marking') return;
    for (const incoming of this.#queued.splice(0)) {
      this.#serving.add(incoming);
      this.#calls.serve(incoming.ask, (outcome) => this.#complete(incoming, outcome));
    }
  }

  #complete(incoming: Incoming, outcome: Result<SchedulingReply>): void {
    assert(this.#serving.has(incoming), 'a request must have one outcome');
    this.#serving.delete(incoming);
    // A deposed leader must not report that a job is absent.
    this.#log['messageIds' in incoming.ask ? 'whenConfirmed' : 'whenCommitted']((refused) => {
      if (refused !== null) this.#refuse(incoming, refused);
      else if (!outcome.ok) this.#refuse(incoming, outcome.fault);
      else this.#respond(incoming, { type: 'schedulingDone', request: incoming.request, reply: outcome.value });
    });
  }

  #endTenure(reason: Fault): void {
    this.#tenure.end();
    this.#calls = null;
    for (const incoming of this.#serving) this.#refuse(incoming, reason);
    this.#serving.clear();
  }

  #refuse(incoming: Incoming, reason: Fault): void {
    this.#respond(incoming, { type: 'refused', request: incoming.request, fault: reason });
  }

  #respond(incoming: Incoming, response: SchedulerResponse): void {
    this.#pendingBytes -= bytesOf(incoming);
    assert(this.#pendingBytes >= 0, 'more bytes were released than were pending');
    this.#context.reply(incoming.from, response);
  }
}
