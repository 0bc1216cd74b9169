/** DescribeTransactions: reports the state of transactional ids and the partitions of their open transactions. */

import { groupBy } from '../../../base/collections.ts';
import type { TopicId } from '../../../model/ids.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { type DescribeTransactionsResponse, describeTransactions } from '../calls/describe-transactions.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { ask, askEach } from '../handler-steps.ts';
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
  const results = yield* askEach(transactionalIds, (transaction) => ({ call: 'inspectTransaction', transaction }));
  const listed = yield* ask<'topics'>({ call: 'topics' });
  const names = new Map(listed.ok ? listed.value.topics.map(({ id, name }) => [id, name]) : []);
  const transactionStates = results.map(([transactionalId, result]): State => {
    const refused = (errorCode: number): State => ({ ...EMPTY, errorCode, transactionalId });
    if (result.ok) return listed.ok ? stateOf(result.value, names) : refused(coordinatorErrorOf(listed.fault.code));
    return refused(transactionalId === '' ? errors.INVALID_REQUEST : coordinatorErrorOf(result.fault.code));
  });
  return { transactionStates };
});

function stateOf(report: ReplyOf<'inspectTransaction'>, names: ReadonlyMap<TopicId, string>): State {
  const topics = [...groupBy(report.places, ({ topic }) => names.get(topic))].flatMap(([topic, places]) =>
    topic === undefined ? [] : { topic, partitions: places.map(({ partition }) => partition) },
  );
  return {
    errorCode: errors.NONE,
    transactionalId: report.transaction,
    transactionState: stateNames[report.state],
    transactionTimeoutMs: report.timeoutMs,
    transactionStartTimeMs: report.startedAt,
    producerId: report.producer,
    producerEpoch: report.epoch,
    topics,
  };
}
