/**
 * The produce stage. The batches of every protocol pass through it: `locate → screen → validate → dispatch → reply`. Routes,
 * watches and deadlines therefore exist once per shard, not once per connection. Kind `produce`, keyed by shard, started
 * on demand.
 *
 * A request may have to wait for the lookup of its topic, for a plugin's interceptor or for the thread pool. Later
 * requests of the same connection for the same topic then wait behind it, to keep their order.
 *
 * Lives on: every shard. View: the produce requests that its shard has accepted, and batches relayed to its partitions.
 */

import type { Actor, Address, Context, Down } from '../../runtime/actor.ts';
import type { Refused } from '../../runtime/ask.ts';
import { unreachable } from '../../src/base/assert.ts';
import { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import type { Fault } from '../../src/model/faults.ts';
import { id } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import {
  BATCH_HEADER_BYTES,
  NO_PRODUCER,
  readBaseSequence,
  readMaxTimestamp,
  readRecordCount,
} from '../../src/records/batch.ts';
import { stampTime } from '../../src/records/batch-policy.ts';
import { FEW_PARTITIONS } from '../../src/requests/call.ts';
import type { TopicKey } from '../../src/requests/calls/produce.ts';
import { PARTITION_REQUEST_BYTES } from '../connection-costs.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { MetadataResponse } from '../metadata-cache/contract.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import { PoolCalls } from '../requests/pool-calls.ts';
import { type RequestServices, tooManyInFlight } from '../requests/request-context.ts';
import { Admission } from './admission.ts';
import type { Produce, Produced, Relay, Relayed } from './contract.ts';
import { Dispatcher } from './dispatcher.ts';
import { Relays } from './relay.ts';
import type { ProduceSource } from './source.ts';
import { NO_LOG, type Slot, Submission } from './submission.ts';

export interface ProduceInit {
  readonly requests: RequestServices;
  readonly mqtt?: MqttOptions;
}

type Inbox =
  | Produce
  | Relay
  | Relayed
  | Extract<PartitionResponse, { readonly type: 'appended' }>
  | Extract<MetadataResponse, { readonly type: 'topicChanged' | 'topicGone' }>
  | Refused
  | Down
  | Continuation;

/** The stage lets the shard's other actors run after admitting this many requests and replying to as many. */
const REQUESTS_PER_TURN = 64;

class ProduceStage implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #services: RequestServices;
  readonly #metadata: ShardMetadata;
  readonly #admission: Admission;
  readonly #dispatcher: Dispatcher;
  readonly #relays: Relays;
  /** Each source's requests that wait for a lookup, an interceptor or a pool call, or behind one that does. Oldest first. */
  readonly #parked = new Map<ProduceSource, Submission[]>();
  /** Requests are admitted together in a turn. Doing it between the reads of their sockets is slower. */
  readonly #arrivals: Submission[] = [];
  /** The requests that have their outcome. The replies wait for a turn, so that the journal can first start its next write. */
  readonly #completed: Submission[] = [];
  /** The charges of the requests with many batches. */
  readonly #charges = new Set<RequestMemory>();

  constructor(context: Context<Inbox>, { requests: services, mqtt }: ProduceInit) {
    this.#context = context;
    this.#services = services;
    this.#metadata = services.metadata;
    this.#admission = new Admission({
      context: context as Context<never>,
      services,
      metadata: this.#metadata,
      mqtt,
      poolCalls: new PoolCalls(context),
      resume: ({ message }) => this.#resume(message.source),
    });
    this.#dispatcher = new Dispatcher(context);
    this.#relays = new Relays(context as Context<never>, this.#dispatcher);
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'produce':
        this.#arrivals.push(new Submission(message, from, this.#finished));
        break;
      case 'appended':
        this.#dispatcher.take(-message.request)?.appended(message.baseOffset, message.begin);
        break;
      case 'relay':
        this.#relays.receive(message, from);
        break;
      case 'relayed':
        for (const row of message.rows) {
          const append = this.#dispatcher.take(row[0]);
          if (row.length === 3) append?.appended(row[1], row[2]);
          else append?.refused(row[1]);
        }
        break;
      case 'refused':
        this.#dispatcher.take(-message.request)?.refused(message.fault);
        break;
      case 'down':
        this.#dispatcher.down(message);
        break;
      case 'resume':
        message.run();
        break;
      // A lookup subscribes to these, but topics are read from the shard's metadata each time.
      case 'topicChanged':
      case 'topicGone':
        break;
      default:
        unreachable(message);
    }
  }

  /** Most calls share a turn. It would only delay the batcher's gathered batch, or the outcome of the only small batch. */
  takeCall(message: Inbox, from: Address): boolean {
    if (message.type === 'produce' && message.source.kind === 'broker' && this.#arrivals.length === 0) {
      this.#accept(new Submission(message, from, this.#finished), this.#context.monotonic(), this.#context.now());
      return !this.#dispatcher.flushIfAlone() || this.#completed.length + this.#parked.size > 0;
    }
    const isLone =
      message.type === 'appended' && this.#arrivals.length === 0 && this.#dispatcher.isLone(-message.request);
    const hasOthers = this.#completed.length > 0;
    this.receive(message, from);
    if (!isLone || hasOthers) return true;
    this.afterTurn();
    return false;
  }

  afterTurn(): void {
    if (this.#arrivals.length > 0) this.#acceptSome();
    this.#dispatcher.flush();
    this.#relays.flush();
    if (this.#completed.length > 0) this.#replyToSome();
    if (this.#arrivals.length + this.#completed.length > 0) this.#context.wake();
  }

  stopped(): void {
    for (const memory of this.#charges) memory.release();
  }

  inspect(): unknown {
    const parked = [...this.#parked.values()].reduce((sum, { length }) => sum + length, 0);
    return { parked, inFlight: this.#dispatcher.inFlight };
  }

  #acceptSome(): void {
    const monotonic = this.#context.monotonic();
    const now = this.#context.now();
    for (const submission of this.#arrivals.splice(0, REQUESTS_PER_TURN)) this.#accept(submission, monotonic, now);
  }

  #accept(submission: Submission, monotonic: number, now: number): void {
    const { message, from } = submission;
    if (message.source.isClosed) {
      message.arenaRef?.release();
      return;
    }
    const { acks, tellRefused, parts } = message.ask;
    const full = parts.length > FEW_PARTITIONS ? this.#charge(submission) : null;
    if (parts.length === 0 || full !== null) {
      message.arenaRef?.release();
      const reply: Produced['reply'] =
        full === null ? { call: 'produce', parts: [] } : { call: 'refused', fault: full };
      if (full !== null && message.source.protocol !== undefined)
        this.#services.activity?.refused(message.principal?.user, message.source.protocol, '', full);
      this.#reply(from, message, acks === 'none' && !tellRefused ? null : reply);
      return;
    }
    submission.open(monotonic);
    this.#admission.locate(submission);
    const parked = this.#parked.size === 0 ? undefined : this.#parked.get(message.source);
    if (parked !== undefined) {
      parked.push(submission);
      this.#resume(message.source);
    } else if (!this.#advance(submission, true, now)) this.#parked.set(message.source, [submission]);
  }

  /** Takes connection memory for a request with many batches. Returns a fault if there is none, and the producer then retries. */
  #charge(submission: Submission): Fault | null {
    const { ask, principal, source } = submission.message;
    const memory = new RequestMemory(this.#services.heapBudget);
    if (
      memory.take(ask.parts.length * PARTITION_REQUEST_BYTES, principal && this.#services.security.allowance(principal))
    ) {
      submission.memory = memory;
      this.#charges.add(memory);
      return null;
    }
    for (const { topic, partition, batch } of ask.parts) {
      const log = this.#metadata.topic(topic)?.partitions[partition];
      if (log !== undefined && batch.length >= BATCH_HEADER_BYTES) source.sending(log, batch);
    }
    return tooManyInFlight(memory, ask.parts.length);
  }

  /** Keeps the order of a source's requests for each topic, so that a slow plugin delays no other topic. */
  #resume(source: ProduceSource): void {
    const held = new Set<TopicKey>();
    const left = (this.#parked.get(source) ?? []).filter((submission) => {
      const isFirst = !submission.slots.some(({ key }) => held.has(key));
      if (this.#advance(submission, isFirst, this.#context.now())) return false;
      for (const { key } of submission.slots) held.add(key);
      return true;
    });
    if (left.length === 0) this.#parked.delete(source);
    else this.#parked.set(source, left);
  }

  /**
   * Takes a submission as far as it can go, and returns true once it is dispatched.
   * @param isFirst no earlier request holds it back. Otherwise only its interceptors start, so that one source cannot fill
   * the pool queue.
   */
  #advance(submission: Submission, isFirst: boolean, now: number): boolean {
    if (submission.waits === 0 && submission.step === 'screen') {
      submission.step = 'validate';
      this.#admission.screen(submission);
    }
    if (isFirst && submission.waits === 0 && submission.step === 'validate') {
      submission.step = 'dispatch';
      this.#admission.validate(submission, now);
    }
    if (!isFirst || submission.waits > 0) return false;
    this.#admission.recheck(submission);
    for (const slot of submission.slots) this.#dispatch(slot, submission.message.source);
    return true;
  }

  #dispatch(slot: Slot, source: ProduceSource): void {
    const { log, bytes } = slot;
    const isElsewhere = log !== NO_LOG && source.kind === 'redirected' && !this.#metadata.leads(log);
    const refusal = isElsewhere ? this.#metadata.notLeader(log) : slot.fault;
    if (refusal !== null) {
      if (refusal.retryable && log !== NO_LOG && bytes.length >= BATCH_HEADER_BYTES) source.sending(log, bytes);
      slot.arenaRef?.release();
      slot.refused(refusal);
      return;
    }
    const isStamped = slot.topic?.settings.timestamps === 'append';
    this.#context.time.noteTimestamp(readMaxTimestamp(bytes), isStamped);
    if (isStamped) {
      slot.appendedAt = id(this.#context.now());
      stampTime(bytes, slot.appendedAt, this.#services.crc32c);
    }
    slot.records = readRecordCount(bytes);
    slot.newProducer = source.sending(log, bytes);
    slot.follows = slot.newProducer !== NO_PRODUCER && readBaseSequence(bytes) > 0;
    this.#dispatcher.send(slot, this.#metadata.leaderOf(log) ?? this.#context.node);
  }

  readonly #finished = (submission: Submission): void => {
    if (submission.memory !== null && this.#charges.delete(submission.memory)) submission.memory.release();
    this.#countUses(submission);
    this.#completed.push(submission);
  };

  #countUses({ message: { principal, source }, slots }: Submission): void {
    if (principal === undefined || source.protocol === undefined) return;
    for (const { key, topic, fault, records, bytes } of slots)
      if (fault !== null) this.#services.activity?.refused(principal.user, source.protocol, key, fault);
      else if (topic !== undefined)
        this.#services.activity?.produced(principal.user, source.protocol, topic.id, records, bytes.length);
  }

  #replyToSome(): void {
    for (const { from, message, reply } of this.#completed.splice(0, REQUESTS_PER_TURN))
      this.#reply(from, message, reply);
  }

  #reply(to: Address, produce: Produce, reply: Produced['reply']): void {
    this.#context.callBack<Produced>(to, { type: 'produced', request: produce.request, produce, reply });
  }
}

export function makeProduceStage(context: Context<Inbox>, _key: string, init: ProduceInit): Actor<Inbox> {
  return new ProduceStage(context, init);
}
