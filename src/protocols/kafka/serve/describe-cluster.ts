/** DescribeCluster: the brokers and the controller. */

import { operationsOn } from '../acls.ts';
import { describeCluster } from '../calls/describe-cluster.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { immediateService } from '../service.ts';
import { allBrokers, controllerOf, liveBrokers } from '../topology.ts';

/** Values of the EndpointType field. This listener is a broker endpoint. */
const BROKERS = 1;
const CONTROLLERS = 2;
const ENDPOINTS_SINCE = 1;

export const serveDescribeCluster = immediateService(describeCluster, (request, { broker, access }, version) => {
  const { cluster } = broker;
  if (request.endpointType !== BROKERS)
    return {
      errorCode: wrongEndpoint(request.endpointType, version),
      errorMessage: 'EndpointType must be 1 (brokers)',
      clusterId: cluster,
      controllerId: -1,
      brokers: [],
    };
  return {
    errorCode: errors.NONE,
    clusterId: cluster,
    controllerId: controllerOf(broker),
    brokers: (request.includeFencedBrokers ? allBrokers : liveBrokers)(broker).map(({ nodeId, ...address }) => ({
      brokerId: nodeId,
      ...address,
    })),
    ...(request.includeClusterAuthorizedOperations
      ? { clusterAuthorizedOperations: operationsOn(access, 'cluster') }
      : {}),
  };
});

function wrongEndpoint(type: number, version: number): ErrorCode {
  if (version < ENDPOINTS_SINCE) return errors.INVALID_REQUEST;
  return type === CONTROLLERS ? errors.MISMATCHED_ENDPOINT_TYPE : errors.UNSUPPORTED_ENDPOINT_TYPE;
}
