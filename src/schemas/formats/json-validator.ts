/** Compiles a linked JSON Schema with ajv, and adds what ajv lacks: decimal numbers, and schemas of any width. */
import { Ajv2020, type ErrorObject, type FuncKeywordDefinition } from 'ajv/dist/2020.js';
import formats from 'ajv-formats';
import { ExactNumber, parseExact, stringifyExact } from '../../base/json.ts';
import { describeProblem } from './format.ts';
import { compareNumbers, isMultiple, isNumber, type JsonNumber, textOf } from './json-numbers.ts';
import { compilePattern } from './json-pattern.ts';
import { BOUNDS, type Keywords, LISTS, MAPS, type Node, SINGLES } from './json-schema.ts';

/** ajv nests one block of code for each property or alternative, so longer lists are divided among functions. */
const WIDTH_MAX = 64;

type NumberRule = readonly [message: string, holds: (value: JsonNumber) => boolean];
type Json = Record<string, unknown>;

const RELATIONS: Readonly<Record<(typeof BOUNDS)[number], readonly [string, (order: number) => boolean]>> = {
  minimum: ['>=', (order) => order >= 0],
  exclusiveMinimum: ['>', (order) => order > 0],
  maximum: ['<=', (order) => order <= 0],
  exclusiveMaximum: ['<', (order) => order < 0],
};

const isLarge = (value: unknown): boolean =>
  value instanceof ExactNumber || (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER);
const chunksOf = <T>(items: readonly T[]): T[][] =>
  Array.from({ length: Math.ceil(items.length / WIDTH_MAX) }, (_, at) =>
    items.slice(at * WIDTH_MAX, (at + 1) * WIDTH_MAX),
  );

/** Writes the graph as one document, in which every target of a reference is a definition. */
class Bundle {
  /** The rules that doubles cannot decide. The keyword `exact` holds an index into this list. */
  readonly numberRules: NumberRule[][] = [];
  readonly definitions: unknown[] = [];
  usesUnevaluated = false;
  readonly #indexes = new Map<Node, number>();

