/** AlterClientQuotas: sets and removes quotas of users and clients. */
import { call, ERROR_FIELDS, type RequestOf } from '../codec/call.ts';
import { array, boolean, float64, int32, nullable, or, string } from '../codec/schema.ts';

export const alterClientQuotas = call({
  key: 49,
  name: 'AlterClientQuotas',
  versions: [0, 1],
  flexible: 1,
  request: {
    entries: array({
      entity: array({ entityType: string, entityName: nullable(string) }),
      ops: array({ key: string, value: float64, remove: boolean }),
    }),
    validateOnly: boolean,
  },
  response: {
    throttleTimeMs: or(int32, 0),
    entries: array({
      ...ERROR_FIELDS,
      entity: array({ entityType: string, entityName: nullable(string) }),
    }),
  },
});
export type AlterClientQuotasRequest = RequestOf<typeof alterClientQuotas>;
