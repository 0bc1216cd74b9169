/** KafkaSession in isolation: the requests that it issues, response order and frame lifetime. */
import test from 'ava';
import { fault } from '../../../src/model/faults.ts';
import { GROUP_BOUNDS } from '../../../src/model/group-settings.ts';
import { id } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../src/model/topic.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import type { AnyCall, Call } from '../../../src/protocols/kafka/codec/call.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { KafkaSession } from '../../../src/protocols/kafka/session.ts';
import type { SessionAction } from '../../../src/protocols/session.ts';
import type { Reply } from '../../../src/requests/request.ts';
import { smallBatch } from '../../support/batches.ts';
import { requestFrame } from '../../support/kafka/frames.ts';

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
      autoCreate: true,
      offsetRetentionMs: 60_000,
      migration: 'bidirectional',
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
const topic: Topic = {
  id: id(5),
  name: 'orders',
  createdAt: id(0),
  partitions: [id(64)],
  settings: TOPIC_DEFAULTS,
  version: 1,
};
const resolved: Reply = { call: 'resolve', topics: [{ topic }] };
const listed: Reply = { call: 'topics', topics: [topic] };
const stored = (baseOffset: number): Reply => ({
  call: 'produce',
  parts: [{ topic: id(5), partition: id(0), baseOffset: id(baseOffset), beginOffset: id(0) }],
});

/** Summarizes session actions as strings. */
const summarize = (actions: readonly SessionAction[]): string[] =>
  actions.map((action) =>
    action.type === 'ask'
      ? `${action.frame} asks ${action.request.call}${action.last ? ', last' : ''}`
      : `${action.frame} ${action.type}`,
  );

test('a produce holds its frame until the batches are submitted, and caches the topic id', (t) => {
  const kafka = session();
  t.deepEqual(summarize(kafka.take(produceFrame(), 1)), ['1 asks resolve']);
  t.deepEqual(summarize(kafka.reply(1, 0, resolved)), ['1 asks produce, last']);
  t.deepEqual(summarize(kafka.take(produceFrame(), 2)), ['2 asks produce, last']);
  t.deepEqual(summarize(kafka.reply(1, 0, stored(0))), ['1 answer']);
  t.deepEqual(summarize(kafka.reply(2, 0, stored(1))), ['2 answer']);
});

test('produce requests are pipelined, and responses keep their order', (t) => {
  const kafka = session();
  kafka.take(produceFrame(), 1);
  t.deepEqual(summarize(kafka.take(produceFrame(), 2)), [], 'the first still looks up its topic');
  t.deepEqual(summarize(kafka.reply(1, 0, resolved)), ['1 asks produce, last', '2 asks produce, last']);
  t.deepEqual(summarize(kafka.take(metadataFrame, 3)), ['3 asks topics, last']);
  t.deepEqual(summarize(kafka.take(produceFrame(), 4)), [], 'other APIs block the next request');
  t.deepEqual(summarize(kafka.reply(2, 0, stored(1))), [], 'the first is not answered yet');
  t.deepEqual(summarize(kafka.reply(3, 0, listed)), ['4 asks produce, last']);
  t.deepEqual(summarize(kafka.reply(1, 0, stored(0))), ['1 answer', '2 answer', '3 answer']);
  t.deepEqual(summarize(kafka.reply(4, 0, stored(2))), ['4 answer']);
});

test('a produce with acks=0 completes in order without a response', (t) => {
  const kafka = session();
  kafka.take(produceFrame(), 1);
  kafka.reply(1, 0, resolved);
  kafka.take(produceFrame(0), 2);
  t.deepEqual(summarize(kafka.reply(2, 0, null)), []);
  const actions = kafka.reply(1, 0, stored(0));
  t.deepEqual(summarize(actions), ['1 answer', '2 answer']);
  t.deepEqual(
    actions.map((action) => action.type === 'answer' && action.views.length > 0),
    [true, false],
  );
});

test('an invalid request closes the connection after earlier responses are sent', (t) => {
  const kafka = session();
  kafka.take(produceFrame(), 1);
  kafka.reply(1, 0, resolved);
  const unknown = Uint8Array.from(metadataFrame);
  unknown[5] = 99;
  t.deepEqual(summarize(kafka.take(unknown, 2)), []);
  t.deepEqual(summarize(kafka.reply(1, 0, stored(0))), ['1 answer', '2 end']);
  const cut = metadataFrame.subarray(0, metadataFrame.length - 1);
  t.deepEqual(summarize(session().take(cut, 1)), ['1 end']);
});

test('a deleted topic is looked up again', (t) => {
  const kafka = session();
  kafka.take(produceFrame(), 1);
  kafka.reply(1, 0, resolved);
  const gone: Reply = {
    call: 'produce',
    parts: [{ topic: id(5), partition: id(0), fault: fault('UNKNOWN_TOPIC', 'gone') }],
  };
  t.deepEqual(summarize(kafka.reply(1, 0, gone)), ['1 answer']);
  t.deepEqual(summarize(kafka.take(produceFrame(), 2)), ['2 asks resolve']);
});

test('an internal failure produces an error response or closes the connection', (t) => {
  const kafka = session();
  const refused: Reply = { call: 'refused', fault: fault('SHUTTING_DOWN', 'the node is stopping') };
  kafka.take(produceFrame(), 1);
  t.deepEqual(summarize(kafka.reply(1, 0, refused)), ['1 answer']);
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
    ['1 asks throttle, last'],
  );
  const [response] = kafka.reply(1, 0, throttled);
  t.is(response?.type, 'answer');
  const bytes = Buffer.concat(response?.type === 'answer' ? response.views : []);
  t.true(bytes.includes(Buffer.from([0, 0, 0, 250])));
  t.deepEqual(summarize(kafka.take(listing, 2, true)), ['2 asks throttle, last']);
  t.deepEqual(summarize(kafka.take(listing, 3, false)), [], 'in order');
  t.deepEqual(summarize(kafka.reply(2, 0, { call: 'refused', fault: fault('TIMED_OUT', 'the catalog is down') })), [
    '2 answer',
    '3 answer',
  ]);
  const whole = { maxWaitMs: 0, minBytes: 1, maxBytes: 1, isolationLevel: 0, topics: [] };
  t.deepEqual(summarize(kafka.take(frame(fetch, 12, whole), 4, true)), ['4 asks fetch, last']);
  t.deepEqual(summarize(kafka.reply(4, 0, { call: 'fetch', session: 1, parts: [], throttleMs: 9 })), ['4 answer']);
});
