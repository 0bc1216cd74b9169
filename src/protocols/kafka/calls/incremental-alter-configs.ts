/** IncrementalAlterConfigs: single settings set, deleted, appended to or subtracted from. */
import { call, type RequestOf } from '../codec/call.ts';
import { array, boolean, int8, nullable, string } from '../codec/schema.ts';
import { alteredConfigs } from './alter-configs.ts';

export const incrementalAlterConfigs = call({
  key: 44,
  name: 'IncrementalAlterConfigs',
  versions: [0, 1],
  flexible: 1,
  request: {
    resources: array({
      resourceType: int8,
      resourceName: string,
      configs: array({ name: string, configOperation: int8, value: nullable(string) }),
    }),
    validateOnly: boolean,
  },
  response: alteredConfigs,
});
export type IncrementalAlterConfigsRequest = RequestOf<typeof incrementalAlterConfigs>;
