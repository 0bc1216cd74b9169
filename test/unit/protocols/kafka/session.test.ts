/** KafkaSession in isolation: the requests that it issues and its responses. */
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { GROUP_BOUNDS } from '../../../../src/model/groups/group-settings.ts';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { apiVersions } from '../../../../src/protocols/kafka/calls/api-versions.ts';
import { fetch } from '../../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../../src/protocols/kafka/calls/produce.ts';
import type { AnyCall, Call } from '../../../../src/protocols/kafka/codec/call.ts';
import { NO_UUID, Reader } from '../../../../src/protocols/kafka/codec/reader.ts';
import { errorOf, errors } from '../../../../src/protocols/kafka/faults.ts';
import { KafkaSession } from '../../../../src/protocols/kafka/session.ts';
import type { ProduceCall, SessionAction } from '../../../../src/protocols/session.ts';
import type { ProduceReply } from '../../../../src/requests/calls/produce.ts';
import type { Reply } from '../../../../src/requests/request.ts';
import { smallBatch } from '../../../support/batches.ts';
import { requestFrame } from '../../../support/kafka/frames.ts';

const settings = { partitions: 1, settings: TOPIC_DEFAULTS };
const session = (): KafkaSession =>
  new KafkaSession(
    {
      node: 1,
      cluster: 'c',
      version: '0',
      host: 'h',
      port: 9092,
      listeners: [],
      logDir: '/data',
      defaults: settings,
      groupBounds: GROUP_BOUNDS,
      memoryEpoch: id(1),
    },
    1 << 20,
  );

const frame = (call: AnyCall, version: number, request: object, client = 'somebody'): Uint8Array =>
  requestFrame(call as Call, version, request as never, { client, correlation: 7 });

const batch = smallBatch(1);
const produceFrame = (acks = -1, name = 'orders'): Uint8Array =>
  frame(produce, 9, {
    transactionalId: null,
    acks,
    timeoutMs: 1_000,
    topicData: [{ name, topicId: NO_UUID, partitionData: [{ index: 0, records: batch }] }],
  });
const metadataFrame = frame(metadata, 12, { topics: null });
const stored = (baseOffset: number): ProduceReply => ({
  call: 'produce',
  parts: [{ topic: id(5), partition: id(0), baseOffset: id(baseOffset), beginOffset: id(0) }],
});

/** Decodes the response to a version 9 Produce request, and returns its partitions. */
function partitionsOf({ views }: ReturnType<ProduceCall['respond']>) {
  const { responses } = produce.response.at(9).read(new Reader(Buffer.concat(views), 9));
  return responses.flatMap(({ name, partitionResponses }) =>
    partitionResponses.map(({ index, errorCode, baseOffset }) => [name, index, errorCode, baseOffset]),
  );
}

/** Summarizes session actions as strings. */
const summarize = (actions: readonly SessionAction[]): string[] =>
  actions.map((action) =>
    action.type === 'ask' ? `${action.frame} asks ${action.request.call}` : `${action.frame} ${action.type}`,
  );

test('a produce names its topic, and needs no other request', (t) => {
  const kafka = session();
  t.true(kafka.isProduce(produceFrame()));
  t.false(kafka.isProduce(metadataFrame));
  const call = kafka.produce(produceFrame());
  t.like(call.request, { acks: 'all', parts: [{ topic: 'orders', partition: 0, batch }] });
  t.deepEqual(partitionsOf(call.respond(stored(7))), [['orders', 0, errors.NONE, 7]]);
});

test('batches that fail the checks of Kafka are not submitted, and keep their place in the response', (t) => {
  const partitionData = [0, 1, 2, 1, 3].map((index) => ({ index, records: index === 2 ? null : batch }));
  const topicData = [{ name: 'orders', topicId: NO_UUID, partitionData }];
  const call = session().produce(frame(produce, 9, { transactionalId: null, acks: 1, timeoutMs: 1, topicData }));
  t.deepEqual(
    call.request?.parts.map(({ partition }) => partition),
    [0, 3],
  );
  const gone = { topic: id<never>(5), partition: id<never>(3), fault: fault('UNKNOWN_TOPIC', 'gone') };
  t.deepEqual(partitionsOf(call.respond({ call: 'produce', parts: [...stored(7).parts, gone] })), [
    ['orders', 0, errors.NONE, 7],
    ['orders', 1, errors.INVALID_REQUEST, -1],
    ['orders', 2, errors.INVALID_RECORD, -1],
    ['orders', 3, errors.UNKNOWN_TOPIC_OR_PARTITION, -1],
  ]);
});

