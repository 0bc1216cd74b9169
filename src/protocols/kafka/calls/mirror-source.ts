/** MirrorSource: Callboard's own call, with which a mirror reads what Kafka's calls do not show. */
import { call } from '../codec/call.ts';
import { arrayOf, bytes, int16, int32, int64, message, nullable, string } from '../codec/schema.ts';

/** ApiVersions lists the call only for this client id. */
export const MIRROR_CLIENT_ID = 'callboard-mirror';

export const mirrorSource = call({
  key: 17_218,
  name: 'MirrorSource',
  versions: [0, 0],
  flexible: 0,
  request: { action: string, names: arrayOf(string), version: string, log: int32, offset: int64 },
  /** `body` has batches for the action `read`, and otherwise JSON. */
  response: { errorCode: int16, errorMessage: nullable(message), body: bytes },
});
