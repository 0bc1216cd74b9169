/** Shows the state and alarm of a plugin's keyed actor. */
import { Type } from '@sinclair/typebox';
import type { Api } from '../api.ts';
import { notFound } from '../errors.ts';

export function actorRoutes(api: Api): void {
  api.get(
    '/plugins/:name/actor',
    {
      summary: "Show a keyed actor's state and alarm",
      access: 'delegated',
      query: { key: Type.String({ minLength: 1, maxLength: 1_024 }) },
    },
    async ({ session, params, query }) => {
      const snapshot = await (await session.client()).actors(params.name).state(query.key);
      if (snapshot === undefined) throw notFound(`the actor ${JSON.stringify(query.key)} of ${params.name}`);
      return snapshot;
    },
  );
}
