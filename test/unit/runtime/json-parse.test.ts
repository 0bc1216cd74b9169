/** `JSON.parse` reads escaped keys correctly, on the clone's Node by itself, and on a faulty one after its repair. */
import test from 'ava';
import fc from 'fast-check';
import { withPlainKeys } from '../../../runtime/json-parse.ts';
import { seedOf } from '../../support/seeds.ts';

const repaired = withPlainKeys(JSON.parse, 'alias-');

test('this Node reads an escaped key after it has seen a key with a backslash', (t) => {
  const objects = ['{"a":1,"\\\\":1}', '{"a":1,"\\n":1}'].map((text) => JSON.parse(text));
  t.deepEqual(
    objects,
    [
      { a: 1, '\\': 1 },
      { a: 1, '\n': 1 },
    ],
    `Node ${process.version} has nodejs/node#63785; run npm ci`,
  );
});

test('the repair keeps every key, value and order', (t) => {
  const text = fc.string({ unit: fc.constantFrom(...'\\"\n:n€ ', '\ud800', '__proto__'), maxLength: 3 });
  const values = fc.anything({ key: text, values: [text, fc.nat()], maxDepth: 3 });
  const property = fc.property(values, fc.nat(1), (value, indent) => {
    t.is(JSON.stringify(repaired(JSON.stringify(value, null, indent))), JSON.stringify(value));
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 1_000 });
});

test('the repair keeps repeated keys, revivers and errors as they are', (t) => {
  t.deepEqual(repaired('{"a":1,"\\u0061":2,"a":3,"\\n":4,"\\u000a":5}'), { a: 3, '\n': 5 });
  t.deepEqual(
    repaired('{"\\n":1,"b":2}', (key, value) => (typeof value === 'number' ? key : value)),
    { '\n': '\n', b: 'b' },
  );
  t.throws(() => repaired('{"\\n":1,}'), { instanceOf: SyntaxError, message: /position 8/ });
});
