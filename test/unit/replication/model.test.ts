/** Checks the replication rules under random schedules. `SEED=N` runs one schedule. */
import test from 'ava';
import { sized } from '../../support/long.ts';
import { Model } from '../../support/replication/model.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const { SEED } = process.env;
const seeds = SEED === undefined ? seedsUpTo(sized(1_000, 30_000)) : [Number(SEED)];

test('replicas agree, leaders hold every committed record, and the high watermark never goes back', (t) => {
  let truncations = 0;
  for (const seed of seeds) {
    const model = new Model(seed);
    t.notThrows(() => {
      model.runWithFaults();
      model.checkProgress();
    }, `SEED=${seed} npx ava test/unit/replication/model.test.ts`);
    for (const { store } of model.nodes) truncations += store.truncations;
  }
  t.true(truncations >= Math.floor(seeds.length / 10), 'the schedules make logs diverge');
});
