/** Decides whether one Protobuf schema reads the data of another without losing a field, by the rules of Confluent's registry. */
import protobuf from 'protobufjs';
import { messagesIn } from './protobuf-file.ts';
import type { Field } from './protobuf-options.ts';

/** Types within a row can replace each other. */
const INTERCHANGEABLE = [
  ['int32', 'int64', 'uint32', 'uint64', 'bool', 'enum'],
  ['sint32', 'sint64'],
  ['fixed32', 'sfixed32'],
  ['fixed64', 'sfixed64'],
  ['string', 'bytes'],
];

const rowOf = (type: string): string => INTERCHANGEABLE.find((row) => row.includes(type))?.[0] ?? type;
const nameInPackage = (type: protobuf.ReflectionObject): string =>
  type.parent instanceof protobuf.Type ? `${nameInPackage(type.parent)}.${type.name}` : type.name;

function encodingOf({ type, resolvedType, keyType = '', options }: Field): string {
  if (!(resolvedType instanceof protobuf.Type)) return `${rowOf(keyType)} ${rowOf(resolvedType ? 'enum' : type)}`;
  // Some well-known messages have no fields here, so only their full names tell them apart.
  const name = resolvedType.fullName.startsWith('.google.type.') ? resolvedType.fullName : nameInPackage(resolvedType);
  return `${rowOf(keyType)} ${options?.features ? 'group' : 'message'} ${name}`;
}

const isNumeric = ({ type, resolvedType, keyType }: Field): boolean =>
  keyType === undefined && (resolvedType instanceof protobuf.Enum || Object.hasOwn(protobuf.types.packed, type));
const labelOf = ({ repeated, required }: Field): string => (repeated ? 'repeated' : required ? 'required' : 'singular');
const oneofOf = (field: Field): string | undefined => field.options?.oneof;

function* compareFields(reader: protobuf.Type, writer: protobuf.Type): Generator<string> {
  const named = ({ name }: Field): string => `field ${reader.name}.${name}`;
  /** The writer's oneof or field that the members of each of the reader's oneofs come from. */
  const origins = new Map<string, string | number>();
  for (const field of reader.fieldsArray) {
    const written = writer.fieldsById[field.id];
    if (field.required && !written?.required) yield `${named(field)}: is required, but may be missing`;
    if (written === undefined) continue;
    if (encodingOf(field) !== encodingOf(written)) yield `${named(field)}: ${field.type} cannot read ${written.type}`;
    else if (isNumeric(field) && labelOf(field) !== labelOf(written))
      yield `${named(field)}: a number cannot change from ${labelOf(written)} to ${labelOf(field)}`;
    const [oneof, origin] = [oneofOf(field), oneofOf(written) ?? written.id];
    if (oneof === undefined) continue;
    if (!origins.has(oneof)) origins.set(oneof, origin);
    if (origins.get(oneof) !== origin)
      yield `${named(field)}: may be set together with another member of oneof ${oneof}`;
  }
  const surviving = writer.fieldsArray.filter(({ id }) => id in reader.fieldsById);
  const keptOneofs = new Set([...reader.fieldsArray, ...surviving].map(oneofOf));
  for (const field of writer.fieldsArray) {
    if (field.id in reader.fieldsById) continue;
    if (field.required) yield `${named(field)}: is required, and cannot be removed`;
    if (oneofOf(field) !== undefined && keptOneofs.has(oneofOf(field)))
      yield `${named(field)}: cannot be removed from oneof ${oneofOf(field)}`;
  }
}

/** Takes the top-level messages of both schemas. The messages that they import are compared too. */
export function compareProtobuf(readers: readonly protobuf.Type[], writers: readonly protobuf.Type[]): string[] {
  const problems: string[] = [];
  const pairs = new Map<string, readonly [protobuf.Type, protobuf.Type]>();
  const pair = (reader: protobuf.Type, writer: protobuf.Type) =>
    pairs.set(`${reader.fullName} ${writer.fullName}`, [reader, writer]);
  const pairByName = (readers: readonly protobuf.Type[], writers: readonly protobuf.Type[]): void => {
    const byName = new Map(readers.map((reader) => [reader.fullName, reader]));
    for (const writer of writers.filter(({ options }) => !options?.mapEntry)) {
      const reader = byName.get(writer.fullName);
      if (reader === undefined) problems.push(`message ${writer.fullName.slice(1)} is missing`);
      else {
        pair(reader, writer);
        pairByName(messagesIn(reader), messagesIn(writer));
      }
    }
  };
  pairByName(readers, writers);
  for (const [reader, writer] of pairs.values()) {
    problems.push(...compareFields(reader, writer));
    for (const { id, resolvedType } of reader.fieldsArray) {
      const written = writer.fieldsById[id]?.resolvedType;
      if (
        resolvedType instanceof protobuf.Type &&
        written instanceof protobuf.Type &&
        resolvedType.name === written.name
      )
        pair(resolvedType, written);
    }
  }
  return problems;
}
