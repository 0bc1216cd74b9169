/** Reads values for a plugin, by the schemas of the registry. */
import { compileFilter, type Filter } from '../../model/filter/filter.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import { Decimal, type Decoded, EVERYTHING, Unreadable } from '../../model/values/cursor.ts';
import { FRAME_BYTES, type Layout, schemaIdOf } from '../../model/values/layout.ts';
import { readValue } from '../../model/values/read-value.ts';
import { Layouts, layoutOfSource } from '../../schemas/layouts.ts';
import { Registry } from '../../schemas/registry.ts';
import type { Broker } from '../broker.ts';
import type { ValueDecoder, ValueSchema } from '../index.ts';

const FILTERS_MAX = 100;
const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Bytes become base64, and a float that JSON cannot hold becomes its name. */
function jsonOf(value: Decoded): string {
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'number' && !Number.isFinite(value)) return `"${value}"`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (value instanceof Uint8Array) return `"${Buffer.from(value).toString('base64')}"`;
  if (Array.isArray(value)) return `[${value.map(jsonOf).join()}]`;
  if (!(value instanceof Decimal))
    return `{${Array.from(value, ([name, member]) => `${JSON.stringify(String(name))}:${jsonOf(member)}`).join()}}`;
  const { unscaled, scale } = value;
  if (scale <= 0 || scale > 1_000) return scale === 0 ? String(unscaled) : `${unscaled}e${-scale}`;
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, '0');
  return `${unscaled < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

function textOf(value: Uint8Array): string {
  try {
    return utf8.decode(value);
  } catch {
    throw new Error('the value is not JSON: it is not UTF-8 text');
  }
}

export class Decoders {
  readonly #broker: Broker;
  readonly #registry = new Registry();
  readonly #layouts = new Layouts(async () => this.#registry);
  readonly #schemas = new Map<number, ValueSchema>();
  readonly #plainLayouts = new WeakMap<ValueSchema, Layout>();
  readonly #filters = new Map<string, Filter>();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async of(topic: string, values: readonly (Uint8Array | null)[]): Promise<ValueDecoder> {
    const registry = this.#registry;
    const update = await this.#broker.readDocuments(SCHEMAS_NAMESPACE, registry.version, 0, true);
    if (update.version > registry.version) this.#schemas.clear();
    registry.apply(update);
    const binding = registry.get('topic', topic);
    const subjects = binding?.value.length ? binding.value : [`${topic}-value`];
    const latest = subjects.length === 1 ? registry.get('subject', subjects[0] as string) : undefined;
    const plain = this.#schema(latest?.findLast((version) => !version.deleted)?.id ?? null);
    // Only a binding says that a value without a schema id is Avro or Protobuf.
    const isBinary = plain !== undefined && plain.type !== 'JSON' && binding?.encoding !== 'confluent';
    const layout = isBinary && binding?.value.length ? await this.#plainLayout(plain) : undefined;
    const idOf = (value: Uint8Array): number | null => {
      const id = binding?.encoding === 'plain' ? null : schemaIdOf(value);
      // Plain Avro can also start with a zero byte.
      return layout !== undefined && this.#schema(id) === undefined ? null : id;
    };
    if (registry.version > 0) await this.#layouts.load(values);
    const json = (value: Uint8Array): string => {
      const id = idOf(value);
      if (id === null && layout === undefined) return textOf(value);
      if (this.#schema(id)?.type === 'JSON') return textOf(value.subarray(FRAME_BYTES));
      const decoded = readValue(value, EVERYTHING, this.#layouts.of, id === null ? layout : undefined);
      if (decoded instanceof Unreadable) throw new Error(`the value cannot be decoded: ${decoded.message}`);
      return jsonOf(decoded);
    };
    const asJson = (value: Uint8Array): Uint8Array | null => {
      const decoded = readValue(value, EVERYTHING, undefined, layout);
      return decoded instanceof Unreadable ? null : Buffer.from(jsonOf(decoded));
    };
    return {
      json,
      schemaOf: (value) => (idOf(value) === null ? plain : this.#schema(idOf(value))),
      matches: (expression, message) => {
        const { headers, value } = message;
        const isPlain = layout !== undefined && value !== null && idOf(value) === null;
        return this.#filter(expression)(isPlain ? { headers, value: asJson(value) } : message, this.#layouts.of);
      },
    };
  }

  async #plainLayout(schema: ValueSchema): Promise<Layout> {
    const layout = this.#plainLayouts.get(schema) ?? (await layoutOfSource({ ...schema, schemaType: schema.type }));
    this.#plainLayouts.set(schema, layout);
    return layout;
  }

  #schema(id: number | null): ValueSchema | undefined {
    const stored = id === null ? undefined : this.#registry.get('schema', id);
    if (id === null || stored === undefined) return undefined;
    if (!this.#schemas.has(id)) {
      const { schemaType: type, text, references } = this.#registry.source(stored);
      this.#schemas.set(id, { id, type, text, references });
    }
    return this.#schemas.get(id);
  }

  #filter(expression: string): Filter {
    const known = this.#filters.get(expression);
    if (known !== undefined) return known;
    const compiled = compileFilter(expression);
    if (!compiled.ok) throw new SyntaxError(compiled.fault.message);
    if (this.#filters.size >= FILTERS_MAX) this.#filters.clear();
    this.#filters.set(expression, compiled.value);
    return compiled.value;
  }
}
