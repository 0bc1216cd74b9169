/** Describes the admin API as an OpenAPI 3.1 document. */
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
}

const json = (schema: object) => ({ content: { 'application/json': { schema } } });
const STRING = { type: 'string' };
const ERROR = {
  type: 'object',
  required: ['code', 'message'],
  properties: { code: STRING, message: STRING, field: STRING, hint: STRING },
};
const PAGE = { type: 'object', properties: { items: { type: 'array', items: {} }, total: { type: 'integer' } } };

/** A field with a default is required after validation, but not in the request. */
const requiredOf = ({ required = [], properties }: TObject): string[] =>
  required.filter((name) => properties[name]?.default === undefined);

function describe({ method, path, summary, access, query, body }: Operation): object {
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
    ],
    requestBody: body && json({ ...body, required: requiredOf(body) }),
    responses: {
      '2XX': { description: 'Success', ...json(query.properties.offset?.default === 0 ? PAGE : { type: 'object' }) },
      default: { $ref: '#/components/responses/Error' },
    },
  };
}

export function openApiDocument(operations: readonly Operation[], version: string): object {
  const paths: Record<string, object> = {};
  for (const operation of operations) {
    const path = operation.path.replace(/:(\w+)/g, '{$1}');
    paths[path] = { ...paths[path], [operation.method]: describe(operation) };
  }
  return {
    openapi: '3.1.0',
    info: { title: 'Callboard admin API', version },
    servers: [{ url: '/api/v1' }],
    security: [{ basic: [] }, { bearer: [] }, {}],
    paths,
    components: {
      securitySchemes: { basic: { type: 'http', scheme: 'basic' }, bearer: { type: 'http', scheme: 'bearer' } },
      responses: { Error: { description: 'Failure', ...json({ type: 'object', properties: { error: ERROR } }) } },
    },
  };
}
