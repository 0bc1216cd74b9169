/** Malformed native frames, false lengths, and msgpack fields that are expensive to decode. */

import { randomBytes } from 'node:crypto';
import { connect } from 'node:net';
import { encode } from '@msgpack/msgpack';
import test from 'ava';
import type { FaultCode } from '../../../src/model/faults.ts';
import { FIELDS_BYTES_MAX, FRAME_BYTES_MAX, KIB, MIB } from '../../../src/model/limits.ts';
import { calls } from '../../../src/protocols/native/calls.ts';
import { HELLO_KIND } from '../../../src/protocols/native/hello.ts';
import type { NativeCallName } from '../../../src/requests/request.ts';
import { codeOf, frame, HELLO, RawClient } from '../../support/attacks/raw-client.ts';
import { attacks, SMALL, targetOf } from '../../support/attacks/target.ts';
import { LONG, sized } from '../../support/long.ts';

const target = targetOf(test);
const names = Object.keys(calls) as readonly NativeCallName[];

/** Builds a frame header with arbitrary values. */
function head(length: number, { version = 1, kind = 1, flags = 0, fields = 0 } = {}): Buffer {
  const bytes = Buffer.alloc(16);
  bytes.writeUInt32BE(length, 0);
  bytes[4] = version;
  bytes[5] = kind;
  bytes.writeUInt16BE(flags, 6);
  bytes.writeUInt32BE(7, 8);
  bytes.writeUInt32BE(fields, 12);
  return bytes;
}

test.serial(
  'oversized frames are rejected before memory is allocated',
  attacks(target, SMALL, async (t, { port }) => {
    const limit = FRAME_BYTES_MAX - 3;
    for (const length of [limit, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff]) {
      const before = new RawClient(port);
      before.send(head(length));
      t.is(await before.finalErrorCode(), 'FRAME_TOO_LARGE', `${length} before hello`);
      const after = await RawClient.greeted(port);
      after.send(head(length));
      t.is(await after.finalErrorCode(), 'FRAME_TOO_LARGE', `${length} after hello`);
    }
    const early = new RawClient(port);
    early.send(head(9_000));
    t.is(await early.finalErrorCode(), 'FRAME_TOO_LARGE', 'the smaller limit before hello');
    const fields = await RawClient.greeted(port);
    fields.send(head(2 * FIELDS_BYTES_MAX, { fields: FIELDS_BYTES_MAX + 1 }));
    t.is(await fields.finalErrorCode(), 'FRAME_TOO_LARGE', 'too many fields');
  }),
);

/** Sends a prefix and then zeros until the connection closes. Returns what the node sent. */
async function flood(port: number, said: Uint8Array): Promise<string> {
  // Keep writing after the node has closed its half.
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
  let heard = '';
  socket.on('data', (piece: Buffer) => {
    heard += piece.toString('latin1');
  });
  // The node may reset the connection.
  socket.on('error', () => socket.destroy());
  const zeros = Buffer.alloc(256 * KIB);
  const more = (): unknown => socket.writable && socket.write(zeros, () => setImmediate(more));
  socket.write(said, more);
  await new Promise((resolve) => socket.on('close', resolve));
  return heard;
}

test.serial(
  'a client that keeps sending a rejected frame is disconnected',
  attacks(target, SMALL, async (t, { port }) => {
    const hello = frame(HELLO_KIND, 1, HELLO);
    const claim = head(256 * MIB);
    const heard = await Promise.all([claim, claim, Buffer.concat([hello, claim])].map((said) => flood(port, said)));
    for (const said of heard) t.regex(said, /FRAME_TOO_LARGE/);
  }),
);

test.serial(
  'maximum-size frames that never arrive do not make memory resident',
  attacks(target, { peakMib: 96, leftMib: 64 }, async (t, { port, canary }) => {
    const claiming = await Promise.all(Array.from({ length: sized(100, 1_000) }, () => RawClient.greeted(port)));
    for (const one of claiming) one.send(head(FRAME_BYTES_MAX - 4, { fields: 10 }));
    await canary.advance(5);
    for (const one of claiming.filter(({ ended }) => ended)) t.is(await one.finalErrorCode(), 'OVERLOADED');
    await Promise.all(claiming.map((one) => one.close()));
  }),
);

