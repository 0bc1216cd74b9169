/** While the metadata cache is unavailable, admin APIs must fail instead of reporting that no topics exist. */
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { serveIncrementalAlterConfigs } from '../../../../src/protocols/kafka/serve/alter-configs.ts';
import { serveDeleteTopics } from '../../../../src/protocols/kafka/serve/delete-topics.ts';
import { serveDescribeLogDirs } from '../../../../src/protocols/kafka/serve/describe-log-dirs.ts';
import { serveDescribeTopicPartitions } from '../../../../src/protocols/kafka/serve/describe-topic-partitions.ts';
import { Disconnect, type Peer, type Service } from '../../../../src/protocols/kafka/service.ts';
import { TopicNames } from '../../../../src/protocols/kafka/topic-names.ts';
import type { Reply, Request } from '../../../../src/requests/request.ts';

const away: Reply = { call: 'refused', fault: fault('UNAVAILABLE', 'the metadata cache is restarting') };
const peer = { topics: new TopicNames('c', id(1)) } as unknown as Peer;
const storage = { folder: '/data', direct: false, freeBytes: 1, totalBytes: 2, refusingWrites: false };

/** Only the `node` request succeeds. */
const replyTo = ({ call }: Request): Reply => (call === 'node' ? ({ call, storage } as unknown as Reply) : away);

function responseTo({ serve }: Service, request: object, version: number): unknown {
  const steps = serve(request, peer, version);
  let replies: readonly Reply[] = [];
  for (;;) {
    const { done, value } = steps.next(replies);
    if (done === true) return value;
    replies = value.map(replyTo);
  }
}

test('DeleteTopics by id returns a retriable error, not UNKNOWN_TOPIC_ID', (t) => {
  const topics = [{ name: null, topicId: peer.topics.ids.uuidOf(id(5)) }];
  const response = responseTo(serveDeleteTopics, { topicNames: [], topics, timeoutMs: 1_000 }, 6);
  t.like(response, { responses: [{ ...topics[0], errorCode: errors.NOT_LEADER_OR_FOLLOWER }] });
  const stranger = [{ name: null, topicId: 'f'.repeat(32) }];
  const gone = responseTo(serveDeleteTopics, { topicNames: [], topics: stranger, timeoutMs: 1_000 }, 6);
  t.like(gone, { responses: [{ errorCode: errors.UNKNOWN_TOPIC_ID }] });
});

test('a failed listing returns an error, or disconnects if the response has no error field', (t) => {
  const pages = { topics: [], responsePartitionLimit: 10, cursor: null };
  t.true(responseTo(serveDescribeTopicPartitions, pages, 0) instanceof Disconnect);
  for (const topics of [null, [{ topic: 'orders', partitions: [0] }]]) {
    t.true(responseTo(serveDescribeLogDirs, { topics }, 2) instanceof Disconnect);
    const response = responseTo(serveDescribeLogDirs, { topics }, 3);
    t.deepEqual(response, { errorCode: errors.NOT_LEADER_OR_FOLLOWER, results: [] });
  }
});

test('APPEND does not treat an unreadable list as empty', (t) => {
  const configs = [{ name: 'cleanup.policy', configOperation: 2, value: 'compact' }];
  const resources = [{ resourceType: 2, resourceName: 'orders', configs }];
  const requested: string[] = [];
  const steps = serveIncrementalAlterConfigs.serve({ resources, validateOnly: false }, peer, 1);
  let step = steps.next([]);
  while (step.done !== true) {
    requested.push(...step.value.map(({ call }) => call));
    step = steps.next(step.value.map(replyTo));
  }
  t.deepEqual(requested, ['resolve'], 'nothing is altered');
  t.like(step.value, { responses: [{ errorCode: errors.NOT_CONTROLLER }] });
});
