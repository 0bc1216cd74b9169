/** The layouts of registered schemas, for code that is not an actor: message searches and connectors. */
import { MIB } from '../model/limits.ts';
import { type Layout, type LayoutOf, schemaIdOf } from '../records/values/layout.ts';
import { formatOf, type Registry, sourceChars, type TypedSource } from './registry.ts';

const CACHED_CHARS_MAX = 8 * MIB;

export const layoutOfSource = async (source: TypedSource): Promise<Layout> => (await formatOf(source)).layout(source);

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
