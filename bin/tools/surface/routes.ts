/** Collects the routes of all HTTP APIs, and the fields that the admin API's OpenAPI document describes. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance } from 'fastify';
import { createApp } from '../../../src/services/admin/app.ts';
import type { Core } from '../../../src/services/admin/core.ts';
import { createManagementApp } from '../../../src/services/admin/rabbitmq/app.ts';
import { routes } from '../../../src/services/admin/server.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { add, defaultFact, documentedDefault, REQUIRED, type Surface } from './surface.ts';

interface Schema {
  readonly $ref?: string;
  readonly type?: string | string[];
  readonly enum?: unknown[];
  readonly const?: unknown;
  readonly default?: unknown;
  readonly description?: string;
  readonly required?: string[];
  readonly properties?: Record<string, Schema>;
  readonly additionalProperties?: Schema | false;
  readonly patternProperties?: Record<string, Schema>;
  readonly items?: Schema;
  readonly anyOf?: Schema[];
}
type Body = { readonly content?: { readonly 'application/json'?: { readonly schema: Schema } } };
interface Operation {
  readonly parameters: { name: string; in: string; required: boolean; schema: Schema }[];
  readonly requestBody?: Body;
  readonly responses: Record<string, Body>;
}
interface OpenApi {
  readonly paths: Record<string, Record<string, Operation>>;
  readonly components: { schemas: Record<string, Schema>; responses: { Error: Body } };
}

const schemaOf = (body: Body | undefined): Schema => body?.content?.['application/json']?.schema ?? {};
/** Clients do not see the names of path parameters. */
const routeName = (method: string, path: string): string =>
  `${method.toUpperCase()} ${path.replace(/:\w+|\{\w+\}/g, '{}')}`;

/** Records the schema's fields under `owner`, and returns the facts about the value itself. */
function addSchema(surface: Surface, owner: string, schema: Schema, isRequest: boolean): string[] {
  for (const [name, field] of Object.entries(schema.properties ?? {})) {
    const isRequired = isRequest && schema.required?.includes(name) && field.default === undefined;
    add(surface, owner, name, isRequired && REQUIRED, ...addSchema(surface, `${owner}.${name}`, field, isRequest));
  }
  const { anyOf = [], items, additionalProperties, patternProperties = {}, description = '' } = schema;
  const inner = [...anyOf, items, additionalProperties, ...Object.values(patternProperties)];
  const byDefault = schema.default === undefined ? documentedDefault(description) : defaultFact(schema.default);
  return [
    schema.$ref?.split('/').at(-1) ?? schema.type ?? [],
    [schema.enum ?? schema.const ?? []].flat().map((value) => `choice ${value}`),
    (isRequest && byDefault) || [],
    inner.flatMap((one) => (one ? addSchema(surface, owner, one, isRequest) : [])),
  ].flat();
}

function addOperation(surface: Surface, owner: string, { parameters, requestBody, responses }: Operation): void {
  for (const { name, required, schema } of parameters.filter((one) => one.in === 'query'))
    add(surface, owner, `?${name}`, required && REQUIRED, ...addSchema(surface, `${owner} ?${name}`, schema, true));
  // The body's fields are members of the route, so that a first required field is noticed.
  addSchema(surface, owner, schemaOf(requestBody), true);
  for (const [status, body] of Object.entries(responses).filter(([status]) => status !== 'default'))
    add(surface, owner, `status ${status}`, ...addSchema(surface, `${owner} response`, schemaOf(body), false));
}

/** Builds an application without a node or a socket, and records the routes that it registers. */
async function addApp(surface: Surface, owner: string, create: typeof createApp): Promise<FastifyInstance> {
  const { settings } = resolveSettings({ machine: { cores: 1, memoryBytes: 2 ** 32, terminal: false } });
  const watch = (message: unknown): void => {
    (message as { fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url }) => {
      for (const one of [method].flat()) if (one !== 'HEAD') add(surface, owner, routeName(one, url));
    });
  };
  subscribe('fastify.initialization', watch);
  try {
    return await create({ broker: { settings, host: { settings } }, logins: {} } as Core);
  } finally {
    unsubscribe('fastify.initialization', watch);
  }
}

export async function routeSurface(): Promise<Surface> {
  const surface: Surface = {};
  for (const path of routes.keys()) add(surface, 'routes of the admin port', routeName('get', path));
  await (await addApp(surface, 'routes of the management port', createManagementApp)).close();
  await using admin = await addApp(surface, 'routes of the admin port', createApp);
  const response = await admin.inject('/api/v1/openapi.json');
  if (response.statusCode !== 200) throw new Error(`the OpenAPI document was not served: ${response.body}`);
  const { paths, components } = response.json<OpenApi>();
  for (const [path, methods] of Object.entries(paths))
    for (const [method, operation] of Object.entries(methods))
      addOperation(surface, `route ${routeName(method, path)}`, operation);
  for (const [name, schema] of Object.entries({ ...components.schemas, Error: schemaOf(components.responses.Error) }))
    add(surface, 'schemas', name, ...addSchema(surface, `schema ${name}`, schema, false));
  return surface;
}
