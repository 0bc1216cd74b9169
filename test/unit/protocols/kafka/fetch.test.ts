/** How Fetch passes on the errors and batches that a partition returns. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { NO_UUID } from '../../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { KafkaFetchSession } from '../../../../src/protocols/kafka/fetch-session.ts';
import { serveFetch } from '../../../../src/protocols/kafka/serve/fetch.ts';
import type { Peer } from '../../../../src/protocols/kafka/service.ts';
import { TopicNames } from '../../../../src/protocols/kafka/topic-names.ts';
import { stampBatch, stampMaxTimestamp } from '../../../../src/records/batch.ts';
import { epochMarkerBatch, markerBatch } from '../../../../src/records/control.ts';
import { batch, fetchRequest } from '../../../support/kafka/requests.ts';

const place = { topic: id<never>(7), partition: id<never>(0) };
const nothing = { begin: id<never>(0), end: id<never>(0), bytes: new Uint8Array(0) };
const late = { ...place, ...nothing, fault: fault('TIMED_OUT', 'the disk is stalled') };

function responseTo(part: object) {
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
  return steps.next(...([[{ call: 'fetch', session: 1, parts: [part] }]] as [never])).value as {
    responses: [{ partitions: [{ records: Uint8Array[] }] }];
  };
}

test('a read timeout is reported as KAFKA_STORAGE_ERROR', (t) => {
  t.like(responseTo(late), { responses: [{ partitions: [{ errorCode: errors.KAFKA_STORAGE_ERROR }] }] });
});

test('epoch markers of version 0 are served as copies with version 1', (t) => {
  const current = epochMarkerBatch(crc32c);
  stampBatch(current, 0, id(6), id(3));
  const old = Buffer.from(current);
  old.writeInt16BE(0, old.lastIndexOf(Buffer.of(0, 1, 0, 2)));
  stampMaxTimestamp(old, -1, crc32c);
  const data = batch({ values: ['a'] });
  const commit = markerBatch({ producer: 1, epoch: 0, commit: true, coordinatorEpoch: 0, at: 1 }, crc32c);
  const served = (bytes: Uint8Array) => responseTo({ ...place, ...nothing, bytes }).responses[0].partitions[0].records;
  for (const stored of [[old], [data, old], [old, old, data, commit, current, old, data]]) {
    const bytes = Buffer.concat(stored);
    t.deepEqual(Buffer.concat(served(bytes)), Buffer.concat(stored.map((one) => (one === old ? current : one))));
    t.deepEqual(bytes, Buffer.concat(stored), 'the stored bytes are unchanged');
  }
  const plain = Buffer.concat([data, commit, current]);
  t.is(served(plain)[0], plain);
});
