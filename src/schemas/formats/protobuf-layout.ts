/** Turns linked Protobuf messages into a layout. */
import protobuf from 'protobufjs';
import {
  type Layout,
  type LayoutField,
  type LayoutType,
  numberTypes,
  type ScalarKind,
} from '../../records/values/layout.ts';
import { messagesIn } from './protobuf-file.ts';

/** A field stands for the array or map that it is, and a string for a scalar type. */
type Part = protobuf.Type | protobuf.Enum | protobuf.FieldBase | string;

const KINDS: Readonly<Record<string, ScalarKind>> = { bool: 'boolean', int32: 'int', int64: 'long' };

const itemOf = (field: protobuf.FieldBase): Part => field.resolvedType ?? field.type;

function layoutField(field: protobuf.Field, indexOf: (part: Part) => number): LayoutField {
  const isCollection = field.repeated || field.map;
  const isImplicit = isCollection || (field.options?.implicit && !(field.resolvedType instanceof protobuf.Type));
  return {
    name: field.name,
    number: field.id,
    type: indexOf(isCollection ? field : itemOf(field)),
    ...(field.options?.oneof && { oneof: field.options.oneof }),
    ...(isImplicit && { implicit: true }),
  };
}

function layoutType(part: Part, indexOf: (part: Part) => number): LayoutType {
  if (typeof part === 'string') return { kind: KINDS[part] ?? (part as ScalarKind) };
  if (part instanceof protobuf.Enum) return { kind: 'enum', symbols: { ...part.valuesById } };
  if (part instanceof protobuf.MapField)
    return { kind: 'map', keys: indexOf(part.keyType), items: indexOf(itemOf(part)) };
  if (!(part instanceof protobuf.Type)) return { kind: 'array', items: indexOf(itemOf(part)) };
  const fields = part.fieldsArray.map((field) => layoutField(field, indexOf));
  return { kind: 'record', name: part.fullName.slice(1), fields, nested: messagesIn(part).map(indexOf) };
}

export const protobufLayout = (messages: readonly protobuf.Type[]): Layout =>
  numberTypes(layoutType)('PROTOBUF', messages);
