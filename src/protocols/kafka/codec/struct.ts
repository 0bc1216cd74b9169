/**
 * Compiles the codec of a struct for one version. Fields are encoded in order. Flexible versions then add a varint
 * count of tagged fields, each with a varint tag, a varint size and its data. Unknown tags are skipped.
 */
import type { Reader, Values } from './reader.ts';
import type { Codec, CodecOptions, Field, Member, Members } from './types.ts';
import type { Writer } from './writer.ts';

/** A field compiled for one version. */
interface Part {
  readonly name: string;
  readonly codec: Codec<unknown, unknown>;
  readonly default: unknown;
  readonly tag: number;
}

export function compileStruct<R, W>(members: Members, options: CodecOptions): Codec<R, W> {
  const fields = Object.entries(members).map(([name, member]): [string, Field<unknown, unknown>] => [
    name,
    fieldOf(member),
  ]);
  const parts = fields
    .filter(([, field]) => isIn(field, options.version))
    .map(([name, field]): Part => {
      const codec = field.type.compile({ ...options, nullable: false });
      return { name, codec, default: field.default, tag: field.tag };
    });
  const plain = parts.filter(({ tag }) => tag < 0);
  // Every decoded value starts as a copy of this, so all share one V8 shape and absent fields have their defaults.
  const template: Values = Object.fromEntries(fields.map(([name, field]) => [name, field.default]));
  const tagged = parts.filter(({ tag }) => tag >= 0).sort((one, other) => one.tag - other.tag);
  return {
    minBytes: plain.reduce((sum, { codec }) => sum + codec.minBytes, options.flexible ? 1 : 0),
    read: compileRead(template, plain, options.flexible ? tagged : undefined) as (reader: Reader) => R,
    write: compileWrite(plain, options.flexible ? tagged : undefined) as (writer: Writer, value: W) => void,
  };
}

/** Whether the field exists in the given version. */
export function isIn(member: Member, version: number): boolean {
  const { from, to } = fieldOf(member);
  return from <= version && version <= to;
}

function fieldOf(member: Member): Field<unknown, unknown> {
  // The casts are safe: the struct's write type already constrains the values.
  if ('tag' in member) return member as Field<unknown, unknown>;
  const type = member as Field<unknown, unknown>['type'];
  return { type, from: 0, to: Number.POSITIVE_INFINITY, optional: false, default: type.zero, tag: -1 };
}

function compileRead(
  template: Values,
  plain: readonly Part[],
  tagged: readonly Part[] | undefined,
): (reader: Reader) => Values {
  const count = plain.length;
  const names = plain.map(({ name }) => name);
  const codecs = plain.map(({ codec }) => codec);
  return (reader) => {
    const values = { ...template };
    for (let index = 0; index < count; index++)
      values[names[index] as string] = (codecs[index] as Codec<unknown, unknown>).read(reader);
    if (tagged !== undefined) reader.tagged(tagged, values);
    return values;
  };
}

function compileWrite(
  plain: readonly Part[],
  tagged: readonly Part[] | undefined,
): (writer: Writer, value: Readonly<Values>) => void {
  const count = plain.length;
  return (writer, values) => {
    for (let index = 0; index < count; index++) {
      const part = plain[index] as Part;
      const value = values[part.name];
      part.codec.write(writer, value === undefined ? part.default : value);
    }
    if (tagged !== undefined) writeTagged(writer, tagged, values);
  };
}

function writeTagged(writer: Writer, known: readonly Part[], values: Readonly<Values>): void {
  const given = known.length === 0 ? known : known.filter((one) => isGiven(one, values[one.name]));
  writer.varint(given.length);
  for (const part of given) {
    writer.varint(part.tag);
    const from = writer.beginSized();
    part.codec.write(writer, values[part.name]);
    writer.endSized(from);
  }
}

/** As in Kafka, a tagged field at its default is omitted. Any empty array counts as the default. */
const isGiven = (part: Part, value: unknown): boolean =>
  value !== undefined && value !== part.default && !(Array.isArray(value) && value.length === 0);
