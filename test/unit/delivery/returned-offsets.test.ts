/** A partition queue's window and its replay agree with a plain set, while an undo returns offsets to it. */
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { PartitionBacklog } from '../../../src/core/delivery/backlog.ts';
import { DeliveryWindow, type WindowChange } from '../../../src/core/delivery/window.ts';
import { id } from '../../../src/model/ids.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const END = 60;
const ALL = Array.from({ length: END }, (_, offset) => offset);
const emptyWindow = () => new DeliveryWindow(new PartitionBacklog(id(1), 0), false, true);
const unfinishedIn = (window: DeliveryWindow): number[] => ALL.filter((offset) => window.find(offset));

test('returned offsets are unfinished exactly once, also after a replay and in a snapshot', (t) => {
  for (const seed of seedsUpTo(200)) {
    const random = new SeededRandom(seed);
    const [window, replayed] = [emptyWindow(), emptyWindow()];
    const backlog = window.backlog as PartitionBacklog;
    const unfinished = new Set(ALL);
    const checkpoint = (): void => {
      for (const change of window.takeChanges()) replayed.apply(change);
    };
    for (let step = 0; step < 60; step++) {
      const [offset, kind] = [random.below(END), random.below(4)];
      if (kind === 0) {
        const last = Math.min(END - 1, offset + random.below(8));
        checkpoint();
        for (const one of [window, replayed]) one.apply({ returned: [backlog.next, [[offset, last]]] });
        for (let at = offset; at <= last; at++) unfinished.add(at);
      } else if (!unfinished.has(offset)) continue;
      else if (kind === 1) window.reach(offset);
      else {
        const slot = kind === 2 ? window.reach(offset) : window.get(offset);
        if (slot === undefined) window.punch(backlog, offset);
        else window.finish(slot);
        unfinished.delete(offset);
      }
    }
    checkpoint();
    const copy = new DeliveryWindow(new PartitionBacklog(id(1), backlog.next), false, true);
    for (const change of window.snapshot()) copy.apply(change as WindowChange);
    for (const one of [window, replayed, copy]) {
      one.checkInvariants();
      t.deepEqual(
        unfinishedIn(one),
        ALL.filter((offset) => unfinished.has(offset)),
        `seed ${seed}`,
      );
      t.is(one.size + (one.backlog as PartitionBacklog).lengthUpTo(END), unfinished.size, `seed ${seed}`);
    }
  }
});
