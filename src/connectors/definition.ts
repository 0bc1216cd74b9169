/** Checks the definitions of the `connectors` setting, and replaces `${NAME}` in them. */

import { isRecord } from '../base/json.ts';
import { didYouMean } from '../base/nearest.ts';
import { HIDDEN } from '../base/printable.ts';
import { quoteShort, stringOfInput } from '../base/text.ts';
import { compileFilter } from '../filter/filter.ts';
import {
  CONNECTOR_NAME,
  CONNECTOR_NAME_HELP,
  CONNECTORS_MAX,
  namesOfConnector,
} from '../model/components/connectors.ts';
import { parseBackoff } from '../model/queues/backoff.ts';
import { mergeQueueSettings } from '../model/queues/queue-settings.ts';
import { oneOf, type Parser, text, time } from '../settings/parsers.ts';
import type { Settings } from '../settings/settings.ts';
import {
  type OptionsOf,
  type OptionTable,
  optional,
  required,
  type SinkKind,
  type SourceKind,
  topicName,
} from './kind.ts';
import { SINKS, SOURCES } from './kinds.ts';
import { Expression } from './map/expression.ts';
import type { RuleText } from './rule.ts';
import { Secrets, withoutUrlSecrets } from './secrets.ts';

export type Environment = Readonly<Record<string, string | undefined>>;
type Path = readonly string[];
type Members = Record<string, unknown>;

export interface DefinitionProblem {
  /** Starts with the connector's name. */
  readonly path: Path;
  readonly message: string;
  /** The node starts in spite of it, without this connector. */
  readonly isTolerated?: true;
}

export interface Definition extends RuleText {
  readonly name: string;
  readonly start: 'begin' | 'end';
  readonly unmatched: 'delete' | 'keep';
  readonly backoff: string;
  readonly mapDeadlineMs: number;
  readonly process: 'shared' | 'own';
  readonly deadLetterTopic: string;
  /** Local topics, as names or prefixes followed by `*`. */
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  readonly sink?: { readonly kind: SinkKind; readonly options: never };
  readonly source?: { readonly kind: SourceKind; readonly options: never; readonly topic: string | undefined };
  /** As it was written, without its secrets. */
  readonly shown: Members;
  readonly secrets: Secrets;
}

