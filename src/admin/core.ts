/** The parts of the admin server that work without the HTTP framework. */
import type { IncomingMessage } from 'node:http';
import { CallboardError } from '../client/errors.ts';
import { CLUSTER } from '../model/access/access.ts';
import { Alerts } from './alerts/alerts.ts';
import { type AdminHost, Broker, nullIfRefused } from './broker.ts';
import { Lazy } from './lazy.ts';
import { Logins } from './logins.ts';
import { labelledMetrics } from './monitoring/exposition.ts';
import { coalesced } from './monitoring/reused.ts';
import { Sampler } from './monitoring/sampler.ts';
import { SharedLogins } from './shared-logins.ts';

export type Core = ReturnType<typeof createCore>;

export function createCore(host: AdminHost, stopping: AbortSignal) {
  const broker = new Broker(host);
  const sampler = new Sampler(broker);
  const shared = new SharedLogins(broker, stopping);
  const singleSignOn = new Lazy(
    async () => new (await import('./oidc/single-sign-on.ts')).SingleSignOn(broker, shared),
  );
  const logins = new Logins(host.security, shared, host.settings['oidc.issuer'] === '' ? undefined : singleSignOn);
  const readMetrics = coalesced(() => labelledMetrics(broker).catch(nullIfRefused));

  async function refusalOf(request: IncomingMessage): Promise<string | null> {
    try {
      const principal = await logins.identify(request);
      if (host.security.authorize(principal, 'describe', CLUSTER) === null) return null;
      return 'the credentials do not allow describing the cluster';
    } catch (error) {
      if (error instanceof CallboardError) return error.message;
      throw error;
    }
  }

  /** The labels name topics and groups, so a secured node omits these metrics from an anonymous scrape. */
  async function scrape(request: IncomingMessage): Promise<string | { readonly refusal: string }> {
    const refusal = host.security.enabled ? await refusalOf(request) : null;
    if (refusal !== null) return request.headers.authorization === undefined ? '' : { refusal };
    return (await readMetrics()) ?? '';
  }

  return { broker, sampler, logins, alerts: new Alerts(broker, sampler), scrape, stopping };
}
