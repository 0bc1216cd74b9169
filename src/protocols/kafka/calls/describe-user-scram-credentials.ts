/** DescribeUserScramCredentials: lists the SCRAM mechanisms configured for users. */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, int8, int16, int32, message, nullable, or, string } from '../codec/schema.ts';

export const describeUserScramCredentials = call({
  key: 50,
  name: 'DescribeUserScramCredentials',
  versions: [0, 0],
  flexible: 0,
  request: { users: nullable(array({ name: string })) },
  response: {
    throttleTimeMs: or(int32, 0),
    ...ERROR_FIELDS,
    results: array({
      user: string,
      errorCode: int16,
      errorMessage: nullable(message),
      credentialInfos: array({ mechanism: int8, iterations: int32 }),
    }),
  },
});
