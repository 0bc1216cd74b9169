/** DescribeProducers: lists each partition's active producers and the start offsets of their open transactions. */

import { describeProducers } from '../calls/describe-producers.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';
import { resolvePartitions } from '../transactional.ts';

/** The transaction coordinator never moves on a single node. */
const COORDINATOR_EPOCH = 0;

export const serveDescribeProducers = service(describeProducers, function* ({ topics }, peer) {
  const requested = topics.map(({ name, partitionIndexes: partitions }) => ({ name, partitions }));
  const { named, answers: responses } = yield* resolvePartitions(requested, peer);
  const { places } = named;
  const described = yield* ask<'describeProducers'>({ call: 'describeProducers', places });
  named.settle(
    (index) => {
      const part = described.ok ? described.value.parts[index] : { fault: described.fault };
      return part !== undefined && 'fault' in part ? { code: part.fault } : null;
    },
    true,
    true,
  );
  const responseOf = ({
    partition: partitionIndex,
    errorCode,
    at,
  }: (typeof responses)[number]['partitions'][number]) => {
    const part = described.ok ? described.value.parts[at] : undefined;
    const producers = part !== undefined && 'producers' in part ? part.producers : [];
    const activeProducers = producers.map(({ producer, epoch, lastSequence, lastTimestamp, openSince }) => ({
      producerId: producer,
      producerEpoch: epoch,
      lastSequence,
      lastTimestamp,
      coordinatorEpoch: openSince < 0 ? -1 : COORDINATOR_EPOCH,
      currentTxnStartOffset: openSince,
    }));
    return { partitionIndex, errorCode, activeProducers };
  };
  return {
    topics: responses.map(({ name, partitions }) => {
      const reported = partitions.map(responseOf);
      const missing = errorOfNamed({ code: 'UNKNOWN_TOPIC' }, name);
      const isName = missing === errors.UNKNOWN_TOPIC_OR_PARTITION;
      return { name, partitions: isName ? reported : reported.map((one) => ({ ...one, errorCode: missing })) };
    }),
  };
});
