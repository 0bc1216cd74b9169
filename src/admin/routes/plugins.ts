/** Lists and manages the plugins of all nodes. */
import { type Api, PAGE, page } from '../api.ts';

const SUMMARIES = { reload: 'Reload a plugin from disk', disable: 'Disable a plugin', enable: 'Enable a plugin' };

export function pluginRoutes(api: Api): void {
  api.get('/plugins', { summary: 'List plugins', access: 'delegated', query: PAGE }, async ({ session, query }) =>
    page(await (await session.admin()).listPlugins(), query),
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
