/**
 * Decides whether one JSON Schema accepts everything that another does. The check is conservative: a change that it
 * cannot prove to be a relaxation counts as incompatible.
 */
import { stringifyExact } from '../../base/json.ts';
import { compareNumbers, isMultiple, isNumber, type JsonNumber } from './json-numbers.ts';
import { compilePattern } from './json-pattern.ts';
import { type Keywords, type Node, TYPES } from './json-schema.ts';
import { type Problem, Proof, problem, within } from './proof.ts';

/** Here `number` stands only for the numbers that are not integers. */
type Type = (typeof TYPES)[number];
type Problems = readonly Problem[];

const COUNTED = { Length: 'string', Items: 'array', Properties: 'object' } as const;
const IS_STRING: Keywords = { type: ['string'] };

function typeOf(value: unknown): Type {
  if (isNumber(value)) return isMultiple(value, 1) ? 'integer' : 'number';
  return value === null ? 'null' : Array.isArray(value) ? 'array' : (typeof value as Type);
}

const allowsType = ({ type }: Keywords, one: Type): boolean =>
  type === undefined || type.includes(one) || (one === 'integer' && type.includes('number'));
const keyOf = (value: unknown): string => stringifyExact(value, true);

/** What is known about a value that matches all of several schemas. */
class Facts {
  /** The schemas, and those in their `$ref` and `allOf`. */
  readonly parts: Keywords[] = [];
  /** Empty if no value matches. */
  readonly types: readonly Type[];
  /** By {@link keyOf}; null if the values are not enumerated. */
  readonly values: ReadonlyMap<string, unknown> | null = null;
  readonly required: ReadonlySet<string>;

  constructor(nodes: readonly Node[]) {
    const all = new Set(nodes);
    for (const node of all) {
      if (typeof node === 'boolean') continue;
      this.parts.push(node);
      for (const part of [node.$ref ?? true, ...(node.allOf ?? [])]) all.add(part);
    }
    let types = all.has(false) ? [] : TYPES.filter((type) => this.parts.every((part) => allowsType(part, type)));
    for (const listed of this.collect('enum')) {
      const entries = listed.map((value) => [keyOf(value), value] as const);
      const kept = entries.filter(([key, value]) => this.values?.has(key) !== false && types.includes(typeOf(value)));
      this.values = new Map(kept);
      types = [...new Set(kept.map(([, value]) => typeOf(value)))];
    }
    this.types = types;
    this.required = new Set(this.collect('required').flat());
  }

  collect<Key extends keyof Keywords>(key: Key): NonNullable<Keywords[Key]>[] {
    return this.parts.flatMap((part) => (part[key] === undefined ? [] : [part[key] as NonNullable<Keywords[Key]>]));
  }

  /** Whether every enumerated value of the type passes. False if the values are not enumerated. */
  allValues<T>(isOfType: (value: unknown) => value is T, passes: (value: T) => boolean): boolean {
    return this.values !== null && [...this.values.values()].filter(isOfType).every(passes);
  }

  /** Whether all numbers lie beyond the limit: above it if `side` is 1, and below it if that is -1. */
  isBeyond(limit: JsonNumber, side: 1 | -1, strictly: boolean): boolean {
    const suffices = (bound: JsonNumber, mayEqual: boolean): boolean =>
      (side * compareNumbers(bound, limit) || (mayEqual ? 1 : -1)) > 0;
    return (
      this.collect(side > 0 ? 'minimum' : 'maximum').some((bound) => suffices(bound, !strictly)) ||
      this.collect(side > 0 ? 'exclusiveMinimum' : 'exclusiveMaximum').some((bound) => suffices(bound, true)) ||
      this.allValues(isNumber, (value) => suffices(value, !strictly))
    );
  }
}

