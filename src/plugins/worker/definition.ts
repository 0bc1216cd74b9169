/** Imports a plugin module and checks what it declares. */
import { existsSync } from 'node:fs';
import module from 'node:module';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import type { Plugin, Topics } from '../index.ts';
import type { Manifest, WorkerOptions } from '../worker-protocol.ts';
import { load, resolve } from './module-hooks.ts';

export const NAME = /^[A-Za-z][\w-]{0,63}$/;
export const NAME_HELP = '1 to 64 letters, digits, _ or -, starting with a letter';
const PATTERNS_MAX = 100;

type Check = (value: unknown, path: string) => void;

export function expect(isValid: boolean, path: string, value: unknown, allowed: string): void {
  if (!isValid) throw new TypeError(`${path} is ${inspect(value, { depth: 0 })}; expected ${allowed}`);
}

const rule =
  (allowed: string, test: (value: unknown) => boolean): Check =>
  (value, path) =>
    expect(test(value), path, value, allowed);
const optional =
  (check: Check): Check =>
  (value, path) =>
    value === undefined || check(value, path);
const oneOf = (...choices: unknown[]): Check => rule(choices.join(' or '), (value) => choices.includes(value));
const integer = (min: number, max: number): Check =>
  rule(
    `a whole number from ${min} to ${max}`,
    (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
  );
const handler = rule('a function', (value) => typeof value === 'function');
const topics = rule(`1 to ${PATTERNS_MAX} topic names or prefixes followed by *`, (value) => {
  const patterns = [value].flat();
  const isPattern = (one: unknown): boolean => typeof one === 'string' && /^([\w.-]{1,249}\*?|\*)$/.test(one);
  return patterns.length > 0 && patterns.length <= PATTERNS_MAX && patterns.every(isPattern);
});

/** Unknown members are errors, because a misspelled hook would silently never run. */
const object =
  (members: Readonly<Record<string, Check>>): Check =>
  (value, path) => {
    const names = Object.keys(members).join(', ');
    expect(typeof value === 'object' && value !== null, path, value, `an object with ${names}`);
    const given = value as Record<string, unknown>;
    for (const key of Object.keys(given))
      expect(Object.hasOwn(members, key), `a member of ${path}`, key, `one of ${names}`);
    for (const [key, check] of Object.entries(members)) check(given[key], `${path}.${key}`);
  };

const plugin = object({
  name: rule(NAME_HELP, (value) => typeof value === 'string' && NAME.test(value)),
  deadlineMs: optional(integer(100, 600_000)),
  intercept: optional(
    object({ topics, routesTo: optional(topics), onFailure: optional(oneOf('open', 'closed')), handle: handler }),
  ),
  consume: optional(
    object({ topics, from: optional(oneOf('begin', 'end')), batchMax: optional(integer(1, 100_000)), handle: handler }),
  ),
  start: optional(handler),
  receive: optional(handler),
  stop: optional(handler),
  onEvent: optional(handler),
  authenticate: optional(handler),
  identify: optional(handler),
});

export function checkDefinition(exported: unknown): Plugin<unknown> {
  expect(exported !== undefined, 'the default export', exported, 'definePlugin({ name, … })');
  plugin(exported, 'plugin');
  return exported as Plugin<unknown>;
}

export async function importPlugin(file: string): Promise<Plugin<unknown>> {
  if (!existsSync(file)) throw new Error('the file does not exist');
  if (module.registerHooks) module.registerHooks({ load, resolve });
  else module.register(`./module-hooks${import.meta.url.slice(-3)}`, import.meta.url);
  return checkDefinition((await import(pathToFileURL(file).href)).default);
}

export const listOf = (given: Topics | undefined): string[] => [given ?? []].flat();

export const manifestOf = (definition: Plugin<unknown>, defaults: WorkerOptions): Manifest => ({
  name: definition.name,
  deadlineMs: definition.deadlineMs ?? defaults.deadlineMs,
  onFailure: definition.intercept?.onFailure ?? defaults.onFailure,
  intercepts: listOf(definition.intercept?.topics),
  routesTo: listOf(definition.intercept?.routesTo),
  consumes: listOf(definition.consume?.topics),
  events: definition.onEvent !== undefined,
  authenticates: definition.authenticate !== undefined,
  identifies: definition.identify !== undefined,
});
