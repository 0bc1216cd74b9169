/** Lists and manages the connectors of all nodes. */
import { Type } from '@sinclair/typebox';
import { replayConnector } from '../../client/connector-replay.ts';
import { CallboardError } from '../../client/errors.ts';
import { type ConnectorStatus, SAMPLES_MAX } from '../../model/components/connectors.ts';
import { type Api, flag, natural } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { DRY_RUN } from '../dry-run.ts';
import { PAGE, page } from '../lists.ts';
import { unresolvedIn } from '../monitoring/dead-letters.ts';

const SAMPLE = Type.Object(
  {
    value: Type.Union([Type.Null(), Type.String()], { description: 'Null for a tombstone.' }),
    key: Type.Optional(Type.String()),
    topic: Type.Optional(Type.String()),
    headers: Type.Optional(Type.Array(Type.Object({ key: Type.String(), value: Type.String() }))),
    base64: Type.Optional(Type.Boolean({ description: 'The value is base64.' })),
  },
  { additionalProperties: false },
);

export function connectorRoutes(api: Api): void {
  const access = 'delegated';
  const { sampler } = api.core;
  /** A connector gets its dead-letter topic with its first dead letter. */
  const withUnresolved = async (status: ConnectorStatus): Promise<ConnectorStatus> => ({
    ...status,
    unresolved: await unresolvedIn(api.broker, status.deadLetterTopic).catch((error: unknown) =>
      error instanceof CallboardError && error.code === 'UNKNOWN_TOPIC' ? 0 : nullIfRefused(error),
    ),
  });

  api.get('/connectors', { summary: 'List connectors', access, query: PAGE }, async ({ session, query }) =>
    page(await Promise.all((await (await session.admin()).listConnectors()).map(withUnresolved)), query),
  );
  api.post(
    '/connectors/reload',
    { summary: "Apply the connectors of each node's settings file", access },
    async ({ session }) => ({
      items: await (await session.admin()).reloadConnectors(),
    }),
  );
  api.get('/connectors/:name', { summary: 'Describe a connector', access }, async ({ session, params }) =>
    withUnresolved(await (await session.admin()).describeConnector(params.name)),
  );
  api.get(
    '/connectors/:name/history',
    { summary: "Get a connector's recent messages per second", access },
    async ({ session, params }) => {
      const { name } = await (await session.admin()).describeConnector(params.name);
      await sampler.snapshot();
      const historyOf = (outcome: string) => sampler.history.get(`connector/${name}/${outcome}`);
      return { written: historyOf('written'), deadLetters: historyOf('dead_letters') };
    },
  );
  api.post('/connectors/:name/pause', { summary: 'Pause a connector', access }, async ({ session, params }) =>
    (await session.admin()).pauseConnector(params.name),
  );
  api.post('/connectors/:name/resume', { summary: 'Resume a connector', access }, async ({ session, params }) =>
    (await session.admin()).resumeConnector(params.name),
  );
  api.post(
    '/connectors/:name/replay',
    {
      summary: "Write a connector's topics to its target again",
      access,
      body: {
        from: Type.Union([Type.Literal('begin'), natural('A time, in Unix ms.')]),
        topic: Type.Optional(Type.String({ description: 'By default all that it has read.' })),
        ...DRY_RUN,
      },
    },
    async ({ session, params, body, run }) => {
      const replay = { from: body.from === 'begin' ? body.from : { timestamp: body.from }, topic: body.topic };
      return run.report(await replayConnector(await session.client(), params.name, replay, body));
    },
  );
  api.post(
    '/connectors/:name/set-aside',
    {
      summary: 'Make the message that blocks each failing partition a dead letter',
      access,
      body: {
        topic: Type.Optional(Type.String()),
        partition: Type.Optional(natural('By default all that are failing.')),
        dryRun: flag('Only list the failing partitions.'),
      },
    },
    async ({ session, params, body }) => ({ items: await (await session.admin()).setAsideBlockers(params.name, body) }),
  );
  api.post(
    '/connectors/:name/test',
    {
      summary: "Run a connector's rule on sample messages, without writing",
      access,
      body: {
        samples: Type.Array(SAMPLE, { maxItems: SAMPLES_MAX }),
        where: Type.Optional(Type.String()),
        map: Type.Optional(Type.String()),
      },
    },
    async ({ session, params, body }) => ({ items: await (await session.admin()).testConnector(params.name, body) }),
  );
}
