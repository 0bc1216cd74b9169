/** Checks that are not repeated after a wait. The simulation has no accounts, so tests catch these. */
import type { PlantedBug } from './bugs.ts';

const READS = 'test/node/waits/fetches-and-joins.test.ts';
const WRITES = 'test/node/waits/parked-writes.test.ts';

export const waitBugs: readonly PlantedBug[] = [
  {
    name: 'after a wait: collected records are not checked',
    file: 'src/requests/fetching.ts',
    old: 'this.#recheck(entry) ?? entry.outdated',
    planted: 'entry.outdated',
    why: 'a fetch that waits for its minimum size returns records without the right',
    test: READS,
  },
  {
    name: 'after a wait: joins are not checked',
    file: 'actors/requests/request-guard.ts',
    old: 'rights.rechecked',
    planted: 'false',
    why: 'a member gets an assignment without the right on its group',
    test: READS,
  },
  {
    name: 'after a wait: parked batches are not checked',
    file: 'actors/produce/produce.ts',
    old: 'this.#admission.recheck(submission);',
    planted: '',
    why: 'a batch that an interceptor has held is stored without the right',
    test: WRITES,
  },
  {
    name: "after a wait: the batcher's messages are not checked",
    file: 'actors/batcher/publication.ts',
    old: 'this.request.guard?.denials()',
    planted: 'undefined',
    why: 'a message that an interceptor has held is stored without the right',
    test: WRITES,
  },
];
