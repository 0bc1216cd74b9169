/** What depends on a topic, a queue or a group. */
import type { Api } from '../api.ts';

export function dependentRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/topics/:name/dependents',
    { summary: 'List what depends on a topic, with its unconsumed messages', access },
    async ({ session, params }) => (await session.admin()).dependents('topic', params.name),
  );

  api.get(
    '/queues/:name/dependents',
    { summary: 'List what depends on a queue, with its unconsumed messages', access },
    async ({ session, params }) => (await session.admin()).dependents('queue', params.name),
  );

  api.get(
    '/groups/:group/dependents',
    { summary: 'List what depends on a group, with its unconsumed messages', access },
    async ({ session, params }) => (await session.admin()).dependents('group', params.group),
  );
}
