/** Malformed native frames get an error response or close the connection, and never cause a throw. */
import { encode } from '@msgpack/msgpack';
import test from 'ava';
import fc from 'fast-check';
import { isFaultCode } from '../../../../src/model/faults.ts';
import { FIELDS_BYTES_MAX, FRAME_BYTES_BEFORE_HELLO_MAX, FRAME_BYTES_MAX } from '../../../../src/model/limits.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { calls } from '../../../../src/protocols/native/calls.ts';
import { decodeResponse, encodeHello, encodeRequest } from '../../../../src/protocols/native/codec.ts';
import { HEADER_BYTES, measure, openFrame } from '../../../../src/protocols/native/frame.ts';
import { isPlainMap } from '../../../../src/protocols/native/scan.ts';
import { NativeSession } from '../../../../src/protocols/native/session.ts';
import type { SessionAction } from '../../../../src/protocols/session.ts';
import type { Request } from '../../../../src/requests/request.ts';
import { sized } from '../../../support/long.ts';
import { frame } from '../../../support/protocols/native/frames.ts';
import { msgpackFields } from '../../../support/protocols/native/msgpack.ts';
import { anyRequest } from '../../../support/protocols/native/values.ts';

const codec = msgpackFields();
const about = {
  software: '0',
  node: 1,
  cluster: 'c',
  features: ['a', 'b'],
  limits: { frameBytes: FRAME_BYTES_MAX, requestsInFlight: 1, fetchSessions: 1, fetchBytes: 1, waitMs: 1, idleMs: 1 },
};
const whole = (views: readonly Uint8Array[]): Uint8Array => new Uint8Array(Buffer.concat(views));
const helloFrame = (versions = [1]): Uint8Array =>
  whole(encodeHello(codec, 1, { versions, client: 'x', features: ['b'] }));

/** Feeds a frame to the session and returns the single resulting action. */
function action(session: NativeSession, bytes: Uint8Array): SessionAction {
  const [first, ...more] = session.take(bytes, 1);
  if (first === undefined || more.length > 0) throw new Error('expected exactly one action');
  return first;
}

function establishedSession(): NativeSession {
  const session = new NativeSession(codec, about);
  if (action(session, helloFrame()).type !== 'answer') throw new Error('hello was refused');
  return session;
}

/** Decodes the fault in an action's response, and reports whether the connection closes. */
function faultOf(said: SessionAction): { code: string; message: string; ends: boolean; correlation: number } {
  if (said.type === 'ask') throw new Error('it was accepted');
  const response = openFrame(whole(said.views));
  if (!response.ok) throw new Error(response.fault.message);
  const decoded = decodeResponse(codec, response.value);
  if (!decoded.ok || decoded.value.type !== 'reply' || decoded.value.reply.call !== 'refused')
    throw new Error('expected an error response');
  const { code, message } = decoded.value.reply.fault;
  return { code, message, ends: said.type === 'end', correlation: response.value.correlation };
}

test('mutated and random frames never cause a throw', (t) => {
  const names = Object.keys(calls) as (keyof typeof calls)[];
  const anyFrame = fc
    .constantFrom(...names)
    .chain((name) =>
      (anyRequest[name] as fc.Arbitrary<Request>).map((request) => whole(encodeRequest(codec, 5, request))),
    );
  const flip = fc.record({ at: fc.nat(), to: fc.nat(255) });
  const mutated = fc
    .tuple(anyFrame, fc.array(flip, { maxLength: 4 }), fc.option(fc.nat(), { nil: undefined }))
    .map(([bytes, flips, cut]) => {
      for (const { at, to } of flips) bytes[4 + (at % (bytes.length - 4))] = to;
      return cut === undefined ? bytes : bytes.subarray(0, cut % (bytes.length + 1));
    });
  const random = fc.uint8Array({ maxLength: 200 });
  const kindAndFields = fc.tuple(fc.nat(255), random, random).map(([kind, fields, raw]) => frame(kind, fields, raw));
  const counts = { ask: 0, answer: 0, end: 0 };
  fc.assert(
    fc.property(fc.oneof(mutated, random, kindAndFields), (bytes) => {
      const session = establishedSession();
      const length = measure(bytes.subarray(0, HEADER_BYTES), FRAME_BYTES_MAX);
      if (!length.ok) return isFaultCode(length.fault.code);
      const decoded = action(session, bytes);
      counts[decoded.type]++;
      return decoded.type === 'ask' || isFaultCode(faultOf(decoded).code) || decoded.type === 'answer';
    }),
    { numRuns: sized(4_000, 1_000_000) },
  );
  t.true(counts.ask > sized(40, 100) && counts.answer > 100 && counts.end > 100, JSON.stringify(counts));
});

