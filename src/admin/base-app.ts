/** What the HTTP APIs share: limits, headers, the origin check and JSON bodies. They have no socket: server.ts passes requests to them. */

import { type FastifyInstance, fastify } from 'fastify';
import { inexactNumberIn, JSON_DEPTH_MAX, nestsTooDeep, parseExact } from '../base/json.ts';
import { jsonErrorLine } from '../base/json-file.ts';
import { decodeText } from '../base/text-file.ts';
import { HTTP_HEADER_BYTES_MAX, MIB } from '../model/limits.ts';
import type { Core } from './core.ts';
import { invalid, toApiError } from './errors.ts';
import { checkSameOrigin } from './same-origin.ts';

const BODY_BYTES_MAX = 2 * MIB;

/** Other sites may link to the portal and the manual. */
const PAGE_ROUTES = ['/', '/docs', '/docs/*'];

const HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy':
    "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
};

export function baseApp(core: Core, answerTo: (error: Error) => { status: number; body: object }): FastifyInstance {
  const { settings, logger } = core.broker.host;
  const app = fastify({
    bodyLimit: BODY_BYTES_MAX,
    routerOptions: { maxParamLength: HTTP_HEADER_BYTES_MAX, ignoreTrailingSlash: true },
  });
  app.addHook('onRequest', async (request, reply) => {
    reply.headers(HEADERS);
    checkSameOrigin(request.headers, PAGE_ROUTES.includes(request.routeOptions.url ?? ''), settings);
    // The APIs of RabbitMQ and of the schema registry ignore unknown parameters, and would carry out the request.
    const dryRun = Object.keys(request.query as object).find((name) => /^dry[-_]?run$/i.test(name));
    if (dryRun && request.method !== 'GET' && !request.url.startsWith('/api/v1/'))
      throw invalid(dryRun, 'is not supported by this API; only routes under /api/v1 have a dry run');
  });
  // Unless its route takes bytes, a body is JSON, whatever its declared type, so that a plain `curl -d` works.
  const parseJson = app.getDefaultJsonParser('error', 'error');
  app.removeAllContentTypeParsers();
  app.addContentTypeParser<Buffer>('*', { parseAs: 'buffer' }, (request, bytes, done) => {
    if (Reflect.get(request.routeOptions.config, 'rawBody')) return done(null, bytes);
    let text: string;
    try {
      text = decodeText(bytes);
    } catch (error) {
      return done(invalid('body', `cannot be read: ${(error as Error).message}`));
    }
    if (text === '') done(null, undefined);
    else if (nestsTooDeep(text)) done(invalid('body', `nests more than ${JSON_DEPTH_MAX} levels deep`));
    else
      parseJson(request, text, (error, value) => {
        const line = error && jsonErrorLine(text);
        if (error) return done(invalid('body', `is not valid JSON${line ? ` in line ${line}` : ''}`));
        if (Reflect.get(request.routeOptions.config, 'exactNumbers')) return done(null, parseExact(text.trimStart()));
        // The APIs of RabbitMQ and of the schema registry accept what their originals accept.
        const problem = request.routeOptions.url?.startsWith('/api/v1/') && inexactNumberIn(text);
        done(problem ? invalid('body', problem) : null, value);
      });
  });
  app.setErrorHandler((thrown: Error, request, reply) => {
    const { status, body } = answerTo(thrown);
    if (status === 500) logger.warn({ error: thrown, route: request.routeOptions.url }, 'an admin request failed');
    // A Basic challenge would make browsers show their own dialog on top of the portal's.
    if (status === 401)
      reply.header(
        'www-authenticate',
        'sec-fetch-site' in request.headers || 'referer' in request.headers ? 'Bearer' : 'Basic realm="callboard"',
      );
    if (toApiError(thrown).code === 'OVERLOADED') reply.header('retry-after', 1);
    return reply.code(status).send(body);
  });
  return app;
}
