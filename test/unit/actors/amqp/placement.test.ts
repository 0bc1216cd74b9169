/** Which coordinator gets a new AMQP queue. */
import test from 'ava';
import { placeQueue } from '../../../../actors/amqp/coordinator/placement.ts';
import type { PartitionId } from '../../../../src/model/ids.ts';

const [PRIMARY, FAR, NEAR] = [1, 2, 3] as [PartitionId, PartitionId, PartitionId];

const place = (sizes: number[], args = {}) =>
  placeQueue(
    { name: 'orders', durable: true, autoDelete: false, owner: null, args },
    PRIMARY,
    [FAR, NEAR],
    new Map(sizes.map((size, index) => [(index + 1) as PartitionId, size])),
    (log) => log === NEAR,
  ) ?? PRIMARY;

test('the first queues get a coordinator each, beginning with the primary', (t) => {
  t.deepEqual([place([]), place([1]), place([1, 1])], [PRIMARY, FAR, NEAR]);
});

test('the coordinator beside the consumer is preferred until it has a quarter more queues', (t) => {
  t.deepEqual([place([1, 1, 1]), place([101, 100, 124]), place([101, 100, 125])], [NEAR, NEAR, FAR]);
});

test('a queue that refuses messages stays with the primary', (t) => {
  t.is(place([9, 1, 1], { 'x-overflow': 'reject-publish', 'x-max-length': 5 }), PRIMARY);
});
