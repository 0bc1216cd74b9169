/** Fills the smallest cluster with a seeded mix of state, and kills one of its nodes. */

import { run } from '../../../support/heap/mixes.ts';
import { clusterSite } from '../../../support/heap/site.ts';
import { sized } from '../../../support/long.ts';
import { needs } from '../../../support/optional.ts';

for (let seed = 21; seed <= sized(21, 25); seed++)
  needs('linux').serial(`the survivors of a full cluster take over, seed ${seed}`, async (t) =>
    run(t, await clusterSite(1 + (seed % 3)), seed),
  );
