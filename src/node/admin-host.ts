/** Connects the admin server to the node's actors, security service and native listener. */
import type { Logger } from '../../runtime/ports.ts';
import type { System } from '../../runtime/threads/system.ts';
import type { AdminHost } from '../admin/broker.ts';
import { connectableHost } from '../base/host-port.ts';
import { HTTP_CLIENT_ID } from '../model/activity/use.ts';
import { id } from '../model/ids.ts';
import type { ListenerStatus } from '../model/listeners.ts';
import { isClustered } from '../settings/cluster.ts';
import type { NodeSecurity } from './security/node-security.ts';
import type { ShardPlan } from './shard.ts';

export function adminHostOf(
  { settings, version, listeners }: ShardPlan,
  system: System,
  security: NodeSecurity,
  logger: Logger,
): AdminHost {
  const { host, port } = listeners.find(({ name }) => name === 'native') as ListenerStatus;
  const server = { host: connectableHost(host), port };
  return {
    settings,
    version,
    security,
    logger,
    isController: () => system.ready && (!isClustered(settings) || system.counters.total('cluster_controller') > 0),
    ask: (node, name, message, timeoutMs) => system.ask({ node: id(node), name, incarnation: 0 }, message, timeoutMs),
    async startSchemaProcess(memoryBytes, receive) {
      const { startWorkerProcess } = await import('../../runtime/processes/worker-process.ts');
      const module = new URL(`./schema-process${import.meta.url.slice(-3)}`, import.meta.url);
      return startWorkerProcess(module, memoryBytes, receive);
    },
    async connect(principal) {
      const { connect } = await import('../client/client.ts');
      return connect({
        ...(await security.clientOptions(principal)),
        server,
        clientId: HTTP_CLIENT_ID,
        discover: false,
      });
    },
  };
}
