/** The `auth.*`, `audit.*` and `tls.*` settings. */
import { brokerDateNow } from '../../runtime/platform/broker-now.ts';
import { hideUrlSecrets } from '../base/printable.ts';
import { isConfidential, type Origin, SASL_MECHANISMS } from '../model/access/access.ts';
import { LISTENERS } from '../model/listeners.ts';
import {
  boolean,
  list,
  listOf,
  oneOf,
  optionalText,
  type Refuse,
  ratio,
  type SettingsOf,
  secretSetting,
  setting,
  splitList,
  text,
  time,
} from './parsers.ts';

const MECHANISMS = [...SASL_MECHANISMS, 'CERTIFICATE', 'SIGNATURE'];
/** The WebSocket, QUIC and gRPC listeners go by the name of their protocol. */
const TLS_LISTENERS = [...LISTENERS.map(({ name }) => name).filter((name) => !name.includes('_')), 'admin'];
/** RFC 7518, section 3.2. */
const JWT_SECRET_CHARS_MIN = 32;
const DAY_MS = 86_400_000;
const ENCRYPTION_KEY_CHARS_MIN = 32;
/** In the first place of `auth.encryptionKeys`, this makes the node decrypt secrets but not encrypt them. */
export const NO_ENCRYPTION = 'none';

export const authRules = {
  'auth.enabled': setting('Require a login, and deny everything that no ACL rule allows.', boolean, false),
  'admin.password': secretSetting('Initial password of the account admin. If empty, one is generated and shown once.'),
  'auth.mechanisms': {
    ...setting('Accepted ways to log in.', listOf(MECHANISMS), MECHANISMS.join()),
    defaultText: 'all',
  },
  'auth.allowCleartext': setting('Accept passwords and tokens from other machines without TLS.', boolean, false),
  'auth.superusers': setting(
    'Users who have every right, however they log in.',
    list('user names', () => true),
    '',
  ),
  'auth.userShare': setting(
    'Fraction of each shared budget, such as topics or queue memory, that a user other than an administrator may fill. The last part of each is reserved for users who hold little.',
    ratio,
    0.5,
  ),
  'auth.jwtKeys': setting('Public keys that sign tokens: a JWKS URL, a JWKS file or a PEM file.', optionalText, ''),
  'auth.jwtSecret': secretSetting('Shared secret of tokens that are signed with HMAC.'),
  'auth.jwtIssuer': setting('Required issuer (iss) of tokens.', optionalText, ''),
  'auth.jwtAudience': setting('Required audience (aud) of tokens.', optionalText, ''),
  'auth.jwtUserClaim': setting('Claim that holds the user name.', text, 'sub'),
  'auth.httpUrl': setting('URL of a service that decides on logins without an account.', optionalText, ''),
  'auth.httpToken': secretSetting('Bearer token that the node sends to auth.httpUrl.'),
  'auth.httpCacheMs': setting('How long a login that auth.httpUrl accepted is remembered.', time(0, DAY_MS), 60_000),
  'auth.httpStaleMs': setting(
    'How much longer such a login is accepted while the service is down.',
    time(0, 30 * DAY_MS),
    0,
  ),
  'mqtt.allowAnonymous': setting(
    'With auth.enabled, MQTT clients without credentials log in as ANONYMOUS.',
    boolean,
    false,
  ),
  'mqtt.clientCertificates': setting(
    'Whether a certificate from tls.ca is optional for MQTT clients on TLS, required besides their login, or their only identity.',
    oneOf('optional', 'required', 'identity'),
    'optional',
  ),
  'mqtt.wildcardClients': setting(
    'Which mqtt rules can allow a client with + or # in its id or user name: all-rules, or own-rules, which leaves out the rules for all users. plain-ids does that too, and allows such an id nothing.',
    oneOf('all-rules', 'own-rules', 'plain-ids'),
    'plain-ids',
  ),
  'auth.encryptionKeys': secretSetting(
    'Keys for the signing keys and other secrets that the node stores. The first encrypts, and all decrypt.',
    list('random keys', () => true),
  ),
  'auth.encryptionKeysFile': setting('File with the keys of auth.encryptionKeys, one per line.', optionalText, ''),
  'audit.enabled': setting('Keep the audit log even if auth.enabled is off.', boolean, false),
  'tls.cert': setting(
    'PEM certificate chain file. Turns on TLS for all client listeners but those beside a TLS port; reloaded when it changes.',
    optionalText,
    '',
  ),
  'tls.key': setting('PEM private key file of tls.cert.', optionalText, ''),
  'tls.ca': setting('PEM file of the authorities that sign client and node certificates.', optionalText, ''),
  'tls.except': setting('Listeners that stay without TLS.', listOf(TLS_LISTENERS), ''),
} as const;

export type AuthSettings = SettingsOf<typeof authRules>;

export const acceptsTokens = (settings: AuthSettings): boolean =>
  settings['auth.jwtKeys'] !== '' || settings['auth.jwtSecret'] !== '';

export const hasEncryptionKeys = (settings: AuthSettings): boolean =>
  settings['auth.encryptionKeys'] !== '' || settings['auth.encryptionKeysFile'] !== '';

