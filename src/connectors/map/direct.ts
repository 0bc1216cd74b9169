/**
 * Evaluates the commonest JSONata expressions as closures, which is many times faster than the library. It takes time
 * linear in the expression, and gives up on anything unusual, such as an array on a path, or an operand of another type.
 */
import type { ExprNode } from 'jsonata';
import { spelling } from './spelling.ts';

const { unwrap } = spelling;

export interface Scope {
  /** The value, which is an object. */
  readonly data: object;
  /** The data is that of spelling.ts. */
  readonly isSpelled?: boolean;
  variable(name: string): unknown;
}

/** The library must evaluate this input. */
export const UNUSUAL = Symbol('unusual');

export type Direct = (scope: Scope) => unknown;
type Node = ExprNode & Readonly<Record<string, unknown>>;
type Operation = (left: never, right: never) => unknown;

/** Any other member of a node, such as a predicate or a grouping, changes its meaning. */
const MEMBERS = new Set(
  'type value position steps lhs rhs expression expressions condition then else procedure arguments'.split(' '),
);

const ARITHMETIC: Readonly<Record<string, Operation>> = {
  '+': (left: number, right: number) => left + right,
  '-': (left: number, right: number) => left - right,
  '*': (left: number, right: number) => left * right,
  '/': (left: number, right: number) => left / right,
  '%': (left: number, right: number) => left % right,
};
const ORDER: Readonly<Record<string, Operation>> = {
  '<': (left, right) => left < right,
  '<=': (left, right) => left <= right,
  '>': (left, right) => left > right,
  '>=': (left, right) => left >= right,
};

const toText = (value: unknown): unknown => {
  if (typeof value === 'string' || value === undefined) return value;
  return Number.isSafeInteger(value) || typeof value === 'boolean' ? String(value) : UNUSUAL;
};
const ofText = (change: (text: string) => unknown) => (value: unknown) =>
  typeof value === 'string' ? change(value) : UNUSUAL;
const FUNCTIONS = new Map<unknown, (value: unknown) => unknown>([
  ['string', toText],
  ['uppercase', ofText((text) => text.toUpperCase())],
  ['lowercase', ofText((text) => text.toLowerCase())],
  ['exists', (value) => (value === UNUSUAL ? value : value !== undefined)],
  [
    'fromMillis',
    (value) =>
      Number.isInteger(value) && Math.abs(Number(value)) < 8e15 ? new Date(Number(value)).toISOString() : UNUSUAL,
  ],
]);

const isScalar = (value: unknown): boolean => ['string', 'number', 'boolean'].includes(typeof value) || value === null;

/** These may replace long numbers, whose digits decide their order. */
const areClose = (left: number, right: number): boolean =>
  left !== right && Math.abs(left - right) <= Math.abs(left) * 1e-12;

function operationOf(operator: string): ((left: unknown, right: unknown) => unknown) | undefined {
  const [calculate, compare] = [ARITHMETIC[operator], ORDER[operator]];
  if (calculate)
    return (left, right) => {
      const result = typeof left === 'number' && typeof right === 'number' && calculate(left as never, right as never);
      return Number.isFinite(result) ? result : UNUSUAL;
    };
  if (compare)
    return (left, right) =>
      typeof left === typeof right &&
      (typeof left === 'number' ? !areClose(left, right as number) : typeof left === 'string')
        ? compare(left as never, right as never)
        : UNUSUAL;
  if (operator === '=' || operator === '!=')
    return (left, right) => (isScalar(left) && isScalar(right) ? (left === right) === (operator === '=') : UNUSUAL);
  if (operator === 'and' || operator === 'or')
    return (left, right) => {
      if (typeof left !== 'boolean' || typeof right !== 'boolean') return UNUSUAL;
      return operator === 'and' ? left && right : left || right;
    };
  if (operator !== '&') return undefined;
  return (left, right) => {
    const [first = '', second = ''] = [toText(left), toText(right)];
    return first === UNUSUAL || second === UNUSUAL ? UNUSUAL : `${first}${second}`;
  };
}

