/** Collects the exports of the package, and the types that they mention. It asks the compiler, because TypeDoc is much slower. */
import { join } from 'node:path';
import type { Node, ParameterDeclaration } from 'typescript/ast';
import {
  API,
  type Checker,
  type Symbol as Declared,
  type Signature,
  SignatureKind,
  SymbolFlags,
  type Type,
} from 'typescript/sync';
import manifest from '../../../package.json' with { type: 'json' };
import { root } from '../../../test/support/source.ts';
import { CONSTRUCTED_BY_PROGRAMS, DESCRIBED_ELSEWHERE, INTERNAL } from '../api-reference/hidden.ts';
import { add, documentedDefault, REQUIRED, type Surface } from './surface.ts';

/** Whether programs supply the values of a type or receive them. The export of a type alone implies neither. */
type Direction = 'supplied' | 'received' | 'unknown';
const OF_ARGUMENTS = { supplied: 'received', received: 'supplied', unknown: 'unknown' } as const;

const HIDDEN = [...DESCRIBED_ELSEWHERE, ...INTERNAL.map((name) => name.replace(/^\w+\./, ''))];
const NAMED = SymbolFlags.Class | SymbolFlags.Interface | SymbolFlags.TypeAlias;

/** The compiler's paths are in lower case on file systems that ignore case. */
const isIn = (folder: string, { declarations: [first] }: Declared): boolean =>
  first?.path.toLowerCase().startsWith(join(root, folder, '/').replaceAll('\\', '/').toLowerCase()) ?? false;

/** Leaves out private members, those inherited from libraries, and the node's settings, which have their own table. */
const isPublic = (member: Declared): boolean =>
  !/#|^prototype$/.test(member.name) && !['node_modules', 'src/settings'].some((folder) => isIn(folder, member));

function isRequiredArgument(parameter: Declared | undefined): boolean {
  const node = parameter?.valueDeclaration?.resolve() as ParameterDeclaration | undefined;
  return node !== undefined && !(node.questionToken || node.initializer || node.dotDotDotToken);
}

/** Each query is a round trip to the compiler's process, and most symbols are visited several times. */
function cached<Value>(query: (symbol: Declared) => Value): (symbol: Declared) => Value {
  const values = new Map<number, Value>();
  return (symbol) => {
    if (!values.has(symbol.id)) values.set(symbol.id, query(symbol));
    return values.get(symbol.id) as Value;
  };
}

