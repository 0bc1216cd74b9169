/** The pause between background segment writes. */
import test from 'ava';
import { FlushPace } from '../../../../src/core/log/partition/flush-pace.ts';
import { MIB } from '../../../../src/model/limits.ts';

const FILE = 32 * MIB;

test('a journal file is flushed in half the time it took to fill', (t) => {
  const pace = new FlushPace();
  pace.began(1_000, 0, 0);
  t.is(pace.pauseMs, 0, 'nothing is known yet');
  pace.began(2_280, 1, FILE);
  t.is(pace.pauseMs, 10, '64 pieces in 640 ms');
});

test('the pause is zero under heavy load and capped under light load', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(400, 1, FILE);
  t.is(pace.pauseMs, 0);
  pace.began(3_600_000, 1, FILE);
  t.is(pace.pauseMs, 25);
});

test('direct writes count as load', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(1_000, 1, FILE + 256 * MIB);
  t.is(pace.pauseMs, 0);
});

test('a backlog or memory pressure disables the pause until the next file', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(3_000, 1, FILE);
  pace.began(6_000, 2, FILE);
  t.is(pace.pauseMs, 0);
  pace.began(9_000, 1, FILE);
  t.is(pace.pauseMs, 23);
  pace.disablePause();
  t.is(pace.pauseMs, 0);
  pace.began(12_000, 1, FILE);
  t.is(pace.pauseMs, 23);
});
