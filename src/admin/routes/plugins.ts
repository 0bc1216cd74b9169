/** Lists and manages the plugins of all nodes. */

import { Type } from '@sinclair/typebox';
import type { Api } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { PAGE, page } from '../lists.ts';

const SUMMARIES = { reload: 'Reload a plugin from disk', disable: 'Disable a plugin', enable: 'Enable a plugin' };

export function pluginRoutes(api: Api): void {
  api.get('/plugins', { summary: 'List plugins', access: 'delegated', query: PAGE }, async ({ session, query }) =>
    page(await (await session.admin()).listPlugins(), query),
  );
  api.post(
    '/plugins',
    {
      summary: "Add a plugin from the nodes' plugin.folder, or replace its options",
      access: 'delegated',
      body: { file: Type.String({ minLength: 1 }), options: Type.Optional(Type.Record(Type.String(), Type.Unknown())) },
    },
    async ({ session, body }) => ({ items: await (await session.admin()).addPlugin(body.file, body.options) }),
  );
  api.delete(
    '/plugins/:name',
    { summary: 'Remove an added plugin', access: 'delegated', query: DRY_RUN },
    async ({ session, params, run }) => {
      const items = await (await session.admin()).changePlugin(params.name, 'remove', run.options);
      return { items, ...run.report() };
    },
  );
  for (const action of ['reload', 'disable', 'enable'] as const)
    api.post(
      `/plugins/:name/${action}`,
      { summary: SUMMARIES[action], access: 'delegated' },
      async ({ session, params }) => ({
        items: await (await session.admin()).changePlugin(params.name, action),
      }),
    );
}
