/** Checks the addresses that nodes advertise to clients. The defaults suit only a cluster on one machine. */
import { formatHostPort, parseHostPort } from '../../base/host-port.ts';
import type { NodeId } from '../ids.ts';
import type { ClusterState } from './cluster.ts';

const looksLocal = (host: string): boolean => /^(localhost$|127\.|::1$)/.test(host);

/** The nodes that advertise the same address for this listener as the given node, which is one of them. */
export function nodesAtAddress(cluster: ClusterState, node: NodeId, listener: string): NodeId[] {
  const own = cluster.nodes.get(node)?.endpoints[listener];
  const others = cluster.members.filter(({ id, endpoints: { [listener]: other } }) => {
    return own !== undefined && id !== node && other?.host === own.host && other.port === own.port;
  });
  return [node, ...others.map(({ id }) => id)];
}

/** Whether another node advertises the same address for this listener, as with loopback or one load balancer. */
export const sharesAddress = (cluster: ClusterState, node: NodeId, listener: string): boolean =>
  nodesAtAddress(cluster, node, listener).length > 1;

/** Says what keeps Kafka clients from reaching every node, or returns null. */
export function addressProblem(cluster: ClusterState, node: NodeId): string | null {
  const own = cluster.nodes.get(node)?.endpoints.kafka;
  if (own === undefined) return null;
  const address = formatHostPort(own.host, own.port);
  const advice =
    'Set kafka.host, and kafka.advertised if clients use another name; see docs/guides/operations.md#clients-on-other-machines.';
  if (sharesAddress(cluster, node, 'kafka'))
    return `several nodes advertise ${address} to Kafka clients, so each poses as the only broker and forwards requests. Behind one load balancer, that is expected. ${advice}`;
  // With NATS servers a node's name need not be an address, but with the embedded endpoint it has a port.
  const hosts = cluster.members.flatMap(({ name }) => {
    const { host = '', port } = parseHostPort(name) ?? {};
    return port === undefined || looksLocal(host) ? [] : [host];
  });
  const isSpread = new Set(hosts).size > 1;
  return isSpread && looksLocal(own.host)
    ? `this node advertises ${address}, which Kafka clients on other hosts cannot reach. ${advice}`
    : null;
}
