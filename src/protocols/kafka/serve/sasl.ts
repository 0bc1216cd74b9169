/**
 * SaslHandshake and SaslAuthenticate. Without authentication both return ILLEGAL_SASL_STATE, as in Kafka, so that a
 * misconfigured client fails at once instead of reconnecting until it times out.
 */
import { failed, type Result } from '../../../model/faults.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { errorFields, NO_ERROR } from '../acls.ts';
import { saslAuthenticate } from '../calls/sasl-authenticate.ts';
import { saslHandshake } from '../calls/sasl-handshake.ts';
import { API_VERSIONS_KEY } from '../codec/frame.ts';
import { errors } from '../faults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import { Disconnect, immediateService, type Peer, service } from '../service.ts';

const NO_BYTES = new Uint8Array(0);
const LENGTH_BYTES = 4;

export const isAllowedBeforeLogin = (key: number): boolean =>
  key === API_VERSIONS_KEY || key === saslHandshake.key || key === saslAuthenticate.key;

export const serveSaslHandshake = immediateService(saslHandshake, (request, peer, version) => {
  if (!peer.access.enabled || peer.sasl !== null) return { errorCode: errors.ILLEGAL_SASL_STATE, mechanisms: [] };
  const { mechanisms } = peer.access;
  const mechanism = mechanisms.find((name) => name === request.mechanism);
  if (mechanism === undefined) return { errorCode: errors.UNSUPPORTED_SASL_MECHANISM, mechanisms };
  peer.sasl = { mechanism, bare: version === 0 };
  return { errorCode: errors.NONE, mechanisms };
});

export const serveSaslAuthenticate = service(saslAuthenticate, function* ({ authBytes }, peer) {
  if (!peer.access.enabled) {
    const errorMessage = 'this listener does not use SASL; set security.protocol=PLAINTEXT';
    return { errorCode: errors.ILLEGAL_SASL_STATE, errorMessage, authBytes: NO_BYTES };
  }
  const result = yield* exchange(authBytes, peer);
  // Clients give up after any error code here, but reconnect after a disconnect.
  if (!result.ok)
    return result.fault.retryable
      ? new Disconnect(result.fault)
      : { ...errorFields(result.fault), authBytes: NO_BYTES };
  const { message, lifetimeMs = 0 } = result.value;
  return { ...NO_ERROR, authBytes: new TextEncoder().encode(message), sessionLifetimeMs: lifetimeMs };
});

/** After a version 0 handshake, SASL messages have a length prefix but no header. Returns the encoded response. */
export function* serveBareSasl(frame: Uint8Array, peer: Peer): HandlerSteps<Uint8Array | Disconnect> {
  const result = yield* exchange(frame.subarray(LENGTH_BYTES), peer);
  if (!result.ok) return new Disconnect(result.fault);
  const response = new TextEncoder().encode('\0'.repeat(LENGTH_BYTES) + result.value.message);
  new DataView(response.buffer, response.byteOffset).setInt32(0, response.length - LENGTH_BYTES);
  return response;
}

function* exchange(bytes: Uint8Array, peer: Peer): HandlerSteps<Result<ReplyOf<'authenticate'>>> {
  if (peer.sasl === null) return failed('AUTHENTICATION_FAILED', 'SaslHandshake must precede SaslAuthenticate');
  const message = new TextDecoder().decode(new Uint8Array(bytes));
  const result = yield* ask<'authenticate'>({ call: 'authenticate', mechanism: peer.sasl.mechanism, message });
  if (!result.ok || result.value.user !== undefined) peer.sasl = null;
  return result;
}
