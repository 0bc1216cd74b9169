/** Bugs that the job simulation must catch. */
import type { PlantedBug } from './bugs.ts';

const workload = 'jobs';

export const jobBugs: readonly PlantedBug[] = [
  {
    name: 'jobs: table of ids not rebuilt',
    file: 'actors/queue-coordinator/messages/job-ids.ts',
    old: 'if (hash !== 0 && !table.add(hash, entry.logOffset)) this.#giveUp();',
    planted: '',
    why: 'after a failover, the id of an unfinished job is used again',
    workload,
  },
  {
    name: 'jobs: hole not logged',
    file: 'src/core/delivery/window.ts',
    old: 'if (holes !== undefined) yield { holes };',
    planted: '',
    why: 'a cancelled message is delivered after a failover',
    workload,
  },
];
