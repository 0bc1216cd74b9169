/**
 * Translates a JSON Schema of draft 4, 6, 7, 2019-09 or 2020-12 into one graph in the terms of 2020-12, without
 * annotations and unknown keywords. Validation and the compatibility check both use it, so they agree on what a schema
 * means. References resolve only within the registry, never over the network.
 */

import { createRequire } from 'node:module';
import { unescape as decodePercents } from 'node:querystring';
import { ExactNumber, isRecord, parseExact } from '../../base/json.ts';
import { stringOfInput } from '../../base/text.ts';
import type { SchemaSource } from './format.ts';
import { compareNumbers, isMultiple, isNumber, type JsonNumber, textOf } from './json-numbers.ts';
import { compilePattern } from './json-pattern.ts';

export const TYPES = ['null', 'boolean', 'string', 'integer', 'number', 'array', 'object'] as const;
export const BOUNDS = ['minimum', 'exclusiveMinimum', 'maximum', 'exclusiveMaximum'] as const;
const COUNTS = [
  'minLength',
  'maxLength',
  'minItems',
  'maxItems',
  'minProperties',
  'maxProperties',
  'minContains',
  'maxContains',
] as const;
/** The keywords that hold one schema, a list of schemas, and schemas by name. */
export const SINGLES = [
  'not',
  'if',
  'then',
  'else',
  'items',
  'contains',
  'propertyNames',
  'additionalProperties',
  'unevaluatedItems',
  'unevaluatedProperties',
] as const;
export const LISTS = ['allOf', 'anyOf', 'oneOf', 'prefixItems'] as const;
export const MAPS = ['properties', 'patternProperties', 'dependentSchemas'] as const;

export type Node = boolean | Keywords;
type Optional<Keys extends readonly string[], Value> = Partial<Record<Keys[number], Value>>;
export interface Keywords
  extends Optional<typeof BOUNDS, JsonNumber>,
    Optional<typeof COUNTS, number>,
    Optional<typeof SINGLES, Node>,
    Optional<typeof LISTS, Node[]>,
    Optional<typeof MAPS, Map<string, Node>> {
  /** The target itself, so the graph may have cycles. */
  $ref?: Node;
  type?: (typeof TYPES)[number][];
  enum?: unknown[];
  multipleOf?: JsonNumber;
  pattern?: string;
  format?: string;
  uniqueItems?: true;
  required?: string[];
  dependentRequired?: Map<string, string[]>;
}

type Json = Readonly<Record<string, unknown>>;
/** A schema without `$schema` is read as draft 7, except that keywords next to `$ref` apply. */
const UNDECLARED = 8;
/** The draft that introduced a keyword. Those of drafts 6 and 7 always apply, because many draft 4 schemas rely on them. */
const SINCE: Readonly<Record<string, number>> = {
  minContains: 2019,
  maxContains: 2019,
  dependentRequired: 2019,
  dependentSchemas: 2019,
  unevaluatedItems: 2019,
  unevaluatedProperties: 2019,
  $recursiveRef: 2019,
  $dynamicRef: 2019,
  prefixItems: 2020,
};
/** These hold data, in which `$id` means nothing. */
const DATA = ['enum', 'const', 'default', 'examples'];
const NAMED_SCHEMAS = [...MAPS, 'definitions', '$defs', 'dependencies'];
const BASE = 'registry://schemas/';
const META_SCHEMA = /^https?:\/\/json-schema\.org\/.*\/schema$/;

interface Scope {
  readonly base: string;
  /** The schema that `#` refers to. Generated documents often share an `$id`, so `base` does not identify it. */
  readonly resource: unknown;
  readonly draft: number;
}

const isObject = (value: unknown): value is Json => isRecord(value) && !(value instanceof ExactNumber);
const isText = (value: unknown): value is string => typeof value === 'string';
const isTexts = (value: unknown): value is string[] => Array.isArray(value) && value.every(isText);
const isList = (value: unknown): value is unknown[] => Array.isArray(value) && value.length > 0;
const isCount = (value: unknown): value is JsonNumber =>
  isNumber(value) && compareNumbers(value, 0) >= 0 && isMultiple(value, 1);

function expect<T>(keyword: string, value: unknown, isValid: (value: unknown) => value is T, expected: string): T {
  if (!isValid(value)) throw new Error(`${keyword} is ${JSON.stringify(value)?.slice(0, 100)}; expected ${expected}`);
  return value;
}

/** Returns the address of a document and a fragment within it. */
function resolve(reference: string, base: string): [string, string] {
  const [path = '', fragment = ''] = reference.split('#');
  // A URN cannot be the base of a relative reference. Text that is no URL at all is only a name.
  const usableBase = [base, BASE].find((one) => URL.canParse(path, one));
  const address = path === '' ? base : usableBase ? new URL(path, usableBase).href : path;
  return [address, fragment === '/' ? '' : decodePercents(fragment)];
}

class Linker {
  /** Documents by their address, and anchors as `address#name`. */
  readonly #targets = new Map<string, unknown>();
  readonly #dynamicAnchors = new Map<string, Map<string, Json>>();
  readonly #scopes = new Map<unknown, Scope>();
  readonly #nodes = new Map<Json, Keywords>();
  readonly #named = new Map<string, unknown>();
  #rootBase = BASE;