/** Compares the keywords that hold no schemas. */
function* narrowedKeywords(reader: Keywords, writer: Facts): Generator<string> {
  const lost = writer.types.filter((type) => !allowsType(reader, type));
  if (lost.length > 0) yield `type ${reader.type} does not include ${lost.join(', ')}`;
  if (reader.enum !== undefined) {
    const allowed = new Set(reader.enum.map(keyOf));
    const finite = writer.types.flatMap(
      (type) => ({ null: ['null'], boolean: ['true', 'false'] })[type as string] ?? '',
    );
    if (![...(writer.values?.keys() ?? finite)].every((key) => allowed.has(key))) yield 'fewer values are allowed';
  }
  for (const [name, type] of Object.entries(COUNTED) as [keyof typeof COUNTED, Type][]) {
    if (!writer.types.includes(type)) continue;
    const [min, max] = [`min${name}`, `max${name}`] as const;
    if ((reader[min] ?? 0) > Math.max(0, ...writer.collect(min))) yield `${min} is stricter`;
    if ((reader[max] ?? Number.POSITIVE_INFINITY) < Math.min(...writer.collect(max))) yield `${max} is stricter`;
  }
  if (writer.types.includes('integer') || writer.types.includes('number')) yield* narrowedNumbers(reader, writer);
  const { pattern, format, uniqueItems } = reader;
  if (pattern !== undefined && writer.types.includes('string') && !writer.collect('pattern').includes(pattern))
    yield 'pattern differs';
  const hasFormats = writer.types.some((type) => type === 'string' || type === 'integer' || type === 'number');
  if (format !== undefined && hasFormats && !writer.collect('format').includes(format)) yield 'format differs';
  if (uniqueItems && writer.types.includes('array') && writer.collect('uniqueItems').length === 0)
    yield 'uniqueItems is new';
}

function* narrowedNumbers(reader: Keywords, writer: Facts): Generator<string> {
  for (const [key, side, strictly] of [
    ['minimum', 1, false],
    ['exclusiveMinimum', 1, true],
    ['maximum', -1, false],
    ['exclusiveMaximum', -1, true],
  ] as const)
    if (reader[key] !== undefined && !writer.isBeyond(reader[key], side, strictly)) yield `${key} is stricter`;
  const { multipleOf } = reader;
  const steps = [...writer.collect('multipleOf'), ...(writer.types.includes('number') ? [] : [1])];
  if (multipleOf !== undefined && !steps.some((step) => isMultiple(step, multipleOf))) yield 'multipleOf is stricter';
}

const itemAt = (node: Keywords, index: number): Node => node.prefixItems?.[index] ?? node.items ?? true;

class Comparison {
  readonly #proof = new Proof();
  readonly #patterns = new Map<string, RegExp>();
  /** The schemas that this class makes up, so that a claim about one is recognized when it recurs. */
  readonly #invented = new Map<unknown, Keywords>();
  /** Marks the alternatives of a writer that a case has already chosen from. */
  readonly #decides = new Map<Node, readonly Node[]>();

  /** Lists why a value that matches all of `written` may not match `reader`. */
  compare(reader: Node, written: readonly Node[]): Problems {
    const nodes = [...new Set(written)].filter((node) => node !== true);
    if (reader === true) return [];
    return this.#proof.examine(['compare', reader, ...nodes], () => {
      const writer = this.#factsOf(nodes);
      if (writer.types.length === 0 || writer.parts.some((part) => this.#isSame(reader, part))) return [];
      const problems =
        reader === false ? problem('is not allowed, but may be present') : this.#compareKeywords(reader, writer, nodes);
      if (problems.length === 0) return [];
      const hasChoice = reader !== false && (reader.anyOf ?? reader.oneOf) !== undefined;
      const cases = this.#alternativesOf(writer) ?? (hasChoice ? this.#kindsOf(writer) : null);
      return cases?.every((one) => this.#accepts(reader, [...nodes, one])) ? [] : problems;
    });
  }

  #accepts(reader: Node, written: readonly Node[]): boolean {
    return this.compare(reader, written).length === 0;
  }

