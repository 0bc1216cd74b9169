/** Verifies JSON Web Tokens. A token must be signed and must expire. */
import { createPublicKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createLocalJWKSet, createRemoteJWKSet, type JWTVerifyGetKey, jwtVerify } from 'jose';
import type { AuthSettings } from '../settings/auth.ts';
import { loginFailure } from './refusal.ts';

export type JwtVerifier = (token: string) => Promise<{ user: string; expiresAt: number }>;

function keysOf({ 'auth.jwtKeys': source, 'auth.jwtSecret': secret }: AuthSettings): JWTVerifyGetKey {
  if (secret !== '') return () => Buffer.from(secret);
  if (/^https?:/.test(source)) return createRemoteJWKSet(new URL(source));
  try {
    const text = readFileSync(source, 'utf8');
    if (!text.includes('-----BEGIN')) return createLocalJWKSet(JSON.parse(text));
    const key = createPublicKey(text);
    return () => key;
  } catch (error) {
    throw new Error(`auth.jwtKeys: ${source} is not a readable JWKS or PEM file`, { cause: error });
  }
}

/** @throws if the key file is unusable. */
export function jwtVerifier(settings: AuthSettings): JwtVerifier {
  const { 'auth.jwtIssuer': issuer, 'auth.jwtAudience': audience, 'auth.jwtUserClaim': claim } = settings;
  const keys = keysOf(settings);
  const options = { requiredClaims: ['exp', claim], ...(issuer ? { issuer } : {}), ...(audience ? { audience } : {}) };
  return async (token) => {
    const { payload } = await jwtVerify(token, keys, options).catch((error: Error) => {
      throw loginFailure(`invalid token: ${error.message}`);
    });
    return { user: payload[claim] as string, expiresAt: (payload.exp as number) * 1_000 };
  };
}
