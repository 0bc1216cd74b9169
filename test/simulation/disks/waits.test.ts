/** No operation waits for more durable writes or round trips than the manual's table says. */
import test from 'ava';
import { RARE_HEARTBEATS } from '../../support/rare-heartbeats.ts';
import { BOUNDS, COLUMNS, START_BOUNDS } from './bounds.ts';
import { countStartWaits, countWaits, type OperationName } from './measure.ts';
import { Site } from './site.ts';

for (const [column, { title, unit, durability, size }] of COLUMNS.entries())
  test.serial(`the table of waits holds: ${title}`, async (t) => {
    const site = new Site({ 'topics.durability': durability, ...RARE_HEARTBEATS }, size);
    const exceeded: string[] = [];
    let total = 0;
    for (const [name, bounds] of Object.entries(BOUNDS)) {
      const count = await countWaits(site, name as OperationName, unit);
      if (count > (bounds[column] as number)) exceeded.push(`${name}: ${count} instead of ${bounds[column]}`);
      total += count;
    }
    t.deepEqual(exceeded, []);
    t.true(total > 0, 'the delays have had no effect');
  });

test.serial('a start waits for the stated number of writes', async (t) => {
  t.deepEqual(await countStartWaits(), START_BOUNDS);
});
