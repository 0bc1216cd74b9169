/** Logins to the HTTP API and the portal. */
import { Type } from '@sinclair/typebox';
import { CLUSTER } from '../../model/access/access.ts';
import { type Api, flag } from '../api.ts';
import { ApiError } from '../errors.ts';
import { PAGE, type Page, page } from '../lists.ts';
import { type ListedLogin, originOf } from '../logins.ts';

const access = 'delegated';

export function loginRoutes(api: Api): void {
  const { logins } = api.core;
  const { security, version, settings } = api.broker.host;

  api.post(
    '/login',
    {
      summary: 'Exchange a password for a bearer token of the cluster',
      access: 'public',
      body: { user: Type.String(), password: Type.String() },
    },
    ({ body, request }) => logins.open(body.user, body.password, request.raw),
  );

  api.get('/login', { summary: 'Describe the caller', access }, async ({ session }) => ({
    user: session.principal.user,
    secured: security.enabled,
    seesCluster: session.may('describe', CLUSTER),
    seesSettings: session.may('describeConfigs', CLUSTER),
    administers: session.may('alter', CLUSTER),
    teams: session.teams,
    node: settings.node,
    version,
  }));

  api.delete('/login', { summary: 'Invalidate the bearer token of a login', access }, async ({ request, session }) =>
    logins.close(request.raw, session.principal),
  );

  api.get(
    '/logins',
    { summary: "List the cluster's logins to the portal", query: PAGE },
    async ({ query }): Promise<Page<ListedLogin>> => page(await logins.list(), query, ({ user }) => user),
  );

  const singleSignOn = () =>
    logins.singleSignOn?.get() ?? Promise.reject(new ApiError(404, 'NOT_FOUND', 'single sign-on needs oidc.issuer'));

  api.get('/login/oidc', { summary: 'Tell whether single sign-on is set up', access: 'public' }, async () => ({
    enabled: logins.singleSignOn !== undefined,
  }));

  api.post(
    '/login/oidc',
    {
      summary: 'Begin a login at the identity provider',
      access: 'public',
      body: {
        returnTo: Type.String({ description: 'One of oidc.portalUrls.' }),
        reauthenticate: flag('Ask the provider to disregard its own session.'),
      },
    },
    async ({ body, request }) =>
      (await singleSignOn()).begin(body.returnTo, body.reauthenticate, originOf(request.raw)),
  );

  api.post(
    '/login/oidc/token',
    {
      summary: "Exchange the identity provider's response for a bearer token of the cluster",
      access: 'public',
      body: {
        url: Type.String({ description: 'The address to which the provider has sent the browser.' }),
        secret: Type.String({ description: 'From the response that began the login.' }),
      },
    },
    async ({ body, request }) => (await singleSignOn()).finish(body.url, body.secret, originOf(request.raw)),
  );
}
