/** Fills the smallest node with a seeded mix of all kinds of state until it refuses, kills it, and gets everything back. */

import { run } from '../../support/heap/mixes.ts';
import { standaloneSite } from '../../support/heap/site.ts';
import { sized } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';

for (let seed = 1; seed <= sized(1, 20); seed++)
  needs('linux').serial(`a full node loses nothing in a kill, seed ${seed}`, async (t) =>
    run(t, await standaloneSite(), seed),
  );