test.serial(
  'stalled frames are shed under memory pressure so that others can proceed',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, { port, canary }) => {
    const claiming: RawClient[] = [];
    for (const bytes of [FRAME_BYTES_MAX, 4 * MIB, MIB, 256 * KIB, 64 * KIB, 8 * KIB]) {
      const same = await Promise.all(Array.from({ length: sized(30, 300) }, () => RawClient.greeted(port)));
      for (const one of same) one.send(head(bytes - 4, { fields: 10 }));
      claiming.push(...same);
      await canary.advance(3);
    }
    const shed = claiming.filter((one) => one.ended);
    t.true(shed.length > 0);
    for (const one of shed) t.is(await one.finalErrorCode(), 'OVERLOADED');
    await Promise.all(claiming.map((one) => one.close()));
  }),
);

test.serial(
  'invalid frame headers get specific errors',
  attacks(target, SMALL, async (t, { port }) => {
    const cases: readonly (readonly [string, Buffer, FaultCode])[] = [
      ['length 0', head(0), 'BAD_FRAME'],
      ['length 11', head(11), 'BAD_FRAME'],
      ['fields longer than the frame', head(12, { fields: 1 }), 'BAD_FRAME'],
      ['fields of 4 GiB', head(1_000, { fields: 0xffff_ffff }), 'BAD_FRAME'],
      ['another version', head(12, { version: 2 }), 'UNSUPPORTED_VERSION'],
      ['flags', head(12, { flags: 1 }), 'BAD_FRAME'],
      ['HTTP', Buffer.from('GET / HTTP/1.1\r\nhost: x\r\n\r\n'), 'FRAME_TOO_LARGE'],
      ['TLS', Buffer.from('1603010200010001fc0303', 'hex'), 'FRAME_TOO_LARGE'],
    ];
    for (const [what, bytes, code] of cases) {
      const before = new RawClient(port);
      before.send(bytes);
      t.is(await before.finalErrorCode(), code, `${what}, before hello`);
      const after = await RawClient.greeted(port);
      after.send(bytes);
      t.is(await after.finalErrorCode(), code, `${what}, after hello`);
    }
  }),
);

test.serial(
  'any request before hello closes the connection',
  attacks(target, SMALL, async (t, { port }) => {
    for (const call of names) {
      const client = new RawClient(port);
      client.send(frame(calls[call].kind, 1, {}));
      t.regex(await client.finalErrorCode(), /^(HELLO_REQUIRED|INVALID_REQUEST)$/, call);
    }
    for (const kind of [0x80, 0xff, 126, 127]) {
      const client = new RawClient(port);
      client.send(frame(kind, 1, {}));
      t.is(await client.finalErrorCode(), 'UNKNOWN_CALL', `kind ${kind}`);
    }
    for (const fields of [
      {},
      { ...HELLO, versions: [] },
      { ...HELLO, client: 'x'.repeat(10_000) },
      { ...HELLO, more: 1 },
    ]) {
      const client = new RawClient(port);
      client.send(frame(HELLO_KIND, 1, fields));
      t.regex(await client.finalErrorCode(), /^(INVALID_REQUEST|UNSUPPORTED_VERSION|FRAME_TOO_LARGE)$/);
    }
  }),
);

test.serial(
  'random bytes and truncated frames affect only their own connection',
  attacks(target, SMALL, async (t, { port }) => {
    const whole = frame(calls.resolve.kind, 9, { names: ['cut'], create: true });
    const ends = Array.from({ length: sized(200, 5_000) }, async (_, number) => {
      const client = number % 2 === 0 ? new RawClient(port) : await RawClient.greeted(port);
      client.send(number % 4 < 2 ? randomBytes(1 + (number % 300)) : whole.subarray(0, number % whole.length));
      client.socket.end();
      await client.closed;
    });
    await Promise.all(ends);
    t.pass();
  }),
);