function compilePath([first, ...rest]: readonly Node[], variables: readonly string[]): Direct | undefined {
  if (first === undefined) return undefined;
  const start = first.type === 'name' ? (scope: Scope) => scope.data : compileDirect(first, variables);
  const steps = first.type === 'name' ? [first, ...rest] : rest;
  const isSimple = steps.every((step) => step.type === 'name' && Object.keys(step).every((key) => MEMBERS.has(key)));
  if (!start || !isSimple || (first.type !== 'name' && first.type !== 'variable')) return undefined;
  const names = steps.map(({ value }) => String(value));
  return (scope) => {
    let value = start(scope);
    for (const name of names) {
      if (Array.isArray(value)) return UNUSUAL;
      if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) return undefined;
      value = (value as Record<string, unknown>)[name];
    }
    return value;
  };
}

function compileObject(pairs: readonly (readonly [Node, Node])[], variables: readonly string[]): Direct | undefined {
  const names = pairs.map(([key]) => String(key.value));
  const members = pairs.map(([, value]) => compileDirect(value, variables));
  const isPlain = ([key]: readonly [Node, Node]): boolean =>
    key.type === 'string' && compileDirect(key, variables) !== undefined && !/^_/.test(key.value);
  if (!pairs.every(isPlain) || members.includes(undefined) || new Set(names).size < names.length) return undefined;
  const hasIntegerName = names.some((name) => /^\d+$/.test(name));
  return (scope) => {
    const result = hasIntegerName && scope.isSpelled ? spelling.orderedObject() : {};
    for (let index = 0; index < names.length; index++) {
      const value = (members[index] as Direct)(scope);
      if (value === UNUSUAL) return value;
      if (value !== undefined) result[names[index] as string] = value;
    }
    return result;
  };
}

/** Returns undefined if the expression uses anything that only the library has. */
export function compileDirect(given: unknown, variables: readonly string[]): Direct | undefined {
  const node = given as Node;
  if (!Object.keys(node).every((key) => MEMBERS.has(key))) return undefined;
  const compile = (part: unknown): Direct | undefined => compileDirect(part, variables);
  const { type, value } = node;
  switch (type as string) {
    case 'string':
    case 'number':
    case 'value':
      return () => value;
    case 'variable':
      if (value === '' || value === '$') return (scope) => scope.data;
      return variables.includes(value) ? (scope) => scope.variable(value) : undefined;
    case 'path':
      return compilePath(node.steps as Node[], variables);
    case 'block':
      return node.expressions?.length === 1 ? compile(node.expressions[0]) : undefined;
    case 'unary':
      return value === '{' ? compileObject(node.lhs as [Node, Node][], variables) : undefined;
    case 'binary': {
      const [left, right, operate] = [compile(node.lhs), compile(node.rhs), operationOf(value)];
      return left && right && operate && ((scope) => operate(unwrap(left(scope)), unwrap(right(scope))));
    }
    case 'condition': {
      const [test, yes] = [compile(node.condition), compile(node.then)];
      const no = node.else === undefined ? () => undefined : compile(node.else);
      if (!test || !yes || !no) return undefined;
      return (scope) => {
        const result = test(scope);
        return typeof result === 'boolean' ? (result ? yes : no)(scope) : UNUSUAL;
      };
    }
    case 'function': {
      const { procedure, arguments: [first, ...others] = [] } = node;
      const isNamed = procedure?.type === 'variable' && Object.keys(procedure).every((key) => MEMBERS.has(key));
      const apply = isNamed && others.length === 0 ? FUNCTIONS.get(procedure.value) : undefined;
      const argument = first && compile(first);
      return apply && argument && ((scope) => apply(unwrap(argument(scope))));
    }
    default:
      return undefined;
  }
}
