import test from 'ava';
import fc from 'fast-check';
import { CAUSE_CHARS_MAX, causeOf } from '../../../src/model/queues/dead-letter-cause.ts';
import { seedOf } from '../../support/seeds.ts';

const of = (error: string): string => causeOf({ reason: 'rejected', error });

test('errors that differ only in ids and numbers have one cause', (t) => {
  const same = [
    ['order 17 not found', 'order 123456 not found'],
    ['amount -1.5 is too low', 'amount 3 is too low'],
    ['no user usr_9aB3x', 'no user usr_77'],
    ['no key 3f2b8c1e-aaaa-4bcd-8def-abcdefabcdef', 'no key 00000000-1111-2222-3333-444444444444'],
    ['ECONNREFUSED 10.0.0.7:5432', 'ECONNREFUSED 10.0.12.9:5433'],
    ['expired at 2027-01-04T09:00:00.000Z', 'expired at 2026-12-31T23:59:59Z'],
    ['failed\n  at one', 'failed\n  at another'],
  ] as const;
  for (const [one, other] of same) t.is(of(one), of(other));
  t.is(of('order 17 not found'), 'rejected: order # not found');
  t.not(of('has no column "city"'), of('has no column "country"'));
  t.not(of('HTTP 400 for order 401'), of('HTTP 404 for order 401'));
  t.is(causeOf({ reason: 'expired', error: '' }), 'expired');
});

test('every cause is short, is not empty, and fits in a URL', (t) => {
  const text = fc.string({ unit: 'binary', maxLength: 600, size: 'max' });
  const isUsable = (reason: string, error: string): boolean => {
    const cause = causeOf({ reason, error });
    return cause !== '' && cause.length <= CAUSE_CHARS_MAX && decodeURIComponent(encodeURIComponent(cause)) === cause;
  };
  t.notThrows(() => fc.assert(fc.property(text, text, isUsable), { seed: seedOf(1) }));
});
