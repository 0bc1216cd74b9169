/** SaslAuthenticate: carries one step of a SASL exchange. */
import { call } from '../codec/call.ts';
import { bytes, int16, int64, message, nullable, since } from '../codec/schema.ts';

export const saslAuthenticate = call({
  key: 36,
  name: 'SaslAuthenticate',
  versions: [0, 2],
  flexible: 2,
  request: { authBytes: bytes },
  response: {
    errorCode: int16,
    errorMessage: nullable(message),
    authBytes: bytes,
    sessionLifetimeMs: since(1, int64, 0),
  },
});
