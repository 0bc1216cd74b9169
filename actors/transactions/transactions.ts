/**
 * The transaction coordinator. Kind `transactions`, keyed from FIRST_TRANSACTION_PARTITION upwards. Each owns the
 * transactional ids that hash to its key and stores them in the internal partition of that number. It starts with the
 * node, because transactions decided before a restart need their markers even if no client returns.
 * Lives on: shard `key % shards`. View: its transactions.
 */

import type { Actor, Address, Context, Drain, Timer } from '../../runtime/actor.ts';
import { unreachable } from '../../src/base/assert.ts';
import { takeNext } from '../../src/base/take-next.ts';
import { ConnectionGuards } from '../../src/core/transaction/connection-guards.ts';
import {
  type Decision,
  end,
  expired,
  join,
  open,
  overdue,
  type World,
  type Writer,
} from '../../src/core/transaction/decide.ts';
import { decodeTransactionRecord, type TransactionRecord } from '../../src/core/transaction/record.ts';
import type { Transaction } from '../../src/core/transaction/transaction.ts';
import { Transactions } from '../../src/core/transaction/transactions.ts';
import { type Fault, failed, fault, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../src/model/ids.ts';
import { ROUND_MS_MIN } from '../../src/model/topics/erasure.ts';
import type { TransactionSummary } from '../../src/requests/calls/transactions.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import { StateLog, type StateLogMessage, type StateLogWake, type StateMachine } from '../state/log.ts';
import { checkBatches } from './batch-check.ts';
import type {
  AwaitCommits,
  TransactionsCall,
  TransactionsInit,
  TransactionsReply,
  TransactionsRequest,
  TransactionsResponse,
} from './contract.ts';
import { endingOf, TransactionMarkers } from './markers.ts';
import { OwedOffsets } from './owed-offsets.ts';

type Wake = { readonly type: 'wake' };
type Inbox = TransactionsRequest | StateLogMessage | Drain | Wake;
type Join = Extract<TransactionsCall, { readonly call: 'join' }>;
type End = Extract<TransactionsCall, { readonly call: 'end' }>;
interface Incoming {
  readonly message: TransactionsRequest;
  readonly from: Address;
  /** Set once the partitions of a logged commit have accepted its batches. `fences` is the coordinator's count before that. */
  readonly checked?: { readonly ends: readonly number[]; readonly fences: number };
  /** For `awaitCommits`: whether the commits that it found have been written. */
  readonly isOver?: () => boolean;
}
interface Waiting extends Incoming {
  readonly until: 'ended' | 'producer';
  readonly deadline: number;
}

/** The replay is deferred by this long, or until the first request, to keep node startup fast. */
const BEGIN_MS = 1_500;
/** Check intervals for pending requests, transaction timeouts and idle transactional ids. */
const TICK_MS = 250;
const TIMEOUT_TICK_MS = 1_000;
const EXPIRY_TICK_MS = 60_000;
/**
 * An `ended` record waits this long for a further record. The log has one append in flight, so a write of its own could
 * delay the next commit, which on a slow disk comes several writes later.
 */
const QUIET_MS = 2_000;
/** Limits the transactions that time out, and the ids that expire, in one check. */
const ENDED_PER_TICK = 1_000;
/** A request that waits longer fails with a retriable error. */
const WAIT_MS_MAX = 10_000;
/** Longer than that, so that an id from a slow catalog still serves the client's retry. */
const CATALOG_MS_MAX = 60_000;
/** Limit for each of the two request queues. */
const WAITING_MAX = 10_000;

const AWAITED = { call: 'awaitCommits' } as const;
const STALE_CONNECTION = 'the producer has since used a newer connection; retry the request';

export function makeTransactions(context: Context<Inbox>, key: string, init: TransactionsInit): Actor<Inbox> {
  return new TransactionsActor(context, id<PartitionId>(Number(key)), init);
}

class TransactionsActor implements Actor<Inbox>, StateMachine<TransactionRecord> {
  readonly owner = 'transactions';
  readonly #context: Context<Inbox>;
  readonly #init: TransactionsInit;
  readonly #log: StateLog<TransactionRecord>;
  readonly #markers: TransactionMarkers;
  readonly #offsets: OwedOffsets;
  #transactions: Transactions;
  #guards = new ConnectionGuards();
  #begun = false;
  #draining = false;
  #queued: Incoming[] = [];
  #waiting: Waiting[] = [];
  /** Transactions whose markers are written, but whose `ended` record awaits a writable log. */
  readonly #awaitingEndRecord = new Set<Transaction>();
  /** Unused producer ids obtained from the catalog. */
  readonly #unusedProducerIds: number[] = [];
  #awaitsProducerId = false;
  #timer: Timer | null = null;
  #wakesAt = Number.POSITIVE_INFINITY;
  #expiryAt = 0;
  #erasureAt = 0;
  /** When the deferred records are written, on the monotonic clock. */
  #writesAt = Number.POSITIVE_INFINITY;
  /** Counts the final `awaitCommits` calls. A check of batches from before one of them no longer counts. */
  #fences = 0;

  constructor(context: Context<Inbox>, partition: PartitionId, init: TransactionsInit) {
    this.#context = context;
    this.#init = init;
    this.#transactions = new Transactions(init.transactionBudget);
    this.#log = new StateLog(context, partition, this, init.codec, init.metadata);
    const source = { metadata: init.metadata, log: partition, epoch: () => this.#log.epoch };
    this.#markers = new TransactionMarkers(context as unknown as Context<never>, source, (one) =>
      this.#markersWritten(one),
    );
    this.#offsets = new OwedOffsets(context as unknown as Context<never>, source, (one, rest) => {
      if (this.#log.refusal !== null) return false;
      this.#finish({ transaction: one.id, at: context.now(), type: 'owed', ...rest });
      return true;
    });
    this.#wakeAfter(BEGIN_MS);
  }

  receive(message: Inbox, from: Address): void {
    if (!this.#begun) this.#begin();
    if (!this.#log.receive(message, from)) this.#handle(message as Exclude<Inbox, StateLogWake>, from);
    if (this.#draining) this.#log.write(0);
    this.#log.flush();
    this.#arm();
    if (this.#draining && this.#log.idle) this.#context.stop();
  }

  inspect(): unknown {
    const { size, ongoing, ending } = this.#transactions;
    return { transactions: size, ongoing: ongoing.size, ending: ending.size, waiting: this.#waiting.length };
  }

  stopped(): void {
    this.#transactions.dispose();
  }

  #begin(): void {
    this.#begun = true;
    this.#log.start();
  }

  // ---- StateMachine

  reset(): void {
    this.#transactions.dispose();
    this.#transactions = new Transactions(this.#init.transactionBudget);
    this.#guards = new ConnectionGuards(this.#context.now());
    this.#markers.reset();
    this.#offsets.reset();
    this.#awaitingEndRecord.clear();
    const reason = fault('UNAVAILABLE', 'the transaction coordinator is reloading its state');
    for (const { message, from } of this.#waiting.splice(0)) this.#respond(message, from, { ok: false, fault: reason });
  }

  apply(record: TransactionRecord): void {
    this.#transactions.apply(record);
  }

  decode(value: unknown): TransactionRecord | null {
    return decodeTransactionRecord(value);
  }

  snapshot(): Iterable<TransactionRecord> {
    return this.#transactions.snapshot();
  }

  /** Resumes writing markers for decided transactions, and serves the queued requests. */
  loaded(): void {
    // This runs again after a backoff, so skip transactions whose markers are already written.
    for (const one of this.#transactions.ending)
      if (this.#log.loaded && !this.#awaitingEndRecord.has(one)) this.#sendEnding(one);
    for (const one of this.#transactions.all()) if (this.#log.loaded && !one.ending) this.#offsets.due(one);
    for (const incoming of this.#queued.splice(0)) this.#serve(incoming);
  }

  // ---- inbox

  #handle(message: Exclude<Inbox, StateLogWake>, from: Address): void {
    switch (message.type) {
      case 'transact':
        this.#admit({ message, from });
        break;
      case 'resume':
        message.run();
        break;
      case 'wake':
        this.#wakesAt = Number.POSITIVE_INFINITY;
        this.#tick();
        break;
      case 'drain':
        this.#drain();
        break;
      case 'metadataChanged':
        if (this.#log.refusal === null) this.#resend();
        break;
      case 'down':
        break;
      default:
        unreachable(message);
    }
  }

  #admit(incoming: Incoming): void {
    const { message, from } = incoming;
    const servable = this.#log.loaded || this.#log.failure !== null;
    const refuse = (reason: Fault): void => this.#respond(message, from, { ok: false, fault: reason });
    if (this.#draining) refuse(fault('SHUTTING_DOWN', 'the node is stopping'));
    else if (servable && !this.#log.overloaded) this.#serve(incoming);
    else if (!servable && this.#queued.length < WAITING_MAX) this.#queued.push(incoming);
    else refuse(fault('OVERLOADED', 'too many transaction coordinator requests are pending'));
  }

  #serve(incoming: Incoming): void {
    const failure = this.#log.failure;
    if (failure !== null) this.#respond(incoming.message, incoming.from, { ok: false, fault: failure });
    else this.#dispatch(incoming);
  }

  #dispatch(incoming: Incoming): void {
    const { ask } = incoming.message;
    switch (ask.call) {
      case 'open':
        this.#carryOut(incoming, open(this.#transactions, ask, this.#world), (writer) => {
          this.#guards.hear(this.#transactions.get(ask.transaction), ask.openedAt);
          return { call: 'open', ...writer };
        });
        break;
      case 'join': {
        const decision = join(this.#transactions, ask, this.#context.now());
        if (this.#mayBeStale(incoming, ask, decision))
          this.#refuse(incoming, fault('CONCURRENT_TRANSACTIONS', STALE_CONNECTION));
        else this.#carryOut(incoming, decision, (joined) => ({ call: 'join', ...joined }));
        break;
      }
      case 'end':
        this.#end(incoming, ask);
        break;
      case 'inspect':
        this.#inspect(incoming, ask.transaction);
        break;
      case 'awaitCommits':
        this.#awaitCommits(incoming, ask);
        break;
      case 'list':
        this.#reply(incoming, listOf(this.#transactions, this.#context.now()));
        break;
      default:
        unreachable(ask);
    }
  }

  get #world(): World {
    return {
      now: this.#context.now(),
      fresh: this.#unusedProducerIds[0] ?? null,
      timeoutMsMax: this.#init.transactionMsMax,
    };
  }

  /**
   * Responds once the markers are written, without waiting for the `ended` record: a restart would just resend them.
   */
  #end(incoming: Incoming, ask: End): void {
    const decision = end(this.#transactions, ask, this.#world);
    const { checked } = incoming;
    const replyOf = (writer: Writer): TransactionsReply => ({
      call: 'end',
      ...writer,
      ...(checked && { ends: checked.ends }),
    });
    const decides = decision.kind === 'wait' && decision.records.length > 0;
    if (ask.protocol === 1 && this.#mayBeStale(incoming, ask, decision))
      this.#refuse(incoming, fault('OVERLOADED', STALE_CONNECTION));
    else if (decides && ask.logged?.batches.length && checked?.fences !== this.#fences) this.#check(incoming, ask);
    else if (decision.kind !== 'done') this.#carryOut(incoming, decision, replyOf);
    else this.#respond(incoming.message, incoming.from, { ok: true, value: replyOf(decision.reply) });
  }

  /** The request is then decided from scratch, because its producer may have been fenced meanwhile. */
  #check(incoming: Incoming, { transaction, logged }: End): void {
    const [context, fences] = [this.#context as unknown as Context<never>, this.#fences];
    checkBatches(context, this.#init.metadata, transaction, logged?.batches ?? [], (ends) => {
      const refusal = ends.ok ? this.#log.refusal : ends.fault;
      if (refusal !== null) this.#respond(incoming.message, incoming.from, { ok: false, fault: refusal });
      else if (ends.ok) this.#admit({ ...incoming, checked: { ends: ends.value, fences } });
    });
  }

  /** Without `isFinal` it does not wait for the log, which a backup's cut may be holding. */
  #awaitCommits(incoming: Incoming, ask: AwaitCommits): void {
    const wait = (): void => {
      const tests = [...this.#testsFor(ask)];
      const isOver = (): boolean => tests.every((test) => test());
      if (isOver()) this.#awaited(incoming);
      else this.#wait({ ...incoming, isOver }, 'ended');
    };
    if (this.#log.acknowledgedTo < (ask.heldAt ?? 0)) {
      this.#respond(incoming.message, incoming.from, failed('UNAVAILABLE', 'a decision is being written'));
      return;
    }
    if (!ask.isFinal) return void wait();
    this.#fences++;
    this.#log.whenConfirmed((refused) => (refused === null ? wait() : this.#refuse(incoming, refused)));
  }

  *#testsFor({ logs, group }: AwaitCommits): Generator<() => boolean> {
    for (const one of new Set([...this.#transactions.ending, ...this.#offsets.debtors])) {
      const { effects, places, owed } = one;
      if (group !== undefined) {
        if (owed?.group === group) yield this.#offsets.awaiting(one);
      } else if (effects !== undefined && this.#markers.isSending(one)) {
        // The batches of a large commit are in an open transaction, and become readable with its markers.
        const written = [...effects.batches.map(([log]) => log), ...places.keys()];
        if (written.some((log) => logs?.includes(log) ?? true)) yield () => one.effects !== effects;
      }
    }
  }

  #awaited(incoming: Incoming): void {
    const { message, from } = incoming;
    if ('isFinal' in message.ask) this.#reply(incoming, AWAITED);
    else this.#respond(message, from, { ok: true, value: AWAITED });
  }

  /** In protocol 1, a request on an older connection may belong to a finished transaction. */
  #mayBeStale({ from }: Incoming, { transaction, openedAt }: Join | End, decision: Decision<unknown>): boolean {
    const one = this.#transactions.get(transaction);
    return openedAt !== undefined && this.#guards.requiresRetry(one, { name: from.name, openedAt }, decision);
  }

  #carryOut<R>(incoming: Incoming, decision: Decision<R>, replyOf: (reply: R) => TransactionsReply): void {
    if (decision.kind === 'refused') this.#refuse(incoming, decision.fault);
    else {
      const refusal = decision.records.length === 0 ? null : this.#log.refusal;
      if (refusal !== null) {
        this.#refuse(incoming, refusal);
        return;
      }
      this.#propose(decision.records);
      if (decision.kind === 'done') this.#reply(incoming, replyOf(decision.reply));
      else this.#wait(incoming, decision.until);
    }
  }

  #propose(records: readonly TransactionRecord[]): void {
    for (const record of records) {
      const used = record.type === 'opened' ? record.producer : record.type === 'ending' ? record.next : -1;
      if (used === this.#unusedProducerIds[0]) this.#unusedProducerIds.shift();
      this.#log.propose(record);
    }
    for (const { type, transaction } of records) {
      const one = this.#transactions.get(transaction) as Transaction;
      if (type === 'ending') this.#log.whenCommitted((refused) => refused === null && this.#sendEnding(one));
    }
  }

  #sendEnding(one: Transaction): void {
    this.#markers.begin(one, (sender) => endingOf(one, sender));
  }

  #wait(incoming: Incoming, until: Waiting['until']): void {
    if (this.#waiting.length >= WAITING_MAX) {
      this.#refuse(incoming, fault('OVERLOADED', 'too many requests are waiting for transactions to end'));
      return;
    }
    const deadline = this.#context.monotonic() + WAIT_MS_MAX;
    this.#waiting.push({ ...incoming, until, deadline });
    if (incoming.message.ask.call !== 'end') this.#offsets.send();
    if (until === 'producer') this.#requestProducerId();
  }

  #requestProducerId(): void {
    if (this.#awaitsProducerId) return;
    this.#awaitsProducerId = true;
    askCatalog<'producer'>(this.#context, { type: 'producer' }, this.#context.monotonic() + CATALOG_MS_MAX, (reply) => {
      this.#awaitsProducerId = false;
      if (!reply.ok) return;
      this.#unusedProducerIds.push(reply.value.producerId);
      this.#decideAgain((one) => one.until === 'producer');
    });
  }

  /** Re-evaluates the matching requests in arrival order. */
  #decideAgain(which: (waiting: Waiting) => boolean): void {
    const again = new Set(this.#waiting.filter(which));
    if (again.size === 0) return;
    this.#waiting = this.#waiting.filter((waiting) => !again.has(waiting));
    for (const one of again)
      if (one.isOver === undefined) this.#serve(one);
      else this.#awaited(one);
  }

  // ---- completion and timers

  /** Completes a transaction whose markers are all written. */
  #markersWritten(one: Transaction): void {
    if (this.#transactions.get(one.id) !== one || !one.ending) return;
    if (this.#log.refusal !== null) {
      this.#awaitingEndRecord.add(one);
      return;
    }
    this.#markers.forget(one);
    this.#offsets.due(one);
    this.#finish({ transaction: one.id, at: this.#context.now(), type: 'ended' });
  }

  /** Notes that something is written elsewhere. If the record is lost, that is only written again, so nothing waits for it. */
  #finish(record: TransactionRecord): void {
    this.#log.defer(record);
    this.#writesAt = this.#context.monotonic() + QUIET_MS;
    this.#decideAgain(
      ({ until, isOver, message: { ask } }) =>
        isOver?.() ?? (until === 'ended' && 'transaction' in ask && ask.transaction === record.transaction),
    );
  }

  #resend(): void {
    this.#markers.tick();
    this.#offsets.tick();
  }

  #tick(): void {
    const now = this.#context.monotonic();
    const late = this.#waiting.filter(({ deadline }) => now >= deadline);
    this.#waiting = this.#waiting.filter(({ deadline }) => now < deadline);
    for (const one of late) {
      const reason =
        one.until === 'ended'
          ? fault('CONCURRENT_TRANSACTIONS', 'transaction markers are still being written')
          : fault('UNAVAILABLE', 'no producer id is available yet');
      this.#refuse(one, reason);
    }
    if (this.#waiting.some(({ until }) => until === 'producer')) this.#requestProducerId();
    if (now >= this.#writesAt) {
      this.#writesAt = Number.POSITIVE_INFINITY;
      this.#log.write(0);
    }
    if (this.#log.refusal !== null) return;
    this.#resend();
    this.#eraseHistory(now);
    for (const one of [...this.#awaitingEndRecord]) {
      this.#awaitingEndRecord.delete(one);
      this.#markersWritten(one);
    }
    const { time } = this.#context;
    const timedOut = overdue(this.#transactions, time.now(), (timeoutMs) => time.expiryTime(timeoutMs));
    for (const record of takeNext(timedOut, ENDED_PER_TICK)) {
      this.#context.log.info({ transaction: record.transaction }, 'transaction aborted: timeout exceeded');
      this.#propose([record]);
    }
    if (now < this.#expiryAt) return;
    const idle = takeNext(
      expired(this.#transactions, time.expiryTime(this.#init.transactionalIdMs), this.#init.transactionalIdMs),
      ENDED_PER_TICK,
    );
    this.#propose(idle);
    if (idle.length < ENDED_PER_TICK) this.#expiryAt = now + EXPIRY_TICK_MS;
    else this.#wakeAfter(TICK_MS);
  }

  /** The log has copies of the records of logged commits, until a snapshot replaces them. */
  #eraseHistory(now: number): void {
    const withinMs = this.#init.metadata.eraseWithinMs();
    if (withinMs === undefined || now < this.#erasureAt) return;
    this.#erasureAt = now + ROUND_MS_MIN - TIMEOUT_TICK_MS;
    this.#log.eraseWithin(withinMs);
  }

  /** Schedules the single timer for the most urgent check. */
  #arm(): void {
    const { ending, ongoing, size } = this.#transactions;
    const isBusy = ending.size + this.#waiting.length > 0 || this.#offsets.isBusy;
    if (isBusy) this.#wakeAfter(TICK_MS);
    else if (Number.isFinite(this.#writesAt)) this.#wakeAfter(this.#writesAt - this.#context.monotonic());
    else if (ongoing.size > 0) this.#wakeAfter(TIMEOUT_TICK_MS);
    else if (size > 0 && this.#init.metadata.eraseWithinMs() !== undefined) this.#wakeAfter(ROUND_MS_MIN);
    else if (size > 0) this.#wakeAfter(EXPIRY_TICK_MS);
  }

  #wakeAfter(ms: number): void {
    const at = this.#context.monotonic() + ms;
    if (at >= this.#wakesAt) return;
    this.#timer?.cancel();
    this.#wakesAt = at;
    this.#timer = this.#context.after(ms, { type: 'wake' });
  }

  /** Rejects waiting requests. Unfinished markers are resent after the next start. */
  #drain(): void {
    this.#draining = true;
    this.#offsets.send();
    const reason = fault('SHUTTING_DOWN', 'the node is stopping');
    for (const { message, from } of [...this.#queued.splice(0), ...this.#waiting.splice(0)])
      this.#respond(message, from, { ok: false, fault: reason });
  }

  // ---- responses

  #inspect(incoming: Incoming, transaction: string): void {
    const one = this.#transactions.get(transaction);
    if (one === undefined)
      this.#refuse(incoming, fault('UNKNOWN_TRANSACTION', `there is no transactional id ${transaction}`));
    else this.#reply(incoming, { call: 'inspect', report: reportOf(one, this.#context.now()) });
  }

  /** Responds once all earlier proposals are committed. */
  #reply({ message, from }: Incoming, value: TransactionsReply): void {
    this.#log.whenCommitted((refused) => {
      this.#respond(message, from, refused === null ? { ok: true, value } : { ok: false, fault: refused });
    });
  }

  #refuse({ message, from }: Incoming, reason: Fault): void {
    this.#log.whenCommitted((refused) => {
      const { code, message: text } = refused ?? reason;
      this.#respond(message, from, failed(code, text));
    });
  }

  #respond(message: TransactionsRequest, to: Address, result: Result<TransactionsReply>): void {
    const response: TransactionsResponse = { type: 'transacted', request: message.request, result };
    this.#context.reply(to, response);
  }
}

function summaryOf(
  { id: transaction, producer, epoch, state, startedAt }: Transaction,
  now: number,
): TransactionSummary {
  const openMs = startedAt < 0 ? -1 : Math.max(0, now - startedAt);
  return { transaction, producer, epoch, state, startedAt, openMs };
}

function listOf(all: Transactions, now: number): Extract<TransactionsReply, { readonly call: 'list' }> {
  return { call: 'list', transactions: [...all.all()].map((one) => summaryOf(one, now)) };
}

function reportOf(one: Transaction, now: number): ReplyOf<'inspectTransaction'> {
  const places = [...one.places.values()].map(([, topic, index]) => ({
    topic: id<TopicId>(topic),
    partition: id<PartitionIndex>(index),
  }));
  return { call: 'inspectTransaction', ...summaryOf(one, now), timeoutMs: one.timeoutMs, places };
}
