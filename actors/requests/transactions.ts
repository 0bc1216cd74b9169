/**
 * Routes transaction requests to the coordinator of their transactional id, and list requests to all coordinators.
 * Resolves partition ids first.
 */

import { PATTERN_TOO_COSTLY, Pattern } from '../../src/core/group/pattern.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import type { PackedPartition } from '../../src/core/transaction/record.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import { FIRST_TRANSACTION_PARTITION, type PartitionId, TRANSACTION_PARTITIONS } from '../../src/model/ids.ts';
import type { TransactionSummary } from '../../src/requests/calls/transactions.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  type TransactionsCall,
  type TransactionsReply,
  type TransactionsRequest,
  type TransactionsResponse,
  transactionsAddress,
} from '../transactions/contract.ts';
import {
  allowanceOf,
  type Done,
  gatherWhole,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  redirection,
  refuse,
} from './request-context.ts';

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
function askOwner<Call extends Exclude<TransactionsCall, { readonly call: 'list' }>>(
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

export function transactions(context: RequestContext, request: RequestOf<'transactions'>, done: Done): void {
  const text = request.pattern ?? '';
  const pattern = Pattern.compile(text);
  if (!pattern.ok) {
    refuse(done, pattern.fault);
    return;
  }
  const fits = ({ transaction }: TransactionSummary): boolean => text === '' || pattern.value.matches(transaction);
  // Kafka clients merge the lists of all brokers.
  const keys = Array.from({ length: TRANSACTION_PARTITIONS }, (_, index) => FIRST_TRANSACTION_PARTITION + index).filter(
    (key) => redirection(context, key) === null,
  );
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
    const lost = found.some((where) => !where.ok);
    const packed = places.flatMap(({ topic, partition }, index): PackedPartition[] => {
      const where = found[index];
      return where?.ok === true ? [[where.value, topic, partition]] : [];
    });
    if (lost)
      return respondToJoin(
        places,
        found,
        () => fault('TRANSACTION_ABORTABLE', 'another partition does not exist'),
        done,
      );
    askOwner(context, { ...asked, call: 'join', places: packed, openedAt }, done, (joined) => {
      const missing = new Set(joined.all ? [] : joined.missing);
      const wrong = (partition: PartitionId): Fault | null =>
        missing.has(partition) ? fault('TRANSACTION_ABORTABLE', 'not part of the transaction') : null;
      respondToJoin(places, found, wrong, done);
    });
  });
}

function respondToJoin(
  topicPartitions: readonly TopicIdPartition[],
  found: readonly Result<PartitionId>[],
  faultOf: (partition: PartitionId) => Fault | null,
  done: Done,
): void {
  const parts = topicPartitions.map(({ topic, partition }, index): ReplyOf<'joinTransaction'>['parts'][number] => {
    const where = found[index];
    const wrong = where?.ok === true ? faultOf(where.value) : (where?.fault ?? null);
    return wrong === null ? { topic, partition } : { topic, partition, fault: wrong };
  });
  done({ call: 'joinTransaction', parts }, NO_HOLDS);
}
