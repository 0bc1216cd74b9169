/** The layouts of registered schemas, for code that is not an actor: message searches and connectors. */
import { MIB } from '../model/limits.ts';
import { Decimal, type Decoded } from '../model/values/cursor.ts';
import { type Layout, type LayoutOf, schemaIdOf } from '../model/values/layout.ts';
import { formatOf, type Registry, sourceChars, type TypedSource } from './registry.ts';

const CACHED_CHARS_MAX = 8 * MIB;

export const layoutOfSource = async (source: TypedSource): Promise<Layout> => (await formatOf(source)).layout(source);

/** Bytes become base64, and integers that a double cannot hold become text. */
export function toJsonData(value: Decoded): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Decimal) return value.toNumber();
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (Array.isArray(value)) return value.map(toJsonData);
  return Object.fromEntries(Array.from(value, ([name, member]) => [name, toJsonData(member)]));
}

export class Layouts {
  readonly #readRegistry: () => Promise<Registry>;
  readonly #build: typeof layoutOfSource;
  readonly #cached = new Map<number, { readonly layout: Layout; readonly chars: number }>();
  #chars = 0;

  /** Knows the schemas of the values of the last `load`. */
  readonly of: LayoutOf = (id) => this.#cached.get(id)?.layout ?? null;

  constructor(readRegistry: () => Promise<Registry>, build = layoutOfSource) {
    this.#readRegistry = readRegistry;
    this.#build = build;
  }

  /** Reads the registry only if a value names a schema that is not loaded. */
  async load(values: Iterable<Uint8Array | null>): Promise<void> {
    const ids = new Set<number>();
    for (const value of values) {
      const id = schemaIdOf(value);
      if (id !== null) ids.add(id);
    }
    if ([...ids].every((id) => this.#cached.has(id))) return;
    for (const [id, { chars }] of this.#cached)
      if (this.#chars > CACHED_CHARS_MAX && !ids.has(id) && this.#cached.delete(id)) this.#chars -= chars;
    const registry = await this.#readRegistry();
    for (const id of ids) {
      const schema = this.#cached.has(id) ? undefined : registry.get('schema', id);
      if (schema === undefined) continue;
      const source = registry.source(schema);
      const chars = sourceChars(source);
      this.#cached.set(id, { layout: await this.#build(source), chars });
      this.#chars += chars;
    }
  }
}
