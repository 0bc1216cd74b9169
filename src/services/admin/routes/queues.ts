/** Work queues and Kafka share groups. */
import { Type } from '@sinclair/typebox';
import { checkResetOffset } from '../../../client/queue/queue-admin.ts';
import { type Api, oneOf } from '../api.ts';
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
  from: Type.Optional(
    oneOf(['begin', 'end'], { description: 'By default begin, but end with priorities or a length limit.' }),
  ),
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
    { summary: 'Create a queue, or add topics to it', access, body: NEW_QUEUE },
    async ({ session, body: { name, ...options } }) => {
      await (await session.admin()).queues.declare(name, options);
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
    { summary: "Change a queue's settings", access, body: { settings: SETTINGS } },
    async ({ session, params, body }) => ({
      settings: await (await session.admin()).queues.alter(params.name, body.settings),
    }),
  );

  api.delete('/queues/:name', { summary: 'Delete a queue', access }, async ({ session, params }) =>
    (await session.admin()).queues.delete(params.name),
  );

  api.post(
    '/queues/:name/purge',
    { summary: 'Drop the messages that are not leased', access },
    async ({ session, params }) => ({ count: await (await session.admin()).queues.purge(params.name) }),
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
    async ({ session, params: { name }, body: { topic, to, value, dryRun } }) => {
      const admin = await session.admin();
      const position = positionOf(to, value);
      const before = (await admin.queues.describe(name)).partitions.filter((part) => part.topic === topic);
      if (before.length === 0) throw invalid('topic', `must be a topic in which queue ${name} has offsets`);
      const found = typeof position === 'object' && 'offset' in position ? [] : await admin.offsets(topic, position);
      const partitions = before.map(({ partition }) => partition);
      if (!dryRun) await admin.queues.reset(name, topic, position);
      else if (to === 'offset')
        for (const end of await admin.offsets(topic, 'end', { partitions })) checkResetOffset(Number(value), end);
      return {
        partitions: before.map(({ partition, start }) => ({
          topic,
          partition,
          from: start,
          to: found[partition]?.offset ?? value,
        })),
      };
    },
  );
}
