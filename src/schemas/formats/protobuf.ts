/** Protobuf schemas. Payloads are walked here, because protobufjs's decoder ignores wire types. */
import { isUtf8 } from 'node:buffer';
import protobuf from 'protobufjs';
import { DEPTH_MAX, locateProblem, type SchemaFormat } from './format.ts';
import { compareProtobuf } from './protobuf-compatibility.ts';
import { FIELD_NUMBER_MAX, type MessageDescriptor } from './protobuf-descriptor.ts';
import { linkProtobuf, messagesIn } from './protobuf-file.ts';
import { protobufLayout } from './protobuf-layout.ts';
import { entryFields, type Field } from './protobuf-options.ts';
import { printProtobuf } from './protobuf-printer.ts';

const VARINT = 0;
const LENGTH_DELIMITED = 2;
const START_GROUP = 3;
const WIRE_TYPES: Readonly<Record<string, number>> = protobuf.types.basic;

type Path = (string | number)[];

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

function checkField(field: Field, wireType: number, reader: protobuf.Reader, path: Path): void {
  const { type, resolvedType, keyType, repeated } = field;
  const isMessage = resolvedType instanceof protobuf.Type;
  const expected = isMessage || keyType !== undefined ? LENGTH_DELIMITED : (WIRE_TYPES[type] ?? VARINT);
  if (repeated && wireType === LENGTH_DELIMITED && expected !== LENGTH_DELIMITED) {
    const packed = protobuf.Reader.create(reader.bytes());
    while (packed.pos < packed.len) packed.skipType(expected);
  } else if (isMessage && wireType === START_GROUP) reader.skipType(wireType);
  else if (wireType !== expected) throw new Error(`wire type is ${wireType}; expected ${expected} for ${type}`);
  else if (keyType !== undefined) {
    const [key, value] = entryFields(field);
    checkMessage({ 1: key, 2: value }, reader.bytes(), path);
  } else if (isMessage) checkMessage(resolvedType.fieldsById, reader.bytes(), path);
  else if (type !== 'string') reader.skipType(wireType);
  else if (!isUtf8(reader.bytes())) throw new Error('the string is not UTF-8');
}

/** Reads Confluent's message indexes: a count, then one index per nesting level. An empty list means the first message. */
function readMessageType(messages: readonly protobuf.Type[], reader: protobuf.Reader): protobuf.Type {
  let candidates = messages;
  let type = messages[0];
  for (let left = reader.sint32(); left !== 0 && type !== undefined; left--) {
    type = candidates[reader.sint32()];
    candidates = type ? messagesIn(type) : [];
  }
  if (type === undefined) throw new Error('the schema has no message with that index');
  return type;
}

/** The rules of protoc that linking does not need. */
function checkNumbers(messages: readonly MessageDescriptor[]): void {
  for (const { name: owner, field, nestedType, reservedRange, reservedName } of messages) {
    for (const { name, number } of field) {
      if (!(number >= 1 && number <= FIELD_NUMBER_MAX))
        throw new Error(`the number of ${owner}.${name} is ${number}; expected 1 to ${FIELD_NUMBER_MAX}`);
      if (reservedName.includes(name) || reservedRange.some(({ start, end }) => number >= start && number < end))
        throw new Error(`the name or number of ${owner}.${name} is reserved`);
    }
    checkNumbers(nestedType);
  }
}

export const format: SchemaFormat = {
  check: (source) => checkNumbers(linkProtobuf(source).descriptor.messageType),
  canonical: (source) => printProtobuf(linkProtobuf(source)),
  compile(source) {
    const { messages } = linkProtobuf(source);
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
    const type = readMessageType(linkProtobuf(source).messages, reader);
    return type.toObject(type.decode(reader), { longs: String, enums: String, bytes: String, json: true });
  },
  layout: (source) => protobufLayout(linkProtobuf(source).messages),
  incompatibilities: (reader, writer) => compareProtobuf(linkProtobuf(reader).messages, linkProtobuf(writer).messages),
};
