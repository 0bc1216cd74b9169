/** Which responses of the partitions go into a pack. */
import test from 'ava';
import { PackRound } from '../../../../actors/journal/packs/round.ts';
import { KIB } from '../../../../src/model/limits.ts';

const PARTITION = 64;

test('a response whose first extent was not wanted is dropped whole', (t) => {
  const context = { node: 1, shard: 0, send: () => 'sent' };
  const plan = { partitions: [PARTITION + 1], sequence: 1, buffer: new Uint8Array(4 * KIB) };
  const round = new PackRound(context as never, plan as never);
  const add = (isFirst: boolean): boolean => {
    const extent = { partition: PARTITION, count: 0, length: 0 };
    const [entries, bytes, arenaRef] = [new Uint8Array(0), new Uint8Array(0), { release: () => {} }];
    return round.add(
      { type: 'extent', extent, entries, bytes, arenaRef, isFirst, isLast: false } as never,
      {} as never,
    );
  };
  round.begin();
  t.false(add(true));
  t.true(round.narrow([PARTITION as never], () => {}));
  t.false(add(false));
  t.deepEqual([add(true), add(false)], [true, true]);
});
