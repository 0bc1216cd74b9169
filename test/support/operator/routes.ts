/** Lists the routes of the admin port. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance } from 'fastify';
import { createApp } from '../../../src/admin/app.ts';
import type { Core } from '../../../src/admin/core.ts';
import { resolveSettings } from '../../../src/settings/config.ts';

/** Builds the application without a node or a socket. A route is written as `DELETE /api/v1/topics/{}`. */
export async function adminRoutes(): Promise<string[]> {
  const { settings } = resolveSettings({ machine: { cores: 1, memoryBytes: 2 ** 32, terminal: false } });
  const routes = new Set<string>();
  const watch = (message: unknown): void => {
    (message as { fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url }) => {
      for (const one of [method].flat()) if (one !== 'HEAD') routes.add(`${one} ${url.replace(/:\w+/g, '{}')}`);
    });
  };
  subscribe('fastify.initialization', watch);
  try {
    await using app = await createApp({ broker: { settings, host: { settings } }, logins: {} } as Core);
    await app.ready();
    return [...routes];
  } finally {
    unsubscribe('fastify.initialization', watch);
  }
}