test('a truncated frame is BAD_FRAME', (t) => {
  const bytes = helloFrame();
  for (let length = 0; length < bytes.length; length++)
    t.is(faultOf(action(new NativeSession(codec, about), bytes.subarray(0, length))).code, 'BAD_FRAME');
});

test('an oversized frame is rejected by its length prefix, with a lower limit before the hello', (t) => {
  const head = new Uint8Array([0xff, 0xff, 0xff, 0xff]);
  const fresh = new NativeSession(codec, about);
  for (const session of [fresh, establishedSession()]) {
    const measured = session.measure(head);
    t.is(measured.ok ? '' : measured.fault.code, 'FRAME_TOO_LARGE');
  }
  const middling = new Uint8Array(4);
  new DataView(middling.buffer).setUint32(0, FRAME_BYTES_BEFORE_HELLO_MAX);
  t.false(fresh.measure(middling).ok);
  t.true(establishedSession().measure(middling).ok);
});

test('fields that are too long or longer than their frame are refused by the header', (t) => {
  const head = frame(1, new Uint8Array(0));
  const view = new DataView(head.buffer);
  view.setUint32(0, FRAME_BYTES_MAX - 4);
  view.setUint32(12, FIELDS_BYTES_MAX + 1);
  const long = measure(head, FRAME_BYTES_MAX);
  t.is(long.ok ? '' : long.fault.code, 'FRAME_TOO_LARGE');
  view.setUint32(0, 100);
  view.setUint32(12, 89);
  const lying = measure(head, FRAME_BYTES_MAX);
  t.is(lying.ok ? '' : lying.fault.code, 'BAD_FRAME');
});

test('an unknown version or flag closes the connection', (t) => {
  const version = helloFrame();
  version[4] = 2;
  t.like(faultOf(action(establishedSession(), version)), { code: 'UNSUPPORTED_VERSION', ends: true, correlation: 1 });
  const flags = helloFrame();
  flags[7] = 1;
  t.like(faultOf(action(establishedSession(), flags)), { code: 'BAD_FRAME', ends: true });
  t.like(faultOf(action(new NativeSession(codec, about), helloFrame([2, 9]))), {
    code: 'UNSUPPORTED_VERSION',
    ends: true,
  });
});

test('the hello must come first, and only once', (t) => {
  const topics = frame(calls.topics.kind, encode({}));
  t.like(faultOf(action(new NativeSession(codec, about), topics)), { code: 'HELLO_REQUIRED', ends: true });
  t.like(faultOf(action(establishedSession(), helloFrame())), { code: 'INVALID_REQUEST', ends: false });
});

test('only features that both sides support are enabled', (t) => {
  const decoded = action(new NativeSession(codec, about), helloFrame());
  if (decoded.type !== 'answer') throw new Error('refused');
  const opened = openFrame(whole(decoded.views));
  const response = opened.ok ? decodeResponse(codec, opened.value) : opened;
  t.deepEqual(response.ok && response.value.type === 'hello' ? response.value.hello.features : [], ['b']);
});

test('an unknown call gets an error and leaves the connection open', (t) => {
  for (const kind of [0x7e, 0x7f, 0x81, 0xff])
    t.like(faultOf(action(establishedSession(), frame(kind, encode({})))), {
      code: 'UNKNOWN_CALL',
      ends: false,
      correlation: 77,
    });
});

