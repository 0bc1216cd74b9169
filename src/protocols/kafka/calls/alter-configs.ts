/** AlterConfigs: replaces all configs of a resource; omitted configs revert to their defaults. */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, boolean, int8, int32, nullable, or, string } from '../codec/schema.ts';

/** IncrementalAlterConfigs has the same response. */
export const alteredConfigs = {
  throttleTimeMs: or(int32, 0),
  responses: array({
    ...ERROR_FIELDS,
    resourceType: int8,
    resourceName: string,
  }),
};

export const alterConfigs = call({
  key: 33,
  name: 'AlterConfigs',
  versions: [0, 2],
  flexible: 2,
  request: {
    resources: array({
      resourceType: int8,
      resourceName: string,
      configs: array({ name: string, value: nullable(string) }),
    }),
    validateOnly: boolean,
  },
  response: alteredConfigs,
});
