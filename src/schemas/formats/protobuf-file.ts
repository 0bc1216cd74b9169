/**
 * Links a Protobuf schema with its imports. It may be `.proto` text or a base64 FileDescriptorProto, which is what
 * Confluent's Python and .NET serializers register and request.
 */
import protobuf from 'protobufjs';
import { isSerialized } from '../../model/metadata/schemas.ts';
import type { SchemaSource } from './format.ts';
import {
  decodeDescriptor,
  type Element,
  type EnumDescriptor,
  encodeDescriptor,
  type FieldDescriptor,
  type FileDescriptor,
  type MessageDescriptor,
  optionsType,
  typeNameOf,
} from './protobuf-descriptor.ts';
import { addKnownImport, CONFLUENT_FILES } from './protobuf-imports.ts';
import { OptionCodec } from './protobuf-options.ts';
import { parseProtoText } from './protobuf-parser.ts';

export interface ProtobufFile {
  /** Its names are fully qualified and its options encoded. */
  readonly descriptor: FileDescriptor;
  /** The file's own top-level messages, in order. */
  readonly messages: readonly protobuf.Type[];
  readonly codec: OptionCodec;
}

export const messagesIn = (parent: protobuf.Namespace): protobuf.Type[] =>
  parent.nestedArray.filter((one) => one instanceof protobuf.Type);

const STANDARD_OPTIONS = new OptionCodec([]);

/** Reads a standard option, such as `features.field_presence`, before or after linking. */
function standardOption({ statements = [], options }: Element, kind: string, name: string): unknown {
  const flat = (list: typeof statements): [string, unknown][] =>
    list.flatMap(({ path, value }) =>
      Array.isArray(value)
        ? flat(value).map(([inner, one]): [string, unknown] => [[...path, inner].join('.'), one])
        : [[path.join('.'), value]],
    );
  return new Map(flat([...statements, ...(options ? STANDARD_OPTIONS.decode(optionsType(kind), options) : [])])).get(
    name,
  );
}

export const isMapEntry = (message: MessageDescriptor): boolean =>
  message.field.length === 2 && standardOption(message, 'Message', 'map_entry') === 'true';

/** Returns the entry type if the field is a map. */
export function mapEntryOf(
  field: FieldDescriptor,
  siblings: readonly MessageDescriptor[],
): MessageDescriptor | undefined {
  if (field.label !== 'LABEL_REPEATED' || !field.typeName?.endsWith('Entry')) return undefined;
  const name = field.typeName.split('.').at(-1);
  return siblings.find((one) => one.name === name && isMapEntry(one));
}

class Linker {
  readonly root = new protobuf.Root();
  readonly extensions: protobuf.Field[] = [];
  /** What is left to do for the file that was added last, once all types are known. */
  #finishing: ((codec: OptionCodec) => void)[] = [];

