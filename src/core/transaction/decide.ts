/**
 * The transaction coordinator's rules. Each function reads the state and returns records with a reply, a condition to
 * wait for, or a fault. A request that waited is evaluated again from scratch.
 *
 * A transactional id belongs to one producer id and epoch. A new producer instance bumps the epoch and aborts any open
 * transaction. Protocol 2 (KIP-890) also bumps it at the end of each transaction, which fences delayed requests. In
 * protocol 1 the epoch stays, so a partition verifies that it is part of the transaction before accepting its first
 * batch (see {@link join}).
 *
 * A plugin knows all parts of its commit at once, and can put them into the decision itself: a logged commit. See
 * docs/contributing/coordinators.md.
 */

import type { Allowance } from '../../model/access/access.ts';
import type { Fault } from '../../model/faults.ts';
import { failed } from '../../model/faults.ts';
import type { GroupOffsets, PackedOffset } from '../../model/groups/group.ts';
import {
  TRANSACTION_GROUPS_MAX,
  TRANSACTION_PARTITIONS_MAX,
  TRANSACTIONAL_ID_CHARS_MAX,
  TRANSACTIONS_PER_COORDINATOR_MAX,
} from '../../model/limits.ts';
import type { Effects, PackedPartition, TransactionRecord } from './record.ts';
import { EPOCH_LAST, effectsBytes, NONE, participantBytes, type Transaction } from './transaction.ts';
import { bytesOf, type Transactions } from './transactions.ts';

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

/** A new producer has this long to begin a transaction before its id can be evicted. */
const IDLE_MS_MIN = 5_000;
/** The same after a commit, whose retry must learn the outcome, and within a user's share. Twice Kafka's `max.block.ms`. */
const SETTLED_MS = 120_000;

const NO_RECORDS: readonly TransactionRecord[] = [];
const NEEDS_PRODUCER = { kind: 'wait', records: NO_RECORDS, until: 'producer' } as const;
const WAITS_FOR_END = { kind: 'wait', records: NO_RECORDS, until: 'ended' } as const;

type Refused = Extract<Decision<never>, { readonly kind: 'refused' }>;
type Waiting = Extract<Decision<never>, { readonly kind: 'wait' }>;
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
  readonly allowance?: Allowance | undefined;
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
  const txn = all.get(id);
  if (txn !== undefined) return reopen(txn, request, world);
  if (world.fresh === null) return NEEDS_PRODUCER;
  const exceeded = all.creators.admit(id, request.allowance, {
    name: 'transactions',
    size: TRANSACTIONS_PER_COORDINATOR_MAX,
  });
  const evicted =
    exceeded !== null || all.full
      ? evict(all, id, world.now, exceeded === null ? undefined : request.allowance?.user)
      : NO_RECORDS;
  if (evicted === null && exceeded === null && all.budget.full)
    return { kind: 'refused', fault: all.budget.refusal('OVERLOADED', `transactional id ${id}`) };
  if (evicted === null)
    return exceeded === null
      ? refuse('OVERLOADED', `cannot create ${id}: too many transactional ids are in use`)
      : refuse(exceeded.code, exceeded.message);
  if (request.allowance !== undefined) all.creators.expect(id, request.allowance);
  return opened(request, world, { producer: world.fresh, epoch: 0, lastProducer: NONE, lastEpoch: NONE }, evicted);
}

/**
 * Expires the ids that have been idle longest, until `id` fits in their place. Returns null if they are too recent.
 * Producer ids are never reused, so the producer of an expired id cannot write until it initializes again.
 * @param user has filled its share, and may replace only its own ids.
 */
function evict(all: Transactions, id: string, now: number, user: string | undefined): TransactionRecord[] | null {
  const evicted: Transaction[] = [];
  for (let needed = bytesOf({ id }); needed > 0; ) {
    const txn = all.longestIdle(user, evicted);
    if (txn === undefined) return null;
    if (now - txn.usedAt < (txn.commit || user !== undefined ? SETTLED_MS : IDLE_MS_MIN)) return null;
    evicted.push(txn);
    needed -= bytesOf(txn);
  }
  return evicted.map((txn) => ({ transaction: txn.id, at: now, type: 'expired' }));
}

function reopen(txn: Transaction, request: Open, world: World): Decision<Writer> {
  const { before } = request;
  const recovering = before.producer !== NONE;
  if (recovering && before.producer !== txn.producer && !isRetryAfterNewId(txn, before))
    return fenced(txn.id, before.epoch);
  // The new producer is about to read the group's offsets.
  if (txn.ending || txn.owed !== undefined) return WAITS_FOR_END;
  if (txn.state === 'ongoing') {
    if (recovering && before.epoch !== txn.epoch) return fenced(txn.id, before.epoch);
    // Abort the open transaction. A recovering producer may retry with its epoch; a replaced instance is fenced.
    return { ...WAITS_FOR_END, records: [fence(txn, world.now, recovering ? txn.epoch : NONE)] };
  }
  const { producer, epoch, lastProducer, lastEpoch } = txn;
  if (recovering && before.epoch !== epoch && before.epoch !== lastEpoch) return fenced(txn.id, before.epoch);
  if (epoch >= EPOCH_LAST) {
    if (world.fresh === null) return NEEDS_PRODUCER;
    const last = { lastProducer: producer, lastEpoch: before.epoch };
    return opened(request, world, { producer: world.fresh, epoch: 0, ...last });
  }
  if (recovering && before.epoch === lastEpoch && before.epoch !== epoch)
    return opened(request, world, { producer, epoch, lastProducer, lastEpoch });
  return opened(request, world, { producer, epoch: epoch + 1, lastProducer, lastEpoch: recovering ? epoch : NONE });
}

