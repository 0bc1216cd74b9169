/** Lists and manages the plugins of all nodes. */

import { Type } from '@sinclair/typebox';
import { type Api, flag } from '../api.ts';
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
      body: {
        file: Type.String({ minLength: 1 }),
        options: Type.Optional(Type.Record(Type.String(), Type.Unknown())),
        app: Type.Optional(Type.String({ minLength: 1, description: 'The app to which its keyed actors belong.' })),
        adopt: flag('Let the app take over the topics that the actors already have.'),
      },
    },
    async ({ session, body: { file, options, ...owner } }) => ({
      items: await (await session.admin()).addPlugin(file, options, owner),
    }),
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
