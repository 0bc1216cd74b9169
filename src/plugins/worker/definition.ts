/** Imports a plugin module and checks what it declares. */

import { existsSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import { type Duration, duration } from '../../client/options.ts';
import { HANDLER_NAME_HELP, isHandlerName } from '../../model/components/actor-requests.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import { PLUGIN_NAME, PLUGIN_NAME_HELP } from '../../model/components/plugins.ts';
import { parseBackoff } from '../../model/queues/backoff.ts';
import { jobQueueNameProblem, outcomeTopicsOf } from '../../model/queues/job.ts';
import { mergeQueueSettings } from '../../model/queues/queue-settings.ts';
import { checkName, isInternal } from '../../model/topics/topic.ts';
import type { Plugin, Topics } from '../index.ts';
import type { Manifest, WorkerOptions } from '../worker-protocol.ts';
import { checkOptions } from './options.ts';

export type AnyPlugin = Plugin<unknown, unknown>;
type Actors = NonNullable<AnyPlugin['actors']>;

/** A plugin with its checked options, and the members that follow from them. */
export interface Configured {
  readonly definition: AnyPlugin;
  readonly options: unknown;
}

const PATTERNS_MAX = 100;
const JOB_QUEUES_MAX = 20;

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

/** Text that is no backoff is left for the check to refuse. */
export const backoffOf = <T>(given: T) => (typeof given === 'string' ? (parseBackoff(given) ?? given) : given);

const flag = optional(oneOf(true, false));
const backoff = optional((given, path) => {
  const merged = mergeQueueSettings(undefined, { backoff: backoffOf(given) } as object, false);
  if (!merged.ok) throw new TypeError(`${path}: ${merged.fault.message}`);
});
const deadLetterTopic = optional(
  rule('a topic name', (value) => checkName('topic', value).ok && !isInternal(String(value))),
);
const retryPolicy = object({
  deliveriesMax: optional(
    rule('a whole number from 1, or -1', (value) => value === -1 || (Number.isInteger(value) && Number(value) >= 1)),
  ),
  backoff,
});
const reading = {
  topics,
  from: optional(oneOf('begin', 'end')),
  batchMax: optional(integer(1, 100_000)),
  deadLetterTopic,
};
const consumeMembers = object({
  ...reading,
  singleton: flag,
  retry: optional((value, path) => typeof value === 'boolean' || retryPolicy(value, path)),
  exactlyOnce: flag,
  store: flag,
  handle: handler,
});
const sinkMembers = object({
  ...reading,
  backoff,
  commit: optional(oneOf('offset', 'transaction', 'manual')),
  open: handler,
});
const consumer =
  (members: Check): Check =>
  (value, path) => {
    members(value, path);
    const { topics, store, exactlyOnce, deadLetterTopic = '' } = value as NonNullable<AnyPlugin['consume']>;
    expect(!store || exactlyOnce !== false, `${path}.exactlyOnce`, exactlyOnce, 'true, because of store');
    expect(
      !listOf(topics).includes(deadLetterTopic),
      `${path}.deadLetterTopic`,
      deadLetterTopic,
      'a topic that it does not consume',
    );
  };

const handlers: Check = (value, path) => {
  const entries = typeof value === 'object' && !Array.isArray(value) ? Object.entries(value ?? {}) : [];
  expect(entries.length > 0, path, value, 'an object with a function for each handler');
  for (const [name, one] of entries) {
    expect(isHandlerName(name), `a member of ${path}`, name, HANDLER_NAME_HELP);
    handler(one, `${path}.${name}`);
  }
};
const jobQueues = rule(`a list of up to ${JOB_QUEUES_MAX} names of job queues`, (value) => {
  const isName = (one: string): boolean => checkName('topic', one).ok && !isInternal(one) && !jobQueueNameProblem(one);
  return Array.isArray(value) && value.length <= JOB_QUEUES_MAX && value.every(isName);
});
const actorMembers = object({
  from: optional(object({ topics, key: optional(handler), start: reading.from })),
  jobs: optional(jobQueues),
  partitions: optional(integer(1, 256)),
  concurrency: optional(integer(1, 1_000)),
  retry: optional(object({ deliveriesMax: optional(integer(1, 100)), backoff })),
  keepRepliesFor: optional((value, path) => {
    const ms = duration(path, value as Duration);
    expect(ms >= 1_000 && ms <= 30 * 86_400_000, path, value, '1s to 30d');
  }),
  deadLetterTopic,
  version: optional(integer(1, 2 ** 31 - 1)),
  acceptForcedPromotion: optional(rule("a mirror's name", (value) => typeof value === 'string')),
  initial: handler,
  migrate: optional(handler),
  on: optional(handlers),
  receive: optional(handler),
  alarm: optional(handler),
});
const actors: Check = (value, path) => {
  actorMembers(value, path);
  const { version = 1, migrate, from, jobs = [], on, receive, deadLetterTopic: dead = '' } = value as Actors;
  if (from !== undefined || on === undefined) handler(receive, `${path}.receive`);
  expect(version === 1 || migrate !== undefined, `${path}.migrate`, migrate, 'a function, because version is above 1');
  const sources = [...listOf(from?.topics), ...jobs.flatMap(outcomeTopicsOf)];
  const isRead = sources.includes(dead) || /^plugin\.[\w-]+\.(inbox|repartition|state|retry|control)$/.test(dead);
  expect(!isRead, `${path}.deadLetterTopic`, dead, 'a topic that actors do not read');
};

const plugin = object({
  name: rule(PLUGIN_NAME_HELP, (value) => typeof value === 'string' && PLUGIN_NAME.test(value)),
  // An ArkType schema is a function.
  options: optional(rule('a JSON Schema or a Standard Schema', (value) => Object(value) === value)),
  configure: optional(handler),
  deadlineMs: optional(integer(100, 600_000)),
  intercept: optional(
    object({
      topics,
      routesTo: optional(topics),
      onFailure: optional(oneOf('open', 'closed')),
      guardMoves: flag,
      handle: handler,
    }),
  ),
  consume: optional(consumer(consumeMembers)),
  sink: optional(consumer(sinkMembers)),
  actors: optional(actors),
  singleton: optional(object({ backoff, deadLetterTopic, run: handler })),
  start: optional(handler),
  receive: optional(handler),
  stop: optional(handler),
  onEvent: optional(handler),
  authenticate: optional(handler),
  identify: optional(handler),
  concurrentLogins: optional(integer(1, 500)),
});

export function checkDefinition(exported: unknown): AnyPlugin {
  expect(exported !== undefined, 'the default export', exported, 'definePlugin({ name, … })');
  plugin(exported, 'plugin');
  const { consume, sink, actors } = exported as AnyPlugin;
  expect(!actors || !(consume ?? sink), 'plugin.actors', actors, 'none, because the plugin has consume or sink');
  expect(!consume || !sink, 'plugin.sink', sink, 'none, because the plugin has consume');
  return exported as AnyPlugin;
}

export async function configure(exported: unknown, given: object): Promise<Configured> {
  const declared = checkDefinition(exported);
  const options = await checkOptions(declared.options, given);
  if (declared.configure === undefined) return { definition: declared, options };
  return { definition: checkDefinition({ ...declared, ...(await declared.configure(options)) }), options };
}

export async function importPlugin({ file, options, pinned }: WorkerOptions & { file: string }): Promise<Configured> {
  if (!pinned && !existsSync(file)) throw new Error('the file does not exist');
  return configure((await import(pathToFileURL(file).href)).default, options);
}

export const isThenable = (value: unknown): boolean =>
  typeof (value as Partial<PromiseLike<unknown>>)?.then === 'function';

export const listOf = (given: Topics | undefined): string[] => [given ?? []].flat();

export const manifestOf = (definition: AnyPlugin, defaults: WorkerOptions): Manifest => ({
  name: definition.name,
  deadlineMs: definition.deadlineMs ?? defaults.deadlineMs,
  onFailure: definition.intercept?.onFailure ?? defaults.onFailure,
  intercepts: listOf(definition.intercept?.topics),
  routesTo: listOf(definition.intercept?.routesTo),
  guardMoves: definition.intercept?.guardMoves !== false,
  consumes: listOf((definition.consume ?? definition.sink ?? definition.actors?.from)?.topics).concat(
    definition.actors ? actorTopicsOf(definition.name).inbox : [],
  ),
  ...(definition.actors && { actorVersion: definition.actors.version ?? 1 }),
  events: definition.onEvent !== undefined,
  receives: definition.receive !== undefined,
  authenticates: definition.authenticate !== undefined,
  identifies: definition.identify !== undefined,
});
