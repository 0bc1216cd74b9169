/**
 * Finds unknown options, which JavaScript callers would otherwise never hear of. An option is an error if ignoring it could
 * lose messages or send them to the wrong place or at the wrong time. Any other causes one warning.
 */
import { nearest } from '../base/nearest.ts';
import { invalidOption } from './errors.ts';
import type { Reporter } from './reporter.ts';

/** Maps an unknown name to what the caller should write instead. */
export type Advice = Readonly<Record<string, string>>;

export interface OptionRules {
  readonly names: ReadonlySet<string>;
  /** Unknown names that are errors. */
  readonly refused?: Advice;
  /** Unknown names with better advice than the nearest name, such as those of other clients. */
  readonly advised?: Advice;
  /** Known names whose misspellings are errors. */
  readonly guarded?: readonly string[];
  /** Every unknown name is an error, because the method is new or destructive. */
  readonly strict?: boolean;
}

/** The compiler demands every name of `T`, so the rules cannot fall behind the type. */
export function rulesOf<T>(names: Record<keyof T, 1>, rules: Omit<OptionRules, 'names'> = {}): OptionRules {
  return { names: new Set(Object.keys(names)), ...rules };
}

/** Gives the same advice for each of the space-separated names. */
export const advice = (names: string, text: string): Advice =>
  Object.fromEntries(names.split(' ').map((name) => [name, text]));

export const CALL_NAMES = { timeoutMs: 1, signal: 1 } as const;
const NO_DRY_RUN = advice('dryRun dryrun validateOnly', 'this method has no dry run');
export const CALL_OPTIONS: OptionRules = { names: new Set(Object.keys(CALL_NAMES)), refused: NO_DRY_RUN };
export const STRICT_CALL_OPTIONS: OptionRules = { ...CALL_OPTIONS, strict: true };
export const SIGNAL_OPTION: OptionRules = {
  names: new Set(['signal']),
  advised: advice('timeout timeoutMs', 'use signal: AbortSignal.timeout(ms)'),
};

/** Rules for a call that takes these names besides `timeoutMs` and `signal`. */
export const callOptions = (names: string, rules: Omit<OptionRules, 'names'> = {}): OptionRules => ({
  ...rules,
  names: new Set([...CALL_OPTIONS.names, ...names.split(' ')]),
  refused: { ...NO_DRY_RUN, ...rules.refused },
});

const USE_DRY_RUN = advice('dryrun validateOnly', 'use dryRun');
/** Rules for a destructive method. A misspelt `dryRun` would carry the call out. */
export const destructiveOptions = (names = '', rules: Omit<OptionRules, 'names'> = { strict: true }): OptionRules =>
  callOptions(`${names} dryRun seen final onImpact`.trim(), {
    ...rules,
    refused: { ...USE_DRY_RUN, ...rules.refused },
  });
export const DESTRUCTIVE_OPTIONS = destructiveOptions();
/** For a method that has always tolerated unknown options. */
export const LENIENT_DESTRUCTIVE_OPTIONS = destructiveOptions('', { guarded: ['dryRun'] });
export const CONDITIONAL_OPTIONS = destructiveOptions('ifVersion', { guarded: ['dryRun', 'ifVersion'] });

const lookUp = (table: Advice | undefined, name: string): string | undefined =>
  table !== undefined && Object.hasOwn(table, name) ? table[name] : undefined;

function suggestion(name: string, { names }: OptionRules): string | undefined {
  const known = [...names];
  return known.find((one) => one === `${name}Ms` || one === `${name}Max`) ?? nearest(name, known);
}

/** Names the unknown option, and says what to write instead. */
export function describeUnknown(where: string, name: string, rules: OptionRules, noun = 'option'): string {
  const close = suggestion(name, rules);
  const fallback = close === undefined ? `it takes ${[...rules.names].join(', ') || 'none'}` : `did you mean ${close}?`;
  const help = lookUp(rules.refused, name) ?? lookUp(rules.advised, name) ?? fallback;
  return `${where} has no ${noun} ${JSON.stringify(name.slice(0, 64))}; ${help}`;
}

export function isRefused(name: string, rules: OptionRules): boolean {
  if (rules.strict === true || lookUp(rules.refused, name) !== undefined) return true;
  if (rules.guarded === undefined || lookUp(rules.advised, name) !== undefined) return false;
  const close = suggestion(name, rules) ?? '';
  // Short names are within two edits of many unrelated words.
  return rules.guarded.includes(close) && close.slice(0, 2).toLowerCase() === name.slice(0, 2).toLowerCase();
}

/** @throws CallboardError INVALID_OPTION if ignoring an unknown option would do harm. */
export function checkOptions(reporter: Reporter, where: string, options: unknown, rules: OptionRules): void {
  if (options === undefined || options === null) return;
  if (
    typeof options !== 'object' ||
    Array.isArray(options) ||
    options instanceof Error ||
    options instanceof AbortSignal
  ) {
    const text = `${where} takes an object with the options ${[...rules.names].join(', ')}, not a value of type ${Object(options).constructor.name}`;
    if (rules.strict) throw invalidOption(text);
    reporter.mistake(where, () => text);
    return;
  }
  for (const name of Object.keys(options)) {
    if (rules.names.has(name) || Reflect.get(options, name) === undefined) continue;
    if (isRefused(name, rules)) throw invalidOption(describeUnknown(where, name, rules));
    reporter.mistake(`${where} ${name}`, () => describeUnknown(where, name, rules));
  }
}

/** Copies the options that the rules know, to pass them on to a method that takes fewer. */
export function pick<T extends object>(options: T, { names }: OptionRules): T {
  return Object.fromEntries(Object.entries(options).filter(([name]) => names.has(name))) as T;
}
