/**
 * Writes src/admin/responses.json: a JSON Schema for the response of each admin API route, derived from the return
 * type of its handler. Named types become components, and the comments of fields become descriptions.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Node } from 'typescript/ast';
import { isCallExpression, isPropertyAccessExpression } from 'typescript/ast/is';
import {
  API,
  type Checker,
  SignatureKind,
  SymbolFlags,
  type Type,
  TypeFlags,
  type TypeReference,
} from 'typescript/sync';
import type { Responses } from '../../src/admin/openapi.ts';

type Schema = Record<string, unknown>;

const ROOT = join(import.meta.dirname, '..', '..');
const ROUTE_FILES = /\/src\/admin\/(app\.ts|routes\/.*)$/;
const METHODS = ['get', 'post', 'put', 'patch', 'delete'];
/** Spelled out, `Json` is a recursive union, for which openapi-typescript writes a type that does not compile. */
const ANY_VALUE = ['Json', 'JsonText', 'Bytes'];
const ABSENT = TypeFlags.Undefined | TypeFlags.Void;
const PRIMITIVES = [
  [TypeFlags.StringLike, 'string'],
  [TypeFlags.NumberLike, 'number'],
  [TypeFlags.BooleanLike, 'boolean'],
  [TypeFlags.Null, 'null'],
] as const;

const membersOf = (type: Type): readonly Type[] => (type.isUnionType() ? type.getTypes() : [type]);
const isAbsent = (type: Type): boolean => (type.flags & ABSENT) !== 0;
const sorted = <Value>(entries: Iterable<[string, Value]>): Record<string, Value> =>
  Object.fromEntries([...entries].sort(([a], [b]) => (a < b ? -1 : 1)));

/** Describes what `JSON.stringify` makes of a type's values. */
class Converter {
  readonly components = new Map<string, Schema>();
  readonly #names = new Map<number, string>();
  readonly #checker: Checker;

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  returnTypeOf(type: Type | undefined): Type {
    const [signature] = this.#checker.getSignaturesOfType(type as Type, SignatureKind.Call);
    return (signature && this.#checker.getReturnTypeOfSignature(signature)) as Type;
  }

  /** @param where names the route and the field in errors. */
  schemaOf(type: Type, where: string): Schema {
    if (ANY_VALUE.includes(type.getAliasSymbol()?.name ?? '')) return {};
    let name = this.#names.get(type.id);
    if (name === undefined) {
      name = this.#newName(type);
      if (name === undefined) return this.#inline(type, where);
      // Reserved first, because the type may contain itself.
      this.#names.set(type.id, name);
      this.components.set(name, {}).set(name, this.#inline(type, where));
    }
    return { $ref: `#/components/schemas/${name}` };
  }

  /** Only the project's own types without type arguments have names. The file tells equal names apart. */
  #newName(type: Type): string | undefined {
    const alias = type.getAliasSymbol();
    const symbol = alias ?? (type.isClassOrInterface() ? type.getSymbol() : undefined);
    const path = symbol?.declarations[0]?.path;
    if (!symbol || !path || path.includes('/node_modules/') || type.getAliasTypeArguments().length > 0) return;
    const name = symbol.name.replace(/(?<=.)Json$/, '');
    const prefix = basename(path, '.ts').replace(/(?:^|-)(\w)/g, (_, letter) => letter.toUpperCase());
    return [name, prefix + name].find((candidate) => !this.components.has(candidate));
  }

  #inline(type: Type, where: string): Schema {
    const checker = this.#checker;
    if (type.flags & (TypeFlags.Any | TypeFlags.Unknown)) return {};
    if (type.flags & TypeFlags.Never) return { not: {} };
    if (type.isUnionType()) return this.#union(type.getTypes(), where);
    // An intersection with a primitive is a branded string or number.
    const parts = type.isIntersectionType() ? type.getTypes() : [type];
    const primitive = PRIMITIVES.find(([flags]) => parts.some((part) => part.flags & flags))?.[1];
    if (primitive) return { type: primitive, ...(type.isLiteralType() && { enum: [type.value] }) };
    if (checker.isArrayType(type) || checker.isTupleType(type)) {
      const elements = checker.getTypeArguments(type as TypeReference);
      const items = elements.map((element) => this.schemaOf(element, `${where}[]`));
      if (checker.isArrayType(type)) return { type: 'array', items: items[0] };
      return { type: 'array', prefixItems: items, minItems: items.length, maxItems: items.length };
    }
    const toJson = checker.getPropertyOfType(type, 'toJSON');
    if (toJson) return this.schemaOf(this.returnTypeOf(checker.getTypeOfSymbol(toJson)), where);
    return this.#object(type, where);
  }

