/** The REST API of Confluent's Schema Registry, as a fastify plugin. Any logged-in user may read it. */
import { Type } from '@sinclair/typebox';
import type { FastifyPluginAsync, FastifyRequest } from 'fastify';
import { CLUSTER } from '../../model/access.ts';
import { KIB } from '../../model/limits.ts';
import { COMPATIBILITY_LEVELS, SCHEMA_TYPES, type Schema, type SubjectVersion } from '../../model/metadata/schemas.ts';
import { type Change, checkSchema, deleteVersions, idOf, incompatibilities, register } from '../../schemas/changes.ts';
import { documentWrite, type Registry, RegistryError } from '../../schemas/registry.ts';
import { type Api, oneOf, validated } from '../api.ts';
import { ApiError, toApiError } from '../errors.ts';
import type { Session } from '../session.ts';
import type { RegistryStore } from './store.ts';

const CONTENT_TYPE = 'application/vnd.schemaregistry.v1+json';
const SUBJECT_CHARS_MAX = 500;

export const SUBJECT = Type.String({ minLength: 1, maxLength: SUBJECT_CHARS_MAX });
const SCHEMA_BODY = Type.Object({
  schema: Type.String({ minLength: 1, maxLength: 256 * KIB }),
  schemaType: oneOf(SCHEMA_TYPES, { default: 'AVRO' }),
  references: Type.Array(Type.Object({ name: SUBJECT, subject: SUBJECT, version: Type.Integer() }), {
    default: [],
    maxItems: 100,
  }),
});

interface Call {
  readonly registry: Registry;
  /** Empty on routes without a subject. */
  readonly subject: string;
  readonly params: { readonly id?: string; readonly version?: string };
  readonly query: Readonly<Record<string, unknown>>;
  readonly body: Readonly<Record<string, unknown>>;
  /** Whether a query parameter is `true`. */
  flag(name: string): boolean;
  /** Authorizes, applies and audits a change of the subject. */
  change<T>(operation: string, decide: (registry: Registry) => Change<T> | Promise<Change<T>>): Promise<T>;
}

function submittedSchema({ body }: Call, registry: Registry): Promise<Schema> {
  if (body.ruleSet || Number(body.id) > 0)
    throw new RegistryError('notPermitted', 'Rule sets and imported ids are not supported');
  const given = Object.fromEntries(Object.entries(body).filter(([, value]) => value !== null && value !== ''));
  try {
    return checkSchema(registry, validated('body', SCHEMA_BODY, given));
  } catch (error) {
    throw new RegistryError('invalidSchema', (error as Error).message);
  }
}

async function schemaJson({ registry, query }: Call, id: number): Promise<Schema> {
  const schema = registry.schema(id);
  if (query.format !== 'serialized' || schema.schemaType !== 'PROTOBUF') return schema;
  const { serializeProtobuf } = await import('../../schemas/formats/protobuf-file.ts');
  return { ...schema, schema: serializeProtobuf(registry.source(schema)) };
}

const versionJson = async (call: Call, { id, version }: SubjectVersion) => ({
  subject: call.subject,
  version,
  id,
  ...(await schemaJson(call, id)),
});
const namedVersion = ({ registry, subject, params, flag }: Call) =>
  registry.find(subject, params.version ?? '', flag('deleted'));
const listedVersions = ({ registry, query, flag }: Call) =>
  registry
    .allVersions(flag('deleted'))
    .filter(({ subject }) => subject.startsWith(String(query.subjectPrefix ?? '').replace(':*:', '')));
const subjectsOf = (versions: readonly { subject: string }[]): string[] => [
  ...new Set(versions.map(({ subject }) => subject)),
];

function usesOfId(call: Call): { subject: string; version: number }[] {
  const wanted = Number(call.params.id);
  call.registry.schema(wanted);
  return listedVersions(call).flatMap(({ id, subject, version }) => (id === wanted ? { subject, version } : []));
}

function paged<T>({ query }: Call, items: readonly T[]): T[] {
  return items
    .slice(Math.max(0, Number(query.offset) || 0))
    .slice(0, Number(query.limit) > 0 ? Number(query.limit) : undefined);
}

async function testCompatibility(call: Call): Promise<object> {
  const { registry, subject, params } = call;
  const history = registry.history(subject);
  const versions = !params.version ? history : params.version === 'latest' ? history.slice(-1) : [namedVersion(call)];
  const messages = await incompatibilities(registry, subject, await submittedSchema(call, registry), versions);
  return { is_compatible: messages.length === 0, ...(call.flag('verbose') && { messages }) };
}

function configJson({ registry, subject, flag }: Call): object {
  if (subject !== '' && !flag('defaultToGlobal') && registry.get('compatibility', subject) === undefined)
    throw new RegistryError('compatibilityNotConfigured', `Subject '${subject}' has no compatibility level of its own`);
  return { compatibilityLevel: registry.compatibility(subject) };
}

