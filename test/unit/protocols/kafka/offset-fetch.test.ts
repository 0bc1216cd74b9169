/** While the metadata cache is unavailable, OffsetFetch must fail instead of reporting that nothing is committed. */
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { NO_UUID } from '../../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { serveOffsetFetch } from '../../../../src/protocols/kafka/serve/offset-fetch.ts';
import type { Peer } from '../../../../src/protocols/kafka/service.ts';
import type { Reply, Request } from '../../../../src/requests/request.ts';

const away = { ok: false, fault: fault('UNAVAILABLE', 'the metadata cache is restarting') } as const;
/** Every topic lookup fails. */
const peer = {
  topics: {
    *locate(topics: readonly unknown[]) {
      yield [];
      return topics.map(() => away);
    },
  },
} as unknown as Peer;

function replyTo({ call }: Request): Reply {
  if (call === 'committed') return { call, parts: [] };
  return { call: 'refused', fault: away.fault };
}

type RequestEntry = Parameters<typeof serveOffsetFetch.serve>[0];
function responseTo(request: RequestEntry, version: number): unknown {
  const steps = serveOffsetFetch.serve(request, peer, version);
  let replies: readonly Reply[] = [];
  for (;;) {
    const { done, value } = steps.next(...([replies] as [never]));
    if (done === true) return value;
    replies = value.map(replyTo);
  }
}

/** Older consumers retry OffsetFetch only on NOT_COORDINATOR and COORDINATOR_LOAD_IN_PROGRESS. */
test('a failed topic lookup returns NOT_COORDINATOR', (t) => {
  const one = { name: 'orders', topicId: NO_UUID, partitionIndexes: [0] };
  for (const topics of [null, [one]]) {
    const group = { groupId: 'g', memberId: null, memberEpoch: -1, topics };
    const response = responseTo({ groupId: '', topics: [], groups: [group], requireStable: false }, 8);
    t.deepEqual(response, { groups: [{ groupId: 'g', topics: [], errorCode: errors.NOT_COORDINATOR }] });
  }
});

test('version 1 reports the error on each partition', (t) => {
  const topics = [{ name: 'orders', partitionIndexes: [0, 3] }];
  const response = responseTo({ groupId: 'g', topics, groups: [], requireStable: false }, 1);
  const errorCode = errors.NOT_COORDINATOR;
  const partitions = [{ partitionIndex: 0 }, { partitionIndex: 3 }].map((one) => ({
    ...one,
    errorCode,
    committedOffset: -1,
  }));
  t.like(response, { topics: [{ name: 'orders', partitions }] });
});
