/** The actors that a cluster node adds to, or replaces in, the tree of actors/node.ts. A standalone node loads none of them. */
import type { Tree } from '../../runtime/actor.ts';
import { fromLog } from '../node.ts';
import { makeClusterCatalog } from './catalog.ts';
import { makeMembership } from './membership.ts';
import { makeRaft } from './raft.ts';

const control = { control: true, place: () => 0, mailboxMax: 4_096, supervision: fromLog } as const;

export function clusterTree(standalone: Tree): Tree {
  return {
    ...standalone,
    catalog: {
      ...control,
      make: makeClusterCatalog,
      begins: 'start',
      // The node keeps voting while its partitions flush.
      stops: 7,
      children: {
        raft: { ...control, make: makeRaft, begins: 'spawn', supervision: { ...fromLog, directive: 'escalate' } },
      },
    },
    membership: { ...control, make: makeMembership, begins: 'start', stops: 0 },
  };
}