  add(file: FileDescriptor): protobuf.Type[] {
    this.#finishing = [];
    const namespace = file.package ? this.root.define(file.package) : this.root;
    this.#encodeOptions(file, 'File', namespace);
    const qualified = (name: string): string => namespace.lookupType(name).fullName;
    for (const service of file.service) {
      this.#encodeOptions(service, 'Service', namespace);
      for (const method of service.method) {
        this.#encodeOptions(method, 'Method', namespace);
        this.#finishing.push(() =>
          Object.assign(method, { inputType: qualified(method.inputType), outputType: qualified(method.outputType) }),
        );
      }
    }
    return this.#addScope(file, namespace, file, file.messageType);
  }

  finish(): OptionCodec {
    this.root.resolveAll();
    const codec = new OptionCodec(this.extensions);
    for (const step of this.#finishing) step(codec);
    return codec;
  }

  #addScope(
    file: FileDescriptor,
    parent: protobuf.Namespace,
    scope: FileDescriptor | MessageDescriptor,
    messages: MessageDescriptor[],
  ): protobuf.Type[] {
    for (const one of scope.enumType) this.#addEnum(parent, one);
    const added = messages.map((message) => this.#addMessage(file, parent, message));
    for (const field of scope.extension) this.extensions.push(this.#addField(file, parent, field));
    return added;
  }

  #addEnum(parent: protobuf.Namespace, descriptor: EnumDescriptor): void {
    parent.add(
      new protobuf.Enum(descriptor.name, Object.fromEntries(descriptor.value.map((one) => [one.name, one.number]))),
    );
    this.#encodeOptions(descriptor, 'Enum', parent);
    for (const value of descriptor.value) this.#encodeOptions(value, 'EnumValue', parent);
  }

  #addMessage(file: FileDescriptor, parent: protobuf.Namespace, message: MessageDescriptor): protobuf.Type {
    const type = new protobuf.Type(message.name, { mapEntry: isMapEntry(message) });
    parent.add(type);
    this.#encodeOptions(message, 'Message', type);
    for (const oneof of message.oneofDecl) this.#encodeOptions(oneof, 'Oneof', type);
    this.#addScope(file, type, message, message.nestedType);
    for (const field of message.field) {
      // Without an index, protobufjs would build one for every added field, which takes quadratic time.
      Object.assign(type, { _fieldsById: {} });
      this.#addField(file, type, field, message);
    }
    Object.assign(type, { _fieldsById: null });
    // Building the real index throws if a number is used twice.
    void type.fieldsById;
    return type;
  }

  #addField(
    file: FileDescriptor,
    parent: protobuf.Namespace,
    field: FieldDescriptor,
    owner?: MessageDescriptor,
  ): protobuf.Field {
    const { name, number, label = 'LABEL_OPTIONAL', extendee, oneofIndex = -1, proto3Optional } = field;
    const feature = (key: string): unknown =>
      file.edition &&
      (standardOption(field, 'Field', `features.${key}`) ?? standardOption(file, 'File', `features.${key}`));
    const options = {
      implicit: file.syntax === 'proto3' && oneofIndex < 0 && owner !== undefined,
      oneof: proto3Optional ? undefined : owner?.oneofDecl[oneofIndex]?.name,
      ...((field.type === 'TYPE_GROUP' || feature('message_encoding') === 'DELIMITED') && {
        features: { message_encoding: 'DELIMITED' },
      }),
    };
    const rule =
      feature('field_presence') === 'LEGACY_REQUIRED' ? 'required' : label.slice('LABEL_'.length).toLowerCase();
    const entry = owner && mapEntryOf(field, owner.nestedType);
    const [key = '', value = ''] = entry?.field.map(typeNameOf) ?? [];
    const added = entry
      ? new protobuf.MapField(name, number, key, value)
      : new protobuf.Field(name, number, typeNameOf(field), rule, extendee, options);
    parent.add(added);
    this.#encodeOptions(field, 'Field', parent);
    this.#finishing.push(() => {
      const resolved = entry ? parent.get(entry.name) : added.resolvedType;
      if (resolved) field.typeName = resolved.fullName;
      if (resolved) field.type ??= resolved instanceof protobuf.Enum ? 'TYPE_ENUM' : 'TYPE_MESSAGE';
      if (extendee) field.extendee = parent.lookupType(extendee).fullName;
    });
    return added as protobuf.Field;
  }

  /** An option that no import defines is not an error, as in Confluent's registry. It stays a statement. */
  #encodeOptions(element: Element, kind: string, scope: protobuf.Namespace): void {
    if (!element.statements?.length) return;
    this.#finishing.push((codec) => {
      const encoded: Uint8Array[] = [];
      element.statements = (element.statements ?? []).filter((statement) => {
        try {
          encoded.push(codec.encode(optionsType(kind), statement, scope));
          return false;
        } catch {
          return true;
        }
      });
      if (encoded.length > 0) element.options = Buffer.concat(encoded);
    });
  }
}

const parse = (text: string): FileDescriptor => (isSerialized(text) ? decodeDescriptor(text) : parseProtoText(text));

/** Imports come from the references and from the well-known files of Google and Confluent. */
export function linkProtobuf({ text, references }: SchemaSource): ProtobufFile {
  const descriptor = parse(text);
  const files = references.map((reference) => parse(reference.text));
  const imports = new Set([...files, descriptor].flatMap(({ dependency }) => dependency));
  const linker = new Linker();
  for (const file of files) linker.add(file);
  for (const { names, type, text } of CONFLUENT_FILES) {
    const isOwn =
      descriptor.package !== undefined &&
      descriptor.messageType.some(({ name }) => `.${descriptor.package}.${name}` === type);
    if (!names.some((name) => imports.has(name)) || isOwn || linker.root.lookup(type) !== null) continue;
    const file = parseProtoText(text);
    linker.add(file);
    for (const name of file.dependency) imports.add(name);
  }
  const messages = linker.add(descriptor);
  for (const name of imports) addKnownImport(linker.root, name);
  return { descriptor, messages, codec: linker.finish() };
}

/** Returns the schema as a base64 FileDescriptorProto. */
export const serializeProtobuf = (source: SchemaSource): string =>
  isSerialized(source.text) ? source.text : encodeDescriptor(linkProtobuf(source).descriptor);