  constructor(root: Node) {
    this.#refer(root);
    for (const [node] of this.#indexes) this.definitions.push(this.#write(node));
  }

  #refer(node: Node): Json {
    if (!this.#indexes.has(node)) this.#indexes.set(node, this.#indexes.size);
    return { $ref: `definition-${this.#indexes.get(node)}` };
  }

  #write(node: Node): unknown {
    if (typeof node === 'boolean') return node;
    const json: Json = { ...node, ...(node.$ref !== undefined && this.#refer(node.$ref)) };
    for (const key of SINGLES) if (node[key] !== undefined) json[key] = this.#write(node[key]);
    for (const key of LISTS) if (node[key] !== undefined) json[key] = this.#writeList(key, node[key]);
    for (const key of MAPS)
      if (node[key] !== undefined)
        json[key] = Object.fromEntries([...node[key]].map(([name, one]) => [name, this.#write(one)]));
    if (node.dependentRequired !== undefined) json.dependentRequired = Object.fromEntries(node.dependentRequired);
    const properties = [...(node.properties ?? [])];
    if (properties.length > WIDTH_MAX) {
      json.properties = Object.fromEntries(properties.map(([name]) => [name, true]));
      const parts = chunksOf(properties).map((chunk) => this.#refer({ properties: new Map(chunk) }));
      json.allOf = [...((json.allOf as unknown[]) ?? []), ...parts];
    }
    // ajv skips the keywords that follow `prefixItems` if the array ends before the first item with a rule.
    if (node.prefixItems !== undefined) {
      json.allOf = [...((json.allOf as unknown[]) ?? []), { prefixItems: json.prefixItems }];
      json.prefixItems = node.prefixItems.map(() => true);
    }
    this.#moveNumberRules(node, json);
    this.usesUnevaluated ||= (node.unevaluatedItems ?? node.unevaluatedProperties) !== undefined;
    return json;
  }

  #writeList(key: (typeof LISTS)[number], nodes: readonly Node[]): unknown[] {
    if (nodes.length <= WIDTH_MAX || key === 'prefixItems') return nodes.map((node) => this.#write(node));
    if (key !== 'oneOf') return chunksOf(nodes).map((chunk) => this.#refer({ [key]: chunk }));
    // Exactly one chunk has a match, and it has exactly one.
    const chunks = chunksOf(nodes).map((chunk) => [{ anyOf: chunk }, { oneOf: chunk }] as const);
    return [{ oneOf: chunks.map(([any]) => this.#refer(any)), anyOf: chunks.map(([, one]) => this.#refer(one)) }];
  }

  #moveNumberRules(node: Keywords, json: Json): void {
    const rules: NumberRule[] = [];
    for (const key of BOUNDS) {
      const [limit, [symbol, holds]] = [node[key], RELATIONS[key]];
      if (limit === undefined || !isLarge(limit)) continue;
      rules.push([`must be ${symbol} ${textOf(limit)}`, (value) => holds(compareNumbers(value, limit))]);
      delete json[key];
    }
    const { multipleOf, enum: values = [] } = node;
    if (multipleOf !== undefined)
      rules.push([`must be multiple of ${textOf(multipleOf)}`, (value) => isMultiple(value, multipleOf)]);
    delete json.multipleOf;
    if (values.length > 0) json.enum = JSON.parse(stringifyExact(values));
    if (values.some(isLarge)) {
      const isListed = (value: JsonNumber) => values.some((one) => isNumber(one) && compareNumbers(one, value) === 0);
      rules.push(['must be equal to one of the allowed values', isListed]);
    }
    if (rules.length > 0) json.exact = this.numberRules.push(rules) - 1;
  }
}

function describe({ instancePath, params, message = 'is invalid' }: ErrorObject): string {
  const property = params.missingProperty ?? params.additionalProperty ?? params.unevaluatedProperty ?? [];
  return describeProblem(instancePath.split('/').slice(1).concat(property), message);
}

/** @param exactData returns the value under validation, with the digits that its numbers were written with. */
function exactKeyword(numberRules: readonly NumberRule[][], exactData: () => unknown): FuncKeywordDefinition {
  const validate: NonNullable<FuncKeywordDefinition['validate']> = (
    index: number,
    _rounded: unknown,
    _schema,
    context,
  ) => {
    const path = (context?.instancePath ?? '').split('/').slice(1);
    const value = path.reduce(
      (at, step) => (at as Json)[step.replaceAll('~1', '/').replaceAll('~0', '~')],
      exactData(),
    );
    const broken = numberRules[index]?.find(([, holds]) => !holds(value as JsonNumber));
    if (broken !== undefined) validate.errors = [{ keyword: 'exact', message: broken[0], params: {} }];
    return broken === undefined;
  };
  return { keyword: 'exact', type: 'number', validate };
}

/**
 * The result returns the first problem of a JSON text, or null.
 * It throws a SyntaxError if the text is not JSON.
 */
export function compileValidator(root: Node): (text: string) => string | null {
  const { definitions, numberRules, usesUnevaluated } = new Bundle(root);
  let exactData: unknown;
  const ajv = new Ajv2020({
    strict: false,
    logger: false,
    ownProperties: true,
    inlineRefs: false,
    meta: false,
    validateSchema: false,
    code: { optimize: false, regExp: Object.assign((pattern: string) => compilePattern(pattern), { code: 'pattern' }) },
    keywords: [exactKeyword(numberRules, () => exactData)],
  });
  // Tracking the evaluated members takes time, and ajv's code for it fails on some combinations of alternatives.
  ajv.opts.unevaluated = usesUnevaluated;
  formats.default(ajv, { keywords: false });
  for (const [index, definition] of definitions.entries())
    ajv.addSchema({ allOf: [definition] }, `definition-${index}`);
  // ajv compiles a target inside its referrer. Starting with the last keeps a long chain of references off the stack.
  const [validate] = definitions
    .map((_, index) => ajv.getSchema(`definition-${definitions.length - 1 - index}`))
    .slice(-1);
  return (text) => {
    const data: unknown = JSON.parse(text);
    if (numberRules.length > 0) exactData = /[\d.]{16}|\de/i.test(text) ? parseExact(text) : data;
    return validate?.(data) ? null : describe(validate?.errors?.[0] as ErrorObject);
  };
}
