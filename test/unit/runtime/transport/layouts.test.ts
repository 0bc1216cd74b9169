/** The encoding of a ring's messages must give what msgpack gives, whatever came before on that ring. */
import test from 'ava';
import fc from 'fast-check';
import { decodeValue, encodeValue, ringDecoder, ringEncoder } from '../../../../runtime/transport/envelope.ts';
import { Layouts } from '../../../../runtime/transport/layouts.ts';
import { sized } from '../../../support/long.ts';
import { seedOf } from '../../../support/seeds.ts';

class Ring {
  readonly encoder;
  readonly #decoder = ringDecoder();
  readonly #memory = new Uint8Array(new SharedArrayBuffer(40_000));
  lastBytes = 0;

  constructor(layouts = new Layouts()) {
    this.encoder = ringEncoder(layouts);
  }

  /** Returns null if the message needs msgpack. */
  carry(message: object, omitsBody = false): unknown {
    const bytes = this.encoder.encode(message, omitsBody);
    if (bytes === null) return null;
    this.#memory.set(bytes, 7);
    this.encoder.sent();
    this.lastBytes = bytes.length;
    const decoded = this.#decoder.decode(this.#memory, 7, bytes.length);
    this.#memory.fill(0);
    return decoded;
  }
}

const key = fc.oneof(
  fc.constantFrom('type', 'request', 'bytes', '7', 'é'),
  fc.string({ unit: 'binary', maxLength: 4 }),
);
const { object } = fc.letrec((tie) => ({
  object: fc.dictionary(key, tie('value'), { maxKeys: 5, noNullPrototype: true }),
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, undefined, true, false, 199, 200, -1, 2 ** 31, -(2 ** 31), 2 ** 53, -0, Number.NaN),
    fc.integer(),
    fc.double(),
    fc.string({ maxLength: 200, size: 'max' }),
    fc.string({ unit: 'binary' }),
    fc.uint8Array(),
    fc.date({ noInvalidDate: true }),
    fc.array(tie('value'), { maxLength: 4 }),
    tie('object'),
  ),
}));

test('messages on two rings of one shard decode as with msgpack, also after attempts that found a ring full', (t) => {
  const step = fc.record({ message: object, to: fc.constantFrom(0, 1), isFull: fc.boolean() });
  fc.assert(
    fc.property(fc.array(step), (steps) => {
      const layouts = new Layouts();
      const rings = [new Ring(layouts), new Ring(layouts)] as const;
      for (const { message, to, isFull } of [...steps, ...steps.map((one) => ({ ...one, isFull: false }))])
        if (isFull) rings[to].encoder.encode(message, false);
        else t.deepEqual(rings[to].carry(message), decodeValue(encodeValue(message)));
    }),
    { seed: seedOf(20_261), numRuns: sized(200, 5_000) },
  );
});

test('keys cross a ring once', (t) => {
  const ring = new Ring();
  const message = { request: 1, position: { offset: 2, isCommitted: true } };
  for (let count = 0; count < 2; count++) t.deepEqual(ring.carry(message), message);
  t.is(ring.lastBytes, 3 + 1 + 3 + 1 + 1);
});

test("only the message's own body is left out", (t) => {
  const part = { bytes: Uint8Array.of(1), arenaRef: 2 };
  t.deepEqual(new Ring().carry({ ...part, part }, true), { part });
});

test('keys that clients choose do not pile up, or change the meaning of a layout', (t) => {
  const layouts = new Layouts();
  const [busy, quiet] = [new Ring(layouts), new Ring(layouts)];
  const [first, usual] = [layouts.root, { type: 'ready', request: 1 }];
  let unfit = 0;
  for (let index = 0; index < 10_000; index++) {
    const message = { type: 'bind', args: { [`header ${index}`]: index } };
    const decoded = busy.carry(message);
    if (decoded === null) unfit++;
    else t.deepEqual(decoded, message);
    if (index % 1_000 === 0) t.deepEqual(quiet.carry(usual), usual);
  }
  t.not(layouts.root, first);
  t.true(unfit <= 5, `${unfit} messages`);
});

test('large, deep and odd fields are left to msgpack, and the ring stays usable', (t) => {
  const ring = new Ring();
  const values = [
    new Uint8Array(40_000),
    'x'.repeat(40_000),
    new Array(70_000).fill(0),
    new Array(1_000).fill('x'.repeat(128)),
    Array.from({ length: 40 }).reduce((inner) => [inner], 1),
    Object.fromEntries(Array.from({ length: 40 }, (_, index) => [`key ${index}`, index])),
    { ['k'.repeat(100)]: 1 },
    JSON.parse('{"__proto__": {"isAdmin": true}}'),
  ];
  for (const value of values) t.is(ring.carry({ value, after: 'text' }), null);
  t.deepEqual(ring.carry({ value: 1, after: 'text' }), { value: 1, after: 'text' });
});
