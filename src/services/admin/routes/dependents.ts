/** What depends on a topic, a queue or a group. */
import { type Dependents, SUBJECT_KINDS } from '../../../model/dependents.ts';
import type { Api } from '../api.ts';

export function dependentRoutes(api: Api): void {
  for (const of of SUBJECT_KINDS)
    api.get(
      `/${of}s/:name/dependents` as '/topics/:name/dependents',
      { summary: `List what depends on a ${of}, with its unconsumed messages`, access: 'delegated' },
      async ({ session, params }): Promise<Dependents> => (await session.admin()).dependents(of, params.name),
    );
}