class Collector {
  readonly #surface: Surface = {};
  readonly #visited = new Set<string>();
  readonly #received = new Set<string>();
  readonly #checker: Checker;
  readonly #typeOf = cached((symbol) => this.#checker.getTypeOfSymbol(symbol));
  readonly #defaultOf = cached((symbol) => documentedDefault(this.#checker.getDocumentationCommentOfSymbol(symbol)));

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  addModule(specifier: string, file: Node): void {
    const checker = this.#checker;
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(file) as Declared)) {
      const { name } = exported;
      const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      add(this.#surface, `import ${specifier}`, name);
      if (HIDDEN.includes(name)) continue;
      if (symbol.flags & NAMED) this.#named(symbol, 'unknown');
      if (!(symbol.flags & SymbolFlags.Value)) continue;
      const types = this.#typesOf([symbol]);
      if (symbol.flags & SymbolFlags.Class) this.#properties(name, types, 'received');
      else add(this.#surface, `import ${specifier}`, name, ...this.#visit(name, types, 'received'));
      if (CONSTRUCTED_BY_PROGRAMS.includes(name))
        this.#calls(
          `${name}.constructor`,
          checker.getSignaturesOfType(types[0] as Type, SignatureKind.Construct),
          'received',
        );
    }
    // The module's type has only what exists at run time, and so lacks a class that is exported with `export type`.
    for (const module of this.#typesOf([checker.getSymbolAtLocation(file)]))
      for (const { name } of checker.getPropertiesOfType(module))
        add(this.#surface, `import ${specifier}`, name, 'value');
  }

  /**
   * A type that programs receive and pass back, such as a message, may gain fields that are always present. Such a
   * type marks its optional fields instead of its required ones.
   */
  finish(): Surface {
    for (const [owner, members] of Object.entries(this.#surface)) {
      const dropped = this.#received.has(owner) ? REQUIRED : 'optional';
      for (const [name, facts] of Object.entries(members)) members[name] = facts.filter((fact) => fact !== dropped);
    }
    return this.#surface;
  }

  #typesOf(symbols: readonly (Declared | undefined)[]): Type[] {
    return symbols.flatMap((symbol) => (symbol && this.#typeOf(symbol)) ?? []);
  }

  #named(symbol: Declared, usedAs: Direction): void {
    // `defineActors` returns a plugin only for the program to export. Programs write its handlers, and never call them.
    if (symbol.name === 'Plugin' && usedAs === 'received') return;
    // Programs pass instances of the package's classes back to it, but never implement them.
    const direction = symbol.flags & SymbolFlags.Class ? 'received' : usedAs;
    const key = `${symbol.id} ${direction}`;
    if (this.#visited.has(key) || HIDDEN.includes(symbol.name) || !isIn('src', symbol)) return;
    this.#visited.add(key);
    const type = this.#checker.getDeclaredTypeOfSymbol(symbol);
    for (const choice of this.#visit(symbol.name, [type], direction, type))
      add(this.#surface, `api ${symbol.name}`, choice);
  }

  /**
   * Records the members of unnamed types under `path`, and those of named types under their names.
   * @param declared the named type that `path` stands for.
   * @returns the string literals among the types, as facts.
   */
  #visit(path: string, types: readonly Type[], direction: Direction, declared?: Type): string[] {
    const checker = this.#checker;
    const choices: string[] = [];
    const objects: Type[] = [];
    const pending = new Set(types);
    for (const type of pending) {
      const alias = type.getAliasSymbol();
      // An alias from a library, such as `Partial<…>`, is expanded.
      const symbol = alias && !isIn('node_modules', alias) ? alias : type.getSymbol();
      const isNamed = type !== declared && symbol !== undefined && (symbol.flags & NAMED) !== 0;
      const isList = type.isTypeReference() && (checker.isArrayType(type) || checker.isTupleType(type));
      if (type.isStringLiteralType()) choices.push(`choice ${type.value}`);
      else if (isNamed || isList) {
        if (symbol) this.#named(symbol, direction);
        for (const inner of type.isTypeReference() ? checker.getTypeArguments(type) : type.getAliasTypeArguments())
          pending.add(inner);
      } else if (type.isUnionType()) for (const inner of type.getTypes()) pending.add(inner);
      else if (type.isObjectType() || type.isIntersectionType()) objects.push(type);
      else if (type.isIndexedAccessType()) pending.add(checker.getBaseConstraintOfType(type) ?? type);
    }
    if (objects.length === 0) return choices;
    const signatures = objects.flatMap((type) => checker.getSignaturesOfType(type, SignatureKind.Call));
    if (signatures.length > 0) this.#calls(path, signatures, direction);
    this.#properties(path, objects, direction);
    return choices;
  }

  /** A property is required if every alternative requires it. */
  #properties(path: string, alternatives: readonly Type[], direction: Direction): void {
    const owner = `api ${path}`;
    if (direction === 'received') this.#received.add(owner);
    const all = alternatives.flatMap((type) => this.#checker.getPropertiesOfType(type)).filter(isPublic);
    // The compiler's name for a key such as Symbol.asyncIterator ends in a serial number.
    for (const [name, symbols] of Map.groupBy(all, (one) => one.name.replace(/^.*@(\w+)@\d+$/, '[$1]'))) {
      if (HIDDEN.includes(`${path}.${name}`)) continue;
      const isRequired = symbols.filter(({ flags }) => !(flags & SymbolFlags.Optional)).length === alternatives.length;
      add(
        this.#surface,
        owner,
        name,
        direction === 'supplied' && (isRequired ? REQUIRED : 'optional'),
        ...symbols.map(this.#defaultOf),
        ...this.#visit(`${path}.${name}`, this.#typesOf(symbols), direction),
      );
    }
  }

  /** An argument is required if every overload requires it. */
  #calls(path: string, overloads: readonly Signature[], direction: Direction): void {
    const owner = `api ${path}()`;
    const lists = overloads.map((signature) => signature.getParameters());
    const results = new Set(overloads.flatMap((signature) => this.#checker.getReturnTypeOfSignature(signature) ?? []));
    this.#surface[owner] ??= {};
    for (let index = 0; lists.some((list) => index < list.length); index++) {
      const parameters = lists.map((list) => list[index]);
      const types = this.#typesOf(parameters);
      const choices = this.#visit(`${path}(argument ${index + 1})`, types, OF_ARGUMENTS[direction]);
      const isRequired = direction === 'received' && parameters.every(isRequiredArgument);
      add(this.#surface, owner, `argument ${index + 1}`, isRequired && REQUIRED, ...choices);
      // A function such as `definePlugin` returns its argument, which the program still has to write.
      for (const type of types) results.delete(type);
    }
    for (const choice of this.#visit(`${path}().result`, [...results], direction))
      add(this.#surface, owner, 'result', choice);
  }
}

export function exportSurface(): Surface {
  const compiler = new API({ cwd: root });
  try {
    const openProjects = [join(root, 'bin/tools/api-reference/tsconfig.json')];
    const [project] = compiler.createSnapshot({ openProjects }).getProjects();
    if (project === undefined) throw new Error(`the compiler could not open ${openProjects}`);
    const collector = new Collector(project.checker);
    for (const [subpath, target] of Object.entries(manifest.exports)) {
      const path = target.import.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts');
      const file = project.program.getSourceFile(join(root, path));
      if (file === undefined) throw new Error(`${openProjects} does not include the entry point ${path}`);
      collector.addModule(manifest.name + subpath.slice(1), file);
    }
    return collector.finish();
  } finally {
    compiler.close();
  }
}
