/** AlterUserScramCredentials: sets and deletes users' SCRAM credentials. */
import { call } from '../codec/call.ts';
import { array, bytes, int8, int16, int32, message, nullable, or, string } from '../codec/schema.ts';

export const alterUserScramCredentials = call({
  key: 51,
  name: 'AlterUserScramCredentials',
  versions: [0, 0],
  flexible: 0,
  request: {
    deletions: array({ name: string, mechanism: int8 }),
    upsertions: array({ name: string, mechanism: int8, iterations: int32, salt: bytes, saltedPassword: bytes }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    results: array({ user: string, errorCode: int16, errorMessage: nullable(message) }),
  },
});
