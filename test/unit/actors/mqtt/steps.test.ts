/** Work on all sessions or retained messages is divided into steps. */
import test from 'ava';
import { Deadlines } from '../../../../actors/mqtt/coordinator/deadlines.ts';
import { RetainedSearches } from '../../../../actors/mqtt/coordinator/retained-searches.ts';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { seedOf } from '../../../support/seeds.ts';

class Host {
  readonly pending = new Set<() => void>();
  readonly context = { time: { steadyNow: () => 50_000, steppedMs: 0 } };

  after(_ms: number, run: () => void) {
    this.pending.add(run);
    return { cancel: () => void this.pending.delete(run) };
  }

  whenCommitted(run: () => void): void {
    this.pending.add(run);
  }

  step(): void {
    for (const run of [...this.pending]) if (this.pending.delete(run)) run();
  }
}

test('deadlines share one timer, and are due in order, 250 per commit', (t) => {
  const host = new Host();
  const random = new SeededRandom(seedOf(1));
  const due: number[] = [];
  const deadlines = new Deadlines<number>(host, (item) => due.push(item));
  const times = new Map<number, number>();
  for (let left = 5_000; left > 0; left--) {
    const [item, at] = [random.below(3_000), 100 * random.below(1_000)];
    times.delete(item);
    if (random.chance(0.2)) deadlines.delete(item);
    else {
      deadlines.set(item, at);
      times.set(item, at);
    }
  }
  const expected = [...times]
    .filter(([, at]) => at <= 50_000)
    .sort((a, b) => a[1] - b[1])
    .map(([item]) => item);
  for (let steps = 1; steps < 8; steps++) {
    t.is(host.pending.size, 1);
    host.step();
    t.deepEqual(due, expected.slice(0, 250 * steps));
  }
});

test('long searches run one at a time, and a short one passes them', (t) => {
  const host = new Host();
  const searches = new RetainedSearches(host);
  const ended: number[] = [];
  let scanned = 0;
  for (const blocks of [2_000, 1_000, 10])
    searches.run(function* () {
      for (let left = blocks; left > 0; left--, scanned++) yield;
      ended.push(blocks);
    });
  while (host.pending.size > 0) {
    scanned = 0;
    host.step();
    t.true(scanned <= 500);
  }
  t.deepEqual(ended, [10, 2_000, 1_000]);
});
