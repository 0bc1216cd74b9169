/** Lists, takes back and forgets deletions, purges, resets and shortened retentions. */

import type { Api } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { PAGE, page } from '../lists.ts';

export function undoRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/undo',
    { summary: 'List what the caller can undo, newest first', access, query: PAGE },
    async ({ session, query }) => {
      const { entries, keepMs, givenUp = [] } = await session.call({ call: 'undo', action: 'list' });
      return { ...page(entries, query), keepMs, givenUp };
    },
  );

  api.post(
    '/undo/:id/apply',
    { summary: 'Take an action back', access, body: DRY_RUN },
    async ({ session, params, run }) => {
      const { entry } = await (await session.admin()).undo.apply(params.id, run.options);
      return { ...entry, ...run.report() };
    },
  );

  api.delete(
    '/undo/:id',
    { summary: 'Make an action final, and free its space', access, query: DRY_RUN },
    async ({ session, params, run }) => {
      const { entry } = await (await session.admin()).undo.forget(params.id, run.options);
      return { ...entry, ...run.report() };
    },
  );
}
