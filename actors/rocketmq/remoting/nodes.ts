/** The addresses at which a connection's client can reach the nodes of the cluster. */
import { formatHostPort } from '../../../src/base/host-port.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import type { Session } from '../session.ts';

interface Viewpoint {
  readonly session: Session;
  /** The address at which the client has reached this node. */
  readonly brokerAddress: string;
}

const isLoopback = (address: string): boolean => /^(localhost:|127\.|\[::1\])/.test(address);
export const isIpv4 = (address: string): boolean => /^[\d.:]+$/.test(address);

/** The other live nodes that the client can reach at addresses of their own. */
export function otherNodes({ session, brokerAddress }: Viewpoint): { node: NodeId; address: string }[] {
  const { metadata, isReachable } = session.connection.requestContext;
  return metadata.cluster.members.flatMap(({ id: node, alive, endpoints: { rocketmq } }) => {
    if (node === metadata.node || !alive || !isReachable(node) || metadata.wasJustLost(node) || !rocketmq) return [];
    const address = formatHostPort(rocketmq.host, rocketmq.port);
    return address === brokerAddress || (isLoopback(address) && !isLoopback(brokerAddress)) ? [] : { node, address };
  });
}

/**
 * The address that stands for the cluster in message ids and in the list of brokers. Tools get the two from different
 * nodes and compare them, so every node names the live node with the lowest id. It names itself if the client has not
 * used its published address, and so may not reach those of the others, or if they do not fit a message id.
 */
export function storeAddress(viewpoint: Viewpoint): string {
  const { session, brokerAddress } = viewpoint;
  const { metadata } = session.connection.requestContext;
  if (!metadata.clustered || !isIpv4(brokerAddress)) return brokerAddress;
  const own = metadata.cluster.members.find(({ id }) => id === metadata.node)?.endpoints.rocketmq;
  if (!own || formatHostPort(own.host, own.port) !== brokerAddress) return brokerAddress;
  const lower = otherNodes(viewpoint).filter(({ node, address }) => node < metadata.node && isIpv4(address));
  return lower.sort((a, b) => a.node - b.node)[0]?.address ?? brokerAddress;
}
