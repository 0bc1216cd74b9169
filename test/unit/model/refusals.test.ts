/** A shard's table of refusals. */
import test from 'ava';
import fc from 'fast-check';
import { OTHER } from '../../../src/model/activity/metrics.ts';
import { ShardRefusals } from '../../../src/model/activity/refusals.ts';
import { fault, MOVED } from '../../../src/model/faults.ts';
import { id } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { seedOf } from '../../support/seeds.ts';

const DENIED = fault('TOPIC_DENIED', 'no right');
const newTable = (rowsMax = 1_000) => new ShardRefusals(rowsMax, new ShardMetadata(id(1)));

function advance(table: ShardRefusals, seconds: number, now = 0, each = (): void => {}): void {
  for (let second = 0; second < seconds; second++) {
    each();
    table.tick(now);
  }
}

test('the table stays bounded whatever clients send, and loses no count', (t) => {
  const text = fc.oneof(fc.string(), fc.constantFrom(OTHER, '', 'x'.repeat(5_000)));
  const refusal = fc.tuple(text, text, fc.constantFrom('TOPIC_DENIED', 'QUEUE_FULL'), text);
  fc.assert(
    fc.property(fc.array(refusal, { maxLength: 300, size: 'max' }), (refusals) => {
      const table = newTable(20);
      for (const [user, topic, code, message] of refusals) table.count(user, 'kafka', topic, { code, message });
      const rows = table.report();
      // Each of the two codes has one row for the rest.
      t.true(rows.length <= 20 + 2);
      t.true(rows.every(({ user, topic, message }) => [user, topic, message].every(({ length }) => length <= 256)));
      t.is(
        rows.reduce((sum, { count }) => sum + count, 0),
        refusals.length,
      );
    }),
    { seed: seedOf(1), numRuns: 50 },
  );
});

test('a user who tries many topics hides no other user, and has room again a minute later', (t) => {
  const table = newTable();
  for (let topic = 0; topic < 5_000; topic++) table.count('noisy', 'native', `t${topic}`, DENIED);
  table.count('quiet', 'mqtt', 'orders', DENIED);
  t.is(table.report().length, 52);
  t.like(table.report().slice(-2), [
    { user: 'noisy', topic: OTHER, count: 4_950 },
    { user: 'quiet', topic: 'orders', count: 1 },
  ]);
  advance(table, 70);
  table.count('noisy', 'native', 'real', DENIED);
  t.deepEqual(
    table.report().map(({ topic }) => topic),
    ['orders', 'real'],
  );
});

test('rates and expiry follow the ticks, whatever the wall clock does', (t) => {
  const table = newTable();
  const twice = (): void => {
    for (const _ of [1, 2]) table.count('shop', 'amqp', 'orders', DENIED);
  };
  advance(table, 25, 1_000, twice);
  table.tick(1e13);
  twice();
  t.like(table.report(), [{ count: 52, perSecond: 2, lastAt: 1e13 }]);
  advance(table, 3_500, 5);
  t.like(table.report(), [{ count: 52, perSecond: 0 }]);
  advance(table, 120, 5);
  t.deepEqual(table.report(), []);
});

test('responses that clients handle by themselves are not refusals', (t) => {
  const table = newTable();
  for (const cause of [MOVED, fault('NOT_LEADER', ''), fault('REBALANCE_IN_PROGRESS', ''), fault('UNKNOWN_TOPIC', '')])
    table.count('shop', 'kafka', 'work.dlq', cause);
  t.deepEqual(table.report(), []);
});
