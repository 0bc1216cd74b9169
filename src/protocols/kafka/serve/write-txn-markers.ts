/** WriteTxnMarkers: lets admin tools end hanging transactions. The coordinator writes its own markers internally. */

import { writeTxnMarkers } from '../calls/write-txn-markers.ts';
import { ask } from '../handler-steps.ts';
import { resolvePartitions } from '../requested-partitions.ts';
import { service } from '../service.ts';

export const serveWriteTxnMarkers = service(writeTxnMarkers, function* (request, peer) {
  const markers = [];
  for (const marker of request.markers) {
    const { producerId: producer, producerEpoch: epoch, transactionResult: commit, coordinatorEpoch } = marker;
    const requested = marker.topics.map(({ name, partitionIndexes: partitions }) => ({ name, partitions }));
    const { topics, places, settle } = yield* resolvePartitions(requested, peer);
    const protocol = marker.transactionVersion >= 2 ? 2 : 1;
    const mark = { call: 'markTransaction', producer, epoch, commit, coordinatorEpoch, protocol, places } as const;
    if (places.length > 0) settle(yield* ask<'markTransaction'>(mark));
    markers.push({ producerId: producer, topics });
  }
  return { markers };
});
