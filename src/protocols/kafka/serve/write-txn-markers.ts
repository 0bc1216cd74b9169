/** WriteTxnMarkers: lets admin tools end hanging transactions. The coordinator writes its own markers internally. */

import { writeTxnMarkers } from '../calls/write-txn-markers.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { resolvePartitions } from '../transactional.ts';

export const serveWriteTxnMarkers = service(writeTxnMarkers, function* (request, peer) {
  const markers = [];
  for (const {
    producerId: producer,
    producerEpoch: epoch,
    transactionResult: commit,
    topics,
    coordinatorEpoch,
    transactionVersion,
  } of request.markers) {
    const inTopics = topics.map(({ name, partitionIndexes: partitions }) => ({ name, partitions }));
    const { named, answers: responses } = yield* resolvePartitions(inTopics, peer);
    const { places } = named;
    if (places.length > 0) {
      const protocol = transactionVersion >= 2 ? 2 : 1;
      const requested = {
        call: 'markTransaction',
        producer,
        epoch,
        commit,
        coordinatorEpoch,
        protocol,
        places,
      } as const;
      const marked = yield* ask<'markTransaction'>(requested);
      named.settle(
        (index) => {
          const code = marked.ok ? marked.value.parts[index]?.fault : marked.fault;
          return code === undefined ? null : { code };
        },
        false,
        true,
      );
    }
    markers.push({
      producerId: producer,
      topics: responses.map(({ name, partitions }) => ({
        name,
        partitions: partitions.map(({ partition, errorCode }) => ({ partitionIndex: partition, errorCode })),
      })),
    });
  }
  return { markers };
});