  link({ text, references }: SchemaSource): Node {
    const root = parseExact(text);
    this.#addDocument(BASE, root, UNDECLARED);
    const { base = BASE, draft = UNDECLARED } = this.#scopes.get(root) ?? {};
    this.#rootBase = base;
    for (const { name, text } of references) {
      const document = parseExact(text);
      this.#named.set(name, document);
      this.#addDocument(resolve(name, base)[0], document, draft);
    }
    const node = this.#node(root, 'the schema');
    // The map grows meanwhile. Unlike recursion, this is not limited by the length of a chain of references.
    for (const [json, keywords] of this.#nodes) this.#translate(json, keywords);
    return node;
  }

  #addDocument(base: string, document: unknown, draft: number): void {
    if (!this.#targets.has(base)) this.#targets.set(base, document);
    this.#index(document, { base, resource: document, draft });
  }

  #index(json: unknown, outer: Scope): void {
    if (Array.isArray(json)) for (const item of json) this.#index(item, outer);
    if (!isObject(json)) return;
    const draft = Number(/draft[-/](\d+)/.exec(stringOfInput(json.$schema))?.[1] ?? outer.draft);
    const id = draft <= 4 ? (json.id ?? json.$id) : json.$id;
    const [base, fragment] = isText(id) ? resolve(id, outer.base) : [outer.base, ''];
    if (!this.#targets.has(base)) this.#targets.set(base, json);
    for (const anchor of [fragment, json.$anchor, json.$dynamicAnchor])
      if (isText(anchor) && anchor !== '') this.#targets.set(`${base}#${anchor}`, json);
    const dynamic = json.$recursiveAnchor === true ? '' : json.$dynamicAnchor;
    if (isText(dynamic))
      this.#dynamicAnchors.set(dynamic, (this.#dynamicAnchors.get(dynamic) ?? new Map()).set(base, json));
    const scope = { base, resource: base === outer.base ? outer.resource : json, draft };
    this.#scopes.set(json, scope);
    for (const [key, value] of Object.entries(json))
      if (!DATA.includes(key))
        this.#index(NAMED_SCHEMAS.includes(key) && isObject(value) ? Object.values(value) : value, scope);
  }

  #follow(reference: string, { base, resource }: Scope): unknown {
    const [address, fragment] = resolve(reference, base);
    if (META_SCHEMA.test(address) && !this.#targets.has(address))
      this.#addDocument(address, createRequire(import.meta.url)('ajv/dist/refs/json-schema-draft-07.json'), 7);
    const [path = ''] = reference.split('#');
    const document = path === '' ? resource : (this.#targets.get(address) ?? this.#named.get(path));
    const isAnchor = fragment !== '' && !fragment.startsWith('/');
    let target = isAnchor ? this.#targets.get(`${this.#scopes.get(document)?.base}#${fragment}`) : document;
    for (const step of isAnchor ? [] : fragment.split('/').slice(1)) {
      const key = step.replaceAll('~1', '/').replaceAll('~0', '~');
      target = Object.hasOwn(Object(target), key) ? (target as Json)[key] : undefined;
    }
    if (target === undefined) throw new Error(`cannot resolve the reference ${reference}`);
    if (isObject(target) && !this.#scopes.has(target)) this.#index(target, this.#scopes.get(document) as Scope);
    return target;
  }

  /** The outermost anchor wins. That is known in advance if it is in the root document, or if there is only one. */
  #followDynamic(reference: string, scope: Scope): unknown {
    const target = this.#follow(reference, scope);
    const anchors = this.#dynamicAnchors.get(resolve(reference, scope.base)[1]);
    if (anchors === undefined || ![...anchors.values()].includes(target as Json) || anchors.size === 1) return target;
    if (anchors.has(this.#rootBase)) return anchors.get(this.#rootBase);
    throw new Error(`the dynamic reference ${reference} has several targets, none of them in the root schema`);
  }

  #node(json: unknown, keyword: string): Node {
    if (typeof json === 'boolean') return json;
    const object = expect(keyword, json, isObject, 'an object or a boolean');
    if (!this.#nodes.has(object)) this.#nodes.set(object, {});
    return this.#nodes.get(object) as Keywords;
  }

  #translate(given: Json, node: Keywords): void {
    const scope = this.#scopes.get(given) as Scope;
    const json = inModernTerms(given, scope.draft);
    Object.assign(node, assertionsOf(json));
    for (const key of SINGLES) if (json[key] !== undefined) node[key] = this.#node(json[key], key);
    for (const key of LISTS)
      if (json[key] !== undefined)
        node[key] = expect(key, json[key], isList, 'a list of schemas').map((one) =>
          this.#node(one, `an item of ${key}`),
        );
    for (const key of MAPS) {
      if (json[key] === undefined) continue;
      const entries = Object.entries(expect(key, json[key], isObject, 'an object'));
      node[key] = new Map(entries.map(([name, one]) => [name, this.#node(one, `${key}.${name}`)]));
    }
    for (const pattern of node.patternProperties?.keys() ?? []) compilePattern(pattern);
    if (json.const !== undefined && json.enum !== undefined)
      node.allOf = [...(node.allOf ?? []), { enum: [json.const] }];
    if (json.$ref !== undefined)
      node.$ref = this.#node(this.#follow(expect('$ref', json.$ref, isText, 'a string'), scope), String(json.$ref));
    const dynamic = json.$dynamicRef ?? json.$recursiveRef;
    if (isText(dynamic))
      node.allOf = [...(node.allOf ?? []), { $ref: this.#node(this.#followDynamic(dynamic, scope), dynamic) }];
    simplifyUnevaluated(node);
  }
}

/** Rewrites the keywords of older drafts, and drops those that the schema's draft does not have. */
function inModernTerms(given: Json, draft: number): Json {
  if (given.$ref !== undefined && draft < UNDECLARED) return { $ref: given.$ref };
  const json = Object.fromEntries(Object.entries(given).filter(([key]) => !((SINCE[key] as number) > draft)));
  for (const [exclusive, inclusive] of [
    ['exclusiveMinimum', 'minimum'],
    ['exclusiveMaximum', 'maximum'],
  ] as const)
    if (typeof json[exclusive] === 'boolean') json[exclusive] = json[exclusive] ? json[inclusive] : undefined;
  if (Array.isArray(json.items))
    Object.assign(json, { prefixItems: isList(json.items) ? json.items : undefined, items: json.additionalItems });
  const dependencies = Object.entries(expect('dependencies', json.dependencies ?? {}, isObject, 'an object'));
  for (const [key, entries] of [
    ['dependentRequired', dependencies.filter(([, value]) => Array.isArray(value))],
    ['dependentSchemas', dependencies.filter(([, value]) => !Array.isArray(value))],
  ] as const)
    if (entries.length > 0) json[key] = { ...Object.fromEntries(entries), ...Object(json[key]) };
  if (json.if === undefined || (json.then ?? json.else) === undefined)
    for (const key of ['if', 'then', 'else']) delete json[key];
  if (json.contains === undefined) for (const key of ['minContains', 'maxContains']) delete json[key];
  return json;
}

/** The keywords that hold no schemas. */
function assertionsOf(json: Json): Keywords {
  const node: Keywords = {};
  const has = (key: string): boolean => json[key] !== undefined;
  const isTypes = (value: unknown): value is (typeof TYPES)[number][] =>
    isList(value) && value.every((type) => TYPES.some((known) => known === type));
  const isPositive = (value: unknown): value is JsonNumber => isNumber(value) && compareNumbers(value, 0) > 0;
  if (has('type')) node.type = expect('type', [json.type].flat(), isTypes, `some of ${TYPES.join(', ')}`);
  if (has('const')) node.enum = [json.const];
  if (has('enum')) node.enum = expect('enum', json.enum, isList, 'a list of values');
  for (const key of BOUNDS) if (has(key)) node[key] = expect(key, json[key], isNumber, 'a number');
  for (const key of COUNTS) if (has(key)) node[key] = Number(textOf(expect(key, json[key], isCount, '0 or more')));
  if (has('multipleOf')) node.multipleOf = expect('multipleOf', json.multipleOf, isPositive, 'a positive number');
  for (const key of ['pattern', 'format'] as const)
    if (has(key)) node[key] = expect(key, json[key], isText, 'a string');
  if (node.pattern !== undefined) compilePattern(node.pattern);
  if (expect('uniqueItems', json.uniqueItems ?? false, (value) => typeof value === 'boolean', 'a boolean'))
    node.uniqueItems = true;
  if (has('required')) node.required = expect('required', json.required, isTexts, 'a list of names');
  if (has('dependentRequired')) {
    const entries = Object.entries(expect('dependentRequired', json.dependentRequired, isObject, 'an object'));
    node.dependentRequired = new Map(
      entries.map(([name, names]) => [name, expect(name, names, isTexts, 'a list of names')]),
    );
  }
  return node;
}

/** The schemas that apply to the same value as the node does. */
export const inPlace = (node: Keywords): Node[] =>
  [
    node.$ref,
    node.not,
    node.if,
    node.then,
    node.else,
    node.allOf,
    node.anyOf,
    node.oneOf,
    [...(node.dependentSchemas?.values() ?? [])],
  ]
    .flat()
    .filter((one) => one !== undefined);

/** Where no other schema can evaluate a member, the keywords for unevaluated ones mean the same as the simpler ones. */
function simplifyUnevaluated(node: Keywords): void {
  for (const [unevaluated, simple] of [
    ['unevaluatedProperties', 'additionalProperties'],
    ['unevaluatedItems', 'items'],
  ] as const) {
    const rest = node[unevaluated];
    if (rest === undefined || inPlace(node).length > 0 || node.contains !== undefined) continue;
    node[simple] ??= rest;
    delete node[unevaluated];
  }
}

/** @throws if the schema is invalid. */
export const linkJsonSchema = (source: SchemaSource): Node => new Linker().link(source);
