/** One seed of the operator's test with a standby. `npm run test:operator -- --standby` runs more. */
import { layoutOf } from '../../support/operator/layout.ts';
import { planWithStandby } from '../../support/operator/plan.ts';
import { describeFailure, runScenario } from '../../support/operator/scenario.ts';
import { startTargets } from '../../support/operator/targets.ts';
import { needs } from '../../support/optional.ts';

const test = needs('postgres', 'mosquitto');

test('no work is skipped in a rehearsal, or when a site is lost', async (t) => {
  t.timeout(900_000);
  await using targets = await startTargets();
  const layout = layoutOf(1, { isCluster: false, hasStandby: true, shards: 1 });
  const result = await runScenario(targets, layout, planWithStandby(1, 6, layout));
  t.deepEqual(result.violations, [], describeFailure(result));
});
