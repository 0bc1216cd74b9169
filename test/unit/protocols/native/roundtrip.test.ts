/** Requests and responses of every native call survive encoding and decoding. */
import test from 'ava';
import fc from 'fast-check';
import { fault } from '../../../../src/model/faults.ts';
import { calls } from '../../../../src/protocols/native/calls.ts';
import {
  decodeRequest,
  decodeResponse,
  encodeFault,
  encodeHello,
  encodeHelloResponse,
  encodeReply,
  encodeRequest,
} from '../../../../src/protocols/native/codec.ts';
import { type Frame, measure, openFrame } from '../../../../src/protocols/native/frame.ts';
import type { Reply, Request } from '../../../../src/requests/request.ts';
import { faultCodes } from '../../../support/fault-codes.ts';
import { sized } from '../../../support/long.ts';
import { msgpackFields } from '../../../support/protocols/native/msgpack.ts';
import { anyHello, anyHelloAnswer, anyReply, anyRequest } from '../../../support/protocols/native/values.ts';

const codec = msgpackFields();

function reopen(views: readonly Uint8Array[]): Frame {
  const bytes = new Uint8Array(Buffer.concat(views));
  const length = measure(bytes, bytes.length);
  if (!length.ok || length.value !== bytes.length) throw new Error('wrong frame length');
  const frame = openFrame(bytes);
  if (!frame.ok) throw new Error(frame.fault.message);
  return frame.value;
}

for (const call of Object.keys(calls) as (keyof typeof calls)[]) {
  test(`${call}: request and response round-trip`, (t) => {
    const request = anyRequest[call] as fc.Arbitrary<Request>;
    const reply = anyReply[call] as fc.Arbitrary<Reply>;
    fc.assert(
      fc.property(request, reply, fc.nat(0xffffffff), (requested, decoded, correlation) => {
        const frame = reopen(encodeRequest(codec, correlation, requested));
        t.is(frame.correlation, correlation);
        t.deepEqual(decodeRequest(codec, frame), { ok: true, value: { type: 'request', request: requested } });
        const back = reopen(encodeReply(codec, correlation, decoded));
        t.is(back.correlation, correlation);
        t.deepEqual(decodeResponse(codec, back), { ok: true, value: { type: 'reply', reply: decoded } });
      }),
      { numRuns: sized(15, 60) },
    );
  });
}

test('hello and its response round-trip', (t) => {
  fc.assert(
    fc.property(anyHello, anyHelloAnswer, (requested, decoded) => {
      const frame = reopen(encodeHello(codec, 7, requested));
      t.deepEqual(decodeRequest(codec, frame), { ok: true, value: { type: 'hello', hello: requested } });
      const back = reopen(encodeHelloResponse(codec, 7, decoded));
      t.deepEqual(decodeResponse(codec, back), { ok: true, value: { type: 'hello', hello: decoded } });
    }),
  );
});

test('every fault round-trips', (t) => {
  for (const code of faultCodes) {
    const given = fault(code, `about ${code}`);
    const frame = reopen(encodeFault(codec, 1, given));
    t.deepEqual(decodeResponse(codec, frame), {
      ok: true,
      value: { type: 'reply', reply: { call: 'refused', fault: given } },
    });
  }
});

test('call kinds are unique and below the response bit', (t) => {
  const kinds = Object.values(calls).map((call) => call.kind);
  t.is(new Set(kinds).size, kinds.length);
  t.true(kinds.every((kind) => kind > 0 && kind < 0x7f));
});