/** A string is sent as it is, and any other result as JSON. */
const ROUTES: Readonly<Record<string, (call: Call) => unknown>> = {
  'GET /': () => ({}),
  'GET /contexts': () => ['.'],
  'GET /mode/:subject?': () => ({ mode: 'READWRITE' }),
  'GET /schemas/types': () => SCHEMA_TYPES,
  'GET /schemas': (call) => {
    const versions = listedVersions(call).filter(
      ({ subject }, at, all) => !call.flag('latestOnly') || all[at + 1]?.subject !== subject,
    );
    return paged(call, versions).map((one) => ({ ...one, ...call.registry.schema(one.id) }));
  },
  'GET /schemas/ids/:id': (call) => schemaJson(call, Number(call.params.id)),
  'GET /schemas/ids/:id/schema': async (call) => (await schemaJson(call, Number(call.params.id))).schema,
  'GET /schemas/ids/:id/subjects': (call) => paged(call, subjectsOf(usesOfId(call))),
  'GET /schemas/ids/:id/versions': (call) => paged(call, usesOfId(call)),
  'GET /subjects': (call) => paged(call, subjectsOf(listedVersions(call))),
  'GET /subjects/:subject/versions': (call) =>
    paged(call, call.registry.versions(call.subject, call.flag('deleted'))).map(({ version }) => version),
  'GET /subjects/:subject/versions/:version': (call) => versionJson(call, namedVersion(call)),
  'GET /subjects/:subject/versions/:version/schema': async (call) =>
    (await schemaJson(call, namedVersion(call).id)).schema,
  'GET /subjects/:subject/versions/:version/referencedby': (call) =>
    call.registry.referencedBy(call.subject, namedVersion(call).version),
  'POST /subjects/:subject': async (call) => {
    const versions = call.registry.versions(call.subject, call.flag('deleted'));
    const wanted = idOf(call.registry, await submittedSchema(call, call.registry));
    const found = versions.findLast(({ id }) => id === wanted);
    if (found === undefined) throw new RegistryError('schemaNotFound', 'Schema not found');
    return versionJson(call, found);
  },
  'POST /subjects/:subject/versions': (call) =>
    call.change('registerSchema', async (registry) =>
      register(registry, call.subject, await submittedSchema(call, registry)),
    ),
  'DELETE /subjects/:subject': ({ change, subject, flag }) =>
    change('deleteSubject', (registry) => deleteVersions(registry, subject, null, flag('permanent'))),
  'DELETE /subjects/:subject/versions/:version': async ({ change, subject, params, flag }) =>
    (
      await change('deleteSchemaVersion', (registry) =>
        deleteVersions(registry, subject, params.version ?? '', flag('permanent')),
      )
    )[0],
  'POST /compatibility/subjects/:subject/versions/:version?': testCompatibility,
  'GET /config/:subject?': configJson,
  'PUT /config/:subject?': ({ change, subject, body }) => {
    const compatibility = COMPATIBILITY_LEVELS.find(
      (level) => typeof body.compatibility === 'string' && level === body.compatibility.toUpperCase(),
    );
    if (compatibility === undefined)
      throw new RegistryError(
        'invalidCompatibility',
        `compatibility must be one of ${COMPATIBILITY_LEVELS.join(', ')}`,
      );
    return change('setCompatibility', () => ({
      result: { compatibility },
      writes: [documentWrite('compatibility', subject, compatibility)],
    }));
  },
  'DELETE /config/:subject?': (call) =>
    call.change('resetCompatibility', () => ({
      result: configJson(call),
      writes: [documentWrite('compatibility', call.subject, null)],
    })),
};

/**
 * A subject has the rights of the topic that it is named after. Changing a bound subject changes what its topics
 * accept, so that needs the same right as changing their bindings.
 */
function changerOf(store: RegistryStore, session: Session, subject: string): Call['change'] {
  return async (operation, decide) => {
    if (subject === '') session.require('alterConfigs', CLUSTER);
    else
      session.require(operation === 'registerSchema' ? 'write' : 'alterConfigs', {
        type: 'topic',
        name: subject.replace(/-(key|value)$/, ''),
      });
    let isChanged = false;
    const result = await store.change(async (registry) => {
      const change = await decide(registry);
      isChanged = change.writes.length > 0;
      if (isChanged)
        for (const name of registry.topicsBoundTo(subject)) session.require('alterConfigs', { type: 'topic', name });
      return change;
    });
    if (isChanged) session.audit(operation, 'subject', subject);
    return result;
  };
}

async function callOf(request: FastifyRequest, store: RegistryStore, session: Session): Promise<Call> {
  const { subject = '', ...params } = request.params as Record<string, string>;
  if (subject.length > SUBJECT_CHARS_MAX || /\p{Cc}/u.test(subject) || request.url.includes('/subjects//'))
    throw new RegistryError('invalidSubject', `subject must have 1 to ${SUBJECT_CHARS_MAX} printable characters`);
  const query = request.query as Call['query'];
  const flag = (name: string): boolean => String(query[name]).toLowerCase() === 'true';
  const body = (typeof request.body === 'object' && (request.body as Call['body'])) || {};
  return {
    registry: await store.read(),
    subject,
    params,
    query,
    body,
    flag,
    change: changerOf(store, session, subject),
  };
}

export const confluentApi =
  (api: Api, store: RegistryStore): FastifyPluginAsync =>
  async (app) => {
    const sessions = new WeakMap<FastifyRequest, Session>();
    app.addHook('onRequest', async (request, reply) => {
      sessions.set(request, await api.sessionOf(request, reply, 'delegated'));
    });
    app.setErrorHandler((error: Error, _request, reply) => {
      const { status, message } =
        error instanceof RegistryError ? { status: error.statusCode, message: error.message } : toApiError(error);
      if (status === 500) api.broker.host.logger.warn({ error }, 'a schema registry request failed');
      return reply
        .code(status)
        .type(CONTENT_TYPE)
        .send({ error_code: error instanceof RegistryError ? error.errorCode : status, message });
    });
    app.setNotFoundHandler(async ({ method, url }) => {
      throw new ApiError(404, 'NOT_FOUND', `there is no route ${method} ${url}`);
    });
    for (const [route, handle] of Object.entries(ROUTES)) {
      const [method, url] = route.split(' ') as [string, string];
      app.route({
        method,
        url,
        handler: async (request, reply) => {
          const result = await handle(await callOf(request, store, sessions.get(request) as Session));
          return reply.type(CONTENT_TYPE).send(result);
        },
      });
    }
  };
