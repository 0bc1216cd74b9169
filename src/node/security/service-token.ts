/** Tokens with which a node's own services log in at any node of the cluster. They carry a signed principal. */

import { createHmac } from 'node:crypto';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Principal } from '../../model/access/access.ts';
import { loginFailure } from '../../model/refusal.ts';
import { sameSecret } from './passwords.ts';

const PREFIX = 'callboard-service.';
/** A token is made for each connection, so it needs to outlast only the clock skew between nodes. */
const VALID_MS = 300_000;

const signed = (secret: string, body: string): string =>
  `${PREFIX}${body}.${createHmac('sha256', secret).update(`token ${body}`).digest('base64url')}`;

export const isServiceToken = (token: string): boolean => token.startsWith(PREFIX);

export const serviceToken = (secret: string, principal: Principal): string =>
  signed(secret, Buffer.from(JSON.stringify({ principal, until: brokerNow() + VALID_MS })).toString('base64url'));

export function verifyServiceToken(secret: string, token: string): Principal {
  const body = token.split('.')[1] ?? '';
  if (!sameSecret(token, signed(secret, body))) throw loginFailure();
  const { principal, until } = JSON.parse(Buffer.from(body, 'base64url').toString());
  if (brokerNow() > until) throw loginFailure("the service token has expired; check the nodes' clocks");
  return principal;
}
