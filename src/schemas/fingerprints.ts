/**
 * Finds stored schemas by meaning. The index is kept in memory and filled on demand, so it also covers the schemas that
 * other nodes or earlier releases have stored. An id never changes its schema, so an entry is never wrong.
 */
import { KIB } from '../model/limits.ts';
import type { Schema } from '../model/metadata/schemas.ts';
import { type RunSchemaCall, SchemaFailure } from './functions.ts';
import { type Registry, sourceChars, type TypedSource } from './registry.ts';

/** Keeps one call far below its time limit. */
const BATCH_CHARS = 128 * KIB;
const BATCH_SCHEMAS = 200;
/** Entries of deleted schemas are dropped once they outnumber the others by this many. */
const STALE_ENTRIES_MAX = 1_000;

/** Equal for schemas with the same meaning and the same references, in any order. */
export const identityOf = ({ schemaType, references }: Schema, fingerprint: string): string =>
  [
    schemaType,
    fingerprint,
    ...references.map(({ name, subject, version }) => JSON.stringify([name, subject, version])).sort(),
  ].join();

export class Fingerprints {
  /** Null for a schema that cannot be parsed, which equals no other. */
  readonly #identities = new Map<number, string | null>();
  /** Earlier releases gave each spelling its own id, so there may be several. */
  readonly #ids = new Map<string, number[]>();
  #completeUpTo = 0;

  /** Returns those of `ids` that have the identity. */
  async among(registry: Registry, ids: readonly number[], identity: string, run: RunSchemaCall): Promise<number[]> {
    await this.#index(registry, ids, run);
    return ids.filter((id) => this.#identities.get(id) === identity);
  }

  /** Returns the oldest schema of the whole registry that has the identity. */
  async find(registry: Registry, identity: string, run: RunSchemaCall): Promise<number | undefined> {
    while (this.#completeUpTo < registry.lastId) {
      const first = this.#completeUpTo + 1;
      const length = Math.min(BATCH_SCHEMAS, registry.lastId - this.#completeUpTo);
      await this.#index(
        registry,
        Array.from({ length }, (_, index) => first + index),
        run,
      );
      this.#completeUpTo = Math.max(this.#completeUpTo, first + length - 1);
    }
    if (this.#identities.size > 2 * registry.count('schema') + STALE_ENTRIES_MAX) this.#dropDeleted(registry);
    return this.#ids
      .get(identity)
      ?.toSorted((a, b) => a - b)
      .find((id) => registry.get('schema', id) !== undefined);
  }

  /** Call only once the schema is stored. */
  add(id: number, identity: string | null): void {
    if (this.#identities.has(id)) return;
    this.#identities.set(id, identity);
    if (identity !== null) this.#ids.set(identity, [...(this.#ids.get(identity) ?? []), id]);
  }

  #dropDeleted(registry: Registry): void {
    const kept = [...this.#identities].filter(
      ([id]) => id > registry.lastId || registry.get('schema', id) !== undefined,
    );
    this.#identities.clear();
    this.#ids.clear();
    for (const [id, identity] of kept) this.add(id, identity);
  }

  async #index(registry: Registry, ids: readonly number[], run: RunSchemaCall): Promise<void> {
    let batch: { id: number; schema: Schema; source: TypedSource }[] = [];
    let chars = 0;
    const flush = async (entries: typeof batch): Promise<void> => {
      const fingerprints = await run(
        'fingerprints',
        entries.map(({ source }) => source),
      ).catch((error: unknown) => {
        if (error instanceof SchemaFailure) return null;
        throw error;
      });
      // One schema has exceeded the limits. The others still get their fingerprints.
      if (fingerprints === null && entries.length > 1) for (const entry of entries) await flush([entry]);
      for (const [index, { id, schema }] of entries.entries()) {
        const fingerprint = fingerprints?.[index];
        this.add(id, fingerprint ? identityOf(schema, fingerprint) : null);
      }
    };
    for (const id of ids) {
      const schema = this.#identities.has(id) ? undefined : registry.get('schema', id);
      if (schema === undefined) continue;
      const source = registry.source(schema);
      chars += sourceChars(source);
      if (batch.push({ id, schema, source }) < BATCH_SCHEMAS && chars < BATCH_CHARS) continue;
      await flush(batch);
      [batch, chars] = [[], 0];
    }
    if (batch.length > 0) await flush(batch);
  }
}
