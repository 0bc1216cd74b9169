/** One short seed of the operator's test. `npm run test:operator` runs more and longer ones. */
import { sized } from '../../support/long.ts';
import { layoutOf } from '../../support/operator/layout.ts';
import { plan } from '../../support/operator/plan.ts';
import { describeFailure, runScenario } from '../../support/operator/scenario.ts';
import { startTargets } from '../../support/operator/targets.ts';
import { needs } from '../../support/optional.ts';
import { shardsOr } from '../../support/shards.ts';

const test = needs('postgres', 'mosquitto');
/** Its ten steps read an archive, make the producer's clock late, let weeks pass and undo a tiered topic's deletion. */
const SEED = 47_993;
const STEPS = sized(10, 40);

test("no message is lost or repeated beyond what an operator's commands allow", async (t) => {
  await using targets = await startTargets();
  const shards = shardsOr(1);
  const layout = layoutOf(SEED, { isCluster: false, shards });
  const result = await runScenario(targets, layout, plan(SEED, STEPS, layout));
  const replay = `npm run test:operator -- --from ${SEED} --steps ${STEPS} --shards ${shards}`;
  t.deepEqual(result.violations, [], `${describeFailure(result)}\nTo find the shortest sequence: ${replay}`);
});
