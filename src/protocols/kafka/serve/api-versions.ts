/** ApiVersions: reports the supported APIs, versions and features. */
import { type ApiVersionsResponse, apiVersions } from '../calls/api-versions.ts';
import { MIRROR_CLIENT_ID, mirrorSource } from '../calls/mirror-source.ts';
import { errors } from '../faults.ts';
import { immediateService, type Service } from '../service.ts';
import { answersFor } from '../topology.ts';

/** Valid client software names and versions (KIP-511). */
const SOFTWARE = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;

/** @param services returns all handlers. Evaluated lazily, because the list includes this one. */
export function apiVersionsOf(services: () => Iterable<Pick<Service, 'call' | 'versions'>>): Service {
  let apiKeys: ApiVersionsResponse['apiKeys'] | undefined;
  return immediateService(
    apiVersions,
    ({ clientSoftwareName, clientSoftwareVersion, clusterId, nodeId }, { broker, client }, version) => {
      const refused = (errorCode: number): ApiVersionsResponse => ({ errorCode, apiKeys: [] });
      if (version >= 3 && !(SOFTWARE.test(clientSoftwareName) && SOFTWARE.test(clientSoftwareVersion)))
        return refused(errors.INVALID_REQUEST);
      // The expected cluster id and node id must be given together or not at all (KIP-1242).
      if ((clusterId === null) !== (nodeId === -1)) return refused(errors.INVALID_REQUEST);
      if (clusterId !== null && (clusterId !== broker.cluster || !answersFor(broker, nodeId)))
        return refused(errors.REBOOTSTRAP_REQUIRED);
      apiKeys ??= keysOf(services());
      const own = client === MIRROR_CLIENT_ID ? keysOf([{ call: mirrorSource, versions: mirrorSource.versions }]) : [];
      return { errorCode: errors.NONE, apiKeys: [...apiKeys, ...own], ...featuresOf(version) };
    },
  );
}

const FEATURES = [
  /** Server-side assignment (KIP-848). */
  { name: 'group.version', level: 1 },
  /** Share groups (KIP-932). */
  { name: 'share.version', level: 1 },
  /** An epoch bump per transaction, and partitions added implicitly by Produce (KIP-890). */
  { name: 'transaction.version', level: 2 },
];

/** Version 3 clients cannot parse a feature whose minimum version is 0. */
function featuresOf(version: number): Partial<ApiVersionsResponse> {
  const minVersion = version >= 4 ? 0 : 1;
  return {
    supportedFeatures: FEATURES.map(({ name, level }) => ({ name, minVersion, maxVersion: level })),
    finalizedFeaturesEpoch: 0,
    finalizedFeatures: FEATURES.map(({ name, level }) => ({ name, maxVersionLevel: level, minVersionLevel: level })),
  };
}

export function keysOf(services: Iterable<Pick<Service, 'call' | 'versions'>>): ApiVersionsResponse['apiKeys'] {
  return [...services]
    .map(({ call, versions: [minVersion, maxVersion] }) => ({ apiKey: call.key, minVersion, maxVersion }))
    .sort((one, other) => one.apiKey - other.apiKey);
}
