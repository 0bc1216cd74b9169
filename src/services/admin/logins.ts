/** Identifies HTTP callers by password, token or client certificate, and keeps the portal's logins. */

import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import {
  type Credentials,
  type Origin,
  originOf as originOfSocket,
  type Principal,
  type ServiceSecurity,
} from '../../model/access.ts';
import { UNKNOWN_ADDRESS } from '../../model/address-range.ts';
import type { Lazy } from './lazy.ts';
import type { SingleSignOn } from './oidc/single-sign-on.ts';

const TOKEN_PREFIX = 'login.';
const LOGIN_MS = 12 * 3_600_000;
const LOGINS_MAX = 1_000;
/** A principal must fit a service token. Beyond this, a ban of such a group ends the login, but not what it has left behind. */
const OTHER_GROUPS_CHARS_MAX = 2_100;

export interface ListedLogin {
  readonly user: string;
  readonly type: 'password' | 'single sign-on';
  /** Those that had a rule or were a team when the login began. */
  readonly groups: readonly string[];
  readonly expiresAt: number;
}

export class Logins {
  /** Undefined without `oidc.issuer`. */
  readonly singleSignOn: Lazy<SingleSignOn> | undefined;
  readonly #security: ServiceSecurity;
  readonly #principals = new Map<string, Principal>();

  constructor(security: ServiceSecurity, singleSignOn?: Lazy<SingleSignOn>) {
    this.singleSignOn = singleSignOn;
    this.#security = security;
  }

  /** @throws CallboardError if the caller is not authenticated. */
  async identify(request: IncomingMessage): Promise<Principal> {
    const credentials = credentialsOf(request);
    const token = credentials.type === 'token' ? credentials.token : '';
    const shared = await this.#issuerOf(token);
    if (!this.#security.enabled || (shared === undefined && !token.startsWith(TOKEN_PREFIX)))
      return this.#authenticate(credentials, request);
    const known = shared === undefined ? this.#principals.get(token) : await shared.find(token);
    if (known === undefined) throw new CallboardError('AUTHENTICATION_REQUIRED', 'the login has ended');
    // Rules and bans apply to the address of this request.
    const principal: Principal = { ...known, address: originOf(request).address };
    const revoked = this.#security.revoked(principal);
    if (revoked !== null) throw CallboardError.from(revoked);
    const { otherGroups = '', ...portable } = principal;
    return otherGroups.length > OTHER_GROUPS_CHARS_MAX ? portable : principal;
  }

  /** Whether the request has the token of a login. A logout ends that without a change of the rules. */
  hasLogin(request: IncomingMessage): boolean {
    const credentials = credentialsOf(request);
    const token = credentials.type === 'token' ? credentials.token : '';
    return this.#security.enabled && (token.startsWith(TOKEN_PREFIX) || this.#issuerOf(token) !== undefined);
  }

  /** Returns a bearer token for this node, so that a browser need not keep the password. */
  async open(user: string, password: string, request: IncomingMessage): Promise<{ token: string; expiresAt: number }> {
    const principal = await this.#authenticate({ type: 'password', user, password }, request);
    const expiresAt = Math.min(brokerNow() + LOGIN_MS, principal.expiresAt ?? Number.POSITIVE_INFINITY);
    const token = TOKEN_PREFIX + Buffer.from(crypto.getRandomValues(new Uint8Array(32))).toString('base64url');
    if (this.#principals.size >= LOGINS_MAX) this.#makeRoom();
    this.#principals.set(token, { ...principal, expiresAt });
    return { token, expiresAt };
  }

  async close(request: IncomingMessage, principal: Principal): Promise<void> {
    const credentials = credentialsOf(request);
    if (credentials.type !== 'token') return;
    this.#principals.delete(credentials.token);
    await (await this.#issuerOf(credentials.token))?.logOut(credentials.token, principal);
  }

  /** The logins that are still valid, by user. */
  async list(): Promise<ListedLogin[]> {
    const shared = (await (await this.singleSignOn?.get())?.list()) ?? [];
    return [...this.#principals.values(), ...shared.map((login) => ({ ...login, address: '' }))]
      .filter((principal) => this.#security.revoked(principal) === null)
      .map(
        ({ user, groups, expiresAt = 0 }): ListedLogin => ({
          user,
          type: groups === undefined ? 'password' : 'single sign-on',
          groups: groups ?? [],
          expiresAt,
        }),
      )
      .sort((a, b) => a.user.localeCompare(b.user));
  }

  #issuerOf(token: string): Promise<SingleSignOn> | undefined {
    return token.startsWith('sso.') ? this.singleSignOn?.get() : undefined;
  }

  /** Ends a login that is no longer valid, or else the oldest login of the user who has the most. */
  #makeRoom(): void {
    const tokensByUser = new Map<string, string[]>();
    let most: string[] = [];
    for (const [token, principal] of this.#principals) {
      if (this.#security.revoked(principal)?.code === 'AUTHENTICATION_REQUIRED') {
        this.#principals.delete(token);
        return;
      }
      const tokens = tokensByUser.get(principal.user) ?? [];
      tokensByUser.set(principal.user, tokens);
      if (tokens.push(token) > most.length) most = tokens;
    }
    this.#principals.delete(most[0] as string);
  }

  async #authenticate(credentials: Credentials, request: IncomingMessage): Promise<Principal> {
    const origin = originOf(request);
    // A request without any credentials is not a failed login.
    if (this.#security.enabled && credentials.type === 'none' && origin.certificate === undefined)
      throw new CallboardError(
        'AUTHENTICATION_REQUIRED',
        'send an Authorization header with Basic or Bearer credentials',
      );
    const result = await this.#security.authenticate(credentials, origin);
    if (!result.ok) throw CallboardError.from(result.fault);
    return result.value;
  }
}

function credentialsOf({ headers }: IncomingMessage): Credentials {
  const [scheme = '', value = ''] = (headers.authorization ?? '').split(/ +/);
  if (scheme.toLowerCase() === 'bearer') return { type: 'token', token: value };
  if (scheme.toLowerCase() !== 'basic') return { type: 'none' };
  const [user = '', ...password] = Buffer.from(value, 'base64').toString().split(':');
  return { type: 'password', user, password: password.join(':') };
}

/** @param request has `proxied` if the admin port is behind a proxy. */
export function originOf(request: IncomingMessage & { proxied?: Parameters<typeof originOfSocket>[0] }): Origin {
  if (request.proxied !== undefined) return originOfSocket(request.proxied);
  const socket = request.socket as TLSSocket;
  const name = socket.authorized ? socket.getPeerCertificate().subject?.CN : undefined;
  return {
    address: socket.remoteAddress ?? UNKNOWN_ADDRESS,
    encrypted: socket.encrypted === true,
    certificate: typeof name === 'string' ? name : undefined,
  };
}
