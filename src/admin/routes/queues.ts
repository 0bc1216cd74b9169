/** Work queues and Kafka share groups. */

import { Type } from '@sinclair/typebox';
import { type Api, oneOf } from '../api.ts';
import { IF_MATCH, IF_NONE_MATCH } from '../conditions.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid } from '../errors.ts';
import { PAGE, page } from '../lists.ts';
import { positionOf, RESET } from './groups.ts';

const SETTINGS = Type.Record(Type.String(), Type.Unknown(), {
  default: {},
  description: 'Named as in GET /queues/{name}. Null resets a setting.',
});
const NEW_QUEUE = {
  name: Type.String(),
  topics: Type.Array(Type.String(), { minItems: 1, maxItems: 100 }),
  from: Type.Optional(oneOf(['begin', 'end'], { description: 'By default begin.' })),
  settings: SETTINGS,
};
const { partitions: _, ...RESET_QUEUE } = RESET;

export function queueRoutes(api: Api): void {
  const access = 'delegated';
  const { sampler } = api.core;

  api.get('/queues', { summary: 'List queues and share groups', access, query: PAGE }, async ({ session, query }) =>
    page(await (await session.admin()).queues.list(), query, ({ name }) => name),
  );

  api.post(
    '/queues',
    { summary: 'Create a queue, or add topics to it', access, body: NEW_QUEUE, headers: IF_NONE_MATCH },
    async ({ session, body: { name, ...options }, ifVersion }) => {
      await (await session.admin()).queues.declare(name, { ...options, ifVersion });
    },
  );

  api.get(
    '/queues/:name',
    { summary: 'Describe a queue and its recent backlog', access },
    async ({ session, params: { name } }) => {
      const description = await (await session.admin()).queues.describe(name);
      await sampler.snapshot();
      return { ...description, pendingHistory: sampler.history.get(`queue/${name}`) };
    },
  );

  api.patch(
    '/queues/:name',
    { summary: "Change a queue's settings", access, body: { settings: SETTINGS, ...DRY_RUN }, headers: IF_MATCH },
    async ({ session, params, body, run, ifVersion }) => {
      const { queues } = await session.admin();
      const settings = await queues.alter(params.name, body.settings, { ...run.options, ifVersion });
      return { settings, ...run.report() };
    },
  );

  api.delete(
    '/queues/:name',
    { summary: 'Delete a queue', access, query: DRY_RUN, respondsToDryRun: true, headers: IF_MATCH },
    async ({ session, params, run, ifVersion }) =>
      run.report(await (await session.admin()).queues.delete(params.name, { ...run.options, ifVersion })),
  );

  api.post(
    '/queues/:name/purge',
    { summary: 'Drop the messages that are not leased', access, body: DRY_RUN },
    async ({ session, params, run }) => {
      const count = await (await session.admin()).queues.purge(params.name, run.options);
      return { count, ...run.report() };
    },
  );

  api.post(
    '/queues/:name/unpark',
    { summary: 'Release the parked messages', access, body: { action: oneOf(['retry', 'dead-letter']) } },
    async ({ session, params, body }) => ({
      count: await (await session.admin()).queues.unpark(params.name, body.action),
    }),
  );

  api.post(
    '/queues/:name/reset',
    { summary: 'Restart a queue at another position of a topic', access, body: RESET_QUEUE },
    async ({ session, params: { name }, body: { topic, to, value }, run }) => {
      const { queues } = await session.admin();
      const position = positionOf(to, value);
      if (!(await queues.describe(name)).partitions.some((part) => part.topic === topic))
        throw invalid('topic', `must be a topic in which queue ${name} has offsets`);
      const partitions = await queues.reset(name, topic, position, run.options);
      return { partitions: partitions.map((partition) => ({ ...partition })), ...run.report() };
    },
  );
}
