/** DescribeTransactions: reports the state of transactional ids and the partitions of their open transactions. */
import type { TopicId } from '../../../model/ids.ts';
import type { InspectTransactionReply } from '../../../requests/transactions.ts';
import { type DescribeTransactionsResponse, describeTransactions } from '../calls/describe-transactions.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { ask, resultOf } from '../handler-steps.ts';
import { service } from '../service.ts';
import { stateNames } from './list-transactions.ts';

/** Placeholder fields for an error entry. */
const EMPTY = {
  ...{ transactionState: '', transactionTimeoutMs: 0, transactionStartTimeMs: -1, topics: [] },
  ...{ producerId: -1, producerEpoch: -1 },
};

type State = DescribeTransactionsResponse['transactionStates'][number];

export const serveDescribeTransactions = service(describeTransactions, function* ({ transactionalIds }) {
  if (transactionalIds.length === 0) return { transactionStates: [] };
  const replies = yield transactionalIds.map((transaction) => ({ call: 'inspectTransaction' as const, transaction }));
  const results = replies.map((reply) => resultOf<'inspectTransaction'>('inspectTransaction', reply));
  const listed = yield* ask<'topics'>({ call: 'topics' });
  const names = new Map(listed.ok ? listed.value.topics.map(({ id, name }) => [id, name]) : []);
  const transactionStates = transactionalIds.map((transactionalId, index): State => {
    const result = results[index];
    if (result?.ok === true && !listed.ok)
      return { ...EMPTY, errorCode: coordinatorErrorOf(listed.fault.code), transactionalId };
    if (result?.ok === true) return stateOf(result.value, names);
    if (transactionalId === '') return { ...EMPTY, errorCode: errors.INVALID_REQUEST, transactionalId };
    const errorCode = result === undefined ? errors.UNKNOWN_SERVER_ERROR : coordinatorErrorOf(result.fault.code);
    return { ...EMPTY, errorCode, transactionalId };
  });
  return { transactionStates };
});

function stateOf(report: InspectTransactionReply, names: ReadonlyMap<TopicId, string>): State {
  const topics = new Map<string, { readonly topic: string; readonly partitions: number[] }>();
  for (const { topic: id, partition } of report.places) {
    const topic = names.get(id);
    if (topic === undefined) continue;
    const known = topics.get(topic) ?? { topic, partitions: [] };
    topics.set(topic, known);
    known.partitions.push(partition);
  }
  return {
    errorCode: errors.NONE,
    transactionalId: report.transaction,
    transactionState: stateNames[report.state],
    transactionTimeoutMs: report.timeoutMs,
    transactionStartTimeMs: report.startedAt,
    producerId: report.producer,
    producerEpoch: report.epoch,
    topics: [...topics.values()],
  };
}
