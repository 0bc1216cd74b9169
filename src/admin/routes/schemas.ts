/** Binds subjects to topics, decodes messages, and mounts the schema registry at /registry. */
import { Type } from '@sinclair/typebox';
import { CLUSTER } from '../../model/access/access.ts';
import { checkName, isInternal } from '../../model/topics/topic.ts';
import { FRAME_BYTES, schemaIdOf } from '../../records/values/layout.ts';
import { bind, type Workspace } from '../../schemas/changes.ts';
import { SchemaFailure } from '../../schemas/functions.ts';
import { documentWrite, type Registry } from '../../schemas/registry.ts';
import { type Api, type JsonText, oneOf } from '../api.ts';
import { invalid, notFound } from '../errors.ts';
import { PAGE, page } from '../lists.ts';
import { confluentApi, SUBJECT } from '../schemas/confluent-api.ts';
import { resourceOf, type Visibility, visibilityOf } from '../schemas/visibility.ts';

const subjects = (part: string) =>
  Type.Array(SUBJECT, { default: [], maxItems: 16, description: `Subjects that ${part} must match.` });
const BINDING = {
  value: subjects('values'),
  key: subjects('keys'),
  match: oneOf(['any', 'all'], { default: 'any' }),
  encoding: oneOf(['auto', 'confluent', 'plain'], { default: 'auto' }),
  onFailure: oneOf(['reject', 'ignore'], { default: 'reject' }),
};

function bindingOf(registry: Registry, topic: string) {
  const binding = registry.get('topic', topic);
  if (binding === undefined) throw notFound(`a schema binding of topic ${topic}`);
  return binding;
}

/** Returns JSON text, so that numbers keep their digits. */
async function decode({ registry, run }: Workspace, visibility: Visibility, payload: Buffer): Promise<string> {
  const id = schemaIdOf(payload);
  if (id === null) throw invalid('value', 'does not start with a schema id');
  visibility.requireSchema(id);
  const source = registry.source(registry.schema(id));
  const value = await run('decode', source, payload.subarray(FRAME_BYTES)).catch((error: unknown) => {
    throw error instanceof SchemaFailure
      ? invalid('value', `cannot be decoded with schema ${id}: ${error.message}`)
      : error;
  });
  return `{"id":${id},"schemaType":"${source.schemaType}","value":${value}}`;
}

export function schemaRoutes(api: Api): void {
  const store = api.schemas;
  const access = 'delegated';
  api.fastify.register(confluentApi(api, store), { prefix: '/registry' });

  api.get(
    '/schemas',
    { summary: 'List the latest schema of each subject', access, query: PAGE },
    async ({ session, query }) => {
      const registry = await store.read();
      const { visible } = await visibilityOf(api.broker, session, registry);
      const seesCluster = session.may('describe', CLUSTER);
      const latest = new Map(visible.allVersions().map((one) => [one.subject, one]));
      const described = [...latest.values()].map((one) => ({
        ...one,
        schemaType: registry.schema(one.id).schemaType,
        compatibility: registry.compatibility(one.subject),
        topics: registry
          .topicsBoundTo(one.subject)
          .filter((name) => seesCluster || session.may('describe', { type: 'topic', name })),
      }));
      return page(described, query, ({ subject }) => subject);
    },
  );
  api.post(
    '/schemas/decode',
    {
      summary: 'Decode a value that starts with a schema id',
      access,
      body: { value: Type.String({ description: 'Base64.' }) },
    },
    async ({ session, body, reply }) => {
      const workspace = await store.workspaceOf(session.principal);
      const visibility = await visibilityOf(api.broker, session, workspace.registry);
      const json = await decode(workspace, visibility, Buffer.from(body.value, 'base64'));
      reply.type('application/json');
      return json as JsonText;
    },
  );

  api.get(
    '/topics/:name/schema',
    { summary: "Show a topic's schema binding", access },
    async ({ session, params: { name } }) => {
      session.require('describeConfigs', { type: 'topic', name });
      return bindingOf(await store.read(), name);
    },
  );
  api.put(
    '/topics/:name/schema',
    { summary: 'Validate publishes to a topic', access, body: BINDING },
    async ({ session, params: { name }, body }) => {
      session.require('alterConfigs', { type: 'topic', name });
      if (!checkName('topic', name).ok || isInternal(name)) throw invalid('name', 'must be the name of a user topic');
      if (body.value.length + body.key.length === 0) throw invalid('value', 'or key must name a subject');
      const binding = await store.change(session.principal, ({ registry }) => {
        // A binding restricts who may change and delete the subject, so it needs the same right as those.
        for (const subject of [...body.value, ...body.key])
          if (!registry.topicsBoundTo(subject).includes(name)) session.require('alterConfigs', resourceOf(subject));
        return bind(registry, name, body);
      });
      session.audit('bindSchema', 'topic', name, body);
      return binding;
    },
  );
  api.delete(
    '/topics/:name/schema',
    { summary: 'Stop validating publishes to a topic', access },
    async ({ session, params: { name } }) => {
      session.require('alterConfigs', { type: 'topic', name });
      await store.change(session.principal, ({ registry }) => ({
        result: bindingOf(registry, name),
        writes: [documentWrite('topic', name, null)],
        isRemoval: true,
      }));
      session.audit('unbindSchema', 'topic', name);
    },
  );
}
