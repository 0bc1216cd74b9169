/**
 * Memory allocated for a malformed request grows at most linearly with its size. It is counted in bytes, so it
 * does not depend on machine load.
 */
import { randomBytes } from 'node:crypto';
import { encode } from '@msgpack/msgpack';
import test, { type ExecutionContext } from 'ava';
import { GROUP_BOUNDS } from '../../../src/model/groups/group-settings.ts';
import { id } from '../../../src/model/ids.ts';
import { FRAME_BYTES_MAX, KIB } from '../../../src/model/limits.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { KafkaSession } from '../../../src/protocols/kafka/session.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import { encodeHello } from '../../../src/protocols/native/codec.ts';
import { NativeSession } from '../../../src/protocols/native/session.ts';
import { countAllocation } from '../../support/allocation.ts';
import { calls as kafkaCalls } from '../../support/kafka/calls.ts';
import { sized } from '../../support/long.ts';
import { frame as native } from '../../support/protocols/native/frames.ts';
import { msgpackFields } from '../../support/protocols/native/msgpack.ts';

/** Frame sizes and repetitions per round. Repetition is needed because V8 counts in steps of several KiB. */
const SIZES = [
  [4 * KIB, 32],
  [64 * KIB, 8],
  [512 * KIB, 2],
] as const;
/**
 * Allowance per input byte. It is generous because a 7-byte field can become a key in a hash table that grows by
 * doubling.
 */
const HEAP_FOR_BYTE_MAX = 256;
/** Fixed allowance per frame, for the fault and its message. */
const HEAP_FOR_FRAME_MAX = 64 * KIB;
const ROUNDS = sized(2, 3);

/** Bytes allocated per call. Takes the minimum of all rounds, because noise can only add. */
function cost(times: number, act: () => void): number {
  let least = Number.POSITIVE_INFINITY;
  for (let round = 0; round < ROUNDS; round++) {
    const allocated = countAllocation();
    for (let time = 0; time < times; time++) act();
    least = Math.min(least, allocated() / times);
  }
  return Math.round(least);
}

type Hostile = readonly [what: string, frame: (bytes: number) => Uint8Array];

/** @returns the highest allocation per input byte. */
function validate(t: ExecutionContext, hostile: readonly Hostile[], take: (frame: Uint8Array) => void): number {
  let most = 0;
  for (const [what, make] of hostile)
    for (const [size, times] of SIZES) {
      const frame = make(size);
      const heap = cost(times, () => take(frame));
      most = Math.max(most, heap / frame.length);
      t.true(heap <= HEAP_FOR_BYTE_MAX * frame.length + HEAP_FOR_FRAME_MAX, `${what}: ${heap} for ${frame.length}`);
    }
  return most;
}

// ---- the native protocol

const codec = msgpackFields();
const limits = {
  frameBytes: FRAME_BYTES_MAX,
  requestsInFlight: 1,
  fetchSessions: 1,
  fetchBytes: 1,
  waitMs: 1,
  idleMs: 1,
};
const about = { software: '0', node: 1, cluster: 'c', features: [], limits };
const hello = new Uint8Array(Buffer.concat(encodeHello(codec, 1, { versions: [1], client: 'x', features: [] })));

function establishedSession(): NativeSession {
  const session = new NativeSession(codec, about);
  session.take(hello, 1);
  return session;
}

const many = <T>(count: number, of: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => of(index));
const place = (topic: number) => ({ topic, partition: 0, offset: 0, bytesMax: 1 });
const fetching = { session: 0, drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 };
/** `{"names":` followed by an array header that claims 2^32 - 1 elements. */
const claims = Buffer.from('81a56e616d6573ddffffffff', 'hex');

const natives: readonly Hostile[] = [
  ['numbers for names', (n) => native(calls.resolve.kind, encode({ names: many(n, () => 0), create: false }))],
  ['empty names', (n) => native(calls.resolve.kind, encode({ names: many(n, () => ''), create: false }))],
  [
    'unknown fields',
    (n) => native(calls.topics.kind, encode(Object.fromEntries(many(n / 8, (one) => [`f${one}`, 0])))),
  ],
  [
    'arrays in arrays',
    (n) => native(calls.resolve.kind, Buffer.concat([claims.subarray(0, 7), Buffer.alloc(n, 0x91)])),
  ],
  ['a false count', (n) => native(calls.resolve.kind, Buffer.concat([claims, Buffer.alloc(n)]))],
  ['places', (n) => native(calls.fetch.kind, encode({ ...fetching, add: many(n / 40, place) }))],
  ['parts', (n) => native(calls.produce.kind, partsOf(n / 40), new Uint8Array(Math.floor(n / 40)))],
  ['noise for fields', (n) => native(calls.commit.kind, randomBytes(n))],
  ['noise for a batch', (n) => native(calls.produce.kind, partsOf(1), new Uint8Array(randomBytes(n)))],
];

function partsOf(count: number): Uint8Array {
  const parts = many(count, (topic) => ({ topic, partition: 0, length: 1 }));
  return encode({ acks: 'all', timeoutMs: 1, parts });
}

test.serial('native: allocation for malformed frames is linear in their size', (t) => {
  const most = validate(t, natives, (frame) => establishedSession().take(frame, 1));
  t.log(`at most ${most.toFixed(1)} bytes of heap for a byte, short frames included`);
  t.true(most > 0.1, 'something was counted');
});

// ---- the Kafka protocol

const kafka = (): KafkaSession =>
  new KafkaSession(
    {
      node: 1,
      cluster: 'c',
      version: '0',
      host: 'h',
      port: 9092,
      listeners: [],
      logDir: '/data',
      defaults: { partitions: 1, settings: TOPIC_DEFAULTS },
      groupBounds: GROUP_BOUNDS,
      memoryEpoch: id(1),
    },
    FRAME_BYTES_MAX,
  );

/** Request bodies, sent to the latest version of every API. */
const bodies: readonly (readonly [string, (bytes: number) => Uint8Array])[] = [
  ['zeros', (n) => new Uint8Array(n)],
  ['ones', (n) => new Uint8Array(n).fill(1)],
  ['twos', (n) => new Uint8Array(n).fill(2)],
  ['false counts', (n) => new Uint8Array(n).fill(0x7f)],
  ['noise', (n) => randomBytes(n)],
];

test.serial('Kafka: allocation for malformed frames is linear in their size', (t) => {
  let most = 0;
  for (const call of kafkaCalls) {
    const version = call.versions[1];
    const head = Buffer.from([0, 0, 0, 0, 0, call.key, 0, version, 0, 0, 0, 9, 0, 1, 0x78]);
    const frame = (body: Uint8Array): Uint8Array => {
      const bytes = Buffer.concat([head, body]);
      bytes.writeInt32BE(bytes.length - 4, 0);
      return new Uint8Array(bytes);
    };
    const hostile = bodies.map(([what, body]): Hostile => [`${call.name}: ${what}`, (bytes) => frame(body(bytes))]);
    most = Math.max(
      most,
      validate(t, hostile, (bytes) => (call.key === 0 ? kafka().produce(bytes) : kafka().take(bytes, 1))),
    );
  }
  t.log(`at most ${most.toFixed(1)} bytes of heap for a byte, short frames included`);
  t.true(most > 0.1, 'something was counted');
});
