/** FindCoordinator: a group or transactional id is coordinated by the leader of its state log. */
import type { PartitionId } from '../../../model/ids.ts';
import { NO_NODE } from '../../../model/metadata/replicas.ts';
import { errorFields } from '../acls.ts';
import { findCoordinator } from '../calls/find-coordinator.ts';
import { errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { immediateService, type Peer } from '../service.ts';
import { brokerFor, liveBrokers } from '../topology.ts';

const GROUP = 0;
const TRANSACTION = 1;
const NOWHERE = { nodeId: -1, host: '', port: -1 };

export const serveFindCoordinator = immediateService(findCoordinator, (request, peer) => {
  const one = find(request.key, request.keyType, peer);
  const coordinators = request.coordinatorKeys.map((key) => ({ key, ...find(key, request.keyType, peer) }));
  return { ...one, coordinators };
});

function find(key: string, type: number, { broker, access }: Peer) {
  const denied = access.authorize('describe', { type: type === TRANSACTION ? 'transaction' : 'group', name: key });
  if (denied !== null) return { ...NOWHERE, ...errorFields(denied) };
  if (type === TRANSACTION && key !== '') return leaderOf(broker, broker.topology?.transactionsOf(key));
  if (type !== GROUP) {
    const errorMessage = 'the key must be a group id or a non-empty transactional id';
    return { ...NOWHERE, errorCode: errors.INVALID_REQUEST, errorMessage };
  }
  const error = checkGroup(key);
  if (error !== null) return { ...NOWHERE, errorCode: errors.INVALID_GROUP_ID, errorMessage: error.message };
  return leaderOf(broker, broker.topology?.coordinatorOf(key));
}

function leaderOf(broker: Peer['broker'], log: number | undefined) {
  const leader = log === undefined ? broker.node : broker.topology?.metadata.leaderOf(log as PartitionId);
  const address = liveBrokers(broker).find(({ nodeId }) => nodeId === brokerFor(broker, leader ?? NO_NODE));
  if (address !== undefined) return { ...address, errorCode: errors.NONE, errorMessage: null };
  return {
    ...NOWHERE,
    errorCode: errors.COORDINATOR_NOT_AVAILABLE,
    errorMessage: `state log ${log} has no live leader`,
  };
}