/** Returns the problem with the keys, or null. */
export const checkEncryptionKeys = (keys: readonly string[]): string | null =>
  keys.every((key) => key === NO_ENCRYPTION || (key.length >= ENCRYPTION_KEY_CHARS_MIN && !/\s/.test(key)))
    ? null
    : `must hold keys of at least ${ENCRYPTION_KEY_CHARS_MIN} characters without spaces, such as the output of "openssl rand -hex 32"`;

export const keepsAuditLog = (settings: AuthSettings): boolean => settings['auth.enabled'] || settings['audit.enabled'];

export const acceptsSecrets = (settings: AuthSettings, origin: Origin): boolean =>
  settings['auth.allowCleartext'] || isConfidential(origin);

/** Returns the reason if the client may not use the mechanism. */
export function checkMechanism(settings: AuthSettings, mechanism: string, origin: Origin): string | null {
  if (!splitList(settings['auth.mechanisms']).includes(mechanism))
    return `${mechanism} is not in auth.mechanisms (${settings['auth.mechanisms']})`;
  const exposesSecret = (mechanism === 'PLAIN' || mechanism === 'OAUTHBEARER') && !acceptsSecrets(settings, origin);
  return exposesSecret
    ? 'passwords and tokens from other machines need TLS; use TLS or SCRAM, or set auth.allowCleartext'
    : null;
}

export const policyOptionsOf = (settings: AuthSettings & { readonly 'oidc.issuer': string }) => ({
  enabled: settings['auth.enabled'],
  superusers: splitList(settings['auth.superusers']),
  userShare: settings['auth.userShare'],
  wildcardClients: settings['mqtt.wildcardClients'],
  singleSignOn: settings['oidc.issuer'] !== '',
  now: brokerDateNow,
});

/** The certificate files of a listener, or undefined if it does not use TLS. */
export function tlsOf(settings: AuthSettings, listener = ''): { cert: string; key: string; ca: string } | undefined {
  if (settings['tls.cert'] === '' || splitList(settings['tls.except']).includes(listener)) return undefined;
  return { cert: settings['tls.cert'], key: settings['tls.key'], ca: settings['tls.ca'] };
}

export const isSafeUrl = (url: string, allowsCleartext: boolean): boolean =>
  /^https?:/.test(url) &&
  URL.canParse(url) &&
  isConfidential({ address: new URL(url).hostname, encrypted: allowsCleartext || url.startsWith('https:') });

export function checkAuth(
  settings: AuthSettings & { readonly 'proxy.certificateListeners': string },
  refuse: Refuse<AuthSettings>,
): void {
  const { 'auth.jwtKeys': keys, 'auth.jwtSecret': secret } = settings;
  if ((settings['tls.cert'] === '') !== (settings['tls.key'] === ''))
    refuse('tls.key', 'must be set together with tls.cert');
  if (settings['tls.ca'] !== '' && settings['tls.cert'] === '') refuse('tls.ca', 'needs tls.cert and tls.key');
  const seesCertificates = settings['tls.ca'] !== '' || settings['proxy.certificateListeners'].includes('mqtt');
  if (settings['mqtt.clientCertificates'] !== 'optional' && !(seesCertificates && settings['auth.enabled']))
    refuse(
      'mqtt.clientCertificates',
      'needs tls.ca and auth.enabled; behind a proxy, proxy.certificateListeners can replace tls.ca',
    );
  if (secret !== '' && secret.length < JWT_SECRET_CHARS_MIN)
    refuse('auth.jwtSecret', `must have at least ${JWT_SECRET_CHARS_MIN} characters`);
  if (secret !== '' && keys !== '') refuse('auth.jwtSecret', 'cannot be combined with auth.jwtKeys');
  if (acceptsTokens(settings) && !settings['auth.enabled'])
    refuse(keys === '' ? 'auth.jwtSecret' : 'auth.jwtKeys', 'has no effect without auth.enabled');
  const keysProblem = checkEncryptionKeys(splitList(settings['auth.encryptionKeys']));
  if (keysProblem !== null) refuse('auth.encryptionKeys', keysProblem);
  if (settings['auth.encryptionKeys'] !== '' && settings['auth.encryptionKeysFile'] !== '')
    refuse('auth.encryptionKeys', 'cannot be combined with auth.encryptionKeysFile');
  const service = settings['auth.httpUrl'];
  if (service !== '' && !settings['auth.enabled']) refuse('auth.httpUrl', 'has no effect without auth.enabled');
  if (service !== '' && !isSafeUrl(service, settings['auth.allowCleartext']))
    refuse(
      'auth.httpUrl',
      `must be an https URL, or an http URL on this machine or with auth.allowCleartext; it is ${hideUrlSecrets(service)}`,
    );
  if (settings['auth.httpToken'] !== '' && /^[^/]*\/\/[^/?#]*@/.test(service))
    refuse('auth.httpToken', 'cannot be combined with a login in auth.httpUrl, which it would replace');
  if (/[^!-~]/.test(settings['auth.httpToken'])) refuse('auth.httpToken', 'must be printable ASCII without spaces');
  if (!/^https?:/.test(keys)) return;
  if (!isSafeUrl(keys, false))
    refuse('auth.jwtKeys', `must be an https URL unless it is on this machine; it is ${hideUrlSecrets(keys)}`);
  if (settings['auth.jwtAudience'] === '')
    refuse(
      'auth.jwtKeys',
      "needs auth.jwtAudience, or else the provider's tokens for other applications would be accepted",
    );
}
