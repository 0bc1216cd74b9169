/**
 * The transaction coordinator's rules. Each function reads the state and returns records with a reply, a condition to
 * wait for, or a fault. A request that waited is evaluated again from scratch.
 *
 * A transactional id belongs to one producer id and epoch. A new producer instance bumps the epoch and aborts any open
 * transaction. Protocol 2 (KIP-890) also bumps it at the end of each transaction, which fences delayed requests. In
 * protocol 1 the epoch stays, so a partition verifies that it is part of the transaction before accepting its first
 * batch (see {@link join}).
 */

import type { Fault } from '../model/faults.ts';
import { failed } from '../model/faults.ts';
import { TRANSACTION_GROUPS_MAX, TRANSACTION_PLACES_MAX, TRANSACTIONAL_ID_CHARS_MAX } from '../model/limits.ts';
import type { PackedPlace, TransactionRecord } from './record.ts';
import { EPOCH_LAST, NONE, type Transaction } from './transaction.ts';
import type { Transactions } from './transactions.ts';

export type Decision<Reply> =
  | { readonly kind: 'done'; readonly records: readonly TransactionRecord[]; readonly reply: Reply }
  /** Apply the records, then retry once the transaction has ended or an unused producer id is available. */
  | { readonly kind: 'wait'; readonly records: readonly TransactionRecord[]; readonly until: 'ended' | 'producer' }
  | { readonly kind: 'refused'; readonly fault: Fault };

/** A producer id and epoch. */
export interface Writer {
  readonly producer: number;
  readonly epoch: number;
}
export interface World {
  /** Unix time in ms. */
  readonly now: number;
  /** An unused producer id; null if one must first be fetched from the catalog. */
  readonly fresh: number | null;
  readonly timeoutMsMax: number;
}

const NO_RECORDS: readonly TransactionRecord[] = [];
const NEEDS_PRODUCER = { kind: 'wait', records: NO_RECORDS, until: 'producer' } as const;
const WAITS_FOR_END = { kind: 'wait', records: NO_RECORDS, until: 'ended' } as const;

type Refused = Extract<Decision<never>, { readonly kind: 'refused' }>;
type Code = Parameters<typeof failed>[0];
const refuse = (code: Code, message: string): Refused => ({ kind: 'refused', fault: failed(code, message).fault });
const fenced = (id: string, epoch: number): Refused =>
  refuse('PRODUCER_FENCED', `producer epoch ${epoch} of transactional id ${id} has been fenced`);
const unmapped = (id: string): Refused =>
  id === ''
    ? refuse('INVALID_REQUEST', 'the transactional id must not be empty')
    : refuse('PRODUCER_UNMAPPED', `the producer id is not assigned to transactional id ${id}`);

// ---- InitProducerId

export interface Open {
  readonly transaction: string;
  readonly timeoutMs: number;
  /** The current id and epoch of a producer that is recovering from an error (KIP-360); -1 for a new instance. */
  readonly before: Writer;
}

export function open(all: Transactions, request: Open, world: World): Decision<Writer> {
  const { transaction: id, timeoutMs } = request;
  if (id === '' || id.length > TRANSACTIONAL_ID_CHARS_MAX)
    return refuse('INVALID_REQUEST', `transactional ids have 1 to ${TRANSACTIONAL_ID_CHARS_MAX} characters`);
  if (timeoutMs <= 0 || timeoutMs > world.timeoutMsMax)
    return refuse(
      'INVALID_TRANSACTION_TIMEOUT',
      `transaction timeout must be from 1 to ${world.timeoutMsMax} ms, got ${timeoutMs}`,
    );
  const one = all.get(id);
  if (one !== undefined) return reopen(one, request, world);
  if (all.full) return refuse('INVALID_REQUEST', `cannot create ${id}: too many transactional ids`);
  if (world.fresh === null) return NEEDS_PRODUCER;
  return opened(request, world, { producer: world.fresh, epoch: 0, lastProducer: NONE, lastEpoch: NONE });
}

