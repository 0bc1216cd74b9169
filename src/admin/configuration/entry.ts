/** Reads the values of a configuration document. Every problem has the path of its value, from which the CLI finds the line. */

import { didYouMean } from '../../base/nearest.ts';
import { quoteShort } from '../../base/text.ts';
import { CallboardError } from '../../client/errors.ts';
import { parseQuantity, type Units, unitsHelp } from '../../model/units.ts';
import { RegistryError } from '../../schemas/registry.ts';
import { ApiError } from '../errors.ts';
import { ManagementError } from '../rabbitmq/errors.ts';

export const FINAL_ELSEWHERE = ', so make this change with its own command and --final';

export type Path = readonly (string | number)[];

export class Problem extends Error {
  readonly path: Path;

  constructor(path: Path, message: string) {
    super(message);
    this.path = path;
  }
}

const isRefusal = (error: unknown): error is Error =>
  error instanceof CallboardError
    ? !error.retryable
    : error instanceof ManagementError || error instanceof RegistryError || error instanceof ApiError;

/** Methods without a default require the value. They throw {@link Problem}. */
export class Entry {
  readonly value: unknown;
  readonly path: Path;

  constructor(value: unknown, path: Path = []) {
    this.value = value;
    this.path = path;
  }

  /** A key without a value counts as absent, as when its entries are commented out. */
  get given(): boolean {
    return this.value !== undefined && this.value !== null;
  }

  refuse(message: string): never {
    throw new Problem(this.path, message);
  }

  /** Runs a check of the broker's, and reports its refusal at this entry. */
  async check<T>(work: () => T | Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      if (isRefusal(error))
        this.refuse(error.message + (Object(error).code === 'UNDO_UNAVAILABLE' ? FINAL_ELSEWHERE : ''));
      throw error;
    }
  }

  entries(): [string, Entry][] {
    if (!this.given) return [];
    if (typeof this.value !== 'object' || Array.isArray(this.value)) this.#expected('a map of names and values');
    return Object.entries(this.value as object).map(([key, value]) => [key, new Entry(value, [...this.path, key])]);
  }

  fields<const Name extends string>(...names: readonly Name[]): Record<Name, Entry> {
    const given = new Map(this.entries());
    for (const [key, entry] of given)
      if (!names.some((name) => name === key))
        entry.refuse(`unknown field${didYouMean(key, names) || `; the fields here are ${names.join(', ')}`}`);
    const all = names.map((name) => [name, given.get(name) ?? new Entry(undefined, [...this.path, name])]);
    return Object.fromEntries(all);
  }

  items(): Entry[] {
    if (!this.given) return [];
    if (!Array.isArray(this.value)) this.#expected('a list, with a dash before each item');
    return this.value.map((value, index) => new Entry(value, [...this.path, index]));
  }

  /** A list, or one value. */
  texts(): string[] {
    return typeof this.value === 'string' ? [this.value] : this.items().map((item) => item.text());
  }

  text(byDefault?: string): string {
    const value = this.value ?? byDefault;
    if (typeof value === 'string') return value;
    // YAML reads 007 as 7, so the text cannot be recovered. It may also be a password.
    if (typeof value === 'number' || typeof value === 'boolean') this.refuse('must be text; put it in quotes');
    this.#expected('text');
  }

  /** The text of a setting's value. */
  scalar(): string {
    return ['string', 'number', 'boolean'].includes(typeof this.value)
      ? String(this.value)
      : this.#expected('a single value');
  }

  flag(byDefault: boolean): boolean {
    const value = this.value ?? byDefault;
    return typeof value === 'boolean' ? value : this.#expected('true or false');
  }

  integer(least: number, most: number, units: Units = {}): number {
    const value = parseQuantity(this.value, units);
    if (value !== undefined && value >= least && value <= most) return value;
    this.#expected(`a whole number from ${least} to ${most}${Object.keys(units).length > 0 ? unitsHelp(units) : ''}`);
  }

  choice<const Choice extends string>(choices: readonly Choice[], byDefault?: Choice): Choice {
    const value = this.value ?? byDefault;
    return choices.find((choice) => choice === value) ?? this.#expected(`one of ${choices.join(', ')}`);
  }

  #expected(what: string): never {
    const { value } = this;
    const kind = Array.isArray(value) ? 'a list' : typeof value === 'object' ? 'a map' : quoteShort(String(value));
    this.refuse(this.given ? `must be ${what}; it is ${kind}` : `is missing; it must be ${what}`);
  }
}