  #factsOf(nodes: readonly Node[]): Facts {
    const facts = new Facts(nodes);
    this.#proof.spend(facts.parts.length + (facts.values?.size ?? 0) / 16);
    return facts;
  }

  #invent(key: unknown, make: () => Keywords): Keywords {
    if (!this.#invented.has(key)) this.#invented.set(key, make());
    return this.#invented.get(key) as Keywords;
  }

  /** Splits the writer into the cases of its first `anyOf` or `oneOf` that is still open. */
  #alternativesOf(writer: Facts): Node[] | null {
    const decided = new Set(writer.parts.map((part) => this.#decides.get(part)));
    const exclusive = writer.collect('oneOf').find((branches) => !decided.has(branches));
    const branches = exclusive ?? writer.collect('anyOf').find((branches) => !decided.has(branches));
    if (branches === undefined) return null;
    const caseOf = (branch: Node, index: number): Keywords => {
      this.#proof.spend(exclusive ? branches.length / 16 : 1);
      const one = { $ref: branch, ...(exclusive && { not: { anyOf: branches.filter((_, at) => at !== index) } }) };
      this.#decides.set(one, branches);
      return one;
    };
    return this.#invent(branches, () => ({ anyOf: branches.map(caseOf) })).anyOf as Node[];
  }

  /** Splits the writer by value or by type, because each may match another alternative of the reader. */
  #kindsOf({ values, types }: Facts): Node[] | null {
    if (values !== null)
      return values.size < 2
        ? null
        : [...values].map(([key, value]) => this.#invent(`=${key}`, () => ({ enum: [value] })));
    const kinds = types.filter((type) => type !== 'integer' || !types.includes('number'));
    return kinds.length < 2 ? null : kinds.map((type) => this.#invent(type, () => ({ type: [type] })));
  }

  /** Whether two parts of schemas are equal, following references. */
  #isSame(a: unknown, b: unknown): boolean {
    if (a === b) return true;
    if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null || a.constructor !== b.constructor)
      return false;
    const differences = this.#proof.examine(['same', a, b], () => {
      const [left, right] = [a, b].map((one) => (one instanceof Map ? one : new Map(Object.entries(one)))) as [
        Map<string, unknown>,
        Map<string, unknown>,
      ];
      const isSame = left.size === right.size && [...left].every(([key, value]) => this.#isSame(value, right.get(key)));
      return isSame ? [] : problem('differs');
    });
    return differences.length === 0;
  }

  #compareKeywords(reader: Keywords, writer: Facts, written: readonly Node[]): Problems {
    return [
      ...[...narrowedKeywords(reader, writer), ...this.#narrowedLogic(reader, writer, written)].flatMap(problem),
      ...[reader.$ref ?? true, ...(reader.allOf ?? [])].flatMap((part) => this.compare(part, written)),
      ...(writer.types.includes('object') ? this.#compareObjects(reader, writer, written) : []),
      ...(writer.types.includes('array') ? this.#compareArrays(reader, writer) : []),
    ];
  }

  *#narrowedLogic(reader: Keywords, writer: Facts, written: readonly Node[]): Generator<string> {
    const { anyOf, oneOf, not } = reader;
    if (anyOf !== undefined && !anyOf.some((branch) => this.#accepts(branch, written)))
      yield 'anyOf lacks an alternative';
    if (oneOf !== undefined && !writer.collect('oneOf').some((branches) => this.#isSame(oneOf, branches))) {
      const match = oneOf.findIndex((branch) => this.#accepts(branch, written));
      if (match < 0 || !oneOf.every((branch, index) => index === match || this.#excludes([branch], written)))
        yield 'a value may match none or several of the alternatives of oneOf';
    }
    if (not !== undefined && !this.#excludes([not], written)) yield 'not excludes more';
    if (reader.if !== undefined) {
      const twin = writer.parts.find((part) => this.#isSame(part.if, reader.if));
      const holdsIf = this.#accepts(reader.then ?? true, [...written, reader.if, twin?.then ?? true]);
      const holdsElse = this.#accepts(reader.else ?? true, [...written, twin?.else ?? true]);
      if (!holdsIf || !holdsElse) yield 'if, then or else is stricter';
    }
    for (const [key, type] of [
      ['unevaluatedProperties', 'object'],
      ['unevaluatedItems', 'array'],
    ] as const)
      if (writer.types.includes(type) && !this.#accepts(reader[key] ?? true, []))
        yield `a changed schema with ${key} next to other subschemas cannot be checked`;
  }

  /** Whether no value matches both all of `some` and all of `others`. */
  #excludes(some: readonly Node[], others: readonly Node[]): boolean {
    // A side is tested only against the other. Otherwise a claim about a value could end up as its own proof.
    const rulesOut = (side: readonly Node[], other: readonly Node[]): boolean => {
      const facts = this.#factsOf(side);
      return (
        facts.collect('not').some((excluded) => this.#accepts(excluded, other)) ||
        (this.#alternativesOf(facts)?.every((one) => this.#excludes([...side, one], other)) ?? false)
      );
    };
    const overlaps = this.#proof.examine(['exclude', ...new Set(some), 'from', ...new Set(others)], () => {
      const both = this.#factsOf([...some, ...others]);
      const isEmpty =
        both.types.every((type) => this.#lacksType(both, type)) || rulesOut(some, others) || rulesOut(others, some);
      return isEmpty ? [] : problem('overlap');
    });
    return overlaps.length === 0;
  }

  #lacksType(facts: Facts, type: Type): boolean {
    if (type === 'integer' || type === 'number')
      return (
        facts.collect('minimum').some((bound) => facts.isBeyond(bound, -1, true)) ||
        facts.collect('exclusiveMinimum').some((bound) => facts.isBeyond(bound, -1, false))
      );
    if (type === 'string') return Math.max(...facts.collect('minLength')) > Math.min(...facts.collect('maxLength'));
    return type === 'object' && [...facts.required].some((name) => this.#excludes(this.#member(facts.parts, name), []));
  }

  /** The schemas that apply to a property. */
  #member(parts: readonly Keywords[], name: string): Node[] {
    return parts.flatMap(({ properties, patternProperties = new Map<string, Node>(), additionalProperties = true }) => {
      this.#proof.spend(patternProperties.size / 16);
      const matching = [...patternProperties]
        .filter(([pattern]) => this.#matches(pattern, name))
        .map(([, node]) => node);
      if (properties?.has(name)) matching.push(properties.get(name) as Node);
      return matching.length > 0 ? matching : [additionalProperties];
    });
  }

  #matches(pattern: string, name: string): boolean {
    if (!this.#patterns.has(pattern)) this.#patterns.set(pattern, compilePattern(pattern));
    return (this.#patterns.get(pattern) as RegExp).test(name);
  }

  *#compareObjects(reader: Keywords, writer: Facts, written: readonly Node[]): Generator<Problem> {
    for (const name of reader.required ?? [])
      if (!writer.required.has(name)) yield* problem(`${name} is required, but may be missing`);
    const isOpen = reader.patternProperties === undefined && reader.additionalProperties === undefined;
    const names = (isOpen ? [reader] : [reader, ...writer.parts]).flatMap((part) => [
      ...(part.properties?.keys() ?? []),
    ]);
    for (const name of new Set(names))
      for (const node of this.#member([reader], name))
        yield* within(name, this.compare(node, this.#member(writer.parts, name)));
    for (const [pattern, node] of reader.patternProperties ?? []) {
      const twins = writer.collect('patternProperties').flatMap((patterns) => patterns.get(pattern) ?? []);
      yield* within(`/${pattern}/`, twins.length > 0 ? this.compare(node, twins) : this.#compareUnnamed(node, writer));
    }
    yield* within('*', this.#compareUnnamed(reader.additionalProperties ?? true, writer, reader.patternProperties));
    if (!this.#accepts(reader.propertyNames ?? true, [IS_STRING, ...writer.collect('propertyNames')]))
      yield* problem('propertyNames is stricter');

    const mayHave = (name: string): boolean => !this.#member(writer.parts, name).includes(false);
    for (const [name, needed] of reader.dependentRequired ?? []) {
      const implied = writer.collect('dependentRequired').flatMap((names) => names.get(name) ?? []);
      if (mayHave(name) && !needed.every((other) => implied.includes(other) || writer.required.has(other)))
        yield* problem(`${name} requires more properties`);
    }
    for (const [name, node] of reader.dependentSchemas ?? []) {
      const implied = writer.collect('dependentSchemas').flatMap((nodes) => nodes.get(name) ?? []);
      if (mayHave(name)) yield* this.compare(node, [...written, ...implied]);
    }
  }

  /** Compares the properties that no schema names, except those that match one of the `handled` patterns. */
  #compareUnnamed(reader: Node, { parts }: Facts, handled?: ReadonlyMap<string, Node>): Problems {
    const results = (parts.length > 0 ? parts : [{}]).map(({ patternProperties = [], additionalProperties = true }) => {
      const patterns = [...patternProperties].filter(([pattern]) => !handled?.has(pattern));
      return [additionalProperties, ...patterns.map(([, node]) => node)].flatMap((node) =>
        this.compare(reader, [node]),
      );
    });
    return results.find((problems) => problems.length === 0) ?? (results[0] as Problems);
  }

  *#compareArrays(reader: Keywords, writer: Facts): Generator<Problem> {
    const named = Math.max(...[reader, ...writer.parts].map(({ prefixItems = [] }) => prefixItems.length));
    for (let index = 0; index <= named && index < Math.min(...writer.collect('maxItems')); index++) {
      const written = writer.parts.map((part) => itemAt(part, index));
      if (written.includes(false)) break;
      yield* within(index < named ? String(index) : '[]', this.compare(itemAt(reader, index), written));
    }
    const { contains, minContains = 1, maxContains } = reader;
    if (contains === undefined) return;
    const hasEnough = (part: Keywords): boolean =>
      part.contains !== undefined && (part.minContains ?? 1) >= minContains && this.#accepts(contains, [part.contains]);
    const hasFew = (part: Keywords): boolean =>
      (part.maxContains as number) <= (maxContains as number) && this.#accepts(part.contains as Node, [contains]);
    if ((minContains > 0 && !writer.parts.some(hasEnough)) || (maxContains !== undefined && !writer.parts.some(hasFew)))
      yield* problem('contains is stricter');
  }
}

/** @throws TooComplex */
export const compareJsonSchemas = (reader: Node, writer: Node): Problems => new Comparison().compare(reader, [writer]);
