/** Checks responses of the admin API against the OpenAPI document that a node serves. */
import { Ajv2020 } from 'ajv/dist/2020.js';

/** Returns the ways in which a response differs from the document. A route is written as `GET /topics/:name`. */
export type ResponseCheck = (route: string, status: number, body: unknown) => string[];

const withoutNames = (path: string): string => path.replace(/:\w+|\{[^}]*\}/g, '{}');

export async function responseCheck(url: string): Promise<ResponseCheck> {
  const text = await (await fetch(`${url}/api/v1/openapi.json`)).text();
  // The document allows further fields, because later releases add some. Here an undocumented field is an error.
  const { paths, components } = JSON.parse(text.replaceAll('#/components/schemas/', ''), (_key, value) =>
    value?.type === 'object' && value.properties ? { additionalProperties: false, ...value } : value,
  );
  const ajv = new Ajv2020({ allowUnionTypes: true, schemas: components.schemas, code: { optimize: false } });
  return (route, status, body) => {
    const [method = '', path = ''] = route.split(/[ ?]/);
    const documented = Object.keys(paths).find((one) => withoutNames(one) === withoutNames(path)) ?? '';
    const response =
      status >= 400 ? components.responses.Error : paths[documented]?.[method.toLowerCase()]?.responses[status];
    if (response === undefined) return [`${route}: status ${status} is not documented`];
    if (response.content?.['*/*']) return [];
    const schema = response.content?.['application/json'].schema;
    if (schema === undefined) return body === null ? [] : [`${route}: the body is not documented`];
    if (ajv.validate(schema, body)) return [];
    return (ajv.errors ?? []).map(
      ({ instancePath, message, params }) => `${route}: ${instancePath} ${message} ${JSON.stringify(params)}`,
    );
  };
}
