/** The fastify application of the admin API, the portal and the manual. */
import type { FastifyInstance } from 'fastify';
import { Api } from './api.ts';
import { baseApp } from './base-app.ts';
import type { Core } from './core.ts';
import { ApiError, toApiError } from './errors.ts';
import { Lazy } from './lazy.ts';
import { openApiDocument } from './openapi.ts';
import { servePortal } from './portal.ts';
import * as routes from './routes/index.ts';

export async function createApp(core: Core): Promise<FastifyInstance> {
  const { version, logger } = core.broker.host;
  const app = baseApp(core, (thrown) => {
    const error = toApiError(thrown);
    return { status: error.status, body: { error } };
  });
  app.setNotFoundHandler(async ({ method, url }) => {
    throw new ApiError(404, 'NOT_FOUND', `there is no route ${method} ${url}`, { hint: 'See /api/v1/openapi.json.' });
  });

  const api = new Api(app, core);
  for (const addRoutes of Object.values(routes)) addRoutes(api);
  api.get('/openapi.json', { summary: 'Describe this API', access: 'public' }, async () =>
    openApiDocument(api.operations, version),
  );
  servePortal(app);
  const logFailure = (reason: string): void => logger.warn({ reason }, 'failed to build the manual');
  const manual = new Lazy(async () => new (await import('./manual.ts')).Manual(core.stopping, logFailure));
  for (const route of ['/docs', '/docs/*'])
    app.get<{ Params: { '*'?: string } }>(route, async ({ params }, reply) =>
      (await manual.get()).serve(params['*'] ?? '', reply),
    );
  await app.ready();
  return app;
}