/** Fields that are not a plain map, or are far more expensive to decode than their size suggests. */
const bombs: readonly (readonly [string, Buffer])[] = [
  ['an array of 2^32 - 1 elements', Buffer.from('81a56e616d6573ddffffffff', 'hex')],
  ['an array with one element too few', Buffer.from('81a56e616d657392a161', 'hex')],
  ['a map of 2^32 - 1 entries', Buffer.from('dfffffffff', 'hex')],
  ['a string of 4 GiB', Buffer.from('81a56e616d6573dbffffffff', 'hex')],
  ['binary', Buffer.from('81a56e616d6573c40100', 'hex')],
  ['an extension', Buffer.from('81a56e616d6573d40100', 'hex')],
  ['a timestamp', Buffer.from('81a56e616d6573d6ff00000000', 'hex')],
  ['keys that are numbers', Buffer.from('8101c0', 'hex')],
  ['nested 100,000 deep', Buffer.concat([Buffer.from('81a56e616d6573', 'hex'), Buffer.alloc(100_000, 0x91)])],
  ['maps nested 100,000 deep', Buffer.concat(Array.from({ length: 100_000 }, () => Buffer.from('81a161', 'hex')))],
  ['trailing bytes', Buffer.from('8080', 'hex')],
  ['no map', Buffer.from('90', 'hex')],
  ['nothing', Buffer.alloc(0)],
];

test.serial(
  'msgpack bombs close the connection in every call',
  attacks(target, SMALL, async (t, { port }) => {
    const asked = bombs.flatMap(([what, fields]) => names.map((call) => ({ what, fields, call })));
    for (let next = 0; next < asked.length; next += 40) {
      const some = asked.slice(next, next + 40).map(async ({ what, fields, call }) => {
        const client = await RawClient.greeted(port);
        client.send(frame(calls[call].kind, 1_000, fields));
        t.is(await client.finalErrorCode(), 'BAD_FRAME', `${call}: ${what}`);
      });
      await Promise.all(some);
    }
  }),
);

test.serial(
  'the cost of a frame is linear in its size',
  attacks(target, { peakMib: 128, leftMib: 96 }, async (t, on) => {
    const client = await RawClient.greeted(on.port);
    /** Returns the CPU ticks for `times` requests, each with an array of one-byte elements. */
    const cost = async (elements: number, times: number): Promise<number> => {
      const fields = encode({ names: Array.from({ length: elements }, () => 0), create: false });
      const before = on.cpuTicks();
      for (let time = 0; time < times; time++) t.is(codeOf(await client.request('resolve', fields)), 'INVALID_REQUEST');
      return on.cpuTicks() - before;
    };
    await cost(10_000, 20);
    const few = await cost(10_000, sized(100, 1_000));
    const many = await cost(FIELDS_BYTES_MAX - 100, sized(1, 10));
    t.log(`CPU ticks for the same bytes: ${few} in small frames, ${many} in large ones`);
    if (LONG) t.true(many <= 4 * few + 20, 'large frames cost about the same per byte');
    await client.close();
  }),
);

test.serial(
  'a frame that arrives byte by byte is served with bounded memory',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const bytes = frame(calls.resolve.kind, 500, { names: ['honest'], create: false });
    for (const byte of bytes) {
      client.send(Buffer.of(byte));
      await new Promise((resolve) => setImmediate(resolve));
    }
    const answered = await client.request('node', {});
    t.is(codeOf(answered), '');
    t.true(client.responses.some(({ correlation }) => correlation === 500));
    const large = frame(calls.produce.kind, 501, { acks: 'all', timeoutMs: 1, parts: [] }, new Uint8Array(2 * MIB));
    for (let at = 0; at < large.length; at += 64 * 1024) client.send(large.subarray(at, at + 64 * 1024));
    t.is(codeOf(await client.request('node', {})), '');
    t.is(codeOf(client.responses.find(({ correlation }) => correlation === 501)), 'INVALID_REQUEST');
    await client.close();
  }),
);
