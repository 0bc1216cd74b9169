/**
 * Parses a Protobuf schema, given as `.proto` text or as a base64 FileDescriptorProto. Confluent's Python and .NET
 * serializers register and request the second form.
 */

import protobuf from 'protobufjs';
import descriptors from 'protobufjs/ext/descriptor/index.js';
import type { SchemaSource } from './format.ts';
import { addKnownImport } from './protobuf-imports.ts';

/** Indexed by FieldDescriptorProto.Type. */
const TYPES =
  ' double float int64 uint64 int32 fixed64 fixed32 bool string group message bytes uint32 enum sfixed32 sfixed64 sint32 sint64'.split(
    ' ',
  );
/** Indexed by FieldDescriptorProto.Label. */
const LABELS = ['', 'optional', 'required', 'repeated'];

interface EnumDescriptor {
  name: string;
  value: { name: string; number: number }[];
}
interface FieldDescriptor {
  name: string;
  number: number;
  label: number;
  type: number;
  typeName: string | undefined;
}
interface MessageDescriptor {
  name: string;
  field: FieldDescriptor[];
  nestedType: MessageDescriptor[];
  enumType: EnumDescriptor[];
}
interface FileDescriptor {
  package: string;
  dependency: string[];
  messageType: MessageDescriptor[];
  enumType: EnumDescriptor[];
}

export interface ProtobufFile {
  readonly package: string;
  readonly imports: readonly string[];
  /** The file's own top-level declarations, in order. */
  readonly declared: readonly protobuf.ReflectionObject[];
}

const isSerialized = (text: string): boolean => /^[A-Za-z0-9+/]+=*$/.test(text);
export const messagesIn = (declared: readonly protobuf.ReflectionObject[]): protobuf.Type[] =>
  declared.filter((one) => one instanceof protobuf.Type);

function addDescriptors(parent: protobuf.Namespace, messages: MessageDescriptor[], enums: EnumDescriptor[]): void {
  for (const { name, value } of enums)
    parent.add(new protobuf.Enum(name, Object.fromEntries(value.map((one) => [one.name, one.number]))));
  for (const message of messages) {
    const added = new protobuf.Type(message.name);
    for (const { name, number, type, typeName, label } of message.field)
      added.add(new protobuf.Field(name, number, typeName || (TYPES[type] as string), LABELS[label]));
    addDescriptors(added, message.nestedType, message.enumType);
    parent.add(added);
  }
}

function addFile(root: protobuf.Root, text: string): Omit<ProtobufFile, 'declared'> {
  if (!isSerialized(text)) {
    const parsed = protobuf.parse(text, root, { keepCase: true });
    return { package: parsed.package ?? '', imports: parsed.imports ?? [] };
  }
  const file = descriptors.FileDescriptorProto.decode(Buffer.from(text, 'base64')) as unknown as FileDescriptor;
  addDescriptors(file.package === '' ? root : root.define(file.package), file.messageType, file.enumType);
  return { package: file.package, imports: file.dependency };
}

/** Imports come from the references and Google's well-known types.  */
export function parseProtobuf({ text, references }: SchemaSource): ProtobufFile {
  const root = new protobuf.Root();
  const imports = references.flatMap((reference) => addFile(root, reference.text).imports);
  const file = addFile(new protobuf.Root(), text);
  const namespace = file.package === '' ? root : root.define(file.package);
  const inherited = new Set(namespace.nestedArray);
  addFile(root, text);
  const declared = namespace.nestedArray.filter((one) => !inherited.has(one));
  for (const name of new Set([...imports, ...file.imports])) addKnownImport(root, name);
  root.resolveAll();
  return { ...file, declared };
}

function describeField(
  name: string,
  number: number,
  type: string,
  resolved: protobuf.Field['resolvedType'],
): FieldDescriptor {
  const kind = resolved === null ? type : resolved instanceof protobuf.Enum ? 'enum' : 'message';
  return { name, number, label: 1, type: TYPES.indexOf(kind), typeName: resolved?.fullName };
}

const describeEnums = (declared: readonly protobuf.ReflectionObject[]): EnumDescriptor[] =>
  declared
    .filter((one) => one instanceof protobuf.Enum)
    .map(({ name, values }) => ({ name, value: Object.entries(values).map(([name, number]) => ({ name, number })) }));

function describeMessage(message: protobuf.Type): object {
  const nestedType = messagesIn(message.nestedArray).map(describeMessage);
  const field = message.fieldsArray.map((one: protobuf.FieldBase) => {
    const { name, id, type, resolvedType, partOf } = one;
    const described = describeField(name, id, type, resolvedType);
    if (!(one instanceof protobuf.MapField)) {
      const label = LABELS.indexOf(
        one.repeated ? 'repeated' : (one as protobuf.Field).required ? 'required' : 'optional',
      );
      return { ...described, label, oneofIndex: partOf && message.oneofsArray.indexOf(partOf) };
    }
    const entry = `${name.replace(/(?:^|_)(.)/g, (_, first: string) => first.toUpperCase())}Entry`;
    const pair = [describeField('key', 1, one.keyType, null), describeField('value', 2, type, resolvedType)];
    nestedType.push({ name: entry, field: pair, options: { mapEntry: true } });
    return {
      ...described,
      label: LABELS.indexOf('repeated'),
      type: TYPES.indexOf('message'),
      typeName: `${message.fullName}.${entry}`,
    };
  });
  const oneofDecl = message.oneofsArray.map(({ name }) => ({ name }));
  return { name: message.name, field, nestedType, enumType: describeEnums(message.nestedArray), oneofDecl };
}

/** Returns the schema as a base64 FileDescriptorProto. Conversion from text omits options and services. */
export function serializeProtobuf(source: SchemaSource): string {
  if (isSerialized(source.text)) return source.text;
  const file = parseProtobuf(source);
  const descriptor = {
    name: 'default',
    package: file.package || undefined,
    syntax: /syntax\s*=\s*["']proto3/.test(source.text) ? 'proto3' : 'proto2',
    dependency: file.imports,
    messageType: messagesIn(file.declared).map(describeMessage),
    enumType: describeEnums(file.declared),
  };
  return Buffer.from(descriptors.FileDescriptorProto.encode(descriptor).finish()).toString('base64');
}
