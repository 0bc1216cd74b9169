/** The fastify application of RabbitMQ's management API. Accounts, rights and origins are those of the admin API. */
import { STATUS_CODES } from 'node:http';
import type { FastifyInstance } from 'fastify';
import { baseApp } from '../../base-app.ts';
import type { Core } from '../../core.ts';
import { toApiError } from '../../errors.ts';
import { missing } from '../errors.ts';
import { connectionRoutes } from './connections.ts';
import { definitionRoutes } from './definitions.ts';
import { exchangeRoutes } from './exchanges.ts';
import { healthRoutes } from './health.ts';
import { nodeRoutes } from './nodes.ts';
import { overviewRoutes } from './overview.ts';
import { queueRoutes } from './queues.ts';
import { Router } from './router.ts';
import { userRoutes } from './users.ts';
import { vhostRoutes } from './vhosts.ts';

const ROUTES = [
  overviewRoutes,
  nodeRoutes,
  healthRoutes,
  vhostRoutes,
  queueRoutes,
  exchangeRoutes,
  connectionRoutes,
  userRoutes,
  definitionRoutes,
];

const ERROR_NAMES: Readonly<Record<number, string>> = {
  400: 'bad_request',
  401: 'not_authorised',
  404: 'Object Not Found',
};

export async function createManagementApp(core: Core): Promise<FastifyInstance> {
  const app = baseApp(core, (thrown) => {
    const { status, code, message } = toApiError(thrown);
    // RabbitMQ answers a lack of rights with 401.
    const answered = status === 403 && !/^(HOST|ORIGIN)_/.test(code) ? 401 : status;
    return { status: answered, body: { error: ERROR_NAMES[answered] ?? STATUS_CODES[answered], reason: message } };
  });
  app.setNotFoundHandler(async ({ method, url }) => {
    throw missing(`the route ${method} ${url}`);
  });
  const router = new Router(app, core);
  for (const addRoutes of ROUTES) addRoutes(router);
  await app.ready();
  return app;
}
