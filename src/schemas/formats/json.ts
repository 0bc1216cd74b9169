/** JSON Schema, drafts 6, 7, 2019-09 and 2020-12. References resolve only within the registry, never over the network. */
import { isUtf8 } from 'node:buffer';
import { Ajv, type ErrorObject } from 'ajv';
import { Ajv2019 } from 'ajv/dist/2019.js';
import { Ajv2020 } from 'ajv/dist/2020.js';
import formats from 'ajv-formats';
import { describeProblem, type SchemaFormat } from './format.ts';
import { jsonIncompatibilities } from './json-compatibility.ts';

/** Removes `$schema`, because ajv knows only one spelling of each draft's URL. */
function parse(text: string): { draft: string; schema: object | boolean } {
  const parsed: unknown = JSON.parse(text);
  if (typeof parsed === 'boolean') return { draft: '', schema: parsed };
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed))
    throw new Error('a JSON Schema must be an object or a boolean');
  // With ajv's `$async` extension, validation would return a promise, which looks like success.
  const { $schema = '', $async: _, ...schema } = parsed as Record<string, unknown>;
  return { draft: String($schema), schema };
}

function describe({ instancePath, params, message = 'is invalid' }: ErrorObject): string {
  const property = params.missingProperty ?? params.additionalProperty ?? params.unevaluatedProperty ?? [];
  return describeProblem(instancePath.split('/').slice(1).concat(property), message);
}

export const format: SchemaFormat = {
  compile({ text, references }) {
    const { draft, schema } = parse(text);
    const Validator = draft.includes('2020-12') ? Ajv2020 : draft.includes('2019-09') ? Ajv2019 : Ajv;
    const ajv = new Validator({ strict: false, logger: false, ownProperties: true, inlineRefs: false });
    formats.default(ajv);
    for (const reference of references) ajv.addSchema(parse(reference.text).schema, reference.name);
    const validate = ajv.compile(schema);
    return (payload) => {
      if (!isUtf8(payload)) return 'not valid JSON: the text is not UTF-8';
      try {
        return validate(JSON.parse(payload.toString())) ? null : describe(validate.errors?.[0] as ErrorObject);
      } catch (error) {
        // The parser's message can quote the payload, which must stay out of the node's log.
        return `not valid JSON${/ at position \d+/.exec((error as Error).message)?.[0] ?? ''}`;
      }
    };
  },
  decode: (_source, payload) => JSON.parse(payload.toString()),
  incompatibilities: jsonIncompatibilities,
};