  #union(members: readonly Type[], where: string): Schema {
    const choices = new Map<string, Schema>();
    for (const member of members.filter((one) => !isAbsent(one))) {
      const schema = this.schemaOf(member, where);
      // The literals of one primitive form one enumeration.
      const key = schema.enum ? `enum ${schema.type}` : JSON.stringify(schema);
      const values = [choices.get(key)?.enum ?? [], schema.enum].flat().sort();
      if (schema.type === 'boolean' && values.length === 2) choices.set(key, { type: 'boolean' });
      else choices.set(key, schema.enum ? { ...schema, enum: values } : schema);
    }
    const anyOf = [...choices.values()];
    if (anyOf.length === 1) return anyOf[0] as Schema;
    const isPlain = anyOf.every((schema) => Object.keys(schema).join() === 'type');
    return isPlain ? { type: anyOf.map(({ type }) => type).reverse() } : { anyOf };
  }

  #object(type: Type, where: string): Schema {
    const checker = this.#checker;
    const symbols = checker.getPropertiesOfType(type);
    const isObject = type.flags & (TypeFlags.Object | TypeFlags.Intersection | TypeFlags.NonPrimitive);
    if (!isObject || symbols.some(({ flags }) => flags & SymbolFlags.Method))
      throw new Error(`${where} has the type ${checker.typeToString(type)}, which JSON does not preserve`);
    const properties: Record<string, Schema> = {};
    const required: string[] = [];
    for (const symbol of symbols) {
      const field = checker.getTypeOfSymbol(symbol) as Type;
      const members = membersOf(field);
      if (members.every(isAbsent)) continue;
      const description = checker
        .getDocumentationCommentOfSymbol(symbol)
        .replace(/\{@link ([^}]*)\}/g, '$1')
        .replace(/\s+/g, ' ');
      const schema = this.schemaOf(field, `${where}.${symbol.name}`);
      properties[symbol.name] = { ...schema, ...(description && { description }) };
      const isOptional = symbol.flags & SymbolFlags.Optional || field.flags & TypeFlags.Unknown;
      if (!isOptional && !members.some(isAbsent)) required.push(symbol.name);
    }
    const [index] = checker.getIndexInfosOfType(type);
    return {
      type: 'object',
      ...(symbols.length > 0 && { properties }),
      ...(required.length > 0 && { required }),
      ...(index && { additionalProperties: this.schemaOf(index.valueType, `${where}.*`) }),
      ...(type.flags & TypeFlags.NonPrimitive && { additionalProperties: {} }),
    };
  }
}

/** Finds the calls `api.get(path, options, handler)` and the like. A path's type may be a union, as in a loop. */
function routesIn(node: Node, checker: Checker, found: Map<string, Node>): void {
  node.forEachChild((child) => routesIn(child, checker, found));
  if (!isCallExpression(node) || !isPropertyAccessExpression(node.expression)) return;
  const { name, expression: receiver } = node.expression;
  const [path, , handler] = node.arguments;
  if (!path || !handler || !METHODS.includes(name.text)) return;
  if (checker.getTypeAtLocation(receiver)?.getSymbol()?.name !== 'Api') return;
  for (const type of membersOf(checker.getTypeAtLocation(path) as Type)) {
    if (!type.isStringLiteralType()) throw new Error(`a path in ${node.getSourceFile().fileName} is not a literal`);
    found.set(`${name.text.toUpperCase()} ${type.value}`, handler);
  }
}

export function responseSchemas(): Responses {
  const compiler = new API({ cwd: ROOT });
  try {
    const [project] = compiler.createSnapshot({ openProjects: [join(ROOT, 'tsconfig.build.json')] }).getProjects();
    if (project === undefined) throw new Error('the compiler could not open tsconfig.build.json');
    const { program, checker } = project;
    const handlers = new Map<string, Node>();
    for (const file of program.getSourceFileNames().filter((name) => ROUTE_FILES.test(name)))
      routesIn(program.getSourceFile(file) as Node, checker, handlers);
    const converter = new Converter(checker);
    const routes: Record<string, Schema | null> = {};
    for (const [route, handler] of Object.entries(sorted(handlers))) {
      const promise = converter.returnTypeOf(checker.getTypeAtLocation(handler));
      const [result] = checker.getTypeArguments(promise as TypeReference) as [Type];
      const members = membersOf(result);
      if (members.every(isAbsent)) routes[route] = null;
      else if (members.some(isAbsent) || result.flags & (TypeFlags.Any | TypeFlags.Unknown))
        throw new Error(`${route} returns ${checker.typeToString(result)}; it must return a known type, or nothing`);
      else routes[route] = converter.schemaOf(result, route);
    }
    return { routes, schemas: sorted(converter.components) };
  } finally {
    compiler.close();
  }
}

if (import.meta.main) {
  const file = join(ROOT, 'src/admin/responses.json');
  writeFileSync(file, JSON.stringify(responseSchemas()));
  execFileSync(process.execPath, [join(ROOT, 'node_modules/@biomejs/biome/bin/biome'), 'format', '--write', file]);
}
