/** Selects and runs a server-side assignor. Each partition of a subscribed topic goes to exactly one subscriber. */

import { ASSIGNORS, type Assignor } from '../record.ts';
import type { Assignment, Candidate, TopicShape } from './candidates.ts';
import { assignRange } from './range.ts';
import { assignRoundRobin } from './round-robin.ts';
import { assignSticky } from './sticky.ts';

const BY_NAME = { sticky: assignSticky, range: assignRange, roundrobin: assignRoundRobin };

/**
 * @param candidates in the order in which remaining partitions are handed out.
 * @param topics sorted by id.
 */
export function assign(
  assignor: Assignor,
  candidates: readonly Candidate[],
  topics: readonly TopicShape[],
): Assignment {
  return BY_NAME[assignor](candidates, topics);
}

/** Returns the assignor that most members request. Ties go to the earliest in {@link ASSIGNORS}. */
export function elect(votes: Iterable<Assignor | null>): Assignor {
  const counts = new Map<Assignor, number>();
  for (const vote of votes) if (vote !== null) counts.set(vote, (counts.get(vote) ?? 0) + 1);
  let elected: Assignor = ASSIGNORS[0];
  for (const assignor of ASSIGNORS) if ((counts.get(assignor) ?? 0) > (counts.get(elected) ?? 0)) elected = assignor;
  return elected;
}
