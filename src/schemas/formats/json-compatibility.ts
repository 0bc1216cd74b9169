/**
 * Decides whether one JSON Schema accepts everything that another does. The check is conservative: a change that it
 * cannot prove to be a relaxation counts as incompatible.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeProblem, type SchemaSource } from './format.ts';

type Keywords = Readonly<Record<string, unknown>>;

const LOWER_BOUNDS = ['minimum', 'exclusiveMinimum', 'minLength', 'minItems', 'minProperties'];
const UPPER_BOUNDS = ['maximum', 'exclusiveMaximum', 'maxLength', 'maxItems', 'maxProperties'];
/** These may be removed or kept, but not added or changed. */
const OPAQUE = [
  ...['pattern', 'format', 'multipleOf', 'uniqueItems', 'not', 'if', 'then', 'else', 'propertyNames'],
  ...['contains', 'minContains', 'maxContains', 'dependencies', 'dependentRequired', 'dependentSchemas'],
  ...['additionalItems', 'unevaluatedItems', 'unevaluatedProperties', '$ref', '$dynamicRef'],
];
/** These may not be removed either, because other keywords would then apply to more values. */
const FIXED = ['patternProperties', 'prefixItems'];
/** Alternatives multiply, so the number of comparisons is limited. */
const STEPS_MAX = 100_000;

const isObject = (value: unknown): value is Keywords => typeof value === 'object' && value !== null;
const listOf = (value: unknown): unknown[] => (value === undefined ? [] : [value].flat());
const valuesOf = (schema: Keywords): unknown[] => ('const' in schema ? [schema.const] : listOf(schema.enum));

/** Parses the schema and turns each resolvable `$ref` into an `allOf` of its target, which may create cycles. */
function link({ text, references }: SchemaSource): unknown {
  const roots = new Map<string, unknown>(
    [...references, { name: '', text }].map((one) => [one.name, JSON.parse(one.text)]),
  );
  const visit = (node: unknown, root: unknown): void => {
    if (!isObject(node)) return;
    for (const child of Object.values(node)) visit(child, root);
    if (typeof node.$ref !== 'string') return;
    const [name = '', pointer = ''] = node.$ref.split('#');
    if (pointer !== '' && !pointer.startsWith('/')) return;
    let target = name === '' ? root : roots.get(name);
    for (const step of pointer.split('/').slice(1)) target = isObject(target) ? target[step] : undefined;
    if (target !== undefined) Object.assign(node, { $ref: undefined, allOf: [...listOf(node.allOf), target] });
  };
  for (const root of roots.values()) visit(root, root);
  return roots.get('');
}

/** Compares the keywords that hold no subschemas to descend into. */
function* narrowedKeywords(reader: Keywords, writer: Keywords): Generator<string> {
  const accepted = listOf(reader.type).flatMap((type) => (type === 'number' ? [type, 'integer'] : type));
  const isSubset = (some: unknown[], all: unknown[]): boolean =>
    all.length === 0 || (some.length > 0 && some.every((one) => all.some((other) => isDeepStrictEqual(one, other))));
  if (!isSubset(listOf(writer.type), accepted))
    yield `type ${reader.type} does not include ${writer.type ?? 'all types'}`;
  if (!isSubset(valuesOf(writer), valuesOf(reader))) yield 'fewer values are allowed';
  for (const key of LOWER_BOUNDS)
    if (key in reader && !(Number(writer[key]) >= Number(reader[key]))) yield `${key} is stricter`;
  for (const key of UPPER_BOUNDS)
    if (key in reader && !(Number(writer[key]) <= Number(reader[key]))) yield `${key} is stricter`;
  for (const key of [...OPAQUE.filter((key) => reader[key] !== undefined), ...FIXED])
    if (!isDeepStrictEqual(reader[key], writer[key])) yield `${key} differs`;
  for (const name of listOf(reader.required))
    if (!listOf(writer.required).includes(name)) yield `${name} is required, but may be missing`;
}

class Comparison {
  /** Pairs that are being compared. A recursive schema that reaches one again adds no new problem. */
  readonly #active: (readonly [unknown, unknown])[] = [];
  #steps = 0;

  compare(reader: unknown, writer: unknown, path: readonly string[]): string[] {
    if (++this.#steps > STEPS_MAX) return ['the schemas are too complex to compare'];
    if (writer === false || isDeepStrictEqual(reader, writer)) return [];
    if (reader === false) return [describeProblem(path, 'is not allowed, but may be present')];
    if (!isObject(reader) || this.#active.some(([one, other]) => one === reader && other === writer)) return [];
    this.#active.push([reader, writer]);
    const problems = this.#compareKeywords(reader, writer, path);
    this.#active.pop();
    return problems;
  }

  #compareKeywords(reader: Keywords, written: unknown, path: readonly string[]): string[] {
    const writer = isObject(written) ? written : {};
    const accepts = (one: unknown, other: unknown): boolean => this.compare(one, other, path).length === 0;
    const branches = listOf(writer.anyOf ?? writer.oneOf);
    if (branches.length > 0 && branches.every((branch) => accepts(reader, branch))) return [];
    if (listOf(writer.allOf).some((part) => accepts(reader, part))) return [];

    const problems = [...narrowedKeywords(reader, writer)];
    for (const key of ['anyOf', 'oneOf'])
      if (
        key in reader &&
        !isDeepStrictEqual(reader[key], writer[key]) &&
        !listOf(reader[key]).some((one) => accepts(one, written))
      )
        problems.push(`${key} lacks an alternative`);
    const isTuple = Array.isArray(reader.items) || Array.isArray(writer.items);
    if (isTuple && !isDeepStrictEqual(reader.items, writer.items)) problems.push('items differs');
    const property = (schema: Keywords, name: string): unknown =>
      (schema.properties as Keywords | undefined)?.[name] ?? schema.additionalProperties;
    const names = Object.keys({ ...(reader.properties as Keywords), ...(writer.properties as Keywords) });
    return [
      ...problems.map((problem) => describeProblem(path, problem)),
      ...listOf(reader.allOf).flatMap((part) => this.compare(part, written, path)),
      ...names.flatMap((name) => this.compare(property(reader, name), property(writer, name), [...path, name])),
      ...this.compare(reader.additionalProperties, writer.additionalProperties, [...path, '*']),
      ...(isTuple ? [] : this.compare(reader.items, writer.items, [...path, '[]'])),
    ];
  }
}

export const jsonIncompatibilities = (reader: SchemaSource, writer: SchemaSource): string[] =>
  new Comparison().compare(link(reader), link(writer), []);
