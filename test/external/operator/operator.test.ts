/** One short seed of the operator's test. `npm run test:operator` runs more and longer ones. */
import { sized } from '../../support/long.ts';
import { plan } from '../../support/operator/plan.ts';
import { describeFailure, runScenario } from '../../support/operator/scenario.ts';
import { startTargets } from '../../support/operator/targets.ts';
import { needs } from '../../support/optional.ts';
import { shardsOr } from '../../support/shards.ts';

const test = needs('postgres', 'mosquitto');
/** Its first ten steps crash a worker, add partitions, make the producer's clock late and let weeks pass. */
const SEED = 2651;
const STEPS = sized(10, 40);

test("no message is lost or repeated beyond what an operator's commands allow", async (t) => {
  await using targets = await startTargets();
  const shards = shardsOr(1);
  const result = await runScenario(targets, { isCluster: false, shards }, plan(SEED, STEPS, false));
  const replay = `npm run test:operator -- --from ${SEED} --steps ${STEPS} --shards ${shards}`;
  t.deepEqual(result.violations, [], `${describeFailure(result)}\nTo find the shortest sequence: ${replay}`);
});
