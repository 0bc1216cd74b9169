/**
 * ApiVersions: lists the supported APIs and versions. A request with an unsupported version gets a version 0 response.
 */
import { call, type ResponseOf } from '../codec/call.ts';
import { array, boolean, int16, int32, int64, nullable, since, string, tag } from '../codec/schema.ts';

export const apiVersions = call({
  key: 18,
  name: 'ApiVersions',
  versions: [0, 5],
  flexible: 3,
  request: {
    clientSoftwareName: since(3, string, ''),
    clientSoftwareVersion: since(3, string, ''),
    clusterId: since(5, nullable(string), null),
    nodeId: since(5, int32, -1),
  },
  response: {
    errorCode: int16,
    apiKeys: array({ apiKey: int16, minVersion: int16, maxVersion: int16 }),
    throttleTimeMs: since(1, int32, 0),
    supportedFeatures: tag(0, since(3, array({ name: string, minVersion: int16, maxVersion: int16 }), [])),
    finalizedFeaturesEpoch: tag(1, since(3, int64, -1)),
    finalizedFeatures: tag(2, since(3, array({ name: string, maxVersionLevel: int16, minVersionLevel: int16 }), [])),
    zkMigrationReady: tag(3, since(3, boolean, false)),
  },
});
export type ApiVersionsResponse = ResponseOf<typeof apiVersions>;
