/** The REST API of Confluent's Schema Registry, as a fastify plugin. */
import { Type } from '@sinclair/typebox';
import type { FastifyPluginAsync, FastifyRequest } from 'fastify';
import { CLUSTER } from '../../model/access/access.ts';
import { KIB } from '../../model/limits.ts';
import {
  COMPATIBILITY_LEVELS,
  isSerialized,
  SCHEMA_TYPES,
  type Schema,
  type SubjectVersion,
} from '../../model/metadata/schemas.ts';
import {
  type Change,
  checkSchema,
  deleteVersions,
  findVersion,
  incompatibilities,
  pinned,
  register,
  type Workspace,
} from '../../schemas/changes.ts';
import { SchemaFailure } from '../../schemas/functions.ts';
import { documentWrite, RegistryError, type SubjectsVersion } from '../../schemas/registry.ts';
import { type Api, oneOf, validated } from '../api.ts';
import { mapConcurrently } from '../broker.ts';
import { ApiError, toApiError } from '../errors.ts';
import type { Session } from '../session.ts';
import type { RegistryStore } from './store.ts';
import { resourceOf, type Visibility, visibilityOf } from './visibility.ts';

const CONTENT_TYPE = 'application/vnd.schemaregistry.v1+json';
const SUBJECT_CHARS_MAX = 500;
const UNSUPPORTED_CONFIG = [
  'alias',
  'compatibilityGroup',
  'compatibilityPolicy',
  'defaultMetadata',
  'overrideMetadata',
  'defaultRuleSet',
  'overrideRuleSet',
  'validateFields',
];

export const SUBJECT = Type.String({ minLength: 1, maxLength: SUBJECT_CHARS_MAX });
const SCHEMA_BODY = Type.Object({
  schema: Type.String({ minLength: 1, maxLength: 256 * KIB }),
  schemaType: oneOf(SCHEMA_TYPES, { default: 'AVRO' }),
  references: Type.Array(Type.Object({ name: SUBJECT, subject: SUBJECT, version: Type.Integer() }), {
    default: [],
    maxItems: 100,
  }),
});

interface Call extends Workspace, Visibility {
  /** Empty on routes without a subject. */
  readonly subject: string;
  readonly params: { readonly id?: string; readonly version?: string };
  readonly query: Readonly<Record<string, unknown>>;
  readonly body: Readonly<Record<string, unknown>>;
  /** Whether a query parameter is `true`. */
  flag(name: string): boolean;
  /** Authorizes, applies and audits a change of the subject. */
  change<T>(operation: string, decide: () => Change<T> | Promise<Change<T>>): Promise<T>;
}

function submittedSchema({ body, registry, visible }: Call): Schema {
  if (body.ruleSet || Number(body.id) > 0)
    throw new RegistryError('notPermitted', 'Rule sets and imported ids are not supported');
  const given = Object.fromEntries(Object.entries(body).filter(([, value]) => value !== null && value !== ''));
  try {
    const schema = validated<Schema>('body', SCHEMA_BODY, given);
    const references = schema.references.map((one) => ({
      ...one,
      version: visible.find(one.subject, one.version).version,
    }));
    return pinned(registry, { ...schema, references });
  } catch (error) {
    throw new RegistryError('invalidSchema', (error as Error).message);
  }
}

/** A Protobuf schema is returned as text or, on request, as a descriptor, whichever way it was registered. */
async function schemaJson({ registry, query, run }: Call, id: number): Promise<Schema> {
  const schema = registry.schema(id);
  const wanted = query.format === 'serialized' ? 'serialized' : 'text';
  if (schema.schemaType !== 'PROTOBUF' || isSerialized(schema.schema) === (wanted === 'serialized')) return schema;
  const converted = await run('convertProtobuf', registry.source(schema), wanted).catch((error: unknown) => {
    throw error instanceof SchemaFailure
      ? new RegistryError('invalidSchema', `Cannot convert schema ${id}: ${error.message}`)
      : error;
  });
  return { ...schema, schema: converted };
}

