/** Decides which of a provider's users may log in to the portal, and audits the outcome. */

import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import { digestsOf } from '../../core/access/bans.ts';
import { ANONYMOUS, type Origin, type Principal } from '../../model/access/access.ts';
import { KIB } from '../../model/limits.ts';
import { acceptsSecrets } from '../../settings/auth.ts';
import type { AdminHost, Broker } from '../broker.ts';
import { toApiError } from '../errors.ts';
import type { SharedLogin, SharedLogins } from '../shared-logins.ts';
import { type ProviderUser, refusal } from './claims.ts';
import { Provider } from './provider.ts';

/** The groups are stored with each object that records the user, and must fit a service token. */
const SSO_GROUPS_BYTES_MAX = 12 * KIB;

export class SingleSignOn {
  readonly #host: AdminHost;
  readonly #provider: Provider;
  readonly #logins: SharedLogins;

  constructor(broker: Broker, logins: SharedLogins) {
    this.#host = broker.host;
    this.#provider = new Provider(broker.settings, broker.host.logger);
    this.#logins = logins;
  }

  async begin(returnTo: string, reauthenticate: boolean, origin: Origin): Promise<{ url: string; secret: string }> {
    this.#checkOrigin(origin);
    return this.#provider.begin(returnTo, reauthenticate);
  }

  async finish(url: string, secret: string, origin: Origin): Promise<{ token: string; expiresAt: number }> {
    const { security } = this.#host;
    const { address } = origin;
    let user = ANONYMOUS;
    const audit = (details: object, error?: string): void =>
      security.audit({ user, address }, { operation: 'login', resource: { type: 'user', name: user }, details, error });
    try {
      this.#checkOrigin(origin);
      const { subject, ...vouched } = await this.#provider.finish(url, secret);
      user = vouched.user;
      const login = this.#admit(vouched, address);
      const token = await this.#logins.add('sso', login);
      audit({ subject, groups: login.groups });
      return { token, expiresAt: login.expiresAt };
    } catch (error) {
      const { code, message } = toApiError(error as Error);
      audit({ reason: message }, code);
      throw error;
    }
  }

  #admit({ user, groups: all }: ProviderUser, address: string): SharedLogin {
    const { security, settings } = this.#host;
    this.#checkBans({ user, groups: all, address });
    const groups = all.filter((group) => security.effectsOn(group).length > 0);
    // A provider may vouch for anyone in the world, so the rules for * do not admit a user.
    if (![user, ...groups].some((name) => security.effectsOn(name).includes('allow')))
      throw refusal(`no rule allows anything to ${user} or to its groups, of which the provider sent ${all.length}`);
    if (Buffer.byteLength(JSON.stringify(groups)) > SSO_GROUPS_BYTES_MAX)
      throw refusal(`the names of the ${groups.length} groups that have rules exceed ${SSO_GROUPS_BYTES_MAX} bytes`);
    const kept = new Set(groups);
    const others = all.filter((group) => !kept.has(group));
    return {
      user,
      groups,
      ...(others.length > 0 && { otherGroups: digestsOf(others) }),
      expiresAt: brokerNow() + settings['oidc.loginMs'],
    };
  }

  #checkOrigin(origin: Origin): void {
    if (!acceptsSecrets(this.#host.settings, origin))
      throw refusal('logins from other machines, such as a proxy, need TLS or auth.allowCleartext');
    this.#checkBans({ user: '', address: origin.address });
  }

  #checkBans(principal: Principal): void {
    const banned = this.#host.security.revoked(principal);
    if (banned !== null) throw CallboardError.from(banned);
  }
}
