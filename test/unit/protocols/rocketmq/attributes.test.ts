/** The attribute lists of `updateTopic`, and the spelling of names. */
import test from 'ava';
import fc from 'fast-check';
import { applyAttributes, parseAttributes } from '../../../../src/protocols/rocketmq/attributes.ts';
import { RocketmqError } from '../../../../src/protocols/rocketmq/errors.ts';
import { topicName, wireName } from '../../../../src/protocols/rocketmq/names.ts';
import { seedOf } from '../../../support/seeds.ts';

const ITEMS = ['+message.type=FIFO', '+message.type=DELAY', '-message.type', '+reserve.time=7', '-reserve.time'];

test('the last mention of an attribute decides', (t) => {
  fc.assert(
    fc.property(fc.array(fc.constantFrom(...ITEMS)), (items) => {
      const applied = applyAttributes({}, parseAttributes(items.join()));
      for (const name of ['message.type', 'reserve.time'])
        t.is(applied[name], items.findLast((item) => item.includes(name))?.split('=')[1]);
    }),
    { seed: seedOf(1) },
  );
});

test('a mutated list is either parsed or refused', (t) => {
  fc.assert(
    fc.property(fc.nat(80), fc.string({ maxLength: 3 }), (at, noise) => {
      const text = ITEMS.join().slice(0, at) + noise + ITEMS.join().slice(at + 1);
      try {
        t.true(parseAttributes(text).size <= 2);
      } catch (error) {
        t.true(error instanceof RocketmqError);
      }
    }),
    { seed: seedOf(2), numRuns: 500 },
  );
});

test('a name with bars and percent signs survives being stored', (t) => {
  fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(...'a7C-_%|'), maxLength: 12 }), (rest) =>
      t.is(wireName(topicName(`t${rest}`)), `t${rest}`),
    ),
    { seed: seedOf(3), numRuns: 500 },
  );
});
