/** DescribeAcls: lists the ACL bindings that match a filter. */
import { call, type RequestOf } from '../codec/call.ts';
import { array, int8, int16, int32, message, nullable, or, string } from '../codec/schema.ts';

/** DeleteAcls takes the same filter. */
export const aclFilter = {
  resourceTypeFilter: int8,
  resourceNameFilter: nullable(string),
  patternTypeFilter: int8,
  principalFilter: nullable(string),
  hostFilter: nullable(string),
  operation: int8,
  permissionType: int8,
};

export const describeAcls = call({
  key: 29,
  name: 'DescribeAcls',
  versions: [1, 3],
  flexible: 2,
  request: aclFilter,
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: int16,
    errorMessage: nullable(message),
    resources: array({
      resourceType: int8,
      resourceName: string,
      patternType: int8,
      acls: array({ principal: string, host: string, operation: int8, permissionType: int8 }),
    }),
  },
});
export type DescribeAclsRequest = RequestOf<typeof describeAcls>;
