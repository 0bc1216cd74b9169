/**
 * Routes transaction requests to the coordinator of their transactional id, and list requests to all coordinators.
 * Resolves partition ids first.
 */

import { PATTERN_TOO_COSTLY, Pattern } from '../../src/core/group/pattern.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import type { PackedPartition } from '../../src/core/transaction/record.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { FIRST_TRANSACTION_PARTITION, type PartitionId, TRANSACTION_PARTITIONS } from '../../src/model/ids.ts';
import type { TransactionSummary } from '../../src/requests/calls/transactions.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { ask as askActor, type Task } from '../messaging/task.ts';
import {
  type AwaitCommits,
  type TransactionsCall,
  type TransactionsReply,
  type TransactionsRequest,
  type TransactionsResponse,
  transactionsAddress,
} from '../transactions/contract.ts';
import {
  allOk,
  allowanceOf,
  type Done,
  gatherWhole,
  NO_HOLDS,
  pause,
  RESPONSE_MS_MAX,
  type RequestContext,
  redirection,
  refuse,
  together,
} from './request-context.ts';

const COORDINATORS = Array.from({ length: TRANSACTION_PARTITIONS }, (_, index) => FIRST_TRANSACTION_PARTITION + index);
const RETRY_MS = 100;

export function openProducer(context: RequestContext, request: RequestOf<'openProducer'>, done: Done): void {
  const open = { ...request, call: 'open', openedAt: context.openedAt, allowance: allowanceOf(context) } as const;
  askOwner(context, open, done, (reply) => done({ ...reply, call: 'openProducer' }, NO_HOLDS));
}

export function endTransaction(context: RequestContext, request: RequestOf<'endTransaction'>, done: Done): void {
  const end = { ...request, call: 'end', openedAt: context.openedAt } as const;
  askOwner(context, end, done, (reply) => done({ ...reply, call: 'endTransaction' }, NO_HOLDS));
}

export function inspectTransaction(
  context: RequestContext,
  request: RequestOf<'inspectTransaction'>,
  done: Done,
): void {
  const { transaction } = request;
  askOwner(context, { call: 'inspect', transaction }, done, ({ report }) => done(report, NO_HOLDS));
}

/** Asks the coordinator of a transactional id. If it refuses, the client's request is refused too. */
function askOwner<Call extends Exclude<TransactionsCall, { readonly call: 'list' | 'awaitCommits' }>>(
  context: RequestContext,
  asked: Call,
  done: Done,
  then: (reply: TransactionsReply & { readonly call: Call['call'] }) => void,
): void {
  ask(context, transactionsOf(asked.transaction), asked, (result) =>
    result.ok ? then(result.value as Parameters<typeof then>[0]) : refuse(done, result.fault),
  );
}

function ask(
  context: RequestContext,
  coordinator: number,
  asked: TransactionsCall,
  then: (result: Result<TransactionsReply>) => void,
): void {
  const elsewhere = redirection(context, coordinator);
  if (elsewhere !== null) {
    then({ ok: false, fault: elsewhere });
    return;
  }
  context.actor.ask<TransactionsRequest, TransactionsResponse>(
    leaderAddress(context.metadata, coordinator, transactionsAddress),
    { type: 'transact', ask: asked },
    (response) => then(response.type === 'transacted' ? response.result : { ok: false, fault: response.fault }),
    context.monotonic() + RESPONSE_MS_MAX,
  );
}

/** Asks the coordinators again until the deadline, because one may be failing over. Returns the first failure. */
export function* awaitCommits(
  context: RequestContext,
  { holds, ...asked }: Omit<AwaitCommits, 'call' | 'heldAt'> & { readonly holds?: ReadonlyMap<number, number> },
  deadline: number,
  coordinators: Iterable<number> = COORDINATORS,
): Task<Fault | null> {
  const { actor, metadata } = context;
  if (!supports(metadata.cluster, 'loggedCommits')) return null;
  function* awaitAt(key: number): Task<Fault | null> {
    for (; ; yield* pause(context, RETRY_MS)) {
      const to = leaderAddress(metadata, key, transactionsAddress);
      const request = { type: 'transact', ask: { call: 'awaitCommits', ...asked, heldAt: holds?.get(key) } } as const;
      const response = yield* askActor<TransactionsRequest, TransactionsResponse>(actor, to, request, deadline);
      const result = response.type === 'transacted' ? response.result : ({ ok: false, fault: response.fault } as const);
      if (result.ok) return null;
      if (context.monotonic() + RETRY_MS >= deadline) return result.fault;
    }
  }
  return (yield* together([...coordinators].map(awaitAt))).find((failure) => failure !== null) ?? null;
}

export function transactions(context: RequestContext, request: RequestOf<'transactions'>, done: Done): void {
  const text = request.pattern ?? '';
  const pattern = Pattern.compile(text);
  if (!pattern.ok) {
    refuse(done, pattern.fault);
    return;
  }
  const fits = ({ transaction }: TransactionSummary): boolean => text === '' || pattern.value.matches(transaction);
  // Kafka clients merge the lists of all brokers.
  const keys = COORDINATORS.filter((key) => redirection(context, key) === null);
  const settle = gatherWhole<TransactionsReply>(keys.length, done, (replies) => {
    const all = replies.flatMap((reply) => (reply.call === 'list' ? reply.transactions.filter(fits) : []));
    if (pattern.value.overBudget) refuse(done, PATTERN_TOO_COSTLY);
    else done({ call: 'transactions', transactions: all }, NO_HOLDS);
  });
  for (const [index, key] of keys.entries()) ask(context, key, { call: 'list' }, (result) => settle(index, result));
}

/** Adds partitions atomically: if one does not exist, none is added. */
export function joinTransaction(context: RequestContext, request: RequestOf<'joinTransaction'>, done: Done): void {
  const { call: _, places, ...asked } = request;
  const { openedAt } = context;
  const locate = context.topics.locate.bind(context.topics);
  gatherEach(places, locate, (found) => {
    const respond = (faultOf: (partition: PartitionId) => Fault | null): void => {
      const parts = places.map(({ topic, partition }, index) => {
        const where = found[index] as Result<PartitionId>;
        const wrong = where.ok ? faultOf(where.value) : where.fault;
        return wrong === null ? { topic, partition } : { topic, partition, fault: wrong };
      });
      done({ call: 'joinTransaction', parts }, NO_HOLDS);
    };
    const logs = allOk(found);
    if (!logs.ok) return respond(() => fault('TRANSACTION_ABORTABLE', 'another partition does not exist'));
    const packed = places.map(
      ({ topic, partition }, index): PackedPartition => [logs.value[index] as PartitionId, topic, partition],
    );
    askOwner(context, { ...asked, call: 'join', places: packed, openedAt }, done, (joined) => {
      const missing = new Set(joined.all ? [] : joined.missing);
      respond((log) => (missing.has(log) ? fault('TRANSACTION_ABORTABLE', 'not part of the transaction') : null));
    });
  });
}
