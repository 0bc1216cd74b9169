/** Arbitrary requests and replies of the transaction calls. */
import fc from 'fast-check';
import type { Offset, PartitionIndex, TopicId } from '../../../../src/model/ids.ts';

const PLAIN = { noNullPrototype: true } as const;
const name = fc.stringMatching(/^[a-z]{1,20}$/);
const identity = { producer: fc.nat(), epoch: fc.nat(0x7fff) };
const place = { topic: fc.nat() as fc.Arbitrary<TopicId>, partition: fc.nat(99) as fc.Arbitrary<PartitionIndex> };
const offset = fc.record(
  { ...place, offset: fc.nat() as fc.Arbitrary<Offset>, leaderEpoch: fc.nat(), metadata: name },
  PLAIN,
);

export const transactionRequests = {
  openProducer: fc.record(
    {
      call: fc.constant('openProducer'),
      transaction: name,
      timeoutMs: fc.integer({ min: 1 }),
      before: fc.record(identity, PLAIN),
    },
    PLAIN,
  ),
  commitInTransaction: fc.record(
    {
      call: fc.constant('commitInTransaction'),
      ...identity,
      transaction: name,
      joins: fc.boolean(),
      group: name,
      member: name,
      generation: fc.nat(),
      offsets: fc.array(offset),
    },
    PLAIN,
  ),
  endTransaction: fc.record(
    {
      call: fc.constant('endTransaction'),
      ...identity,
      transaction: name,
      commit: fc.boolean(),
      protocol: fc.constant(2),
    },
    PLAIN,
  ),
};

export const transactionReplies = {
  openProducer: fc.record({ call: fc.constant('openProducer'), ...identity }, PLAIN),
  commitInTransaction: fc.record(
    { call: fc.constant('commitInTransaction'), parts: fc.array(fc.record(place, PLAIN)) },
    PLAIN,
  ),
  endTransaction: fc.record({ call: fc.constant('endTransaction'), ...identity }, PLAIN),
};
