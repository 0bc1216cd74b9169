/** The `oidc.*` settings: single sign-on for the portal. */
import { hideUrlSecrets } from '../base/printable.ts';
import { type AuthSettings, isSafeUrl } from './auth.ts';
import {
  list,
  oneOf,
  optionalText,
  type Refuse,
  type SettingsOf,
  secretSetting,
  setting,
  splitList,
  text,
  time,
} from './parsers.ts';

export const oidcRules = {
  'oidc.issuer': setting('Issuer URL of the OpenID Connect provider for logins to the portal.', optionalText, ''),
  'oidc.clientId': setting("The portal's client id at the provider.", optionalText, ''),
  'oidc.clientSecret': secretSetting("The client's secret. Empty for a public client."),
  'oidc.clientAuth': setting(
    'Send the secret in the body (client_secret_post) or in a header (client_secret_basic).',
    oneOf('post', 'basic'),
    'post',
  ),
  'oidc.portalUrls': setting(
    'Addresses at which browsers open the portal. Each must be a redirect URI of the client.',
    list('URLs', () => true),
    '',
  ),
  'oidc.scopes': setting(
    'Scopes to request besides openid.',
    list('scopes', (scope) => /^[!-~]+$/.test(scope)),
    'profile,email',
  ),
  'oidc.userClaim': setting('Claim that holds the user name. Users must be unable to change it.', text, 'sub'),
  'oidc.groupsClaim': setting(
    'Claim that holds the groups, or a path such as realm_access.roles. Empty for none.',
    optionalText,
    'groups',
  ),
  'oidc.loginMs': setting('How long a login through the provider lasts.', time(1_000, 7 * 86_400_000), 8 * 3_600_000),
} as const;

export type OidcSettings = SettingsOf<typeof oidcRules>;

export const portalUrlsOf = (settings: OidcSettings): URL[] =>
  splitList(settings['oidc.portalUrls']).map((url) => new URL(url));

export function checkOidc(settings: OidcSettings & AuthSettings, refuse: Refuse<OidcSettings>): void {
  const issuer = settings['oidc.issuer'];
  if (issuer === '') {
    for (const key of ['oidc.clientId', 'oidc.clientSecret', 'oidc.portalUrls'] as const)
      if (settings[key] !== '') refuse(key, 'has no effect without oidc.issuer');
    return;
  }
  if (!settings['auth.enabled']) refuse('oidc.issuer', 'has no effect without auth.enabled');
  for (const key of ['oidc.clientId', 'oidc.portalUrls'] as const)
    if (settings[key] === '') refuse('oidc.issuer', `needs ${key}`);
  const checkUrl = (key: keyof OidcSettings, url: string): void => {
    const got = `it is ${hideUrlSecrets(url)}`;
    if (!isSafeUrl(url, settings['auth.allowCleartext']))
      refuse(key, `must be an https URL, or an http URL on this machine or with auth.allowCleartext; ${got}`);
    else if (/[?#@]|\/\.well-known\//.test(url))
      refuse(key, `must have no credentials, query, fragment or /.well-known/ path; ${got}`);
    // The portal's links are relative.
    else if (key === 'oidc.portalUrls' && !url.endsWith('/')) refuse(key, `must end with a slash; ${got}`);
  };
  checkUrl('oidc.issuer', issuer);
  for (const url of splitList(settings['oidc.portalUrls'])) checkUrl('oidc.portalUrls', url);
}
