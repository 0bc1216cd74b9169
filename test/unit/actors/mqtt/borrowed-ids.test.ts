/** The ids of messages that bypass the queue, against a plain map. */
import test from 'ava';
import fc from 'fast-check';
import { BorrowedIds } from '../../../../actors/mqtt/coordinator/borrowed-ids.ts';
import { seedOf } from '../../../support/seeds.ts';

const IDS = 12;

test('ids may wrap around and be acknowledged in any order, and each feed is told once', (t) => {
  const step = fc.oneof(fc.constantFrom('bypass', 'bypass', 'shared'), fc.integer({ min: 1, max: IDS }));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
      const ids = new BorrowedIds();
      const model = new Map<number, number>();
      const [finished, expected]: [number[], number[]] = [[], []];
      const feed = { finished: (position: number) => void finished.push(position) };
      let last = 0;
      for (const [index, next] of steps.entries()) {
        if (typeof next === 'number') {
          if ((model.get(next) ?? -1) >= 0) expected.push(model.get(next) as number);
          model.delete(next);
          ids.acknowledged(next);
        } else if (model.size < IDS) {
          do last = (last % IDS) + 1;
          while (model.has(last));
          model.set(last, next === 'shared' ? index : -1);
          ids.add(last, feed, model.get(last) as number);
        }
        if (ids.size !== model.size) return false;
        for (let id = 0; id <= IDS + 1; id++) if (ids.has(id) !== model.has(id)) return false;
      }
      return finished.join() === expected.join();
    }),
    { seed: seedOf(1) },
  );
  t.pass();
});