/**
 * True for a retry by a producer that exhausted its epochs and missed the response with its new id. If another instance
 * got that id, `lastEpoch` is unset.
 */
function isRetryAfterNewId(txn: Transaction, { producer, epoch }: Writer): boolean {
  return producer !== NONE && producer === txn.lastProducer && isLast(txn, epoch) && txn.epoch === 0;
}

const isLast = (txn: Transaction, epoch: number): boolean => epoch !== NONE && epoch === txn.lastEpoch;

function opened(
  { transaction, timeoutMs }: Pick<Open, 'transaction' | 'timeoutMs'>,
  { now: at }: World,
  who: Writer & { readonly lastProducer: number; readonly lastEpoch: number },
  evicted = NO_RECORDS,
): Decision<Writer> {
  const record = { transaction, at, type: 'opened', timeoutMs, ...who } as const;
  return { kind: 'done', records: [...evicted, record], reply: { producer: who.producer, epoch: who.epoch } };
}

/** Aborts the open transaction and bumps the epoch to fence its producer. */
export function fence(txn: Transaction, at: number, lastEpoch = txn.epoch): TransactionRecord {
  return {
    ...{ transaction: txn.id, at, type: 'ending', commit: false },
    ...{ epoch: txn.epoch + 1, lastEpoch, next: NONE },
  };
}

// ---- AddPartitionsToTxn and AddOffsetsToTxn

export interface Join extends Writer {
  readonly transaction: string;
  readonly places: readonly PackedPartition[];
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
  const txn = all.get(request.transaction);
  if (txn === undefined || txn.producer !== request.producer) return unmapped(request.transaction);
  if (txn.epoch !== request.epoch) return fenced(txn.id, request.epoch);
  // Reject instead of waiting: a late request from the ending transaction would otherwise start the next one.
  if (txn.ending) return refuse('CONCURRENT_TRANSACTIONS', `the transaction of ${txn.id} is being ended`);
  const isOpen = txn.state === 'ongoing';
  const places = request.places.filter(([partition]) => !isOpen || !txn.places.has(partition));
  const groups = request.groups.filter((group) => !isOpen || !txn.groups.has(group));
  const adds = places.length + groups.length > 0;
  const missing = places.map(([partition]) => partition);
  if (request.verify || !adds) return { kind: 'done', records: NO_RECORDS, reply: { all: !adds, missing } };
  const withinLimits =
    txn.places.size + places.length <= TRANSACTION_PARTITIONS_MAX &&
    txn.groups.size + groups.length <= TRANSACTION_GROUPS_MAX;
  if (!withinLimits)
    return refuse(
      'INVALID_REQUEST',
      `a transaction may have at most ${TRANSACTION_PARTITIONS_MAX} partitions and ${TRANSACTION_GROUPS_MAX} groups`,
    );
  // One transaction can always finish, or several could wait for each other's memory until they time out.
  const [oldest = txn] = all.ongoing;
  if (oldest !== txn && !all.charge.mayGrow(participantBytes(places.length, groups)))
    return { kind: 'refused', fault: all.budget.refusal('CONCURRENT_TRANSACTIONS', 'more open transactions') };
  const record = { transaction: txn.id, at: now, type: 'joined', places, groups } as const;
  return { kind: 'done', records: [record], reply: { all: true, missing: [] } };
}

// ---- EndTxn

export interface End extends Writer {
  readonly transaction: string;
  readonly commit: boolean;
  /** Protocol 2 bumps the epoch at the end of every transaction (KIP-890). */
  readonly protocol: 1 | 2;
  /** Makes a commit of protocol 2 a logged one, which needs no open transaction. */
  readonly logged?: Effects & GroupOffsets;
}

/**
 * Succeeds only after all markers are written, so that read_committed consumers see the result and the next transaction
 * can start immediately.
 */
