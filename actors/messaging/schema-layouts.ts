/**
 * Loads the layouts of registered schemas for an actor that evaluates filters. A pool thread parses each schema, and
 * the actors of a shard share the results.
 */
import type { Context } from '../../runtime/actor.ts';
import { MIB } from '../../src/model/limits.ts';
import {
  SCHEMAS_NAMESPACE,
  type Schema,
  type SchemaDocuments,
  schemaDocumentKey,
  sourceOf,
} from '../../src/model/metadata/schemas.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type Layout, type LayoutOf, schemaIdOf } from '../../src/records/values/layout.ts';
import { type Continuation, resume } from './continuation.ts';

/** What loading needs from its actor. */
export interface LayoutPorts {
  monotonic(): number;
  after(ms: number, then: () => void): void;
  run(functionName: string, argument: unknown, then: (failure: unknown, result: unknown) => void): void;
}

/** The text of the layout of a schema that does not exist or cannot be parsed. */
const NO_LAYOUT = 'null';
const CACHED_CHARS_MAX = 4 * MIB;
const RETRY_MS = 100;
/**
 * A message can reach this node before its schema does. So an id shortly after the last known one is waited for, but
 * only once, because any binary value may look like it.
 */
const IDS_AHEAD_MAX = 64;
const AHEAD_WAIT_MS = 3_000;

class ShardCache {
  readonly layouts = new Map<number, { readonly text: string; parsed?: Layout | null }>();
  /** When each id that is ahead of the registry was first seen. */
  readonly aheadSince = new Map<number, number>();
  #chars = 0;

  add(id: number, text: string): void {
    if (this.layouts.has(id)) return;
    for (const [oldest, layout] of this.layouts)
      if (this.#chars > CACHED_CHARS_MAX && this.layouts.delete(oldest)) this.#chars -= layout.text.length;
    this.layouts.set(id, { text });
    this.#chars += text.length;
  }
}

const caches = new WeakMap<ShardMetadata, ShardCache>();

export const layoutPorts = (context: Context<Continuation>): LayoutPorts => ({
  monotonic: () => context.monotonic(),
  after: (ms, then) => context.after(ms, then),
  run: (functionName, argument, then) =>
    context.run(functionName, argument, (error, result) => resume(() => then(error, result))),
});

export class SchemaLayouts {
  readonly #metadata: ShardMetadata;
  readonly #ports: LayoutPorts;
  readonly #cache: ShardCache;
  readonly #loading = new Map<number, Map<unknown, (text: string) => void>>();

  /** For a value for which {@link missingFor} has just returned null. */
  readonly of: LayoutOf = (id) => {
    const cached = this.#cache.layouts.get(id);
    if (cached !== undefined) cached.parsed ??= JSON.parse(cached.text);
    return cached?.parsed ?? null;
  };

  constructor(metadata: ShardMetadata, ports: LayoutPorts) {
    this.#metadata = metadata;
    this.#ports = ports;
    this.#cache = caches.get(metadata) ?? new ShardCache();
    caches.set(metadata, this.#cache);
  }

  /** No schema has a higher id. */
  get idMax(): number {
    const { loaded, registered, outage, clustered } = this.#metadata;
    if (!loaded || !registered || outage !== null) return Number.MAX_SAFE_INTEGER;
    return this.#lastId + (clustered ? IDS_AHEAD_MAX : 1);
  }

  /** The id of the value's schema, if that has to be loaded first. */
  missingFor(value: Uint8Array | null): number | null {
    const id = schemaIdOf(value);
    return id !== null && this.text(id) === undefined ? id : null;
  }

  /** The layout as JSON, or undefined if it has to be loaded. */
  text(id: number): string | undefined {
    const cached = this.#cache.layouts.get(id);
    if (cached !== undefined) return cached.text;
    return this.#exists(id) || this.#mayArrive(id) ? undefined : NO_LAYOUT;
  }

  /** Calls back in a later turn, and once for each `waiter`. */
  load(id: number, then: (text: string) => void, waiter: unknown = then): void {
    const waiters = this.#loading.get(id);
    this.#loading.set(id, (waiters ?? new Map()).set(waiter, then));
    if (waiters === undefined) this.#attempt(id);
  }

  #attempt(id: number): void {
    const finish = (text: string): void => {
      const waiters = this.#loading.get(id)?.values() ?? [];
      this.#loading.delete(id);
      for (const then of waiters) then(text);
    };
    const retry = (): void =>
      this.#ports.after(RETRY_MS, () => {
        const text = this.text(id);
        if (text === undefined) this.#attempt(id);
        else finish(text);
      });
    const schema = this.#document('schema', id);
    if (schema === undefined) {
      retry();
      return;
    }
    this.#ports.run(
      'layOutSchema',
      sourceOf(schema, (reference) => this.#referenced(reference)),
      (failure, text) => {
        if (failure !== null) return retry();
        this.#cache.add(id, text as string);
        finish(text as string);
      },
    );
  }

  #referenced({ subject, version }: Schema['references'][number]): Schema {
    const found = this.#document('subject', subject)?.find((one) => one.version === version);
    return this.#document('schema', found?.id ?? 0) ?? { schemaType: 'JSON', schema: '', references: [] };
  }

  #mayArrive(id: number): boolean {
    const { idMax } = this;
    if (id > idMax || id <= this.#lastId) return false;
    if (idMax === Number.MAX_SAFE_INTEGER) return true;
    const { aheadSince } = this.#cache;
    const now = this.#ports.monotonic();
    if (!aheadSince.has(id) && aheadSince.set(id, now).size > 2 * IDS_AHEAD_MAX)
      for (const old of aheadSince.keys()) if (old <= this.#lastId) aheadSince.delete(old);
    return now - (aheadSince.get(id) as number) < AHEAD_WAIT_MS;
  }

  get #lastId(): number {
    return this.#document('lastId', '') ?? 0;
  }

  #exists(id: number): boolean {
    return this.#metadata.documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey('schema', id)) !== undefined;
  }

  #document<Kind extends keyof SchemaDocuments>(kind: Kind, name: string | number): SchemaDocuments[Kind] | undefined {
    const document = this.#metadata.documents.get(SCHEMAS_NAMESPACE, schemaDocumentKey(kind, name));
    return document && JSON.parse(document.json);
  }
}
