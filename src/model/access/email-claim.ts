/** Decides whether an identity provider vouches for the address in a token's `email` claim. */

export type Claims = Readonly<Record<string, unknown>>;

const ENTRA = /^https:\/\/(login\.microsoftonline\.(com|us)|login\.partner\.microsoftonline\.cn|sts\.windows\.net)\//;
/** Private accounts and service accounts whose addresses Google itself gives out. */
const GOOGLE_ADDRESS = /@(gmail\.com|googlemail\.com|[a-z\d.-]+\.gserviceaccount\.com)$/i;

const isTrue = (claim: unknown): boolean => claim === true || claim === 'true';

export const isGoogle = (issuer: unknown): boolean => /^(https:\/\/)?accounts\.google\.com\/?$/.test(String(issuer));

/**
 * Returns undefined if the claims do not say.
 *
 * Anyone can register a private Google account under a work address, and it stays verified after the mailbox is gone.
 * Only the accounts of a Workspace have `hd`. Entra copies any address from the user's profile, and has the optional
 * claim `xms_edov` for one whose domain is verified.
 */
export function vouchesForEmail(claims: Claims, isOfGoogle = isGoogle(claims.iss)): boolean | undefined {
  const verified = claims.email_verified ?? claims.xms_edov;
  if (isOfGoogle) return isTrue(verified) && (Boolean(claims.hd) || GOOGLE_ADDRESS.test(String(claims.email)));
  return verified === undefined && !ENTRA.test(String(claims.iss)) ? undefined : isTrue(verified);
}