function reopen(one: Transaction, request: Open, world: World): Decision<Writer> {
  const { before } = request;
  const goesOn = before.producer !== NONE;
  if (goesOn && before.producer !== one.producer && !isUsedUp(one, before)) return fenced(one.id, before.epoch);
  if (one.ending) return WAITS_FOR_END;
  if (one.state === 'ongoing') {
    if (goesOn && before.epoch !== one.epoch) return fenced(one.id, before.epoch);
    // Abort the open transaction. A recovering producer may retry with its epoch; a replaced instance is fenced.
    return { ...WAITS_FOR_END, records: [fence(one, world.now, goesOn ? one.epoch : NONE)] };
  }
  const { producer, epoch, lastProducer, lastEpoch } = one;
  if (goesOn && before.epoch !== epoch && before.epoch !== lastEpoch) return fenced(one.id, before.epoch);
  if (epoch >= EPOCH_LAST) {
    if (world.fresh === null) return NEEDS_PRODUCER;
    const last = { lastProducer: producer, lastEpoch: before.epoch };
    return opened(request, world, { producer: world.fresh, epoch: 0, ...last });
  }
  if (goesOn && before.epoch === lastEpoch && before.epoch !== epoch)
    return opened(request, world, { producer, epoch, lastProducer, lastEpoch });
  return opened(request, world, { producer, epoch: epoch + 1, lastProducer, lastEpoch: goesOn ? epoch : NONE });
}

/**
 * True for a retry by a producer that exhausted its epochs and missed the response with its new id. If another instance
 * got that id, `lastEpoch` is unset.
 */
function isUsedUp(one: Transaction, { producer, epoch }: Writer): boolean {
  return producer !== NONE && producer === one.lastProducer && isLast(one, epoch) && one.epoch === 0;
}

const isLast = (one: Transaction, epoch: number): boolean => epoch !== NONE && epoch === one.lastEpoch;

function opened(
  { transaction, timeoutMs }: Pick<Open, 'transaction' | 'timeoutMs'>,
  { now: at }: World,
  who: Writer & { readonly lastProducer: number; readonly lastEpoch: number },
): Decision<Writer> {
  const record = { transaction, at, type: 'opened', timeoutMs, ...who } as const;
  return { kind: 'done', records: [record], reply: { producer: who.producer, epoch: who.epoch } };
}

/** Aborts the open transaction and bumps the epoch to fence its producer. */
export function fence(one: Transaction, at: number, lastEpoch = one.epoch): TransactionRecord {
  return {
    ...{ transaction: one.id, at, type: 'ending', commit: false },
    ...{ epoch: one.epoch + 1, lastEpoch, next: NONE },
  };
}

// ---- AddPartitionsToTxn and AddOffsetsToTxn

export interface Join extends Writer {
  readonly transaction: string;
  readonly places: readonly PackedPlace[];
  readonly groups: readonly string[];
  /** Only check that the partitions and groups are already in the transaction. */
  readonly verify: boolean;
}

export interface Joined {
  /** All requested partitions and groups are in the transaction. */
  readonly all: boolean;
  /** With `verify`, the partitions that are not in the transaction. */
  readonly missing: readonly number[];
}

export function join(all: Transactions, request: Join, now: number): Decision<Joined> {
  const one = all.get(request.transaction);
  if (one === undefined || one.producer !== request.producer) return unmapped(request.transaction);
  if (one.epoch !== request.epoch) return fenced(one.id, request.epoch);
  // Reject instead of waiting: a late request from the ending transaction would otherwise start the next one.
  if (one.ending) return refuse('CONCURRENT_TRANSACTIONS', `the transaction of ${one.id} is being ended`);
  const isOpen = one.state === 'ongoing';
  const places = request.places.filter(([partition]) => !isOpen || !one.places.has(partition));
  const groups = request.groups.filter((group) => !isOpen || !one.groups.has(group));
  const news = places.length + groups.length > 0;
  const missing = places.map(([partition]) => partition);
  if (request.verify || !news) return { kind: 'done', records: NO_RECORDS, reply: { all: !news, missing } };
  const room =
    one.places.size + places.length <= TRANSACTION_PLACES_MAX &&
    one.groups.size + groups.length <= TRANSACTION_GROUPS_MAX;
  if (!room)
    return refuse(
      'INVALID_REQUEST',
      `a transaction may have at most ${TRANSACTION_PLACES_MAX} partitions and ${TRANSACTION_GROUPS_MAX} groups`,
    );
  const record = { transaction: one.id, at: now, type: 'joined', places, groups } as const;
  return { kind: 'done', records: [record], reply: { all: true, missing: [] } };
}

// ---- EndTxn

export interface End extends Writer {
  readonly transaction: string;
  readonly commit: boolean;
  /** Protocol 2 bumps the epoch at the end of every transaction (KIP-890). */
  readonly protocol: 1 | 2;
}

