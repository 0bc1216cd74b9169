/** DescribeProducers: lists each partition's active producers and the start offsets of their open transactions. */

import { describeProducers } from '../calls/describe-producers.ts';
import { errors } from '../faults.ts';
import { ask, zip } from '../handler-steps.ts';
import { resolvePartitions } from '../requested-partitions.ts';
import { service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';

/** The transaction coordinator never moves on a single node. */
const COORDINATOR_EPOCH = 0;

export const serveDescribeProducers = service(describeProducers, function* ({ topics }, peer) {
  const requested = topics.map(({ name, partitionIndexes: partitions }) => ({ name, partitions }));
  const { topics: responses, resolved, places, settle } = yield* resolvePartitions(requested, peer);
  const described = yield* ask<'describeProducers'>({ call: 'describeProducers', places });
  settle(described);
  const entries = resolved.map(({ response }) => response);
  const parts = new Map(described.ok ? zip(entries, described.value.parts) : []);
  const responseOf = (entry: (typeof entries)[number]) => {
    const part = parts.get(entry);
    const producers = part !== undefined && 'producers' in part ? part.producers : [];
    const activeProducers = producers.map(({ producer, epoch, lastSequence, lastTimestamp, openSince }) => ({
      producerId: producer,
      producerEpoch: epoch,
      lastSequence,
      lastTimestamp,
      coordinatorEpoch: openSince < 0 ? -1 : COORDINATOR_EPOCH,
      currentTxnStartOffset: openSince,
    }));
    return { ...entry, activeProducers };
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
