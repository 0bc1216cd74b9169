/** Every planted bug, and the seed that last caught it. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bugs, type PlantedBug } from './bugs.ts';
import { cacheBugs } from './cache-bugs.ts';
import { clockBugs } from './clock-bugs.ts';
import { clusterBugs } from './cluster-bugs.ts';
import { jobBugs } from './job-bugs.ts';
import { packBugs } from './pack-bugs.ts';
import { protocolBugs } from './protocol-bugs.ts';
import { queueBugs } from './queue-bugs.ts';
import { raftBugs } from './raft-bugs.ts';
import { rightsBugs } from './rights-bugs.ts';
import { selectionBugs } from './selection-bugs.ts';
import { waitBugs } from './wait-bugs.ts';

export const PLANTED_BUGS: readonly PlantedBug[] = [
  ...bugs,
  ...packBugs,
  ...cacheBugs,
  ...queueBugs,
  ...jobBugs,
  ...clockBugs,
  ...rightsBugs,
  ...waitBugs,
  ...selectionBugs,
  ...clusterBugs,
  ...raftBugs,
  ...protocolBugs,
];

export const SEEDS_FILE = join(import.meta.dirname, 'seeds.json');

/** By the name of the bug. */
export const readSeeds = (): Record<string, number> => JSON.parse(readFileSync(SEEDS_FILE, 'utf8'));
