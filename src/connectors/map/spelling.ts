/**
 * Reads and writes the JSON that `JSON.parse` would respell: numbers such as `1.10` and `-0`, and objects whose members
 * with integer names do not come first.
 */
import { STRING_OR_NUMBER } from './numbers.ts';

type Members = Record<string, unknown>;
type Replacer = (name: string, value: unknown) => unknown;

/** The sandbox's realm runs this function's source, so it uses nothing else of this module. */
export function createSpelling(stringOrNumber: RegExp) {
  // The realm replaces both for the library.
  const plainJson = globalThis.JSON;
  const { create } = Object;
  const TOKEN = new RegExp(`${stringOrNumber.source}|true|false|null|[[\\]{}]`, 'g');
  const ODD_NUMBER = /(?:^|[:,[\s])(?:-0(?!\.)|-?\d+(?:[eE]|\.(?:0{6}|\d*(?:0(?!\w)|[eE]))))/;
  const INTEGER_NAME = /["'](?:\d|\\u003\d)+["']\s*:/;

  /** A number with its text. It has no members that a path could find. */
  class Spelled {
    readonly #text: string;

    constructor(text: string) {
      this.#text = text;
    }

    toString(): string {
      return this.#text;
    }

    valueOf(): number {
      return Number(this.#text);
    }

    toJSON(): number {
      return this.valueOf();
    }
  }

  const numberOf = (text: string): number | object =>
    String(Number(text)) === text ? Number(text) : new Spelled(text);

  /** An object that lists its members in the order in which they were added. */
  function orderedObject(): Members {
    const names = new Set<string | symbol>();
    return new Proxy(create(null), {
      ownKeys: () => [...names],
      defineProperty: (target, name, member) => names.add(name) && Reflect.defineProperty(target, name, member),
      deleteProperty: (target, name) => !names.delete(name) || Reflect.deleteProperty(target, name),
    });
  }

  /** @param json valid JSON. */
  function parse(json: string, isOrdered = INTEGER_NAME.test(json)): unknown {
    const root: unknown[] = [];
    const open: unknown[] = [root];
    let name: string | undefined;
    for (const token of json.match(TOKEN) ?? []) {
      const [first, parent] = [token.charAt(0), open.at(-1)];
      if (first === '}' || first === ']') {
        open.pop();
        continue;
      }
      const value = first === '{' ? (isOrdered ? orderedObject() : create(null)) : itemOf(token, first);
      if (first === '{' || first === '[') open.push(value);
      if (Array.isArray(parent)) parent.push(value);
      else if (name === undefined) name = value;
      else [(parent as Members)[name], name] = [value, undefined];
    }
    return root[0];
  }

  function itemOf(token: string, first: string): unknown {
    if (first === '"') return token.includes('\\') ? plainJson.parse(token) : token.slice(1, -1);
    return first === '[' ? [] : first > '9' ? plainJson.parse(token) : numberOf(token);
  }

  function stringify(data: unknown, replace?: Replacer, space?: number): string {
    const numbers: unknown[] = [];
    function collect(this: Members, name: string, value: unknown): unknown {
      const result = replace ? replace(name, value) : value;
      if (Number.isFinite(result)) numbers.push(this[name] instanceof Spelled ? this[name] : result);
      return result;
    }
    let next = 0;
    const json = plainJson.stringify(data, collect, space);
    return json?.replace(stringOrNumber, (token) => (token[0] === '"' ? token : String(numbers[next++])));
  }

  /** The nodes of an expression's syntax tree. */
  function nodesOf(ast: unknown): Members[] {
    const nodes = new Set([ast as Members]);
    for (const node of nodes)
      for (const child of Object.values(node)) if (typeof child === 'object' && child) nodes.add(child as Members);
    return [...nodes];
  }

  /** An expression's number literals with their text. A node's position is its end, and its value includes a minus. */
  const literalsOf = (ast: unknown, text: string): [Members, string][] =>
    nodesOf(ast)
      .filter(({ type }) => type === 'number')
      .map((node) => {
        const [value, end] = [node.value as number, node.position as number];
        let start = end;
        while (/[\d.eE+-]/.test(text.charAt(start - 1))) start--;
        const digits = text.slice(start, end).match(stringOrNumber)?.at(-1)?.replace(/^-/, '');
        return [node, Number(digits) === Math.abs(value) ? (1 / value < 0 ? '-' : '') + digits : String(value)];
      });

  return {
    ...{ numberOf, orderedObject, parse, stringify, nodesOf, literalsOf },
    unwrap: (value: unknown): unknown => (value instanceof Spelled ? value.valueOf() : value),
    hasIntegerName: (text: string): boolean => INTEGER_NAME.test(text),
    /** Does not look for long numbers, which `mayBeInexact` finds. */
    mayBeRespelled: (json: string): boolean => ODD_NUMBER.test(json) || INTEGER_NAME.test(json),
  };
}

export const spelling = createSpelling(STRING_OR_NUMBER);
