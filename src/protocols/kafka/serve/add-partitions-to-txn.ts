/**
 * AddPartitionsToTxn: adds partitions to transactions (transaction protocol 1), or verifies that they were added. If
 * one partition fails, none is added to that transaction.
 */

import { type AddPartitionsToTxnRequest, addPartitionsToTxn } from '../calls/add-partitions-to-txn.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { resolvePartitions } from '../requested-partitions.ts';
import { type Peer, service } from '../service.ts';
import { transactionError } from '../transactional.ts';

const BATCHED_SINCE = 4;
const FENCED_SINCE = 2;

type Transaction = AddPartitionsToTxnRequest['transactions'][number];

export const serveAddPartitionsToTxn = service(addPartitionsToTxn, function* (request, peer, version) {
  if (version < BATCHED_SINCE) {
    const topics = yield* join(single(request), peer, version);
    return { resultsByTopicV3AndBelow: topics };
  }
  const resultsByTransaction = [];
  for (const one of request.transactions)
    resultsByTransaction.push({
      transactionalId: one.transactionalId,
      topicResults: yield* join(one, peer, version),
    });
  return { errorCode: errors.NONE, resultsByTransaction };
});

function single(request: AddPartitionsToTxnRequest): Transaction {
  return {
    transactionalId: request.v3AndBelowTransactionalId,
    producerId: request.v3AndBelowProducerId,
    producerEpoch: request.v3AndBelowProducerEpoch,
    verifyOnly: false,
    topics: request.v3AndBelowTopics,
  };
}

function* join(one: Transaction, peer: Peer, version: number) {
  const { transactionalId: transaction, producerId: producer, producerEpoch: epoch, verifyOnly: verify, topics } = one;
  const { topics: responses, places, settle } = yield* resolvePartitions(topics, peer);
  const all = responses.flatMap(({ partitions }) => partitions);
  const isLost = all.some(({ errorCode }) => errorCode !== errors.NONE);
  if (!isLost && all.length > 0) {
    const identity = { transaction, producer, epoch };
    const joined = yield* ask<'joinTransaction'>({ call: 'joinTransaction', ...identity, places, groups: [], verify });
    settle(joined, (cause, topic) =>
      cause.code === 'UNKNOWN_TOPIC' || cause.code === 'UNKNOWN_PARTITION'
        ? peer.topics.errorOf(cause, topic, false)
        : transactionError(cause, version >= FENCED_SINCE),
    );
  }
  // If any partition is unknown, none of the others was added.
  if (all.some(({ errorCode }) => errorCode === errors.UNKNOWN_TOPIC_OR_PARTITION))
    for (const response of all)
      if (response.errorCode !== errors.UNKNOWN_TOPIC_OR_PARTITION) response.errorCode = errors.OPERATION_NOT_ATTEMPTED;
  return responses.map(({ name, partitions }) => ({
    name,
    resultsByPartition: partitions.map(({ partitionIndex, errorCode }) => ({
      partitionIndex,
      partitionErrorCode: errorCode,
    })),
  }));
}