test('a produce with acks=0 has no response, and closes the connection if it fails', (t) => {
  t.deepEqual(session().produce(produceFrame(0)).respond(null), { views: [] });
  const response = session()
    .produce(produceFrame(0))
    .respond({ call: 'refused', fault: fault('DISK_FULL', 'no room') });
  t.deepEqual(response.views, []);
  t.regex(response.fault?.message ?? '', /acks=0 was rejected: no room/);
});

test('an invalid request closes the connection', (t) => {
  const unknown = Uint8Array.from(metadataFrame);
  unknown[5] = 99;
  t.deepEqual(summarize(session().take(unknown, 2)), ['2 end']);
  t.deepEqual(summarize(session().take(metadataFrame.subarray(0, -1), 1)), ['1 end']);
  const part = produceFrame().fill(0xff, 4, 6);
  for (const [bytes, code] of [
    [produceFrame().subarray(0, -1), 'BAD_FRAME'],
    [produceFrame().fill(99, 7, 8), 'UNSUPPORTED_VERSION'],
    [part, 'UNKNOWN_CALL'],
  ] as const) {
    const call = session().produce(bytes);
    t.is(call.request, null);
    t.is(call.respond(null).fault?.code, code);
  }
});

test('an internal failure produces an error response or closes the connection', (t) => {
  const kafka = session();
  const refused = { call: 'refused', fault: fault('SHUTTING_DOWN', 'the node is stopping') } as const;
  t.like(partitionsOf(kafka.produce(produceFrame()).respond(refused)), [['orders', 0, errorOf('SHUTTING_DOWN'), -1]]);
  kafka.take(frame(metadata, 13, { topics: null }), 2);
  t.deepEqual(summarize(kafka.reply(2, 0, refused)), ['2 answer']);
  kafka.take(metadataFrame, 3);
  t.deepEqual(summarize(kafka.reply(3, 0, refused)), ['3 end'], 'an empty list would mean that no topics exist');
});

test('the first valid request establishes the session, and the client id is sanitized', (t) => {
  const kafka = session();
  t.false(kafka.established);
  kafka.take(frame(apiVersions, 0, {}, `evil\u001b[2J${'x'.repeat(400)}`), 1);
  t.true(kafka.established);
  t.true(kafka.client.startsWith('evil?[2J'));
  t.is(kafka.client.length, 255);
});

test('under a request-time quota, every response except Fetch waits for its throttle time', (t) => {
  const kafka = session();
  const throttled: Reply = { call: 'throttle', throttleMs: 250 };
  const listing = frame(metadata, 12, { topics: [] });
  t.deepEqual(
    summarize(kafka.take(frame(apiVersions, 4, { clientSoftwareName: 'a', clientSoftwareVersion: '1' }), 1, true)),
    ['1 asks throttle'],
  );
  const [response] = kafka.reply(1, 0, throttled);
  t.is(response?.type, 'answer');
  const bytes = Buffer.concat(response?.type === 'answer' ? response.views : []);
  t.true(bytes.includes(Buffer.from([0, 0, 0, 250])));
  t.deepEqual(summarize(kafka.take(listing, 2, true)), ['2 asks throttle']);
  t.deepEqual(summarize(kafka.reply(2, 0, { call: 'refused', fault: fault('TIMED_OUT', 'the catalog is down') })), [
    '2 answer',
  ]);
  const whole = { maxWaitMs: 0, minBytes: 1, maxBytes: 1, isolationLevel: 0, topics: [] };
  t.deepEqual(summarize(kafka.take(frame(fetch, 12, whole), 4, true)), ['4 asks fetch']);
  t.deepEqual(summarize(kafka.reply(4, 0, { call: 'fetch', session: 1, parts: [], throttleMs: 9 })), ['4 answer']);
});
