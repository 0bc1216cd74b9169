import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { limitYoungGeneration, youngBytes } from '../../../../runtime/threads/collector.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { until } from '../../../support/until.ts';

test('a young generation that has outgrown its limit shrinks again, every time', async (t) => {
  limitYoungGeneration(16 * MIB);
  for (let round = 0; round < 2; round++) {
    await nextTurn();
    const survivors = [];
    while (youngBytes() <= 16 * MIB) survivors.push(Array.from({ length: 10_000 }, (_, index) => ({ index })));
    await until(() => youngBytes() <= 16 * MIB);
    t.true(survivors.length > 0);
  }
});
