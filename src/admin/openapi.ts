/** Describes the admin API as an OpenAPI 3.1 document. */
import { readFile } from 'node:fs/promises';
import type { TObject } from '@sinclair/typebox';

const RIGHTS = {
  public: 'Needs no login.',
  delegated: 'Needs the same rights as on the other protocols.',
  describe: 'Needs the right to describe the cluster.',
  admin: 'Needs the right to alter the cluster.',
};

export type Access = keyof typeof RIGHTS;

export interface Operation {
  readonly method: 'get' | 'post' | 'put' | 'patch' | 'delete';
  readonly path: string;
  readonly summary: string;
  readonly access: Access;
  readonly query: TObject;
  readonly body: TObject | undefined;
  readonly status?: number | undefined;
  readonly respondsToDryRun?: true | undefined;
  readonly rawBody?: string | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** What `npm run generate -- api` derives from the return types of the handlers. */
export interface Responses {
  /** By route, such as `GET /topics/:name`. Null if the response has no body. */
  readonly routes: Readonly<Record<string, object | null>>;
  readonly schemas: Readonly<Record<string, object>>;
}

export const readResponses = async (): Promise<Responses> =>
  JSON.parse(await readFile(new URL('responses.json', import.meta.url), 'utf8'));

const json = (schema: object) => ({ content: { 'application/json': { schema } } });
const ANY_CONTENT = { content: { '*/*': {} } };
const STRING = { type: 'string' };
const OBJECTS = { type: 'array', items: { type: 'object', additionalProperties: {} } };
const ERROR = {
  type: 'object',
  required: ['code', 'message'],
  properties: {
    code: STRING,
    message: STRING,
    field: STRING,
    hint: STRING,
    manual: STRING,
    problems: OBJECTS,
    changes: OBJECTS,
  },
};

/** A field with a default is required after validation, but not in the request. */
const requiredOf = ({ required = [], properties }: TObject): string[] =>
  required.filter((name) => properties[name]?.default === undefined);

function describe(
  { method, path, summary, access, query, body, status, respondsToDryRun, rawBody, headers = {} }: Operation,
  { routes }: Responses,
): object {
  const { [`${method.toUpperCase()} ${path}`]: response = {} } = routes;
  return {
    operationId: method + path.replaceAll(':', 'by-').replace(/\W+(\w)/g, (_, letter) => letter.toUpperCase()),
    summary,
    description: RIGHTS[access],
    tags: [path.split('/')[1]],
    ...(access === 'public' ? { security: [] } : {}),
    parameters: [
      ...[...path.matchAll(/:(\w+)/g)].map(([, name]) => ({ name, in: 'path', required: true, schema: STRING })),
      ...Object.entries(query.properties).map(([name, schema]) => ({
        name,
        in: 'query',
        required: requiredOf(query).includes(name),
        schema,
      })),
      ...Object.entries(headers).map(([name, description]) => ({ name, in: 'header', description, schema: STRING })),
    ],
    requestBody: rawBody
      ? { description: rawBody, ...ANY_CONTENT }
      : body && json({ ...body, required: requiredOf(body) }),
    responses: {
      [status ?? (response ? 200 : 204)]: { description: 'Success', ...(response && json(response)) },
      ...(respondsToDryRun && {
        200: { description: 'A dry run', ...json(response ?? {}) },
        204: { description: 'Success' },
      }),
      ...(rawBody && response && { 200: { description: 'Success', ...ANY_CONTENT } }),
      default: { $ref: '#/components/responses/Error' },
    },
  };
}

export async function openApiDocument(operations: readonly Operation[], version: string): Promise<object> {
  const responses = await readResponses();
  const paths: Record<string, object> = {};
  for (const operation of operations) {
    const path = operation.path.replace(/:(\w+)/g, '{$1}');
    paths[path] = { ...paths[path], [operation.method]: describe(operation, responses) };
  }
  return {
    openapi: '3.1.0',
    info: { title: 'Callboard admin API', version },
    servers: [{ url: '/api/v1' }],
    security: [{ basic: [] }, { bearer: [] }, {}],
    paths,
    components: {
      schemas: responses.schemas,
      securitySchemes: { basic: { type: 'http', scheme: 'basic' }, bearer: { type: 'http', scheme: 'bearer' } },
      responses: {
        Error: {
          description: 'Failure',
          ...json({ type: 'object', required: ['error'], properties: { error: ERROR } }),
        },
      },
    },
  };
}