const VARIABLE = /\$(\$?)\{([A-Za-z_]\w*)\}/g;
/** As in a shell's `${NAME:-default}`. */
const VARIABLE_WITH_DEFAULT = /(?<!\$)\$\{([A-Z_][A-Z\d_]*):?[-=?]/;
const PATTERNS_MAX = 99;
const COMMA_HELP = 'if a value has a comma in it, put it in quotes';

const anything: Parser<unknown> = { allowed: 'a map', parse: (given) => (isRecord(given) ? given : undefined) };
const patterns: Parser<string[]> = {
  allowed: `a topic name, a prefix followed by *, or a list of up to ${PATTERNS_MAX} of those`,
  parse: (given) => {
    const all = [given].flat().map((one) => (one === '*' ? one : topicName(true).parse(one)));
    return all.length > 0 && all.length <= PATTERNS_MAX && !all.includes(undefined) ? (all as string[]) : undefined;
  },
};
const backoff: Parser<string> = {
  allowed: 'a delay such as 5s, a range such as 100ms..30s, or a list such as 1s,5s,1min, with no delay under 10 ms',
  parse: (given) => {
    const parsed = parseBackoff(stringOfInput(given));
    const isValid = parsed && mergeQueueSettings(undefined, { backoff: parsed }, false).ok;
    return isValid && !/(^|[.,])(0[a-z]*|\dms)($|[.,])/.test(String(given)) ? String(given) : undefined;
  },
};
export const COMMON = {
  from: optional(anything),
  to: optional(anything),
  where: optional(text),
  map: optional(text),
  tombstoneKey: optional(text),
  unmatched: optional(oneOf('delete', 'keep'), 'delete'),
  mapDeadlineMs: optional(time(10, 10_000), 1_000),
  backoff: optional(backoff, '100ms..10s'),
  process: optional(oneOf('shared', 'own'), 'shared'),
  deadLetterTopic: optional(topicName()),
};
export const FROM_TOPIC = { topic: required(patterns), start: optional(oneOf('begin', 'end'), 'begin' as const) };
export const TO_TOPIC = { topic: required(topicName()) };

/** Returns why a part of the rule does not compile. */
export async function checkRule({ where, map, tombstoneKey }: RuleText): Promise<DefinitionProblem[]> {
  const problems: DefinitionProblem[] = [];
  const filter = compileFilter(where ?? '');
  if (!filter.ok) problems.push({ path: ['where'], message: filter.fault.message });
  for (const [option, expression] of Object.entries({ map, tombstoneKey })) {
    const message = expression === undefined ? undefined : await Expression.problemOf(expression);
    if (message !== undefined) problems.push({ path: [option], message });
  }
  return problems;
}

class Reader {
  readonly problems: DefinitionProblem[] = [];
  readonly secrets = new Secrets();
  readonly #environment: Environment;
  readonly #settings: Settings;

  constructor(environment: Environment, settings: Settings) {
    this.#environment = environment;
    this.#settings = settings;
  }

  refuse(path: Path, message: string): void {
    this.problems.push({ path, message });
  }

  /** Returns the parsed members, and the members as they may be shown. */
  members(table: OptionTable, given: unknown, path: Path): { values: Members; shown: Members } {
    const [values, shown]: [Members, Members] = [{}, {}];
    const names = Object.keys(table);
    if (!isRecord(given)) {
      this.refuse(path, `must be a map with ${names.join(', ')}`);
      return { values, shown };
    }
    for (const name of Object.keys(given).filter((one) => !names.includes(one))) {
      const hint = didYouMean(name, names);
      if (mayBeSecret(table, given as Members, name, hint !== ''))
        this.refuse(path, `has an unknown option; ${COMMA_HELP}`);
      else this.refuse([...path, name], `unknown option${hint || `; expected ${names.join(', ')}`}`);
    }
    for (const [name, option] of Object.entries(table)) {
      const written = (given as Members)[name];
      values[name] = option.byDefault;
      if (written === undefined && option.isRequired) this.refuse(path, `needs ${name}: ${option.allowed}`);
      if (written === undefined) continue;
      const before = this.problems.length;
      const isNested = option.parse === anything.parse;
      const value = isNested ? written : this.#substitute(written, [...path, name], option.isSecret === true);
      shown[name] = shownOf(written, option.isSecret === true);
      if (this.problems.length > before) continue;
      values[name] = option.parse(value);
      // Text that was meant to be a URL may have a password anywhere.
      const quoted = isNested || /ur[il]/i.test(name) ? '' : `; it is ${JSON.stringify(shown[name]).slice(0, 200)}`;
      if (values[name] === undefined)
        this.refuse([...path, name], `must be ${option.allowed}${quoted}${hintOf(option, value)}`);
    }
    return { values, shown };
  }

  /** Reads `{ KIND: options }`. */
  async side<Kind extends SinkKind | SourceKind>(
    kinds: Readonly<Record<string, () => Promise<Kind>>>,
    given: unknown,
    path: Path,
  ): Promise<{ kind: Kind; options: never; shown: Members } | undefined> {
    const [name = '', ...others] = Object.keys(given ?? {});
    const known = [...new Set(['topic', ...Object.keys(kinds)])];
    if (!Object.hasOwn(kinds, name) || others.length > 0) {
      const stray = [name, ...others].find((one) => one !== '' && !Object.hasOwn(kinds, one)) ?? others[0];
      const hint = stray === undefined ? '' : didYouMean(stray, known);
      this.refuse(
        stray === undefined || mayBeSecret({}, given as Members, stray, true) ? path : [...path, stray],
        `expected exactly one of ${known.join(', ')}${hint}`,
      );
      return undefined;
    }
    const kind = await (kinds[name] as () => Promise<Kind>)();
    const written = (given as Members)[name];
    const isShort = kind.shorthand !== undefined && !isRecord(written);
    const before = this.problems.length;
    const at = [...path, name];
    const { values, shown } = this.members(kind.options, isShort ? { [kind.shorthand]: written } : written, at);
    const options = values as never;
    if (this.problems.length === before)
      await kind.check?.(options, (option, message) => this.refuse([...at, option], message), this.#settings);
    if (this.problems.length > before) return undefined;
    const message = kind.checkUrl?.(options);
    if (message !== undefined) this.problems.push({ path: [...at, 'url'], message, isTolerated: true });
    return { kind, options, shown: { [name]: isShort ? shown[kind.shorthand] : shown } };
  }

  #substitute(value: unknown, path: Path, isSecret: boolean): unknown {
    if (Array.isArray(value)) return value.map((item) => this.#substitute(item, path, isSecret));
    if (isRecord(value))
      return Object.fromEntries(
        Object.entries(value).map(([name, member]) => [name, this.#substitute(member, [...path, name], isSecret)]),
      );
    if (typeof value !== 'string') {
      if (isSecret && typeof value === 'number') this.secrets.add(String(value));
      return value;
    }
    const [, withDefault] = VARIABLE_WITH_DEFAULT.exec(value) ?? [];
    if (withDefault) this.refuse(path, `a variable cannot have a default; write \${${withDefault}}`);
    const variables: [string, string][] = [];
    const result = value.replace(VARIABLE, (whole: string, escaped: string, name: string) => {
      const found = Object.hasOwn(this.#environment, name) ? this.#environment[name] : undefined;
      if (escaped) return whole.slice(1);
      if (found === undefined) this.refuse(path, `the environment variable ${name} is not set`);
      else variables.push([found, whole]);
      return found ?? '';
    });
    this.secrets.addPartsOf(result);
    // The token of a header such as "Bearer TOKEN" may be quoted on its own.
    if (isSecret) for (const part of [result, result.slice(result.lastIndexOf(' ') + 1)]) this.secrets.add(part);
    for (const [found, whole] of variables) this.secrets.add(found, whole);
    return result;
  }
}

const isBare = (value: unknown): boolean => value === null || value === '';

/** In YAML, `{ password: one,two }` has a member `two`, and `{ password: one,two: three }` gives it a value. */
function mayBeSecret(table: OptionTable, given: Members, name: string, isMisspelt: boolean): boolean {
  const names = Object.keys(given);
  const isSecretText = (one = ''): boolean => table[one]?.isSecret === true && !isRecord(given[one]);
  if (isBare(given[name]))
    return names.some((one) => table[one]?.isSecret || stringOfInput(given[one]).includes('://'));
  return !isMisspelt && isSecretText(names.slice(0, names.indexOf(name)).findLast((one) => Object.hasOwn(table, one)));
}

/** Says what to change in a value that was refused, which may be hidden. */
function hintOf({ parse }: Parser<unknown>, value: unknown): string {
  if (typeof value === 'number' || typeof value === 'boolean')
    return parse(String(value)) === undefined ? '' : '; put it in quotes';
  if (!isRecord(value) || parse({}) === undefined) return '';
  if (Object.values(value).includes(null)) return `; a name has no value: ${COMMA_HELP}`;
  const [name, member] =
    Object.entries(value).find((member) => parse(Object.fromEntries([member])) === undefined) ?? [];
  return name === undefined
    ? ''
    : `; check ${quoteShort(name)}${typeof member === 'number' ? ', and put it in quotes' : ''}`;
}

function shownOf(value: unknown, isSecret: boolean): unknown {
  if (Array.isArray(value)) return value.map((item) => shownOf(item, isSecret));
  if (isRecord(value))
    return Object.fromEntries(
      Object.entries(value).map(([name, member]) => [
        isSecret && member === null ? HIDDEN : name,
        shownOf(member, isSecret),
      ]),
    );
  if (typeof value === 'string' && /^\$\{\w+\}$/.test(value)) return value;
  if (isSecret) return HIDDEN;
  return typeof value === 'string' ? withoutUrlSecrets(value) : value;
}

type Sides = Pick<Definition, 'start' | 'reads' | 'writes' | 'sink' | 'source' | 'shown'>;

async function readSides(
  reader: Reader,
  name: string,
  { from, to }: Members,
  settings: Settings,
): Promise<Sides | undefined> {
  const isInbound = from !== undefined && !Object.keys(from as object).some((key) => Object.hasOwn(FROM_TOPIC, key));
  if (isInbound) {
    const source = await reader.side(SOURCES, from, [name, 'from']);
    const local = to === undefined ? undefined : reader.members(TO_TOPIC, to, [name, 'to']);
    if (source === undefined) return undefined;
    const { kind, options } = source;
    if (local && kind.choosesTopics) reader.refuse([name, 'to'], 'must be left out, because each row names its topic');
    const topic = local?.values.topic as string | undefined;
    const writes = local ? [topic as string] : (kind.writes?.(options, settings) ?? []);
    if (writes.length === 0) reader.refuse([name], 'needs to: { topic: NAME }');
    const shown = { from: source.shown, to: local?.shown };
    return { start: 'begin', reads: [], writes, source: { kind, options, topic }, shown };
  }
  const local = from === undefined ? undefined : reader.members(FROM_TOPIC, from, [name, 'from']);
  const sink = await reader.side(SINKS, to, [name, 'to']);
  if (sink === undefined) return undefined;
  const { kind, options } = sink;
  const reads = (local?.values.topic as string[] | undefined) ?? kind.reads?.(options, settings) ?? [];
  if (local === undefined && reads.length === 0) reader.refuse([name], 'needs from: { topic: NAME }');
  const start = local?.values.start === 'end' ? 'end' : 'begin';
  const writes = kind.writes?.(options, settings) ?? [];
  return { start, reads, writes, sink: { kind, options }, shown: { from: local?.shown, to: sink.shown } };
}

export async function readDefinition(
  name: string,
  given: unknown,
  environment: Environment,
  settings: Settings,
): Promise<Definition | DefinitionProblem[]> {
  if (!CONNECTOR_NAME.test(name))
    return [{ path: [name], message: `the name is ${quoteShort(name)}; expected ${CONNECTOR_NAME_HELP}` }];
  const reader = new Reader(environment, settings);
  const { values, shown } = reader.members(COMMON, given, [name]);
  const sides = isRecord(given) ? await readSides(reader, name, values, settings) : undefined;
  const { from: _from, to: _to, ...common } = values as OptionsOf<typeof COMMON>;
  for (const { path, message } of await checkRule(common)) reader.refuse([name, ...path], message);
  if (sides && common.tombstoneKey !== undefined && !sides.sink?.kind.takesTombstoneKey?.(sides.sink.options))
    reader.refuse([name, 'tombstoneKey'], 'needs postgres with tombstones: delete, or topic with key');
  if (sides && shown.unmatched === 'delete' && (!sides.sink || sides.sink.kind.deletes?.(sides.sink.options) === false))
    reader.refuse([name, 'unmatched'], 'delete needs an outgoing connector whose target deletes keys');
  const { problems, secrets } = reader;
  if (sides === undefined || problems.length > 0)
    return problems.map((problem) => ({ ...problem, message: secrets.scrub(problem.message) }));
  const { deadLetterTopic = namesOfConnector(name).deadLetterTopic } = common;
  return { ...common, ...sides, name, secrets, deadLetterTopic, shown: { ...shown, ...sides.shown } };
}

/** A wildcard does not read the topics that belong to plugins. */
function overlap(written: string, read: string): boolean {
  const [one, other] = [written.replace(/\*$/, ''), read.replace(/\*$/, '')];
  if (read.endsWith('*') && /^plugin\.[\w-]+\.(dlq|retry)$/.test(written)) return false;
  return (
    one === other || (written.endsWith('*') && other.startsWith(one)) || (read.endsWith('*') && one.startsWith(other))
  );
}

/** Returns the names on a way from the connector back to itself, along which a message would be copied for ever. */
export function cycleOf(start: Definition, all: readonly Definition[]): string[] | undefined {
  const feeds = (one: Definition, other: Definition): boolean =>
    [...one.writes, one.deadLetterTopic].some((written) =>
      [...other.reads, namesOfConnector(other.name).retryTopic].some((read) => overlap(written, read)),
    );
  const unvisited = new Set(all.filter(({ name }) => name !== start.name));
  const visit = (current: Definition, way: string[]): string[] | undefined => {
    if (feeds(current, start)) return [...way, start.name];
    for (const next of unvisited) {
      const found = feeds(current, next) && unvisited.delete(next) && visit(next, [...way, next.name]);
      if (found) return found;
    }
    return undefined;
  };
  return visit(start, [start.name]);
}

/** Returns what may be wrong with pairs of valid definitions. */
export const warningsOf = (all: readonly Definition[]): string[] =>
  all.flatMap(({ name, source }) =>
    all.flatMap((other) => {
      const warning = other.sink && source?.kind.warnOf?.(source.options, other.sink);
      return warning === undefined ? [] : `connectors ${other.name} and ${name}: ${warning}`;
    }),
  );

/**
 * @param running the definitions that stay in force if their successors are refused.
 * @returns each connector's definition or problems.
 */
export async function readDefinitions(
  given: Members,
  environment: Environment,
  settings: Settings,
  running: readonly Definition[] = [],
): Promise<Map<string, Definition | DefinitionProblem[]>> {
  const results = new Map<string, Definition | DefinitionProblem[]>();
  for (const [name, written] of Object.entries(given))
    results.set(name, await readDefinition(name, written, environment, settings));
  const inForce = new Map(running.filter(({ name }) => results.has(name)).map((one) => [one.name, one]));
  const valid = [...results.values()].filter((result): result is Definition => !Array.isArray(result));
  const wanted = [...new Map([...inForce, ...valid.map((one) => [one.name, one] as const)]).values()];
  // Without a cycle among the new definitions, they are not compared with those that they replace.
  if (valid.every((one) => cycleOf(one, wanted) === undefined)) for (const one of valid) inForce.set(one.name, one);
  const admitted = new Set(running.map(({ name }) => name).filter((name) => results.has(name)));
  for (const definition of valid) {
    const { name } = definition;
    const cycle = cycleOf(definition, [...inForce.values()]);
    const problem = cycle
      ? { path: [name, 'to'], message: `its output or dead letters would come back to it: ${cycle.join(' -> ')}` }
      : !admitted.has(name) &&
        admitted.size >= CONNECTORS_MAX && { path: [name], message: `a node can have ${CONNECTORS_MAX} connectors` };
    if (problem) results.set(name, [problem]);
    else {
      inForce.set(name, definition);
      admitted.add(name);
    }
  }
  return results;
}
