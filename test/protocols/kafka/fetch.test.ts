/** Fetch from an unresponsive partition must return an error that consumers retry. */
import test from 'ava';
import { fault } from '../../../src/model/faults.ts';
import { id } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topic.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { KafkaFetchSession } from '../../../src/protocols/kafka/fetch-session.ts';
import { serveFetch } from '../../../src/protocols/kafka/serve/fetch.ts';
import type { Peer } from '../../../src/protocols/kafka/service.ts';
import { TopicNames } from '../../../src/protocols/kafka/topic-names.ts';
import { fetchRequest } from '../../support/kafka/requests.ts';

const place = { topic: id<never>(7), partition: id<never>(0) };
const nothing = { begin: id<never>(0), end: id<never>(0), bytes: new Uint8Array(0) };
const late = { ...place, ...nothing, fault: fault('TIMED_OUT', 'the disk is stalled') };

test('a read timeout is reported as KAFKA_STORAGE_ERROR', (t) => {
  const topics = new TopicNames('cluster', id(1));
  topics.remember({ name: 'slow', id: place.topic, settings: TOPIC_DEFAULTS });
  const peer = { broker: { node: 1 }, fetchSession: new KafkaFetchSession(), topics } as unknown as Peer;
  const more = { replicaId: -1, replicaState: { replicaId: -1, replicaEpoch: -1 }, rackId: '', clusterId: null };
  const request = { ...fetchRequest('slow', []), ...more };
  const partitions = [
    { partition: 0, fetchOffset: 5, partitionMaxBytes: 1, currentLeaderEpoch: -1, lastFetchedEpoch: -1 },
  ];
  request.topics.push({ topic: 'slow', topicId: NO_UUID, partitions });
  const steps = serveFetch.serve(request as never, peer, 12);
  steps.next();
  const response = steps.next(...([[{ call: 'fetch', session: 1, parts: [late] }]] as [never])).value;
  t.like(response, { responses: [{ partitions: [{ errorCode: errors.KAFKA_STORAGE_ERROR }] }] });
});
