/**
 * The authorization code flow with an OpenID Connect provider. A node keeps nothing between its two steps: the state,
 * the nonce and the PKCE verifier derive from a secret that only the browser's tab holds.
 */

import { createHmac, randomBytes } from 'node:crypto';
import * as oidc from 'openid-client';
import { brokerDateNow, brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import { fetchLimited } from '../../client/http/http-client.ts';
import { isGoogle } from '../../model/access/email-claim.ts';
import { MIB } from '../../model/limits.ts';
import { type OidcSettings, portalUrlsOf } from '../../settings/oidc.ts';
import { splitList } from '../../settings/parsers.ts';
import type { AdminHost } from '../broker.ts';
import { invalid } from '../errors.ts';
import { type ProviderUser, refusal, userOf } from './claims.ts';

const PROVIDER_MS_MAX = 5_000;
const PROVIDER_BYTES_MAX = MIB;
/** A quarter of the API's requests, so that a provider that hangs leaves room for password logins. */
export const PROVIDER_WAITS_MAX = 16;
const WARNING_INTERVAL_MS = 10_000;
const REASON_CHARS = 200;
/** How far the clocks of the nodes that begin and finish a login may differ. */
const CLOCK_SKEW_MS = 30_000;

/** The provider cannot be used, through no fault of the login. */
class Outage extends Error {}

const derive = (secret: string, purpose: 'state' | 'nonce' | 'verifier'): string =>
  createHmac('sha256', secret).update(purpose).digest('base64url');

/** The provider's times are compared only with each other, so its clock does not matter. */
function checkReauthentication({ iat, auth_time }: oidc.IDToken, secret: string): void {
  const [, begunAt] = secret.split('.');
  if (begunAt === undefined || auth_time === undefined) return;
  if ((iat - auth_time) * 1_000 > Math.max(0, brokerNow() - Number(begunAt)) + CLOCK_SKEW_MS)
    throw refusal('the provider has reused its session instead of authenticating the user again; log out there first');
}

const chainOf = (error: unknown): Error[] => (error instanceof Error ? [error, ...chainOf(error.cause)] : []);

/** The library's errors carry tokens and claims, and a JSON parser's quote them, so only this text leaves the module. */
function reasonOf(error: unknown): string {
  if (error instanceof oidc.ResponseBodyError || error instanceof oidc.AuthorizationResponseError)
    return `the provider responded with ${error.error}`.slice(0, REASON_CHARS);
  if (error instanceof oidc.WWWAuthenticateChallengeError)
    return `the provider responded with ${error.cause[0]?.parameters.error ?? error.status}`.slice(0, REASON_CHARS);
  const innermost = chainOf(error).findLast((one) => one.message !== '' && !(one instanceof SyntaxError));
  return String(innermost?.message).slice(0, REASON_CHARS);
}

const boundedFetch: oidc.CustomFetch = async (url, options) => {
  try {
    const response = await fetchLimited(url, {
      ...options,
      bytesMax: PROVIDER_BYTES_MAX,
      signal: AbortSignal.timeout(PROVIDER_MS_MAX),
    });
    const { status } = response;
    if (status >= 500 || status === 429) throw new Error(`a response has the status ${status}`);
    return response;
  } catch (error) {
    throw new Outage(reasonOf(error));
  }
};

export class Provider {
  readonly #settings: OidcSettings;
  readonly #logger: AdminHost['logger'];
  #waiting = 0;
  #nextWarningAt = 0;

  constructor(settings: OidcSettings, logger: AdminHost['logger']) {
    this.#settings = settings;
    this.#logger = logger;
  }

  /** Returns the address of the provider's login page, and the secret that {@link finish} needs. */
  async begin(returnTo: string, reauthenticate: boolean): Promise<{ url: string; secret: string }> {
    this.#checkAddress('returnTo', returnTo);
    // Google cannot be made to authenticate a user again, so it only lets the user choose an account.
    const mustBeFresh = reauthenticate && !isGoogle(this.#settings['oidc.issuer']);
    // The state derives from the time too, so the time cannot be removed.
    const secret = randomBytes(32).toString('base64url') + (mustBeFresh ? `.${Math.floor(brokerNow())}` : '');
    const url = await this.#use(async (configuration) =>
      oidc.buildAuthorizationUrl(configuration, {
        redirect_uri: returnTo,
        scope: [...new Set(['openid', ...splitList(this.#settings['oidc.scopes'])])].join(' '),
        state: derive(secret, 'state'),
        nonce: derive(secret, 'nonce'),
        code_challenge: await oidc.calculatePKCECodeChallenge(derive(secret, 'verifier')),
        code_challenge_method: 'S256',
        // `max_age` obliges the provider to state `auth_time` (OpenID Connect Core 3.1.2.1).
        ...(mustBeFresh ? { prompt: 'login', max_age: '0' } : reauthenticate && { prompt: 'select_account' }),
      }),
    );
    return { url: url.href, secret };
  }

  /** @param url the address to which the provider has sent the browser. */
  async finish(url: string, secret: string): Promise<ProviderUser & { readonly subject: string }> {
    this.#checkAddress('url', url.split('?', 1)[0] as string);
    return this.#use(async (configuration) => {
      const tokens = await oidc.authorizationCodeGrant(configuration, new URL(url), {
        expectedState: derive(secret, 'state'),
        expectedNonce: derive(secret, 'nonce'),
        pkceCodeVerifier: derive(secret, 'verifier'),
        idTokenExpected: true,
      });
      const claims = tokens.claims() as oidc.IDToken;
      // The library's tolerance is needed only for a provider whose clock is ahead.
      if (claims.exp * 1_000 <= brokerDateNow()) throw refusal('the ID token has expired');
      checkReauthentication(claims, secret);
      const user = await userOf(this.#settings, claims, async () =>
        configuration.serverMetadata().userinfo_endpoint === undefined
          ? {}
          : oidc.fetchUserInfo(configuration, tokens.access_token, claims.sub),
      );
      return { ...user, subject: claims.sub };
    });
  }

  #checkAddress(field: string, address: string): void {
    const allowed = portalUrlsOf(this.#settings).map(({ href }) => href);
    if (!allowed.includes(address))
      throw invalid(field, `is not in oidc.portalUrls; for single sign-on, open the portal at ${allowed.join(' or ')}`);
  }

  async #use<T>(work: (configuration: oidc.Configuration) => Promise<T>): Promise<T> {
    if (this.#waiting >= PROVIDER_WAITS_MAX)
      throw new CallboardError('OVERLOADED', `${PROVIDER_WAITS_MAX} logins are waiting for the identity provider`);
    this.#waiting++;
    try {
      return await work(await this.#discover());
    } catch (error) {
      if (error instanceof CallboardError) throw error;
      if (!chainOf(error).some((one) => one instanceof Outage)) throw refusal(reasonOf(error));
      if (performance.now() >= this.#nextWarningAt) {
        this.#nextWarningAt = performance.now() + WARNING_INTERVAL_MS;
        this.#logger.warn({ reason: reasonOf(error) }, 'the identity provider at oidc.issuer is unavailable');
      }
      throw new CallboardError('UNAVAILABLE', "the identity provider is unavailable; see the node's log", {
        hint: 'Try again later, or log in with a password.',
      });
    } finally {
      this.#waiting--;
    }
  }

  /** Logins are rare, so nothing is cached: new and withdrawn keys count at once, and an outage shows before the redirect. */
  async #discover(): Promise<oidc.Configuration> {
    const { 'oidc.issuer': issuer, 'oidc.clientId': clientId, 'oidc.clientSecret': secret } = this.#settings;
    const withSecret = this.#settings['oidc.clientAuth'] === 'basic' ? oidc.ClientSecretBasic : oidc.ClientSecretPost;
    const configuration = await oidc
      .discovery(new URL(issuer), clientId, undefined, secret === '' ? oidc.None() : withSecret(secret), {
        [oidc.customFetch]: boundedFetch,
        execute: [oidc.enableNonRepudiationChecks, ...(issuer.startsWith('http:') ? [oidc.allowInsecureRequests] : [])],
      })
      .catch((error: unknown) => {
        throw new Outage(`discovery failed: ${reasonOf(error)}`);
      });
    // The library exempts Entra's shared endpoints from this check, through which any tenant could name users and roles.
    const stated = configuration.serverMetadata().issuer;
    if (new URL(stated).href !== new URL(issuer).href) throw new Outage(`the provider's issuer is ${stated}`);
    return configuration;
  }
}
