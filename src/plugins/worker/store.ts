/** The keyed store as one call of a handler sees it: the committed values, below the changes that are not committed yet. */
import { KIB } from '../../model/limits.ts';
import type { KeyedStore } from '../index.ts';
import { expect } from './definition.ts';

const KEY_CHARS_MAX = KIB;
const VALUE_BYTES_MAX = 256 * KIB;

/** JSON by key. Text takes less memory than objects, and a handler cannot change it by accident. */
export type StoredValues = Map<string, string>;
/** Null deletes the key. */
export type StoreChanges = Map<string, string | null>;

const survivesJson = (value: unknown): boolean =>
  typeof value === 'number'
    ? Number.isFinite(value)
    : ![Map, Set, WeakMap, WeakSet, Promise, RegExp, ArrayBuffer].some((kind) => value instanceof kind);

export function applyChanges(values: StoredValues, changes: StoreChanges): void {
  for (const [key, json] of changes)
    if (json === null) values.delete(key);
    else values.set(key, json);
}

export class StoreView implements KeyedStore {
  /** The changes of this call. They are discarded if it fails. */
  readonly changes: StoreChanges = new Map();
  readonly #committed: StoredValues;
  readonly #earlier: StoreChanges;
  readonly #checkOpen: () => void;

  /** @param earlier the changes of earlier calls in the same transaction. */
  constructor(committed: StoredValues, earlier: StoreChanges, checkOpen: () => void) {
    this.#committed = committed;
    this.#earlier = earlier;
    this.#checkOpen = checkOpen;
  }

  get size(): number {
    let { size } = this.#committed;
    for (const key of this.#changedKeys()) size += Number(this.has(key)) - Number(this.#committed.has(key));
    return size;
  }

  has(key: string): boolean {
    return this.#read(key) !== null;
  }

  get<T>(key: string): T | undefined {
    const json = this.#read(key);
    return json === null ? undefined : JSON.parse(json);
  }

  set(key: string, value: unknown): void {
    this.#checkKey(key);
    const json: string | undefined = JSON.stringify(value);
    expect(json !== undefined || value === undefined, `the value of ${key}`, value, 'a JSON value');
    // What JSON cannot hold becomes an empty object or null.
    if (json?.includes('{}') || json?.includes('null'))
      JSON.stringify(value, (_, part: unknown) => {
        expect(survivesJson(part), `the value of ${key}`, part, 'a JSON value, without Map, Set, Promise or NaN');
        return part;
      });
    if (json !== undefined && 3 * json.length > VALUE_BYTES_MAX) {
      const bytes = Buffer.byteLength(json);
      expect(bytes <= VALUE_BYTES_MAX, `the size of ${key}`, bytes, `at most ${VALUE_BYTES_MAX} bytes`);
    }
    this.changes.set(key, json ?? null);
  }

  update<T>(key: string, change: (value: T | undefined) => T): T {
    const value = change(this.get(key));
    this.set(key, value);
    return value;
  }

  delete(key: string): void {
    if (this.has(key)) this.changes.set(key, null);
  }

  *entries<T>(): Generator<[string, T]> {
    const added = [...this.#changedKeys()].filter((key) => !this.#committed.has(key));
    for (const keys of [this.#committed.keys(), added])
      for (const key of keys) {
        const json = this.#read(key);
        if (json !== null) yield [key, JSON.parse(json)];
      }
  }

  #changedKeys(): Set<string> {
    return new Set([...this.#earlier.keys(), ...this.changes.keys()]);
  }

  #read(key: string): string | null {
    this.#checkKey(key);
    const own = this.changes.get(key);
    const changed = own === undefined ? this.#earlier.get(key) : own;
    return changed === undefined ? (this.#committed.get(key) ?? null) : changed;
  }

  /** A lone surrogate would come back from the topic as another key. */
  #checkKey(key: string): void {
    this.#checkOpen();
    if (typeof key !== 'string' || key.length > KEY_CHARS_MAX || !key.isWellFormed())
      expect(false, 'the key', key, `well-formed text of up to ${KEY_CHARS_MAX} characters`);
  }
}
