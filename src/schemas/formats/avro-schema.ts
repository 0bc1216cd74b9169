/** Parses an Avro schema (specification 1.12) into linked types, and into a form that is the same for all its spellings. */

import { decimalOf, ExactNumber, isRecord, parseExact } from '../../base/json.ts';
import { stringOfInput } from '../../base/text.ts';
import type { LogicalType } from '../../records/values/layout.ts';
import type { SchemaSource } from './format.ts';

const PRIMITIVES = ['null', 'boolean', 'int', 'long', 'float', 'double', 'bytes', 'string'] as const;
/** Wider than the specification, as in Avro's Java library. */
const NAME = /^[\p{L}_][\p{L}\p{Nd}_]*$/u;

interface Named {
  /** With its namespace, as are the aliases. */
  readonly name: string;
  readonly aliases: readonly string[];
}
export interface AvroField {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly type: AvroType;
  /** Undefined if there is none. */
  readonly default: unknown;
}
export type AvroRecord = Named & { readonly kind: 'record'; readonly fields: AvroField[] };
export type AvroType =
  | { readonly kind: (typeof PRIMITIVES)[number]; readonly logical?: LogicalType }
  | { readonly kind: 'array' | 'map'; readonly items: AvroType }
  | { readonly kind: 'union'; readonly branches: readonly AvroType[] }
  | AvroRecord
  | (Named & { readonly kind: 'enum'; readonly symbols: readonly string[]; readonly default: unknown })
  | (Named & { readonly kind: 'fixed'; readonly size: number; readonly logical?: LogicalType });

type Attributes = Readonly<Record<string, unknown>>;
type Parsed = readonly [type: AvroType, canonical: unknown];

export const nameOf = (type: AvroType): string => ('name' in type ? type.name : type.kind);

const isObject = (value: unknown): value is Attributes => isRecord(value) && !(value instanceof ExactNumber);
const quote = (value: unknown): string => String(JSON.stringify(value)).slice(0, 100);
const qualify = (name: string, namespace: string): string =>
  name.includes('.') || namespace === '' ? name.replace(/^\./, '') : `${namespace}.${name}`;

function listOf(value: unknown, what: string): unknown[] {
  if (!Array.isArray(value)) throw new Error(`${what} is ${quote(value)}; expected an array`);
  return value;
}

function checkName(value: unknown, what: string): string {
  if (typeof value === 'string' && NAME.test(value)) return value;
  throw new Error(`${what} is ${quote(value)}; expected a letter or _, followed by letters, digits or _`);
}

function checkUnique(names: readonly string[], what: string): void {
  const seen = new Set<string>();
  for (const name of names) if (seen.size === seen.add(name).size) throw new Error(`duplicate ${what}: ${name}`);
}

const aliasesOf = ({ aliases }: Attributes): string[] => [aliases ?? []].flat().map(String);

/** Replaces the attributes that have several spellings. Members that are undefined are not written. */
const canonicalOf = (json: Attributes, name: string, aliases: readonly string[]): Attributes => ({
  ...json,
  name,
  aliases: aliases.length === 0 ? undefined : [...new Set(aliases)].sort(),
  doc: json.doc ?? undefined,
});

/** The specification has an invalid logical type ignored. Kafka Connect names its own types in `connect.name`. */
function logicalOf({
  'connect.name': connectName,
  logicalType: name = connectName,
  precision,
  scale = 0,
}: Attributes): { logical?: LogicalType } {
  if (name !== 'decimal') return typeof name === 'string' ? { logical: { name } } : {};
  const [digits, fraction] = [Number(precision), Number(scale)];
  const isValid =
    Number.isInteger(digits) && Number.isInteger(fraction) && fraction >= 0 && digits >= Math.max(1, fraction);
  return isValid ? { logical: { name, precision: digits, scale: fraction } } : {};
}

class Parser {
  readonly types = new Map<string, AvroType>(PRIMITIVES.map((kind) => [kind, { kind }]));

  parse(json: unknown, namespace: string): Parsed {
    if (typeof json === 'string') {
      const type = this.types.get(qualify(json, namespace)) ?? this.types.get(json);
      if (type === undefined) throw new Error(`undefined type name: ${qualify(json, namespace)}`);
      return [type, nameOf(type)];
    }
    if (Array.isArray(json)) return this.#union(json, namespace);
    if (!isObject(json)) throw new Error(`a type is ${quote(json)}; expected a name, an object or an array`);
    const { type: kind, ...others } = json;
    if (kind === 'record' || kind === 'error' || kind === 'enum' || kind === 'fixed')
      return this.#named(json, namespace);
    if (kind === 'array' || kind === 'map') {
      const member = kind === 'array' ? 'items' : 'values';
      const [items, canonical] = this.parse(json[member], namespace);
      return [
        { kind, items },
        { ...json, [member]: canonical },
      ];
    }
    const [type, canonical] = this.parse(kind, namespace);
    const annotated =
      ('logicalType' in json || 'connect.name' in json) && this.types.get(type.kind) === type
        ? { ...type, ...logicalOf(json) }
        : type;
    return [annotated, Object.keys(others).length === 0 ? canonical : { ...others, type: canonical }];
  }

