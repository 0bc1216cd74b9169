/**
 * SaslHandshake and SaslAuthenticate on a listener without SASL. As in Kafka, both return ILLEGAL_SASL_STATE, so that a
 * misconfigured client fails at once instead of reconnecting until it times out.
 */
import { saslAuthenticate } from '../calls/sasl-authenticate.ts';
import { saslHandshake } from '../calls/sasl-handshake.ts';
import { errors } from '../faults.ts';
import { immediateService } from '../service.ts';

export const serveSaslHandshake = immediateService(saslHandshake, () => ({
  errorCode: errors.ILLEGAL_SASL_STATE,
  mechanisms: [],
}));

export const serveSaslAuthenticate = immediateService(saslAuthenticate, () => ({
  errorCode: errors.ILLEGAL_SASL_STATE,
  errorMessage: 'this listener does not use SASL; set security.protocol=PLAINTEXT',
  authBytes: new Uint8Array(0),
}));
