/** Seeded property tests: the codec of plain sends agrees with the general one, or leaves the frame to it. */
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { Fields } from '../../../../src/protocols/rocketmq/fields.ts';
import { decodeFrame, encodeFrame, FLAG } from '../../../../src/protocols/rocketmq/frame.ts';
import { messageTypeOf } from '../../../../src/protocols/rocketmq/grpc/messages.ts';
import { decodeProperties } from '../../../../src/protocols/rocketmq/messages.ts';
import { offsetMessageId, physicalOffset, TRACING } from '../../../../src/protocols/rocketmq/names.ts';
import { readPlainSend, SendResults } from '../../../../src/protocols/rocketmq/plain-send.ts';
import { bornHostHeader, checkProperties, toRecord } from '../../../../src/protocols/rocketmq/records.ts';
import { sized } from '../../../support/long.ts';
import { frameOf, javaSendHeader } from '../../../support/rocketmq-wire.ts';
import { seedOf } from '../../../support/seeds.ts';

const RUNS = { seed: seedOf(310), numRuns: sized(1_000, 100_000) };
const HOST = '192.0.2.1:4000';
const CONTROLLING = ['DELAY', 'TIMER_DELAY_SEC', 'TIMER_DELAY_MS', 'TIMER_DELIVER_MS', 'TRAN_MSG', 'REPLY_TO_CLIENT'];
const hex = (bytes: Uint8Array | null): string | null => bytes && Buffer.from(bytes).toString('hex');

/** The frame lies between bytes that would continue it, so reading beyond its end shows. */
function read(frame: Buffer) {
  const bytes = new Uint8Array(Buffer.concat([Buffer.from('"}}'), frame, Buffer.from('0"}}')]));
  return readPlainSend(bytes, 3, 3 + frame.length, bornHostHeader(HOST));
}

/** Returns whether the frame was read as a plain send. If so, the general codec must accept it and find the same. */
function compare(t: ExecutionContext, frame: Buffer): boolean {
  const send = read(frame);
  if (send === null) return false;
  const { code, opaque, flag, binary, fields, body } = decodeFrame(frame);
  const message = {
    body,
    properties: decodeProperties(fields.text('i', '')),
    flag: fields.int32('h', 0),
    bornAt: fields.count('g', 0),
    bornHost: HOST,
    reconsumeTimes: fields.int32('j', 0),
  };
  checkProperties(message);
  fields.count('d', 4);
  const summary = ({ key, value, headers }: ReturnType<typeof toRecord>) =>
    JSON.stringify([hex(key), hex(value), headers.map((header) => [header.key, hex(header.value)])]);
  t.deepEqual(
    [code, binary, flag, opaque, fields.text('AccessKey', ''), fields.text('b'), fields.int32('e')],
    [310, false, send.oneWay ? FLAG.oneWay : 0, send.opaque, send.accessKey, send.topic, send.queueId],
  );
  t.is(summary(send), summary(toRecord(message)));
  t.is(messageTypeOf(message), send.key === null ? 'NORMAL' : 'FIFO');
  t.false(fields.int32('f', 0) !== 0 || fields.flag('m') || CONTROLLING.some((name) => message.properties.has(name)));
  return true;
}