const versionJson = async (call: Call, { id, version }: SubjectVersion) => ({
  subject: call.subject,
  version,
  id,
  ...(await schemaJson(call, id)),
});
const namedVersion = ({ visible, subject, params, flag }: Call) =>
  visible.find(subject, params.version ?? '', flag('deleted'));
const showsDeleted = ({ flag }: Call): boolean => flag('deleted') || flag('deletedOnly');
const selected = <T extends SubjectVersion>({ flag }: Call, versions: readonly T[]): T[] =>
  versions.filter(({ deleted }) => deleted || !flag('deletedOnly'));
const listedVersions = (call: Call, versions: SubjectsVersion[] = call.visible.allVersions(showsDeleted(call))) =>
  selected(call, versions).filter(({ subject }) =>
    subject.startsWith(String(call.query.subjectPrefix ?? '').replace(':*:', '')),
  );
const subjectsOf = (versions: readonly { subject: string }[]): string[] => [
  ...new Set(versions.map(({ subject }) => subject)),
];

function usesOfId(call: Call): { subject: string; version: number }[] {
  const wanted = Number(call.params.id);
  call.registry.schema(wanted);
  return listedVersions(call, call.visible.usesOf(wanted, showsDeleted(call))).map(({ subject, version }) => ({
    subject,
    version,
  }));
}

function paged<T>({ query }: Call, items: readonly T[]): T[] {
  return items
    .slice(Math.max(0, Number(query.offset) || 0))
    .slice(0, Number(query.limit) > 0 ? Number(query.limit) : undefined);
}

async function testCompatibility(call: Call): Promise<object> {
  const { visible, subject, params } = call;
  const history = visible.history(subject);
  const versions = !params.version ? history : params.version === 'latest' ? history.slice(-1) : [namedVersion(call)];
  const schema = submittedSchema(call);
  await checkSchema(call, schema);
  const messages = await incompatibilities(call, subject, schema, versions);
  return { is_compatible: messages.length === 0, ...(call.flag('verbose') && { messages }) };
}

function configJson({ registry, subject, flag }: Call): object {
  if (subject !== '' && !flag('defaultToGlobal') && registry.get('compatibility', subject) === undefined)
    throw new RegistryError('compatibilityNotConfigured', `Subject '${subject}' has no compatibility level of its own`);
  return { compatibilityLevel: registry.compatibility(subject) };
}

