/** Entry point of a cluster node's shard. Adds the cluster actors and the peer transport to the standalone composition. */
import { randomUUID } from 'node:crypto';
import { clusterTree } from '../../../actors/cluster/tree.ts';
import { createNatsTransport } from '../../../runtime/remote/nats-transports.ts';
import type { PeerTransport } from '../../../runtime/remote/peer-transport.ts';
import { rateLimitedWarn } from '../../../runtime/remote/rate-limited-log.ts';
import { RemoteRouter } from '../../../runtime/remote/remote-router.ts';
import type { Compose } from '../../../runtime/threads/shard-host.ts';
import { assert } from '../../base/assert.ts';
import { composeShard, type ShardPlan } from '../shard.ts';

/** @param wrap lets tests inject faults into the transport. */
export const composeClusterShard =
  (wrap: (transport: PeerTransport) => PeerTransport): Compose =>
  (plan, where) => {
    const { clustering } = plan as ShardPlan;
    assert(clustering !== undefined, 'a cluster shard needs a cluster plan');
    const { config, transport } = clustering;
    const standalone = composeShard({ ...(plan as ShardPlan), shardToken: randomUUID() }, where);
    return {
      tree: clusterTree(standalone.tree),
      init: Object.assign(standalone.init, { cluster: config }),
      remote: (host) => {
        const warn = rateLimitedWarn(host.ports.logger, host.ports.clock);
        return new RemoteRouter(host, wrap(createNatsTransport(transport, host.shard, warn)), transport);
      },
    };
  };

export const compose = composeClusterShard((transport) => transport);