  #union(json: readonly unknown[], namespace: string): Parsed {
    const parsed = json.map((branch) => this.parse(branch, namespace));
    const branches = parsed.map(([type]) => type);
    if (branches.some(({ kind }) => kind === 'union')) throw new Error('a union cannot directly contain another');
    checkUnique(branches.map(nameOf), 'union branch');
    return [{ kind: 'union', branches }, parsed.map(([, canonical]) => canonical)];
  }

  #named(json: Attributes, outerNamespace: string): Parsed {
    if (typeof json.name !== 'string') throw new Error(`the name of a ${json.type} is ${quote(json.name)}`);
    const name = qualify(
      json.name,
      json.namespace === undefined ? outerNamespace : stringOfInput(json.namespace ?? ''),
    );
    // Java's parser did not check namespaces before 1.12, so schemas with a hyphen there are common.
    checkName(name.split('.').at(-1), `the last part of the name ${name}`);
    if (this.types.has(name)) throw new Error(`duplicate type name: ${name}`);
    const namespace = name.slice(0, Math.max(0, name.lastIndexOf('.')));
    const named = { name, aliases: aliasesOf(json).map((alias) => qualify(alias, namespace)) };
    const canonical = { ...canonicalOf(json, name, named.aliases), namespace: undefined };
    if (json.type === 'enum') {
      const symbols = listOf(json.symbols, `symbols of ${name}`).map((one) => checkName(one, `a symbol of ${name}`));
      checkUnique(symbols, `symbol of ${name}`);
      if (json.default !== undefined && !symbols.includes(json.default as string))
        throw new Error(`the default of ${name} is ${quote(json.default)}; expected one of its symbols`);
      return [this.#define({ kind: 'enum', ...named, symbols, default: json.default }), canonical];
    }
    if (json.type === 'fixed') {
      const size = json.size as number;
      if (size !== (size | 0) || size < 0) throw new Error(`the size of ${name} is ${quote(size)}; expected 0 or more`);
      return [this.#define({ kind: 'fixed', ...named, size, ...logicalOf(json) }), canonical];
    }
    const record = this.#define<AvroRecord>({ kind: 'record', ...named, fields: [] });
    const fields = listOf(json.fields, `fields of ${name}`).map((field) =>
      this.#field(record, Object(field), namespace),
    );
    checkUnique(
      record.fields.map((field) => field.name),
      `field of ${name}`,
    );
    return [record, { ...canonical, fields }];
  }

  #define<T extends AvroType & Named>(type: T): T {
    this.types.set(type.name, type);
    return type;
  }

  /** Adds the field to the record, and returns its canonical form. */
  #field(record: AvroRecord, json: Attributes, namespace: string): unknown {
    const name = checkName(json.name, `the name of a field of ${record.name}`);
    const order = stringOfInput(json.order ?? 'ascending').toLowerCase();
    if (!['ascending', 'descending', 'ignore'].includes(order))
      throw new Error(
        `the order of ${record.name}.${name} is ${quote(order)}; expected ascending, descending or ignore`,
      );
    const [type, canonical] = this.parse(json.type, namespace);
    record.fields.push({ name, aliases: aliasesOf(json), type, default: json.default });
    return { ...canonicalOf(json, name, aliasesOf(json)), type: canonical, order };
  }
}

export function parseAvro({ text, references }: SchemaSource) {
  const parser = new Parser();
  for (const reference of references) parser.parse(parseExact(reference.text), '');
  const [type, canonical] = parser.parse(parseExact(text), '');
  return { type, canonical };
}

function isInteger(value: unknown, bits: number): boolean {
  if (typeof value !== 'number' && !(value instanceof ExactNumber)) return false;
  const { digits, exponent } = decimalOf(value instanceof ExactNumber ? value.text : String(value));
  if (exponent < 0 || exponent > bits) return false;
  const integer = BigInt(digits + '0'.repeat(exponent));
  return BigInt.asIntN(bits, integer) === integer;
}

/** Whether a JSON value can be the default of a field. That of a union may belong to any branch. */
export function isValidDefault(type: AvroType, value: unknown): boolean {
  switch (type.kind) {
    case 'null':
      return value === null;
    case 'boolean':
      return typeof value === 'boolean';
    case 'int':
    case 'long':
      return isInteger(value, type.kind === 'int' ? 32 : 64);
    case 'float':
    case 'double':
      return typeof value === 'number' || value instanceof ExactNumber || /^"(NaN|-?Infinity)"$/.test(quote(value));
    case 'bytes':
    case 'string':
    case 'fixed':
      return typeof value === 'string';
    case 'enum':
      return type.symbols.includes(value as string);
    case 'array':
      return Array.isArray(value) && value.every((item) => isValidDefault(type.items, item));
    case 'map':
      return isObject(value) && Object.values(value).every((item) => isValidDefault(type.items, item));
    case 'union':
      return type.branches.some((branch) => isValidDefault(branch, value));
    case 'record':
      return (
        isObject(value) &&
        type.fields.every((field) =>
          Object.hasOwn(value, field.name)
            ? isValidDefault(field.type, value[field.name])
            : field.default !== undefined,
        )
      );
  }
}
