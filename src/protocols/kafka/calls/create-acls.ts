/** CreateAcls: creates ACL bindings. */
import { call, type RequestOf } from '../codec/call.ts';
import { array, int8, int16, int32, message, nullable, or, string } from '../codec/schema.ts';

export const createAcls = call({
  key: 30,
  name: 'CreateAcls',
  versions: [1, 3],
  flexible: 2,
  request: {
    creations: array({
      resourceType: int8,
      resourceName: string,
      resourcePatternType: int8,
      principal: string,
      host: string,
      operation: int8,
      permissionType: int8,
    }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    results: array({ errorCode: int16, errorMessage: nullable(message) }),
  },
});
export type CreateAclsRequest = RequestOf<typeof createAcls>;
