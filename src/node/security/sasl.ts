/** The server's side of the SASL messages: PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) and SCRAM (RFC 5802). */

import { scramHash, scramHmac, xor } from '../../client/network/scram-keys.ts';
import type { Credentials, ScramMechanism } from '../../model/access/access.ts';
import type { ScramCredential } from '../../model/access/password-hash.ts';
import { loginFailure } from '../../model/refusal.ts';
import { sameSecret } from './passwords.ts';

const unescapeName = (name: string): string => name.replaceAll('=2C', ',').replaceAll('=3D', '=');

export function checkAuthorizationId(authorizationId: string, user: string): void {
  if (authorizationId !== '' && authorizationId !== user)
    throw loginFailure('the authorization id must be empty or equal to the user name');
}

interface SingleMessage {
  readonly authorizationId: string;
  readonly credentials: Credentials;
}

export function parsePlain(message: string): SingleMessage {
  const [authorizationId = '', user, password, extra] = message.split('\0', 4);
  if (!user || !password || extra !== undefined) throw loginFailure('malformed PLAIN message');
  return { authorizationId, credentials: { type: 'password', user, password } };
}

export function parseBearer(message: string): SingleMessage {
  const [header = '', ...pairs] = message.split('\x01');
  const gs2 = /^[ny],(?:a=([^,]*))?,$/.exec(header);
  const token = /^auth=Bearer +(\S+)$/i.exec(pairs.find((pair) => pair.startsWith('auth=')) ?? '')?.[1];
  if (gs2 === null || token === undefined) throw loginFailure('malformed OAUTHBEARER message');
  return { authorizationId: unescapeName(gs2[1] ?? ''), credentials: { type: 'token', token } };
}

export interface ScramExchange {
  readonly user: string;
  readonly header: string;
  readonly clientNonce: string;
  readonly nonce: string;
  readonly clientFirst: string;
  readonly serverFirst: string;
}

export function startScram(
  message: string,
  serverNonce: string,
  lookUp: (user: string) => ScramCredential,
): ScramExchange {
  const match = /^([ny],(?:a=([^,]*))?,)(n=([^,]+),r=([!-+\--~]{1,512})(?:,.*)?)$/.exec(message);
  if (match === null) throw loginFailure('malformed SCRAM client-first message');
  const [, header = '', authorizationId = '', clientFirst = '', name = '', clientNonce = ''] = match;
  checkAuthorizationId(authorizationId, name);
  const user = unescapeName(name);
  const { salt, iterations } = lookUp(user);
  const nonce = clientNonce + serverNonce;
  return { user, header, clientNonce, nonce, clientFirst, serverFirst: `r=${nonce},s=${salt},i=${iterations}` };
}

/** Verifies the client's proof and returns the server-final message, or null if the proof is for another password. */
export function finishScram(
  mechanism: ScramMechanism,
  exchange: ScramExchange,
  message: string,
  stored: ScramCredential,
): string | null {
  const match = /^(c=([^,]+),r=([^,]+)(?:,[^,]*)*),p=([^,]+)$/.exec(message);
  if (match === null) throw loginFailure('malformed SCRAM client-final message');
  const [, withoutProof, binding, nonce, proof = ''] = match;
  // librdkafka before 2.6.1 repeats its own nonce in front.
  if (nonce !== exchange.nonce && nonce !== exchange.clientNonce + exchange.nonce)
    throw loginFailure('the SCRAM nonce does not match');
  if (binding !== Buffer.from(exchange.header).toString('base64'))
    throw loginFailure('the SCRAM channel binding does not match');
  const sign = (key: string): Buffer =>
    scramHmac(mechanism, Buffer.from(key, 'base64'), `${exchange.clientFirst},${exchange.serverFirst},${withoutProof}`);
  const clientKey = xor(Buffer.from(proof, 'base64'), sign(stored.storedKey));
  if (!sameSecret(scramHash(mechanism, clientKey).toString('base64'), stored.storedKey)) return null;
  return `v=${sign(stored.serverKey).toString('base64')}`;
}
