/** Verifies JSON Web Tokens. A token must be signed and must expire. */

import { decodeProtectedHeader, errors, type JWTPayload, jwtVerify } from 'jose';
import { brokerDateNow, brokerTime } from '../../../runtime/platform/broker-now.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { vouchesForEmail } from '../../model/access/email-claim.ts';
import { loginFailure, Refusal } from '../../model/refusal.ts';
import type { AuthSettings } from '../../settings/auth.ts';
import { JwtKeys } from './jwt-keys.ts';

export type JwtVerifier = (token: string) => Promise<{ user: string; expiresAt: number }>;

/** How far the issuer's clock may be ahead. This is the default of Kafka's `sasl.oauthbearer.clock.skew.seconds`. */
const CLOCK_SKEW_SECONDS = 30;

/** While a step of the clock is pending, either time may be right, so the tolerance spans both. */
function clockOptions(): { currentDate: Date; clockTolerance: number } {
  const time = brokerTime();
  const halfMs = time.expectedStepMs / 2;
  return { currentDate: new Date(time.now() + halfMs), clockTolerance: CLOCK_SKEW_SECONDS + Math.abs(halfMs) / 1_000 };
}

/** @throws if the key file is unusable. */
export function jwtVerifier(settings: AuthSettings, logger: Pick<Logger, 'warn'>): JwtVerifier {
  const { 'auth.jwtIssuer': issuer, 'auth.jwtAudience': audience, 'auth.jwtUserClaim': claim } = settings;
  const secret = settings['auth.jwtSecret'];
  const keys = secret === '' ? new JwtKeys(settings['auth.jwtKeys'], logger) : null;
  const options = {
    requiredClaims: ['exp', claim],
    ...(issuer ? { issuer } : {}),
    ...(audience ? { audience } : {}),
  };

  async function verify(token: string): Promise<JWTPayload> {
    let failure: unknown = new Error('no configured key matches its header');
    for (const key of keys ? await keys.candidates(decodeProtectedHeader(token)) : [Buffer.from(secret)]) {
      try {
        return (await jwtVerify(token, key, { ...options, ...clockOptions() })).payload;
      } catch (error) {
        failure = error;
        // Claims are checked after the signature, so this was the right key.
        if (error instanceof errors.JWTExpired || error instanceof errors.JWTClaimValidationFailed) break;
      }
    }
    throw failure;
  }

  return async (token) => {
    const payload = await verify(token).catch((error: Error) => {
      throw error instanceof Refusal ? error : loginFailure(`invalid token: ${error.message}`);
    });
    const expiresAt = (payload.exp as number) * 1_000;
    // A login ends with its token, so the tolerance cannot apply to the expiry.
    if (expiresAt <= brokerDateNow()) throw loginFailure('invalid token: "exp" claim timestamp check failed');
    // Access tokens often do not say whether the address is verified.
    if (claim === 'email' && vouchesForEmail(payload) === false)
      throw loginFailure('invalid token: the provider does not vouch for the address in the "email" claim');
    return { user: payload[claim] as string, expiresAt };
  };
}
