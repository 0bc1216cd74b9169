/** DeleteAcls: deletes the ACL bindings that match the filters. */
import { call } from '../codec/call.ts';
import { array, int8, int16, int32, message, nullable, or, string } from '../codec/schema.ts';
import { aclFilter } from './describe-acls.ts';

export const deleteAcls = call({
  key: 31,
  name: 'DeleteAcls',
  versions: [1, 3],
  flexible: 2,
  request: {
    filters: array(aclFilter),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    filterResults: array({
      errorCode: int16,
      errorMessage: nullable(message),
      matchingAcls: array({
        errorCode: int16,
        errorMessage: nullable(message),
        resourceType: int8,
        resourceName: string,
        patternType: int8,
        principal: string,
        host: string,
        operation: int8,
        permissionType: int8,
      }),
    }),
  },
});