const word = fc.stringMatching(/^[ !#-[\]-~]{0,12}$/);
const plainName = fc.oneof(
  fc.constantFrom('UNIQ_KEY', 'WAIT', 'TAGS', 'KEYS', '__SHARDINGKEY', 'tag', 'user.a', 'timestamp', 'rocketmq.flag'),
  word.filter((name) => name !== ''),
);
const encoded = (pairs: [string, string][]): string =>
  pairs.map(([name, value]) => `${name}\u0001${value}\u0002`).join('');

const plainHeader = fc.record({
  code: fc.constant(310),
  extFields: fc.record(
    {
      a: word,
      b: fc.stringMatching(/^[\w%-]{1,20}$/),
      d: fc.nat(64).map(String),
      e: fc.nat().map(String),
      f: fc.constant('0'),
      g: fc.maxSafeNat().map((time) => String(time % 1e15)),
      h: fc.constant('0'),
      i: fc.uniqueArray(fc.tuple(plainName, word), { selector: ([name]) => name }).map(encoded),
      j: fc.constant('0'),
      m: fc.constant('false'),
      AccessKey: word,
      Signature: word,
    },
    { requiredKeys: ['b', 'e'] },
  ),
  flag: fc.constantFrom(0, FLAG.oneWay),
  language: word,
  opaque: fc.integer(),
  version: fc.nat(),
});

test("a send of Java's client is read as a plain one", (t) => {
  t.true(compare(t, frameOf(javaSendHeader('orders', 3, 17), Buffer.from('body'))));
});

test('every plain send is read as the general codec reads it', (t) => {
  fc.assert(
    fc.property(plainHeader, fc.uint8Array(), (header, body) => {
      t.true(compare(t, frameOf(JSON.stringify(header), body)));
    }),
    RUNS,
  );
});

test('a send with unusual, repeated or invalid fields is read alike or left alone', (t) => {
  const number = fc.constantFrom(
    '0',
    '-0',
    '00',
    '01',
    '-1',
    '1',
    '3',
    '1e3',
    '1.0',
    '',
    '2147483648',
    '-2147483649',
    '9'.repeat(16),
  );
  const piece = fc.oneof(
    plainName,
    fc.constantFrom(...CONTROLLING, '\u0001', '\u0001', '\u0002', '"', '\\', 'größe', '\n'),
  );
  const pairs = fc.array(fc.tuple(fc.oneof(plainName, piece), fc.oneof(word, piece)), { maxLength: 3 }).map(encoded);
  const text = fc.oneof(
    number,
    pairs,
    fc.array(piece).map((pieces) => pieces.join('')),
    fc.constant('true'),
  );
  const value = fc.oneof(
    number,
    text.map((each) => JSON.stringify(each)),
    fc.constantFrom('null', 'true', '{}', '{"b":"x"}', '[]'),
  );
  const key = fc.constantFrom(
    ...'bdefghiiiijlm',
    'AccessKey',
    'code',
    'extFields',
    'flag',
    'opaque',
    'version',
    'remark',
  );
  let accepted = 0;
  fc.assert(
    fc.property(plainHeader, key, value, fc.boolean(), (header, name, json, replaces) => {
      const isField = name.length === 1 || name === 'AccessKey';
      if (replaces) Reflect.deleteProperty(isField ? header.extFields : header, name);
      const original = JSON.stringify(header);
      const at = isField ? original.lastIndexOf('},"flag":') : original.length - 1;
      const changed = `${original.slice(0, at)},"${name}":${json}${original.slice(at)}`;
      if (compare(t, frameOf(changed, Buffer.from('}')))) accepted++;
    }),
    RUNS,
  );
  t.true(accepted > 0 && accepted < RUNS.numRuns);
});

test('a damaged header is read alike or left alone', (t) => {
  const byte = fc.oneof(fc.nat(255), fc.constantFrom(...Buffer.from('"\\{},:-012u ')));
  const change = fc.tuple(fc.nat(), fc.nat(2), fc.array(byte, { maxLength: 2 }));
  let accepted = 0;
  fc.assert(
    fc.property(plainHeader, fc.array(change, { maxLength: 2 }), fc.nat(1), (header, changes, cut) => {
      const bytes = [...Buffer.from(JSON.stringify(header))];
      for (const [at, removed, added] of changes) bytes.splice(at % bytes.length, removed, ...added);
      if (compare(t, frameOf(Buffer.from(bytes.slice(0, bytes.length - cut)), Buffer.from('}')))) accepted++;
    }),
    RUNS,
  );
  t.true(accepted > 0 && accepted < RUNS.numRuns);
});

test('a binary header, and properties that are too many or too long, are left alone', (t) => {
  const send = (i: string, binary = false) =>
    read(encodeFrame({ opaque: 1, flag: 0, binary }, { code: 310, fields: { b: 't', e: 0, i } }));
  t.not(send(encoded([['a', 'x'.repeat(30_000)]])), null);
  t.is(send(encoded([['a', 'x'.repeat(31_000)]])), null);
  t.is(send(encoded([['a'.repeat(256), 'x']])), null);
  t.is(send(encoded(Array.from({ length: 100 }, (_, index) => [`p${index}`, '']))), null);
  t.is(send('', true), null);
});

test('a result has the bytes that the general codec writes', (t) => {
  const storeHostHex = '7F00000100002694';
  const results = new SendResults(storeHostHex);
  const offset = fc.oneof(fc.nat(), fc.maxSafeNat(), fc.integer({ min: 0, max: 2 ** 41 }));
  fc.assert(
    fc.property(fc.integer(), fc.nat(2 ** 24), fc.nat(), offset, (opaque, log, queueId, queueOffset) => {
      const out = Buffer.alloc(5 + SendResults.BYTES_MAX);
      const end = results.write(out, 5, opaque, log, queueId, queueOffset);
      const fields = {
        ...TRACING,
        msgId: offsetMessageId(storeHostHex, physicalOffset(log, queueOffset)),
        queueId,
        queueOffset,
      };
      t.is(hex(out.subarray(5, end)), hex(encodeFrame({ opaque, flag: FLAG.response, binary: false }, { fields })));
      t.true(end <= out.length);
    }),
    RUNS,
  );
});

test('a number is read alike with and without quotes', (t) => {
  const outcome = (value: unknown): unknown[] =>
    (['int32', 'count'] as const).map((getter) => {
      try {
        return new Fields({ value })[getter]('value');
      } catch (error) {
        return (error as Error).message;
      }
    });
  fc.assert(
    fc.property(fc.oneof(fc.double(), fc.maxSafeInteger(), fc.integer()), (number) => {
      t.deepEqual(outcome(number), outcome(String(number)));
    }),
    RUNS,
  );
});
