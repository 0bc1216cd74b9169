/** SaslHandshake: selects a SASL mechanism. */
import { call, NEVER } from '../codec/call.ts';
import { arrayOf, int16, string } from '../codec/schema.ts';

export const saslHandshake = call({
  key: 17,
  name: 'SaslHandshake',
  versions: [0, 1],
  flexible: NEVER,
  request: { mechanism: string },
  response: { errorCode: int16, mechanisms: arrayOf(string) },
});