/**
 * Succeeds only after all markers are written, so that read_committed consumers see the result and the next transaction
 * can start immediately.
 */
export function end(all: Transactions, request: End, world: World): Decision<Writer> {
  const one = all.get(request.transaction);
  if (one === undefined) return unmapped(request.transaction);
  // In protocol 2, a retry after a lost response carries the previous epoch.
  const isRetry = request.protocol === 2 && (isBefore(one, request) || isUsedUp(one, request));
  if (!isRetry && request.producer !== one.producer) return unmapped(one.id);
  const isPresent = request.epoch === one.epoch && request.producer === one.producer;
  switch (one.state) {
    case 'ongoing':
      return isPresent ? decided(one, request, world) : fenced(one.id, request.epoch);
    case 'committing':
    case 'aborting':
      if (request.protocol === 2 ? !isRetry : !isPresent) return fenced(one.id, request.epoch);
      return one.commit === request.commit ? WAITS_FOR_END : contradiction(one, request);
    case 'committed':
    case 'aborted':
      if (!isRetry && !isPresent) return fenced(one.id, request.epoch);
      if (request.protocol === 2 && !isRetry) return nothingToEnd(one, request, world);
      if (one.commit !== request.commit) return contradiction(one, request);
      return one.epoch > EPOCH_LAST ? renewed(one, request, world) : done(one);
    case 'empty':
      // A retried abort whose response carried a new producer id; see {@link renewed}.
      if (isUsedUp(one, request) && !request.commit) return done(one);
      return isPresent ? nothingToEnd(one, request, world) : fenced(one.id, request.epoch);
  }
}

const isBefore = (one: Transaction, { producer, epoch }: Writer): boolean =>
  producer === one.producer && epoch === one.epoch - 1 && isLast(one, epoch);

function done({ producer, epoch }: Transaction): Decision<Writer> {
  return { kind: 'done', records: NO_RECORDS, reply: { producer, epoch } };
}

/** A timeout abort used the final epoch, which is reserved for markers, so the producer needs a new id. */
function renewed({ id, producer, timeoutMs }: Transaction, { epoch }: End, world: World): Decision<Writer> {
  if (world.fresh === null) return NEEDS_PRODUCER;
  const last = { lastProducer: producer, lastEpoch: epoch };
  return opened({ transaction: id, timeoutMs }, world, { producer: world.fresh, epoch: 0, ...last });
}

function contradiction(one: Transaction, { commit }: End): Refused {
  const [asked, is] = commit ? ['commit', one.state] : ['abort', one.state];
  return refuse('INVALID_TRANSACTION_STATE', `cannot ${asked}: the transaction of ${one.id} is ${is}`);
}

/** EndTxn without an open transaction. A protocol 2 abort just bumps the epoch; anything else is invalid. */
function nothingToEnd(one: Transaction, request: End, world: World): Decision<Writer> {
  if (request.protocol === 2 && !request.commit) return decided(one, request, world);
  return refuse('INVALID_TRANSACTION_STATE', `${one.id} has no transaction`);
}

function decided(one: Transaction, { commit, protocol }: End, { now: at, fresh }: World): Decision<Writer> {
  const { id: transaction, lastEpoch } = one;
  const ending = { transaction, at, type: 'ending', commit } as const;
  if (protocol === 1) return { ...WAITS_FOR_END, records: [{ ...ending, epoch: one.epoch, lastEpoch, next: NONE }] };
  const usedUp = one.epoch >= EPOCH_LAST;
  if (usedUp && fresh === null) return NEEDS_PRODUCER;
  const next = usedUp ? (fresh as number) : NONE;
  return { ...WAITS_FOR_END, records: [{ ...ending, epoch: one.epoch + 1, lastEpoch: one.epoch, next }] };
}

// ---- timeouts

/** Aborts the transactions that have exceeded their timeout. */
export function* overdue(all: Transactions, now: number): Generator<TransactionRecord> {
  for (const one of [...all.ongoing]) if (now - one.startedAt >= one.timeoutMs) yield fence(one, now);
}

export function* expired(all: Transactions, now: number, idMs: number): Generator<TransactionRecord> {
  for (const one of [...all.all()])
    if (one.state !== 'ongoing' && !one.ending && now - one.usedAt >= idMs)
      yield { transaction: one.id, at: now, type: 'expired' };
}
