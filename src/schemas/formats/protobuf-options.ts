/** Converts options between their text and their wire format, so that both forms of a schema can be compared. */
import protobuf from 'protobufjs';
import { appendTo } from '../../base/collections.ts';
import { DEPTH_MAX } from './format.ts';
import { camelCase, type Option, type OptionValue } from './protobuf-descriptor.ts';
import { parseInteger } from './protobuf-parser.ts';

const LENGTH_DELIMITED = 2;
const WIRE_TYPES: Readonly<Record<string, number>> = protobuf.types.basic;

/** The fields of an entry of a map are not declared, so they are made up. */
export type Field = Pick<protobuf.Field, 'id' | 'name' | 'type' | 'resolvedType'> &
  Partial<Pick<protobuf.Field, 'repeated' | 'required' | 'options' | 'extend' | 'fullName'>> & { keyType?: string };

export const entryFields = ({ keyType, type, resolvedType }: Field): [key: Field, value: Field] => [
  { id: 1, name: 'key', type: keyType as string, resolvedType: null, options: { implicit: true } },
  { id: 2, name: 'value', type, resolvedType, options: { implicit: true } },
];

const isMessage = (field: Field): boolean => field.keyType !== undefined || field.resolvedType instanceof protobuf.Type;
const scalarType = ({ type, resolvedType }: Field): string => (resolvedType === null ? type : 'int32');
/** protobufjs has the standard options in camel case. */
const textName = ({ name, fullName = '' }: Field): string =>
  fullName.startsWith('.google.protobuf.') ? name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`) : name;

export const parseReal = (text: string): number =>
  Number(text.replace(/inf(inity)?$/i, 'Infinity').replace(/(?<=[\d.])f$/i, ''));

/** The shortest spelling of a `float` or `double`. */
export function formatReal(value: number, type: string): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'nan' : value > 0 ? 'inf' : '-inf';
  const spellings =
    type === 'float' ? [6, 7, 8, 9].map((digits) => Number(Math.fround(value).toPrecision(digits))) : [];
  return String(spellings.find((one) => Math.fround(one) === Math.fround(value)) ?? value);
}

function scalarOf(field: Field, value: OptionValue): unknown {
  const type = scalarType(field);
  if (Array.isArray(value) || Buffer.isBuffer(value) !== (type === 'string' || type === 'bytes'))
    throw new Error(`${field.name} cannot hold this value`);
  if (Buffer.isBuffer(value)) return value;
  const text = String(value);
  if (type === 'bool') return /^(t|1)/i.test(text);
  if (type === 'float' || type === 'double') return parseReal(text);
  const integer = parseInteger(String((field.resolvedType as protobuf.Enum | null)?.values[text] ?? text));
  return type.endsWith('64')
    ? { low: Number(BigInt.asIntN(32, integer)), high: Number(BigInt.asIntN(32, integer >> 32n)) }
    : Number(integer);
}

/** Calls the method of a reader or writer that is named after a scalar type. */
const call = (target: object, type: string, ...values: unknown[]): unknown =>
  Reflect.get(target, type === 'string' ? 'bytes' : type).apply(target, values);

export class OptionCodec {
  /** By the full name of the extended message. */
  readonly #extensions = new Map<string, protobuf.Field[]>();

  constructor(extensions: readonly protobuf.Field[]) {
    for (const field of extensions) {
      const extended = field.extensionField?.parent?.fullName ?? '';
      appendTo(this.#extensions, extended, field);
    }
  }

  #fieldsOf(owner: protobuf.Type | Field): Field[] {
    if (!(owner instanceof protobuf.Type))
      return owner.keyType === undefined ? this.#fieldsOf(owner.resolvedType as protobuf.Type) : entryFields(owner);
    const own = owner.fieldsArray.filter(({ declaringField }) => !declaringField);
    return [...own, ...(this.#extensions.get(owner.fullName) ?? [])];
  }

  /**
   * @param scope where the names of extensions are looked up.
   * @throws if the option is unknown or its value does not fit.
   */
  encode(owner: protobuf.Type | Field, { path, value }: Option, scope: protobuf.Namespace): Uint8Array {
    const [name = '', ...rest] = path;
    const extension = name.startsWith('(') ? scope.lookup(name.slice(1, -1), [protobuf.Field]) : null;
    const field = this.#fieldsOf(owner).find((one) =>
      one.extend === undefined
        ? one.name === name || one.name === camelCase(name)
        : one.fullName === extension?.fullName,
    );
    if (field === undefined) throw new Error(`unknown option ${name}`);
    const writer = protobuf.Writer.create();
    if (isMessage(field) || rest.length > 0) {
      const members = rest.length > 0 ? [{ path: rest, value }] : value;
      if (!Array.isArray(members) || !isMessage(field)) throw new Error(`${name} cannot hold this value`);
      const bytes = Buffer.concat(members.map((member) => this.encode(field, member, scope)));
      writer.uint32(field.id * 8 + LENGTH_DELIMITED).bytes(bytes);
    } else {
      const type = scalarType(field);
      call(writer.uint32(field.id * 8 + (WIRE_TYPES[type] as number)), type, scalarOf(field, value));
    }
    return writer.finish();
  }

  /** Returns equal lists for all encodings of the same options. An unknown option is named by its number. */
  decode(owner: protobuf.Type | Field, bytes: Uint8Array, depth = 0): Option[] {
    if (depth > DEPTH_MAX) throw new Error(`an option is nested more than ${DEPTH_MAX} levels deep`);
    const fields = this.#fieldsOf(owner);
    return [...splitFields(bytes)]
      .sort(([a], [b]) => a - b)
      .flatMap(([id, contents]) => {
        const field = fields.find((one) => one.id === id);
        if (field === undefined) return contents.map((value): Option => ({ path: [String(id)], value }));
        const path = [field.extend === undefined ? textName(field) : `(${field.fullName?.slice(1)})`];
        return this.#valuesOf(field, contents, depth).map((value) => ({ path, value }));
      });
  }

  #valuesOf(field: Field, contents: Buffer[], depth: number): OptionValue[] {
    if (field.keyType !== undefined) contents.sort(Buffer.compare);
    const isList = field.repeated || field.keyType !== undefined;
    if (isMessage(field))
      return (isList ? contents : [Buffer.concat(contents)]).map((one) => this.decode(field, one, depth + 1));
    const type = scalarType(field);
    const values = WIRE_TYPES[type] === LENGTH_DELIMITED ? contents : readScalars(field, Buffer.concat(contents));
    if (isList) return values;
    // proto3 does not distinguish zero from an absent field.
    const isZero =
      WIRE_TYPES[type] === LENGTH_DELIMITED
        ? values.at(-1)?.length === 0
        : contents.at(-1)?.every((byte) => byte === 0);
    return field.options?.implicit && isZero ? [] : values.slice(-1);
  }
}

/** Returns the contents of each field number, without tags and lengths. */
function splitFields(bytes: Uint8Array): Map<number, Buffer[]> {
  const fields = new Map<number, Buffer[]>();
  for (const reader = protobuf.Reader.create(bytes); reader.pos < reader.len; ) {
    const tag = reader.uint32();
    const start = reader.pos;
    const content =
      (tag & 7) === LENGTH_DELIMITED ? reader.bytes() : bytes.subarray(start, reader.skipType(tag & 7).pos);
    appendTo(fields, tag >>> 3, Buffer.from(content));
  }
  return fields;
}

function readScalars(field: Field, bytes: Buffer): string[] {
  const type = scalarType(field);
  const values: string[] = [];
  for (const reader = protobuf.Reader.create(bytes); reader.pos < reader.len; ) {
    const value = call(reader, type) as number;
    const name = (field.resolvedType as protobuf.Enum | null)?.valuesById[value];
    values.push(name ?? (type === 'float' || type === 'double' ? formatReal(value, type) : String(value)));
  }
  return values;
}
