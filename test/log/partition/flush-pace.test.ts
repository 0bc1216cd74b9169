/** How long partitions rest while they move what the journal has: long where there is time, not at all where there is none. */
import test from 'ava';
import { FlushPace } from '../../../src/log/partition/flush-pace.ts';
import { MIB } from '../../../src/model/limits.ts';

const FILE = 32 * MIB;

test('a journal file is moved in half of the time that the next one takes to fill, if that is as long as this one took', (t) => {
  const pace = new FlushPace();
  pace.began(1_000, 0, 0);
  t.is(pace.restMs, 0, 'nothing is known yet');
  pace.began(2_280, 1, FILE);
  t.is(pace.restMs, 10, '64 pieces in 640 ms');
});

test('who fills a file in no time gets no rest; who takes an hour keeps nobody waiting who comes then', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(400, 1, FILE);
  t.is(pace.restMs, 0);
  pace.began(3_600_000, 1, FILE);
  t.is(pace.restMs, 25);
});

test('where large batches keep the disk busy, nobody rests', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(1_000, 1, FILE + 256 * MIB);
  t.is(pace.restMs, 0);
});

test('nobody rests once two files wait, or memory is short, until the journal comes to its next file', (t) => {
  const pace = new FlushPace();
  pace.began(0, 0, 0);
  pace.began(3_000, 1, FILE);
  pace.began(6_000, 2, FILE);
  t.is(pace.restMs, 0);
  pace.began(9_000, 1, FILE);
  t.is(pace.restMs, 23);
  pace.hurry();
  t.is(pace.restMs, 0);
  pace.began(12_000, 1, FILE);
  t.is(pace.restMs, 23);
});
