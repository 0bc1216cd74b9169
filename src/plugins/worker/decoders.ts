/** Reads values for a plugin, by the schemas of the registry. */
import { compileFilter, type Filter } from '../../filter/filter.ts';
import { SCHEMAS_NAMESPACE } from '../../model/metadata/schemas.ts';
import { Cursor, Decimal, type Decoded, EVERYTHING, Unreadable } from '../../records/values/cursor.ts';
import { FRAME_BYTES, type Layout, schemaIdOf } from '../../records/values/layout.ts';
import { readMessageType } from '../../records/values/protobuf-value.ts';
import { readValue } from '../../records/values/read-value.ts';
import { Layouts, layoutOfSource } from '../../schemas/layouts.ts';
import { Registry } from '../../schemas/registry.ts';
import type { Broker } from '../broker.ts';
import type { ValueDecoder, ValueSchema } from '../index.ts';

const FILTERS_MAX = 100;
const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Bytes become base64, and a float that JSON cannot hold becomes its name. */
function jsonOf(value: Decoded): string {
  if (typeof value === 'bigint') return String(value);
  if (Object.is(value, -0)) return '-0.0';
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

type Part = 'key' | 'value';

interface Version {
  readonly schema: ValueSchema;
  readonly layout: Layout;
}

function textOf(value: Uint8Array, part: Part): string {
  try {
    return utf8.decode(value);
  } catch {
    throw new Error(`the ${part} is not JSON: it is not UTF-8 text`);
  }
}

/** Whether two readings of the same bytes give a field different values. */
function contradict(one: Decoded, other: Decoded | undefined): boolean {
  if (other === undefined) return false;
  if (one instanceof Map && other instanceof Map)
    return [...one].some(([name, member]) => contradict(member, other.get(name)));
  if (Array.isArray(one) && Array.isArray(other)) return one.some((item, index) => contradict(item, other[index]));
  return jsonOf(one) !== jsonOf(other);
}

/** Avro has no field tags, so only the version that wrote a value reads it correctly. @param versions latest first. */
function readPlain(value: Uint8Array, versions: readonly Version[]): Version & { decoded: Decoded | Unreadable } {
  const readings = versions.map(({ schema, layout }) => ({
    schema,
    layout,
    decoded: readValue(value, EVERYTHING, undefined, layout),
  }));
  const [first = readings[0] as (typeof readings)[number], ...others] = readings.filter(
    ({ decoded }) => !(decoded instanceof Unreadable),
  );
  const rival = others.find(({ decoded }) => contradict(first.decoded as Decoded, decoded as Decoded));
  if (rival === undefined) return first;
  const problem = `it has no schema id, and schemas ${rival.schema.id} and ${first.schema.id} read it differently`;
  return { ...first, decoded: new Unreadable(`${problem}; delete the version of the subject that did not write it`) };
}

export class Decoders {
  readonly #broker: Broker;
  readonly #registry = new Registry();
  readonly #layouts = new Layouts(async () => this.#registry);
  readonly #schemas = new Map<number, ValueSchema>();
  readonly #plainLayouts = new WeakMap<ValueSchema, Layout>();
  /** For each Protobuf layout, its copies with one message type as the root. */
  readonly #rooted = new WeakMap<Layout, Layout[]>();
  readonly #filters = new Map<string, Filter>();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async of(topic: string, values: readonly (Uint8Array | null)[]): Promise<ValueDecoder> {
    const registry = this.#registry;
    const update = await this.#broker.readDocuments(SCHEMAS_NAMESPACE, registry.version, 0, true);
    if (update.version > registry.version) this.#schemas.clear();
    registry.apply(update);
    if (registry.version > 0) await this.#layouts.load(values);
    return { ...(await this.#decoderOf(topic, 'value')), keys: await this.#decoderOf(topic, 'key') };
  }

  async #decoderOf(topic: string, part: Part): Promise<Omit<ValueDecoder, 'keys'>> {
    const binding = this.#registry.get('topic', topic);
    const subjects = binding?.[part].length ? binding[part] : [`${topic}-${part}`];
    const stored = subjects.length === 1 ? this.#registry.get('subject', subjects[0] as string) : undefined;
    const ids = (stored ?? []).flatMap(({ id, deleted }) => (deleted ? [] : id)).reverse();
    const latest = this.#schema(ids[0] ?? null);
    // Only a binding says that a value without a schema id is Avro or Protobuf.
    const isBinary = latest !== undefined && latest.type !== 'JSON' && binding?.encoding !== 'confluent';
    const versions: Version[] = [];
    for (const schema of isBinary && binding?.[part].length ? ids.map((id) => this.#schema(id)) : [])
      if (schema && (schema === latest || schema.type === 'AVRO'))
        versions.push({ schema, layout: await this.#plainLayout(schema) });
    const idOf = (value: Uint8Array): number | null => {
      const id = binding?.encoding === 'plain' ? null : schemaIdOf(value);
      // Plain Avro can also start with a zero byte.
      return versions.length > 0 && this.#schema(id) === undefined ? null : id;
    };
    const versionOf = (value: Uint8Array): Version | undefined =>
      versions.length > 1 ? readPlain(value, versions) : versions[0];
    return {
      json: (value) => {
        const id = idOf(value);
        if (id === null && versions.length === 0) return textOf(value, part);
        if (this.#schema(id)?.type === 'JSON') return textOf(value.subarray(FRAME_BYTES), part);
        const decoded =
          id === null ? readPlain(value, versions).decoded : readValue(value, EVERYTHING, this.#layouts.of);
        if (decoded instanceof Unreadable) throw new Error(`the ${part} cannot be decoded: ${decoded.message}`);
        return jsonOf(decoded);
      },
      schemaOf: (value) => (idOf(value) === null ? (versionOf(value)?.schema ?? latest) : this.#schema(idOf(value))),
      layoutOf: (value) => {
        const id = idOf(value);
        return id === null ? versionOf(value)?.layout : this.#framedLayout(id, value);
      },
      matches: (expression, message, onUnreadable) => {
        const { headers, value } = message;
        const filter = this.#filter(expression);
        if (!filter.readsValue || versions.length === 0 || value === null || idOf(value) !== null)
          return filter(message, this.#layouts.of, onUnreadable);
        const { decoded } = readPlain(value, versions);
        if (decoded instanceof Unreadable) onUnreadable?.(decoded.message);
        return filter(
          { headers, value: decoded instanceof Unreadable ? null : Buffer.from(jsonOf(decoded)) },
          undefined,
          onUnreadable,
        );
      },
    };
  }

  #framedLayout(id: number, value: Uint8Array): Layout | undefined {
    const layout = this.#layouts.of(id);
    if (layout?.format !== 'PROTOBUF') return layout?.format === 'AVRO' ? layout : undefined;
    try {
      const root = readMessageType(new Cursor(value, FRAME_BYTES, EVERYTHING), layout);
      const copies = this.#rooted.get(layout) ?? [];
      this.#rooted.set(layout, copies);
      copies[root] ??= { ...layout, roots: [root] };
      return copies[root];
    } catch (error) {
      if (error instanceof Unreadable) return undefined;
      throw error;
    }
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
