/** OffsetFetch while the node cannot say which topics there are: no consumer may take that for "nothing was committed". */
import test from 'ava';
import { fault } from '../../../src/model/faults.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { serveOffsetFetch } from '../../../src/protocols/kafka/serve/offset-fetch.ts';
import type { Peer } from '../../../src/protocols/kafka/service.ts';
import type { Reply, Request } from '../../../src/protocols/request.ts';

const away = { ok: false, fault: fault('UNAVAILABLE', 'the directory starts again') } as const;
/** Names of topics are asked for on the way, and nobody answers. */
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

type Asked = Parameters<typeof serveOffsetFetch.serve>[0];
function answerTo(request: Asked, version: number): unknown {
  const steps = serveOffsetFetch.serve(request, peer, version);
  let replies: readonly Reply[] = [];
  for (;;) {
    const { done, value } = steps.next(...([replies] as [never]));
    if (done === true) return value;
    replies = value.map(replyTo);
  }
}

/** Of this call older consumers know that a coordinator is another one, or loads: at any other error they end. */
test('a group whose topics have no names for a moment is told to come again, not that it has no offsets', (t) => {
  const one = { name: 'orders', topicId: NO_UUID, partitionIndexes: [0] };
  for (const topics of [null, [one]]) {
    const group = { groupId: 'g', memberId: null, memberEpoch: -1, topics };
    const answer = answerTo({ groupId: '', topics: [], groups: [group], requireStable: false }, 8);
    t.deepEqual(answer, { groups: [{ groupId: 'g', topics: [], errorCode: errors.NOT_COORDINATOR }] });
  }
});

test('version 1 has no error for the whole: each partition has it, or its reader would begin anew', (t) => {
  const topics = [{ name: 'orders', partitionIndexes: [0, 3] }];
  const answer = answerTo({ groupId: 'g', topics, groups: [], requireStable: false }, 1);
  const errorCode = errors.NOT_COORDINATOR;
  const partitions = [{ partitionIndex: 0 }, { partitionIndex: 3 }].map((one) => ({
    ...one,
    errorCode,
    committedOffset: -1,
  }));
  t.like(answer, { topics: [{ name: 'orders', partitions }] });
});