/** Members that are absent stay as they are. `normalize` needs no state, because schemas are always compared by meaning. */
function putConfig({ change, subject, body }: Call): Promise<object> {
  const unsupported = UNSUPPORTED_CONFIG.find((name) => body[name]);
  if (unsupported !== undefined) throw new RegistryError('notPermitted', `${unsupported} is not supported`);
  const given = body.compatibility ?? body.compatibilityLevel ?? undefined;
  const compatibility = COMPATIBILITY_LEVELS.find(
    (level) => typeof given === 'string' && level === given.toUpperCase(),
  );
  if (given !== undefined && compatibility === undefined)
    throw new RegistryError('invalidCompatibility', `compatibility must be one of ${COMPATIBILITY_LEVELS.join(', ')}`);
  return change('setCompatibility', () => ({
    result: { compatibility, normalize: typeof body.normalize === 'boolean' ? body.normalize : undefined },
    writes: compatibility === undefined ? [] : [documentWrite('compatibility', subject, compatibility)],
  }));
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
    return mapConcurrently(paged(call, versions), async (one) => ({ ...one, ...(await schemaJson(call, one.id)) }));
  },
  'GET /schemas/ids/:id': (call) => schemaJson(call, Number(call.params.id)),
  'GET /schemas/ids/:id/schema': async (call) => (await schemaJson(call, Number(call.params.id))).schema,
  'GET /schemas/ids/:id/subjects': (call) => paged(call, subjectsOf(usesOfId(call))),
  'GET /schemas/ids/:id/versions': (call) => paged(call, usesOfId(call)),
  'GET /subjects': (call) => {
    const isListed = (subject: string): boolean =>
      !call.flag('deletedOnly') || call.visible.history(subject).length === 0;
    return paged(call, subjectsOf(listedVersions(call)).filter(isListed));
  },
  'GET /subjects/:subject/versions': (call) =>
    paged(call, selected(call, call.visible.versions(call.subject, showsDeleted(call)))).map(({ version }) => version),
  'GET /subjects/:subject/versions/:version': (call) => versionJson(call, namedVersion(call)),
  'GET /subjects/:subject/versions/:version/schema': async (call) =>
    (await schemaJson(call, namedVersion(call).id)).schema,
  'GET /subjects/:subject/versions/:version/referencedby': (call) =>
    call.visible.referencedBy(call.subject, namedVersion(call).version),
  'POST /subjects/:subject': async (call) => {
    const versions = call.visible.versions(call.subject, call.flag('deleted'));
    const found = await findVersion(call, versions, submittedSchema(call));
    if (found === undefined) throw new RegistryError('schemaNotFound', 'Schema not found');
    return versionJson(call, found);
  },
  'POST /subjects/:subject/versions': (call) =>
    call.change('registerSchema', () => register(call, call.subject, submittedSchema(call))),
  'DELETE /subjects/:subject': ({ change, registry, subject, flag }) =>
    change('deleteSubject', () => deleteVersions(registry, subject, null, flag('permanent'))),
  'DELETE /subjects/:subject/versions/:version': async ({ change, registry, subject, params, flag }) =>
    (
      await change('deleteSchemaVersion', () =>
        deleteVersions(registry, subject, params.version ?? '', flag('permanent')),
      )
    )[0],
  'POST /compatibility/subjects/:subject/versions/:version?': testCompatibility,
  'GET /config/:subject?': configJson,
  'PUT /config/:subject?': putConfig,
  'DELETE /config/:subject?': (call) =>
    call.change('resetCompatibility', () => ({
      result: configJson(call),
      writes: [documentWrite('compatibility', call.subject, null)],
      isRemoval: true,
    })),
};

/**
 * Changing a bound subject changes what its topics accept, so that needs the same right as changing their bindings. The
 * subject's owner is exempt, or else the owner of a bound topic could lock the subject.
 */
function changerOf(store: RegistryStore, session: Session, subject: string): Call['change'] {
  return async (operation, decide) => {
    if (subject === '') session.require('alterConfigs', CLUSTER);
    else session.require(operation === 'registerSchema' ? 'write' : 'alterConfigs', resourceOf(subject));
    let isChanged = false;
    const result = await store.change(session.principal, async ({ registry }) => {
      const change = await decide();
      isChanged = change.writes.length > 0;
      if (isChanged && !session.may('alterConfigs', resourceOf(subject)))
        for (const name of registry.topicsBoundTo(subject)) session.require('alterConfigs', { type: 'topic', name });
      return change;
    });
    if (isChanged) session.audit(operation, 'subject', subject);
    return result;
  };
}

async function callOf(request: FastifyRequest, { broker }: Api, store: RegistryStore, session: Session): Promise<Call> {
  const { subject = '', ...params } = request.params as Record<string, string>;
  if (subject.length > SUBJECT_CHARS_MAX || /\p{Cc}/u.test(subject) || request.url.includes('/subjects//'))
    throw new RegistryError('invalidSubject', `subject must have 1 to ${SUBJECT_CHARS_MAX} printable characters`);
  const query = request.query as Call['query'];
  const flag = (name: string): boolean => String(query[name]).toLowerCase() === 'true';
  const body = (typeof request.body === 'object' && (request.body as Call['body'])) || {};
  const workspace = await store.workspaceOf(session.principal);
  const visibility = await visibilityOf(broker, session, workspace.registry);
  visibility.requireSubject(subject);
  if (params.id !== undefined) visibility.requireSchema(Number(params.id));
  return {
    ...workspace,
    ...visibility,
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
          const result = await handle(await callOf(request, api, store, sessions.get(request) as Session));
          return reply.type(CONTENT_TYPE).send(result);
        },
      });
    }
  };
