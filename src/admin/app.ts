/** The fastify application of the admin API and the portal. It has no socket of its own: server.ts passes requests to it. */
import { type FastifyInstance, fastify } from 'fastify';
import { JSON_DEPTH_MAX, nestsTooDeep, parseExact } from '../model/json.ts';
import { MIB } from '../model/limits.ts';
import { Api } from './api.ts';
import type { Core } from './core.ts';
import { ApiError, invalid, toApiError } from './errors.ts';
import { openApiDocument } from './openapi.ts';
import { servePortal } from './portal.ts';
import { ROUTES } from './routes/index.ts';
import { checkSameOrigin } from './same-origin.ts';

const BODY_BYTES_MAX = 2 * MIB;

const HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy':
    "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
};

export async function createApp(core: Core): Promise<FastifyInstance> {
  const { settings, logger, version } = core.broker.host;
  const app = fastify({
    bodyLimit: BODY_BYTES_MAX,
    routerOptions: { maxParamLength: 1_024, ignoreTrailingSlash: true },
  });
  app.addHook('onRequest', async (request, reply) => {
    reply.headers(HEADERS);
    checkSameOrigin(request.headers, request.routeOptions.url === '/', settings);
  });
  // Every body is JSON, whatever its declared type, so that a plain `curl -d` works.
  const parseJson = app.getDefaultJsonParser('error', 'error');
  app.removeAllContentTypeParsers();
  app.addContentTypeParser<string>('*', { parseAs: 'string' }, (request, text, done) => {
    if (text === '') done(null, undefined);
    else if (nestsTooDeep(text)) done(invalid('body', `nests more than ${JSON_DEPTH_MAX} levels deep`));
    else
      parseJson(request, text, (error, value) => {
        if (error) done(invalid('body', 'is not valid JSON'));
        else
          done(null, Reflect.get(request.routeOptions.config, 'exactNumbers') ? parseExact(text.trimStart()) : value);
      });
  });
  app.setErrorHandler((thrown: Error, request, reply) => {
    const error = toApiError(thrown);
    if (error.status === 500)
      logger.warn({ error: thrown, route: request.routeOptions.url }, 'an admin request failed');
    // A Basic challenge would make browsers show their own dialog on top of the portal's.
    if (error.status === 401)
      reply.header(
        'www-authenticate',
        'sec-fetch-site' in request.headers || 'referer' in request.headers ? 'Bearer' : 'Basic realm="callboard"',
      );
    if (error.code === 'OVERLOADED') reply.header('retry-after', 1);
    return reply.code(error.status).send({ error });
  });
  app.setNotFoundHandler(async ({ method, url }) => {
    throw new ApiError(404, 'NOT_FOUND', `there is no route ${method} ${url}`, { hint: 'See /api/v1/openapi.json.' });
  });

  const api = new Api(app, core);
  for (const addRoutes of ROUTES) addRoutes(api);
  api.get('/openapi.json', { summary: 'Describe this API', access: 'public' }, async () =>
    openApiDocument(api.operations, version),
  );
  servePortal(app);
  await app.ready();
  return app;
}
