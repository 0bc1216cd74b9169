/**
 * Routes transaction requests to the coordinator of their transactional id, and list requests to all coordinators.
 * Resolves partition ids first.
 */

import { PATTERN_TOO_COSTLY, Pattern } from '../../src/core/group/pattern.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import type { PackedPartition } from '../../src/core/transaction/record.ts';
import { type Fault, failed, type Result } from '../../src/model/faults.ts';
import { FIRST_TRANSACTION_PARTITION, type PartitionId, TRANSACTION_PARTITIONS } from '../../src/model/ids.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type {
  JoinTransactionReply,
  JoinTransactionRequest,
  TransactionRequest,
  TransactionSummary,
} from '../../src/requests/transactions.ts';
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

/** Excludes the admin requests that go directly to partitions. */
type CoordinatorCall = Exclude<TransactionRequest, { readonly call: 'markTransaction' | 'describeProducers' }>;

export function transactionCall(context: RequestContext, request: CoordinatorCall, done: Done): void {
  const { openedAt } = context;
  switch (request.call) {
    case 'openProducer': {
      const { call: _, ...asked } = request;
      ask(
        context,
        transactionsOf(asked.transaction),
        { ...asked, call: 'open', openedAt, allowance: allowanceOf(context) },
        (result) => {
          if (!result.ok) refuse(done, result.fault);
          else if (result.value.call === 'open') done({ ...result.value, call: 'openProducer' }, NO_HOLDS);
        },
      );
      break;
    }
    case 'endTransaction': {
      const { call: _, ...asked } = request;
      ask(context, transactionsOf(asked.transaction), { ...asked, call: 'end', openedAt }, (result) => {
        if (!result.ok) refuse(done, result.fault);
        else if (result.value.call === 'end') done({ ...result.value, call: 'endTransaction' }, NO_HOLDS);
      });
      break;
    }
    case 'inspectTransaction':
      ask(
        context,
        transactionsOf(request.transaction),
        { call: 'inspect', transaction: request.transaction },
        (result) => {
          if (!result.ok) refuse(done, result.fault);
          else if (result.value.call === 'inspect') done(result.value.report, NO_HOLDS);
        },
      );
      break;
    case 'joinTransaction':
      joinTransaction(context, request, done);
      break;
    case 'transactions':
      transactions(context, request.pattern ?? '', done);
      break;
  }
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

function transactions(context: RequestContext, text: string, done: Done): void {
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
function joinTransaction(context: RequestContext, request: JoinTransactionRequest, done: Done): void {
  const { call: _, places, ...asked } = request;
  const { openedAt } = context;
  const locate = context.topics.locate.bind(context.topics);
  gatherEach(places, locate, (found) => {
    const lost = found.some((where) => !where.ok);
    const packed = places.flatMap(({ topic, partition }, index): PackedPartition[] => {
      const where = found[index];
      return where?.ok === true ? [[where.value, topic, partition]] : [];
    });
    if (lost) {
      respondToJoin(
        places,
        found,
        () => failed('TRANSACTION_ABORTABLE', 'another partition does not exist').fault,
        done,
      );
      return;
    }
    ask(context, transactionsOf(asked.transaction), { ...asked, call: 'join', places: packed, openedAt }, (result) => {
      if (!result.ok) refuse(done, result.fault);
      else if (result.value.call === 'join') {
        const { all } = result.value;
        const missing = new Set(all ? [] : result.value.missing);
        const wrong = (partition: PartitionId): Fault | null =>
          missing.has(partition) ? failed('TRANSACTION_ABORTABLE', 'not part of the transaction').fault : null;
        respondToJoin(places, found, wrong, done);
      }
    });
  });
}

function respondToJoin(
  topicPartitions: readonly TopicIdPartition[],
  found: readonly Result<PartitionId>[],
  faultOf: (partition: PartitionId) => Fault | null,
  done: Done,
): void {
  const parts = topicPartitions.map(({ topic, partition }, index): JoinTransactionReply['parts'][number] => {
    const where = found[index];
    const wrong = where?.ok === true ? faultOf(where.value) : (where?.fault ?? null);
    return wrong === null ? { topic, partition } : { topic, partition, fault: wrong };
  });
  done({ call: 'joinTransaction', parts }, NO_HOLDS);
}
