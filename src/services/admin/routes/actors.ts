/** Lists a plugin's keyed actors, and shows the state and alarm of one. */
import { Type } from '@sinclair/typebox';
import { listActors } from '../../../client/operations/actors.ts';
import type { Api } from '../api.ts';
import { notFound } from '../errors.ts';
import { PAGE } from '../lists.ts';

const LISTING_MS_MAX = 20_000;

const keyText = (description: string) => Type.String({ default: '', maxLength: 1_024, description });

export function actorRoutes(api: Api): void {
  api.get(
    '/plugins/:name/actors',
    {
      summary: "List a plugin's keyed actors by key",
      access: 'delegated',
      query: {
        prefix: keyText('The beginning of the keys.'),
        after: keyText('The next of the previous page.'),
        limit: PAGE.limit,
      },
    },
    async ({ session, params, query, request }) => {
      const client = await session.client();
      const deadline = performance.now() + LISTING_MS_MAX;
      const mustStop = (): boolean => performance.now() > deadline || request.socket.destroyed;
      return session.waiting(() => listActors(client, params.name, { ...query, mustStop }));
    },
  );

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
