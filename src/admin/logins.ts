/** Identifies HTTP callers by password, token or client certificate, and keeps the portal's logins. */

import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { brokerNow } from '../../runtime/platform/broker-now.ts';
import { UNKNOWN_ADDRESS } from '../base/address-range.ts';
import { CallboardError } from '../client/errors.ts';
import {
  type Credentials,
  type Origin,
  originOf as originOfSocket,
  type Principal,
  type ServiceSecurity,
} from '../model/access/access.ts';
import type { Lazy } from './lazy.ts';
import type { SingleSignOn } from './oidc/single-sign-on.ts';
import type { SharedLogins } from './shared-logins.ts';

const LOGIN_MS = 12 * 3_600_000;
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
  readonly #shared: SharedLogins;

  constructor(security: ServiceSecurity, shared: SharedLogins, singleSignOn?: Lazy<SingleSignOn>) {
    this.singleSignOn = singleSignOn;
    this.#security = security;
    this.#shared = shared;
  }

  /** @throws CallboardError if the caller is not authenticated. */
  async identify(request: IncomingMessage): Promise<Principal> {
    const token = this.#tokenOf(request);
    if (token === undefined) return this.#authenticate(credentialsOf(request), originOf(request));
    const known = await this.#shared.find(token);
    if (known === undefined) throw new CallboardError('AUTHENTICATION_REQUIRED', 'the login has ended');
    // Rules and bans apply to the address of this request.
    const principal: Principal = { ...known, address: originOf(request).address };
    // A node that has just started, or has just missed a new password, must not take the account for deleted or changed.
    if (this.#security.revoked(principal) !== null) await this.#security.refresh();
    const revoked = this.#security.revoked(principal);
    if (revoked !== null) throw CallboardError.from(revoked);
    const { otherGroups = '', ...portable } = principal;
    return otherGroups.length > OTHER_GROUPS_CHARS_MAX ? portable : principal;
  }

  /** Whether the request has the token of a login. A logout ends that without a change of the rules. */
  hasLogin(request: IncomingMessage): boolean {
    return this.#tokenOf(request) !== undefined;
  }

  /** Returns a bearer token for all nodes, so that a browser need not keep the password. */
  async open(user: string, password: string, request: IncomingMessage): Promise<{ token: string; expiresAt: number }> {
    const origin: Origin = { ...originOf(request), isPortal: true };
    const { address: _, ...identity } = await this.#authenticate({ type: 'password', user, password }, origin);
    const expiresAt = Math.min(brokerNow() + LOGIN_MS, identity.expiresAt ?? Number.POSITIVE_INFINITY);
    // Without authentication no password was checked, so the token must not count once it is turned on.
    if (!this.#security.enabled) return { token: 'login.0.unchecked', expiresAt };
    return { token: await this.#shared.add('login', { ...identity, expiresAt }), expiresAt };
  }

  async close(request: IncomingMessage, principal: Principal): Promise<void> {
    const token = this.#tokenOf(request);
    if (token === undefined) return;
    const budget = token.startsWith('sso.') ? undefined : 'portal';
    this.#security.audit(principal, { operation: 'logout', resource: { type: 'user', name: principal.user }, budget });
    await this.#shared.delete(token);
  }

  /** The logins that are still valid, by user. */
  async list(): Promise<ListedLogin[]> {
    return (await this.#shared.list())
      .filter(({ groups }) => groups === undefined || this.singleSignOn !== undefined)
      .map((login) => ({ ...login, address: '' }))
      .filter((principal) => this.#security.revoked(principal) === null)
      .map(
        ({ user, groups, expiresAt }): ListedLogin => ({
          user,
          type: groups === undefined ? 'password' : 'single sign-on',
          groups: groups ?? [],
          expiresAt,
        }),
      )
      .sort((a, b) => a.user.localeCompare(b.user));
  }

  /** Returns the request's bearer token if it is that of a login. */
  #tokenOf(request: IncomingMessage): string | undefined {
    const credentials = credentialsOf(request);
    if (!this.#security.enabled || credentials.type !== 'token') return undefined;
    const { token } = credentials;
    return token.startsWith('login.') || (token.startsWith('sso.') && this.singleSignOn) ? token : undefined;
  }

  async #authenticate(credentials: Credentials, origin: Origin): Promise<Principal> {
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