test('errors name the unknown, missing or invalid field', (t) => {
  const refused = (kind: number, fields: unknown, raw?: Uint8Array<ArrayBuffer>): string => {
    const { code, message, ends } = faultOf(action(establishedSession(), frame(kind, encode(fields), raw)));
    t.false(ends);
    return `${code} ${message}`;
  };
  const fetch = { session: 0, add: [], drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 };
  const part = { topic: 1, partition: 0, length: 1 };
  t.is(refused(5, { constructor: 1 }), 'INVALID_REQUEST unknown field "constructor"');
  t.is(refused(4, { names: [] }), 'INVALID_REQUEST field create is missing');
  t.is(refused(4, { names: 'x', create: true }), 'INVALID_REQUEST names: not an array');
  t.is(refused(5, {}, new Uint8Array(3)), 'INVALID_REQUEST this call takes no raw bytes, got 3');
  t.is(
    refused(2, { ...fetch, add: [{ topic: 1, partition: 0, offset: -1, bytesMax: 1 }] }),
    `INVALID_REQUEST add[0].offset: not a whole number from 0 to ${Number.MAX_SAFE_INTEGER}`,
  );
  for (const offset of [2 ** 53, 1.5, Number.NaN, '1', null])
    t.regex(
      refused(2, { ...fetch, add: [{ topic: 1, partition: 0, offset, bytesMax: 1 }] }),
      /^INVALID_REQUEST add\[0\].offset/,
    );
  t.is(
    refused(2, { ...fetch, drop: new Array(10_001).fill({ topic: 1, partition: 0 }) }),
    'INVALID_REQUEST drop: 10001 entries; the limit is 10000',
  );
  t.is(
    refused(1, { acks: 'some', timeoutMs: 1, parts: [] }),
    'INVALID_REQUEST acks: must be one of none, leader, all, got "some"',
  );
  t.is(
    refused(1, { acks: 'all', timeoutMs: 1, parts: [part] }, new Uint8Array(2)),
    'INVALID_REQUEST 1 raw bytes belong to no part',
  );
  t.is(refused(1, { acks: 'all', timeoutMs: 1, parts: [part] }), 'INVALID_REQUEST parts are longer than the raw bytes');
  t.is(
    refused(1, { acks: 'all', timeoutMs: 1, parts: [part, part] }, new Uint8Array(2)),
    'INVALID_REQUEST parts: duplicate partition',
  );
  t.regex(
    refused(6, { name: 'a', settings: { retentionDays: 1 } }),
    /^INVALID_SETTING settings: unknown topic setting/,
  );
  t.regex(refused(6, { name: 'a', settings: { segmentBytes: 1 } }), /^INVALID_SETTING settings: segmentBytes must be/);
});

const commit = { epoch: 0, offsets: [], member: 'm' };
const heartbeat = { group: 'g', member: 'm', epoch: 0, waitMs: 0 };
const nameFields: readonly (readonly [string, number, (name: string) => unknown])[] = [
  ['resolve.names', 4, (name) => ({ names: [name], create: true })],
  ['createTopic.name', 6, (name) => ({ name, settings: {} })],
  ['alterTopic.name', 7, (name) => ({ name, settings: {} })],
  ['deleteTopic.name', 8, (name) => ({ name })],
  ['describeTopic.name', 9, (name) => ({ name })],
  ['heartbeat.group', 11, (group) => ({ ...heartbeat, group })],
  ['heartbeat.topics', 11, (name) => ({ ...heartbeat, topics: [name] })],
  ['commit.group', 12, (group) => ({ ...commit, group })],
];
/** These also reach the groups of Kafka's clients, which may have any printable name. */
const anyGroupFields: typeof nameFields = [
  ['committed.group', 13, (group) => ({ group })],
  ['describeGroup.group', 15, (group) => ({ group })],
  ['resetGroup.group', 16, (group) => ({ group, places: [], dryRun: false })],
  ['deleteGroup.group', 17, (group) => ({ group })],
];

for (const [field, kind, fields] of [...nameFields, ...anyGroupFields]) {
  const printable = ['.', '..', '../x', 'a/b', 'a b', 'ä'];
  const [refused, accepted] = anyGroupFields.some(([one]) => one === field) ? [[], printable] : [printable, []];
  test(`${field}: invalid names are rejected, and Object.prototype keys are accepted`, (t) => {
    const take = (name: string): SessionAction => action(establishedSession(), frame(kind, encode(fields(name))));
    for (const bad of ['', 'a\0b', '\0', 'x'.repeat(10_000), '\ud800', ...refused])
      t.like(faultOf(take(bad)), { code: 'INVALID_NAME', ends: false }, JSON.stringify(bad.slice(0, 20)));
    for (const ordinary of ['__proto__', 'constructor', 'toString', 'hasOwnProperty', 'CON', '-', '_', ...accepted])
      t.is(take(ordinary).type, 'ask', ordinary);
  });
}

