/** The building blocks of the settings tables. */

import { parseHostPort } from '../base/host-port.ts';
import { isRecord } from '../base/json.ts';
import { stringOfInput } from '../base/text.ts';
import { checkName, isInternal } from '../model/topics/topic.ts';
import { BYTE_UNITS, NO_UNITS, parseQuantity, showBytes, TIME_UNITS, type Units, unitsHelp } from '../model/units.ts';

/** Host properties that determine default settings. */
export interface Machine {
  readonly cores: number;
  /** The container's memory limit if there is one, otherwise physical memory. */
  readonly memoryBytes: number;
  /** Whether the log is written to a terminal. */
  readonly terminal: boolean;
}

export interface Rule<T> {
  readonly description: string;
  /** Describes the accepted values, for help and error messages. */
  readonly allowed: string;
  /** Parses a YAML scalar or a string. Returns undefined if the value is invalid. */
  parse(given: unknown): T | undefined;
  byDefault(machine: Machine): T;
  /** Describes the default if it depends on the machine. */
  readonly defaultText?: string;
  /** The value is never shown. */
  readonly secret?: boolean;
}
export type Parser<T> = Pick<Rule<T>, 'allowed' | 'parse'>;

export const setting = <T>(description: string, parser: Parser<T>, byDefault: T): Rule<T> => ({
  description,
  ...parser,
  byDefault: () => byDefault,
});

export function integer(min: number, max: number): Parser<number> {
  return inUnits(NO_UNITS, `a whole number from ${min} to ${max}`, (value) => value >= min && value <= max);
}

export function time(min: number, max: number): Parser<number> {
  const allowed = `a whole number from ${min} to ${max}${unitsHelp(TIME_UNITS)}`;
  return inUnits(TIME_UNITS, allowed, (value) => value >= min && value <= max);
}

export function bytes(min: number, max: number): Parser<number> {
  const allowed = `bytes from ${showBytes(min)} to ${showBytes(max)}, as a number or like 64KiB, 16MiB, 2GiB`;
  return inUnits(BYTE_UNITS, allowed, (value) => value >= min && value <= max);
}

/** Accepts an integer with an optional unit suffix. */
function inUnits(units: Units, allowed: string, check: (value: number) => boolean): Parser<number> {
  const parse = (given: unknown): number | undefined => {
    const value = parseQuantity(given, units);
    return value !== undefined && check(value) ? value : undefined;
  };
  return { allowed, parse };
}

export const ratio: Parser<number> = {
  allowed: 'a number from 0 to 0.9',
  parse: (given) => {
    const value = typeof given === 'string' && given.trim() !== '' ? Number(given) : given;
    return typeof value === 'number' && value >= 0 && value <= 0.9 ? value : undefined;
  },
};

const words = { true: true, yes: true, on: true, '1': true, false: false, no: false, off: false, '0': false };
export const boolean: Parser<boolean> = {
  allowed: 'true or false',
  parse: (given) => {
    const word = stringOfInput(given).toLowerCase();
    return Object.hasOwn(words, word) ? words[word as keyof typeof words] : undefined;
  },
};

/** A string that passes a check. */
export const matching = (allowed: string, accepts: (given: string) => boolean): Parser<string> => ({
  allowed,
  parse: (given) => (typeof given === 'string' && accepts(given) ? given : undefined),
});

export const matchingOrEmpty = (allowed: string, accepts: (given: string) => boolean): Parser<string> =>
  matching(`${allowed}, or empty`, (given) => given === '' || accepts(given));

export const topicNameUpTo = (charsMax: number): Parser<string> =>
  matching(
    `a topic name of up to ${charsMax} characters`,
    (name) => name.length <= charsMax && checkName('topic', name).ok && !isInternal(name),
  );

export const text = matching('a non-empty string', (given) => given !== '' && !given.includes('\0'));

/** An optional address; the empty string means unset. */
export const address = matchingOrEmpty('a host, host:port', (given) => parseHostPort(given) !== undefined);

export function oneOf<const T extends string>(...choices: readonly T[]): Parser<T> {
  return {
    allowed: choices.join(' or '),
    parse: (given) => choices.find((choice) => choice === stringOfInput(given).toLowerCase()),
  };
}

/** The empty string means unset. */
export const optionalText: Parser<string> = {
  allowed: 'a string, or empty',
  parse: (given) => (given === '' ? '' : text.parse(given)),
};

/** A setting that is empty by default, and whose value is never shown. */
export const secretSetting = (description: string, parser = optionalText): Rule<string> => ({
  ...setting(description, parser, ''),
  secret: true,
});

export const splitList = (value: string): string[] =>
  value
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');

/** Accepts a comma-separated string or a YAML sequence, and stores it as a comma-separated string. */
export function list(item: string, check: (item: string) => boolean): Parser<string> {
  return {
    allowed: `a comma-separated list of ${item}`,
    parse: (given) => {
      const isSequence = Array.isArray(given) && !given.flat(Number.POSITIVE_INFINITY).some(isRecord);
      const items = typeof given === 'string' || isSequence ? splitList(String(given)) : undefined;
      return items?.every(check) ? items.join() : undefined;
    },
  };
}

export const listOf = (choices: readonly string[]) => list(choices.join(', '), (item) => choices.includes(item));

/** Reports a setting that breaks a constraint. */
export type Refuse<Checked> = (key: keyof Checked, message: string) => void;

export type SettingsOf<Rules> = { readonly [K in keyof Rules]: Rules[K] extends Rule<infer T> ? T : never };

type Section<All, Name extends string> = {
  readonly [Key in keyof All as Key extends `${Name}.${infer Rest}` ? Rest : never]: All[Key];
};

/** The settings of one section without their prefix, such as `port` for `mqtt.port`. */
export function sectionOf<All extends object, Name extends string>(settings: All, name: Name): Section<All, Name> {
  const own = Object.entries(settings).filter(([key]) => key.startsWith(`${name}.`));
  return Object.fromEntries(own.map(([key, value]) => [key.slice(name.length + 1), value])) as Section<All, Name>;
}
