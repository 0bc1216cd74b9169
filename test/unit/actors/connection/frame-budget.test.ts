/** Admission, priority and eviction in the memory budget for partial frames. */
import test from 'ava';
import { FrameBudget, type PartialFrame } from '../../../../actors/connection/frame-budget.ts';
import { MIB } from '../../../../src/model/limits.ts';

class Frame implements PartialFrame {
  filled = 0;
  sheds = 0;
  told = 0;
  shed(): void {
    this.sheds++;
  }
  budgetAvailable(): void {
    this.told++;
  }
}

/** A 100-byte budget with a manual clock. */
function world(): { readonly budget: FrameBudget; pass(ms: number): void } {
  let now = 1_000;
  const budget = new FrameBudget(100, () => now);
  return {
    budget,
    pass: (ms) => {
      now += ms;
    },
  };
}

test('frames share the budget, and released bytes can be reserved again', (t) => {
  const { budget } = world();
  const [first, second, third] = [new Frame(), new Frame(), new Frame()];
  t.true(budget.take(first, 60));
  t.true(budget.take(second, 20));
  t.false(budget.take(third, 30));
  t.is(third.told, 0);
  budget.release(first);
  budget.release(first);
  t.is(third.told, 1);
  t.true(budget.take(third, 40));
  t.false(budget.take(first, 21));
});

test('long frames leave budget for short ones', (t) => {
  const { budget } = world();
  t.true(budget.take(new Frame(), 60));
  t.false(budget.take(new Frame(), 40));
  t.true(budget.take(new Frame(), 20));
  t.true(budget.take(new Frame(), 10));
  t.true(budget.take(new Frame(), 5));
});

test('waiters are woken one at a time while capacity remains', (t) => {
  const { budget } = world();
  const [held, first, second] = [new Frame(), new Frame(), new Frame()];
  budget.take(held, 100);
  budget.take(first, 10);
  budget.take(second, 10);
  budget.release(held);
  t.deepEqual([first.told, second.told], [1, 0]);
  t.true(budget.take(first, 10));
  t.is(second.told, 1);
});

test('small waiting frames have priority over earlier large ones', (t) => {
  const { budget } = world();
  const [held, long, short] = [new Frame(), new Frame(), new Frame()];
  budget.take(held, 100);
  t.false(budget.take(long, 2 * MIB));
  t.false(budget.take(short, 10));
  budget.release(held);
  t.deepEqual([long.told, short.told], [0, 1]);
  t.false(budget.take(new Frame(), 2 * MIB), 'a new large frame must not overtake the small one');
  t.true(budget.take(short, 10));
  t.is(long.told, 1);
});

test('an unused budget admits one frame of any size', (t) => {
  const { budget } = world();
  t.true(budget.take(new Frame(), 1_000));
  t.false(budget.take(new Frame(), 1));
});

test('slow frames are evicted only when a reservation fails', (t) => {
  const { budget, pass } = world();
  const [slow, fast, young, late] = [new Frame(), new Frame(), new Frame(), new Frame()];
  budget.take(slow, 50);
  budget.take(fast, 20);
  fast.filled = 1_000_000;
  pass(400);
  budget.take(young, 15);
  pass(200);
  t.is(slow.sheds, 0, 'no reservation has failed yet');
  t.false(budget.take(late, 20));
  t.deepEqual([slow.sheds, fast.sheds, young.sheds], [1, 0, 0]);
  budget.release(slow);
  t.true(budget.take(late, 20));
});

test('scans for slow frames are rate-limited', (t) => {
  const { budget, pass } = world();
  const slow = new Frame();
  budget.take(slow, 100);
  pass(1_000);
  for (let claim = 0; claim < 1_000; claim++) budget.take(new Frame(), 1);
  t.is(slow.sheds, 1);
});

test('senders on thin links that exceed the budget all finish, and leave room for a fast one', (t) => {
  let now = 0;
  const budget = new FrameBudget(16 * MIB, () => now);
  const unfinished = new Set(Array.from({ length: 40 }, () => new Frame()));
  const fast = new Frame();
  let [admittedAt, longestWaitMs] = [0, 0];
  for (; unfinished.size > 0 && now < 400_000; now += 250) {
    for (const frame of unfinished) if (frame.filled > 0 || budget.take(frame, MIB)) frame.filled += 4_000;
    for (const frame of unfinished) {
      if (frame.filled >= MIB) unfinished.delete(frame);
      else if (frame.sheds === 0) continue;
      budget.release(Object.assign(frame, { filled: 0, sheds: 0 }));
    }
    if (budget.take(fast, MIB)) admittedAt = now;
    budget.release(fast);
    longestWaitMs = Math.max(longestWaitMs, now - admittedAt);
  }
  t.is(unfinished.size, 0);
  t.true(longestWaitMs <= 1_000, `${longestWaitMs} ms`);
});
