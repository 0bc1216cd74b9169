/** Checks the options that an operator gave a plugin against the plugin's schema. */
import { didYouMean } from '../../base/nearest.ts';
import type { OptionsSchema } from '../index.ts';
import { describeIssues, type StandardSchema } from '../standard-schema.ts';

/** These keywords can allow members that `properties` does not list. */
const OPEN_KEYWORDS = ['additionalProperties', 'unevaluatedProperties', 'allOf', 'anyOf', 'oneOf', 'if', '$ref'];

const invalid = (problems: readonly string[]): Error => new TypeError(`invalid options: ${problems.join('; ')}`);

/**
 * Returns the options with the schema's defaults.
 * @throws with every problem. The messages quote no values, which may be secrets.
 */
export async function checkOptions(schema: OptionsSchema | undefined, given: object): Promise<unknown> {
  if (schema !== undefined)
    return '~standard' in schema
      ? checkStandard(schema as StandardSchema<unknown>, given)
      : checkJson(schema as Record<string, unknown>, given);
  const names = Object.keys(given);
  if (names.length > 0) throw invalid([`the plugin declares no options, but got ${names.join(', ')}`]);
  return {};
}

async function checkStandard(schema: StandardSchema<unknown>, given: object): Promise<unknown> {
  const result = await schema['~standard'].validate(given);
  if (result.issues === undefined) return result.value;
  throw invalid(describeIssues('options', result.issues));
}

/** Unknown options are refused unless the schema says otherwise, because a misspelled one would be ignored. */
async function checkJson(schema: Record<string, unknown>, given: object): Promise<unknown> {
  const [{ Ajv2020 }, formats] = await Promise.all([import('ajv/dist/2020.js'), import('ajv-formats')]);
  const ajv = new Ajv2020({ allErrors: true, useDefaults: true, verbose: true, strictTypes: false, logger: false });
  formats.default.default(ajv);
  const { $schema: _, ...rules } = schema;
  const isOpen = OPEN_KEYWORDS.some((keyword) => keyword in rules);
  let validate: ReturnType<typeof ajv.compile>;
  try {
    validate = ajv.compile(isOpen ? rules : { ...rules, additionalProperties: false });
  } catch (error) {
    throw new TypeError(`plugin.options is not a valid JSON Schema: ${(error as Error).message}`);
  }
  const options = structuredClone(given);
  if (validate(options)) return options;
  throw invalid(
    (validate.errors ?? []).map(({ instancePath, message, params, parentSchema }) => {
      const path = `options${instancePath.replaceAll('/', '.')}`;
      const unknown: string | undefined = params.additionalProperty;
      if (unknown === undefined) return `${path} ${message}${params.allowedValues ? `: ${params.allowedValues}` : ''}`;
      return `${path}.${unknown} is unknown${didYouMean(unknown, Object.keys(parentSchema?.properties ?? {}))}`;
    }),
  );
}