test('client and member ids may be any printable text within the length limit', (t) => {
  const ids: ((value: string) => SessionAction)[] = [
    (client) =>
      action(new NativeSession(codec, about), whole(encodeHello(codec, 1, { versions: [1], client, features: [] }))),
    (member) => action(establishedSession(), frame(11, encode({ ...heartbeat, member }))),
    (instance) => action(establishedSession(), frame(11, encode({ ...heartbeat, instance }))),
    (member) => action(establishedSession(), frame(12, encode({ ...commit, group: 'g', member }))),
  ];
  for (const take of ids) {
    for (const bad of ['a\0', '\u001b[2J', 'x'.repeat(10_000), 'x'.repeat(256)]) {
      const decoded = take(bad);
      t.true(decoded.type !== 'ask' && ['INVALID_REQUEST', 'FRAME_TOO_LARGE'].includes(faultOf(decoded).code));
    }
    for (const ordinary of ['__proto__', 'constructor', '../x', 'ünï', 'x'.repeat(255)])
      t.true(['ask', 'answer'].includes(take(ordinary).type), ordinary);
  }
});

const many = <T>(count: number, of: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => of(index));

test('msgpack that is expensive to decode never reaches the decoder', (t) => {
  const deep = new Uint8Array(20).fill(0x91);
  const bad: readonly (readonly [string, number[]])[] = [
    ['nothing', []],
    ['no map', [0x90]],
    ['an array of 2^32 - 1', [0x81, 0xa1, 0x61, 0xdd, 0xff, 0xff, 0xff, 0xff]],
    ['a map of 2^32 - 1', [0xdf, 0xff, 0xff, 0xff, 0xff]],
    ['a string of 2^32 - 1', [0x81, 0xa1, 0x61, 0xdb, 0xff, 0xff, 0xff, 0xff]],
    ['deep nesting', [0x81, 0xa1, 0x61, ...deep, 0xc0]],
    ['a key that is a number', [0x81, 0x01, 0x01]],
    ['binary', [0x81, 0xa1, 0x61, 0xc4, 0x01, 0x00]],
    ['an extension', [0x81, 0xa1, 0x61, 0xd4, 0x01, 0x00]],
    ['the unused format', [0x81, 0xa1, 0x61, 0xc1]],
    ['trailing bytes', [0x80, 0x80]],
    ['a map cut short', [0x82, 0xa1, 0x61, 0x01]],
    ['more fields than any call has', [...encode(Object.fromEntries(many(65, (one) => [`f${one}`, 0])))]],
    ['a hundred thousand empty maps', [...encode({ a: many(100_000, () => ({})) })]],
    ['a hundred thousand empty names', [...encode({ a: many(100_000, () => '') })]],
  ];
  for (const [what, bytes] of bad) {
    t.false(isPlainMap(Uint8Array.from(bytes)), what);
    t.like(
      faultOf(action(establishedSession(), frame(5, Uint8Array.from(bytes)))),
      { code: 'BAD_FRAME', ends: true },
      what,
    );
  }
});

test('the largest valid requests pass the msgpack scan', (t) => {
  const place = { topic: 1, partition: 9_999 };
  const fetch = { session: 1, bytesMin: 1, bytesMax: 1, waitMs: 1, close: false };
  const owned = many(10_000, (topic) => ({ topic, partitions: [1, 2, 3] }));
  const widest: readonly unknown[] = [
    { ...fetch, add: many(10_000, () => ({ ...place, offset: 1, bytesMax: 1 })), drop: many(10_000, () => place) },
    { group: 'g', offsets: many(10_000, () => ({ ...place, offset: 1, metadata: 'm' })) },
    { group: 'g', places: many(10_000, () => ({ ...place, to: { timestamp: 1 } })), dryRun: true },
    { ...heartbeat, topics: many(16_384, () => 'a topic'), owned },
    { name: 'a', settings: { ...TOPIC_DEFAULTS } },
  ];
  for (const fields of widest) t.true(isPlainMap(encode(fields)));
});

test('any map of plain values passes the msgpack scan', (t) => {
  const plain = fc.dictionary(
    fc.string(),
    fc.oneof(
      fc.integer(),
      fc.double(),
      fc.string({ maxLength: 300 }),
      fc.boolean(),
      fc.constant(null),
      fc.array(fc.maxSafeInteger()),
    ),
  );
  t.notThrows(() => fc.assert(fc.property(plain, (value) => isPlainMap(encode(value)))));
});
