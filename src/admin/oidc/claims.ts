/** Finds the user name and the groups in a provider's claims. */

import { CallboardError } from '../../client/errors.ts';
import { isUserName } from '../../core/access/rules.ts';
import { type Claims, isGoogle, vouchesForEmail } from '../../model/access/email-claim.ts';
import { SSO_GROUP, SSO_USER } from '../../model/access/principal.ts';
import type { OidcSettings } from '../../settings/oidc.ts';

export type { Claims };

/** The names have their prefixes, as in rules. */
export interface ProviderUser {
  readonly user: string;
  readonly groups: readonly string[];
}

export const refusal = (reason: string): CallboardError =>
  new CallboardError('AUTHENTICATION_FAILED', `single sign-on failed: ${reason}`, {
    hint: 'Log in again, or ask an administrator.',
  });

/** Dots separate the levels of the path, but may also be part of a name, as in `https://example.com/roles`. */
export function claimAt(claims: unknown, path: string): unknown {
  if (typeof claims !== 'object' || claims === null) return undefined;
  if (Object.hasOwn(claims, path)) return (claims as Claims)[path] ?? undefined;
  return Object.entries(claims)
    .map(([name, value]) => (path.startsWith(`${name}.`) ? claimAt(value, path.slice(name.length + 1)) : undefined))
    .find((value) => value !== undefined);
}

/**
 * @param userInfo is called if the ID token lacks a claim, which OpenID Connect Core 5.4 allows and Okta does.
 * @throws CallboardError if the claims are unusable.
 */
export async function userOf(
  settings: Pick<OidcSettings, 'oidc.userClaim' | 'oidc.groupsClaim'>,
  idToken: Claims,
  userInfo: () => Promise<Claims>,
): Promise<ProviderUser> {
  const { 'oidc.userClaim': userClaim, 'oidc.groupsClaim': groupsClaim } = settings;
  // A provider that passes Google's `hd` on has Google's addresses too.
  const isOfGoogle = isGoogle(idToken.iss) || groupsClaim === 'hd';
  const nameIn = (claims: Claims): unknown =>
    userClaim === 'email' && !vouchesForEmail(claims, isOfGoogle) ? undefined : claimAt(claims, userClaim);
  const groupsIn = (claims: Claims): unknown => (groupsClaim === '' ? [] : claimAt(claims, groupsClaim));

  // Entra sends a link in place of more than 200 groups. To go on without them would skip their deny rules.
  if (claimAt(idToken._claim_names, groupsClaim) !== undefined)
    throw refusal(`the provider sent a link in place of the claim ${groupsClaim}; have it send fewer groups, or roles`);
  const more = nameIn(idToken) === undefined || groupsIn(idToken) === undefined ? await userInfo() : {};
  const name = nameIn(idToken) ?? nameIn(more);
  if (typeof name !== 'string' || name === '' || !isUserName(SSO_USER + name)) {
    const address = `a verified address${isOfGoogle ? ' of Google Workspace or Gmail' : ''}`;
    const expected = userClaim === 'email' ? address : 'a user name';
    throw refusal(`the claim ${userClaim} (oidc.userClaim) does not hold ${expected}`);
  }
  const groups = [groupsIn(idToken) ?? groupsIn(more) ?? []].flat();
  if (groups.some((group) => typeof group !== 'string'))
    throw refusal(`the claim ${groupsClaim} (oidc.groupsClaim) must be a string or a list of strings`);
  return { user: SSO_USER + name, groups: [...new Set(groups)].map((group) => SSO_GROUP + group) };
}
