/** MirrorSource. */
import type { Fault, FaultCode } from '../../../model/faults.ts';
import { mirrorSource } from '../calls/mirror-source.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

/** A mirror tries again after any other fault. */
const ERRORS: Partial<Record<FaultCode, number>> = {
  ACCESS_DENIED: errors.CLUSTER_AUTHORIZATION_FAILED,
  UNSUPPORTED_VERSION: errors.UNSUPPORTED_VERSION,
  OFFSET_OUT_OF_RANGE: errors.OFFSET_OUT_OF_RANGE,
  INVALID_REQUEST: errors.INVALID_REQUEST,
};

const refused = (errorCode: number, errorMessage: string) => ({ errorCode, errorMessage, body: new Uint8Array(0) });
const faulted = ({ code, message }: Fault) => refused(ERRORS[code] ?? errors.LEADER_NOT_AVAILABLE, message);
const served = (body: Uint8Array) => ({ errorCode: errors.NONE, errorMessage: null, body });
const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

export const serveMirrorSource = service(mirrorSource, function* ({ action, offset, ...fields }) {
  if (action === 'rules') {
    const listed = yield* ask<'acls'>({ call: 'acls' });
    return listed.ok ? served(encode(listed.value.rules)) : faulted(listed.fault);
  }
  if (action !== 'defer' && action !== 'topics' && action !== 'cut' && action !== 'read' && action !== 'batch')
    return refused(errors.INVALID_REQUEST, 'action must be topics, rules, cut, read, batch or defer');
  const reply = yield* ask<'mirrorSource'>({ call: 'mirrorSource', action, offset: Number(offset), ...fields });
  if (!reply.ok) return faulted(reply.fault);
  const { bytes, batch, cut, topics } = reply.value;
  return served(bytes ?? encode(batch ?? cut ?? topics));
});
