/** The actors that a cluster node adds to, or replaces in, the tree of actors/node.ts. A standalone node loads none of them. */

import type { Kind, Tree } from '../../runtime/actor.ts';
import { fromLog, type NodeInit, perShard } from '../node.ts';
import { makeReplicatedPartition } from '../partition/replication/replication.ts';
import { preloaded } from '../preloaded.ts';
import { makeClusterCatalog } from './catalog.ts';
import type { ClusterInit } from './contract.ts';
import { makeMembership } from './membership.ts';
import { makeRaft } from './raft.ts';
import { makeReplicaManager } from './replica-manager.ts';
import { makeReplicationReceiver } from './replication-receiver.ts';
import { makeReplicator } from './replicator.ts';

const control = { control: true, place: () => 0, mailboxMax: 4_096, supervision: fromLog } as const;

export function clusterTree(standalone: Tree<NodeInit>): Tree<NodeInit & ClusterInit> {
  return {
    ...preloaded(standalone),
    partition: {
      ...(standalone.partition as Kind),
      make: makeReplicatedPartition,
      supervision: { ...fromLog, directive: 'elect', crashesMax: 4, elector: 'replica-manager' },
    },
    replicator: { make: makeReplicator, supervision: fromLog, begins: 'demand', gathers: true, mailboxMax: 65_536 },
    'replication-receiver': { ...perShard, make: makeReplicationReceiver, mailboxMax: 1_024 },
    'replica-manager': { ...perShard, make: makeReplicaManager, mailboxMax: 16_384, stops: 4 },
    catalog: {
      ...control,
      make: makeClusterCatalog,
      begins: 'start',
      // The node keeps voting while its partitions flush.
      stops: 7,
      children: {
        raft: {
          ...control,
          make: makeRaft,
          stops: 7,
          begins: 'spawn',
          supervision: { ...fromLog, directive: 'escalate' },
        },
      },
    },
    membership: { ...control, make: makeMembership, begins: 'start', stops: 0 },
  };
}
