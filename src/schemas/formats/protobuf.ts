/** Protobuf validation and compatibility. Payloads are walked here, because protobufjs's decoder ignores wire types. */
import { isUtf8 } from 'node:buffer';
import protobuf from 'protobufjs';
import { DEPTH_MAX, locateProblem, type SchemaFormat } from './format.ts';
import { messagesIn, parseProtobuf } from './protobuf-file.ts';

const VARINT = 0;
const LENGTH_DELIMITED = 2;
const START_GROUP = 3;
const WIRE_TYPES: Readonly<Record<string, number>> = protobuf.types.basic;
/** Types within a row can replace each other. */
const INTERCHANGEABLE = [
  ['int32', 'int64', 'uint32', 'uint64', 'bool', 'enum'],
  ['sint32', 'sint64'],
  ['fixed32', 'sfixed32'],
  ['fixed64', 'sfixed64'],
  ['string', 'bytes'],
];

type Path = (string | number)[];
type Field = Pick<protobuf.Field, 'name' | 'type' | 'resolvedType'> & {
  repeated?: boolean;
  required?: boolean;
  keyType?: string;
};

function checkMessage(fields: Readonly<Record<number, Field>>, bytes: Uint8Array, path: Path): void {
  if (path.length > DEPTH_MAX) throw new Error(`nested more than ${DEPTH_MAX} levels deep`);
  const reader = protobuf.Reader.create(bytes);
  const present = new Set<Field>();
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === 0) throw new Error('field number 0 is not allowed');
    const field = fields[tag >>> 3];
    path.push(field?.name ?? tag >>> 3);
    if (field === undefined) reader.skipType(tag & 7);
    else {
      checkField(field, tag & 7, reader, path);
      present.add(field);
    }
    path.pop();
  }
  const missing = Object.values(fields).find((field) => field.required && !present.has(field));
  if (missing === undefined) return;
  path.push(missing.name);
  throw new Error('is required');
}

function checkField(
  { type, resolvedType, keyType, repeated }: Field,
  wireType: number,
  reader: protobuf.Reader,
  path: Path,
): void {
  const isMessage = resolvedType instanceof protobuf.Type;
  const expected = isMessage || keyType !== undefined ? LENGTH_DELIMITED : (WIRE_TYPES[type] ?? VARINT);
  if (repeated && wireType === LENGTH_DELIMITED && expected !== LENGTH_DELIMITED) {
    const packed = protobuf.Reader.create(reader.bytes());
    while (packed.pos < packed.len) packed.skipType(expected);
  } else if (isMessage && wireType === START_GROUP) reader.skipType(wireType);
  else if (wireType !== expected) throw new Error(`wire type is ${wireType}; expected ${expected} for ${type}`);
  else if (keyType !== undefined) {
    const entry = { 1: { name: 'key', type: keyType, resolvedType: null }, 2: { name: 'value', type, resolvedType } };
    checkMessage(entry, reader.bytes(), path);
  } else if (isMessage) checkMessage(resolvedType.fieldsById, reader.bytes(), path);
  else if (type !== 'string') reader.skipType(wireType);
  else if (!isUtf8(reader.bytes())) throw new Error('the string is not UTF-8');
}

/** Reads Confluent's message indexes: a count, then one index per nesting level. An empty list means the first message. */
function readMessageType(messages: protobuf.Type[], reader: protobuf.Reader): protobuf.Type {
  let candidates = messages;
  let type = messages[0];
  for (let left = reader.sint32(); left !== 0 && type !== undefined; left--) {
    type = candidates[reader.sint32()];
    candidates = messagesIn(type?.nestedArray ?? []);
  }
  if (type === undefined) throw new Error('the schema has no message with that index');
  return type;
}

function encodingOf({ type, resolvedType, keyType }: Field): string {
  const name = resolvedType instanceof protobuf.Enum ? 'enum' : (resolvedType?.fullName ?? type);
  return `${keyType ?? ''} ${INTERCHANGEABLE.find((row) => row.includes(name))?.[0] ?? name}`;
}

function* compareMessages(readers: protobuf.Type[], writers: protobuf.Type[]): Generator<string> {
  for (const writer of writers) {
    const reader = readers.find(({ fullName }) => fullName === writer.fullName);
    if (reader === undefined) {
      yield `message ${writer.fullName.slice(1)} is missing`;
      continue;
    }
    for (const field of reader.fieldsArray) {
      const written = writer.fieldsById[field.id];
      const name = `field ${reader.name}.${field.name}`;
      if (field.required && !written?.required) yield `${name}: is required, but may be missing`;
      if (written === undefined) continue;
      if (encodingOf(field) !== encodingOf(written)) yield `${name}: ${field.type} cannot read ${written.type}`;
      if (written.repeated && !field.repeated && field.type in protobuf.types.packed)
        yield `${name}: cannot read a packed list`;
    }
    yield* compareMessages(messagesIn(reader.nestedArray), messagesIn(writer.nestedArray));
  }
}

export const format: SchemaFormat = {
  compile(source) {
    const messages = messagesIn(parseProtobuf(source).declared);
    return (payload, framed) =>
      locateProblem((path) => {
        const reader = protobuf.Reader.create(payload);
        const type = framed ? readMessageType(messages, reader) : messages[0];
        if (type === undefined) throw new Error('the schema has no message');
        checkMessage(type.fieldsById, payload.subarray(reader.pos), path);
      });
  },
  decode(source, payload) {
    const reader = protobuf.Reader.create(payload);
    const type = readMessageType(messagesIn(parseProtobuf(source).declared), reader);
    return type.toObject(type.decode(reader), { longs: String, enums: String, bytes: String, json: true });
  },
  incompatibilities: (reader, writer) => [
    ...compareMessages(messagesIn(parseProtobuf(reader).declared), messagesIn(parseProtobuf(writer).declared)),
  ],
};