export function end(all: Transactions, request: End, world: World): Decision<Writer> {
  const txn = all.get(request.transaction);
  if (txn === undefined) return unmapped(request.transaction);
  // In protocol 2, a retry after a lost response carries the previous epoch.
  const isRetry = request.protocol === 2 && (isBefore(txn, request) || isRetryAfterNewId(txn, request));
  if (!isRetry && request.producer !== txn.producer) return unmapped(txn.id);
  const isPresent = request.epoch === txn.epoch && request.producer === txn.producer;
  if (request.logged !== undefined && isPresent && !txn.ending)
    return logCommit(all, txn, request, request.logged, world);
  switch (txn.state) {
    case 'ongoing':
      return isPresent ? decided(txn, request, world) : fenced(txn.id, request.epoch);
    case 'committing':
    case 'aborting':
      if (request.protocol === 2 ? !isRetry : !isPresent) return fenced(txn.id, request.epoch);
      return txn.commit === request.commit ? WAITS_FOR_END : contradiction(txn, request);
    case 'committed':
    case 'aborted':
      if (!isRetry && !isPresent) return fenced(txn.id, request.epoch);
      if (request.protocol === 2 && !isRetry) return nothingToEnd(txn, request, world);
      if (txn.commit !== request.commit) return contradiction(txn, request);
      return txn.epoch > EPOCH_LAST ? renewed(txn, request, world) : done(txn);
    case 'empty':
      // A retried abort whose response carried a new producer id; see {@link renewed}.
      if (isRetryAfterNewId(txn, request) && !request.commit) return done(txn);
      return isPresent ? nothingToEnd(txn, request, world) : fenced(txn.id, request.epoch);
  }
}

function logCommit(
  all: Transactions,
  txn: Transaction,
  request: End,
  logged: Effects & GroupOffsets,
  world: World,
): Decision<Writer> {
  const { group, offsets, ...effects } = logged;
  // One commit can always finish.
  if (all.ending.size > 0 && !all.charge.mayGrow(effectsBytes(effects)))
    return { kind: 'refused', fault: all.budget.refusal('CONCURRENT_TRANSACTIONS', 'more commits') };
  const decision = decided(txn, request, world, effects);
  if (decision.until === 'producer') return decision;
  const isReplaced = ([topic, index]: PackedOffset): boolean =>
    offsets.some((one) => one[0] === topic && one[1] === index);
  const earlier = txn.owed?.offsets.filter((one) => !isReplaced(one)) ?? [];
  const owed = { transaction: txn.id, at: world.now, type: 'owed', group, offsets: [...earlier, ...offsets] } as const;
  return { ...decision, records: [...decision.records, owed] };
}

const isBefore = (txn: Transaction, { producer, epoch }: Writer): boolean =>
  producer === txn.producer && epoch === txn.epoch - 1 && isLast(txn, epoch);

function done({ producer, epoch }: Transaction): Decision<Writer> {
  return { kind: 'done', records: NO_RECORDS, reply: { producer, epoch } };
}

/** A timeout abort used the final epoch, which is reserved for markers, so the producer needs a new id. */
function renewed({ id, producer, timeoutMs }: Transaction, { epoch }: End, world: World): Decision<Writer> {
  if (world.fresh === null) return NEEDS_PRODUCER;
  const last = { lastProducer: producer, lastEpoch: epoch };
  return opened({ transaction: id, timeoutMs }, world, { producer: world.fresh, epoch: 0, ...last });
}

function contradiction(txn: Transaction, { commit }: End): Refused {
  const [requested, is] = commit ? ['commit', txn.state] : ['abort', txn.state];
  return refuse('INVALID_TRANSACTION_STATE', `cannot ${requested}: the transaction of ${txn.id} is ${is}`);
}

/** EndTxn without an open transaction. A protocol 2 abort just bumps the epoch; anything else is invalid. */
function nothingToEnd(txn: Transaction, request: End, world: World): Decision<Writer> {
  if (request.protocol === 2 && !request.commit) return decided(txn, request, world);
  return refuse('INVALID_TRANSACTION_STATE', `${txn.id} has no transaction`);
}

function decided(txn: Transaction, { commit, protocol }: End, { now: at, fresh }: World, effects?: Effects): Waiting {
  const { id: transaction, lastEpoch } = txn;
  const ending = { transaction, at, type: 'ending', commit, ...(effects && { effects }) } as const;
  if (protocol === 1) return { ...WAITS_FOR_END, records: [{ ...ending, epoch: txn.epoch, lastEpoch, next: NONE }] };
  const usedUp = txn.epoch >= EPOCH_LAST;
  if (usedUp && fresh === null) return NEEDS_PRODUCER;
  const next = usedUp ? (fresh as number) : NONE;
  return { ...WAITS_FOR_END, records: [{ ...ending, epoch: txn.epoch + 1, lastEpoch: txn.epoch, next }] };
}

// ---- timeouts

/** Aborts the transactions that have exceeded their timeout, or would block their readers after a step back of the clock. */
export function* overdue(
  all: Transactions,
  now: number,
  expiryTime = (_timeoutMs: number): number => now,
): Generator<TransactionRecord> {
  for (const txn of [...all.ongoing])
    if (Math.max(expiryTime(txn.timeoutMs) - txn.startedAt, txn.startedAt - now) >= txn.timeoutMs)
      yield fence(txn, now);
}

export function* expired(all: Transactions, now: number, idMs: number): Generator<TransactionRecord> {
  for (const txn of [...all.all()])
    if (txn.isIdle && now - txn.usedAt >= idMs) yield { transaction: txn.id, at: now, type: 'expired' };
}
