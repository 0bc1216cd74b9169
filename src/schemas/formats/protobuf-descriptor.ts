/** The parts of Protobuf's FileDescriptorProto, which is the one form of a schema here, however it was given. */
import { createRequire } from 'node:module';
import protobuf from 'protobufjs';

/** A name or a number, a string, or the fields of a message. */
export type OptionValue = string | Buffer | readonly Option[];
export interface Option {
  /** The name, divided at its dots. The name of an extension is in parentheses. */
  readonly path: readonly string[];
  readonly value: OptionValue;
}

export interface Element {
  name: string;
  /** Kept in their wire format, because custom options are extensions that only the schema itself defines. */
  options?: Uint8Array;
  /** The options of a `.proto` text. After linking, only those that could not be encoded are left. */
  statements?: Option[];
}
export interface Range {
  start: number;
  /** Exclusive in a message, and inclusive in an enum. */
  end: number;
}
export interface FieldDescriptor extends Element {
  number: number;
  label: 'LABEL_OPTIONAL' | 'LABEL_REQUIRED' | 'LABEL_REPEATED';
  /** Such as `TYPE_INT32`. Before linking, a named type may have none. */
  type?: string;
  typeName?: string;
  extendee?: string;
  defaultValue?: string;
  jsonName?: string;
  oneofIndex?: number;
  proto3Optional?: boolean;
}
export interface Reserving extends Element {
  reservedRange: Range[];
  reservedName: string[];
}
export interface EnumDescriptor extends Reserving {
  value: (Element & { number: number })[];
}
export interface MessageDescriptor extends Reserving {
  field: FieldDescriptor[];
  extension: FieldDescriptor[];
  nestedType: MessageDescriptor[];
  enumType: EnumDescriptor[];
  extensionRange: Range[];
  oneofDecl: Element[];
}
export interface MethodDescriptor extends Element {
  inputType: string;
  outputType: string;
  clientStreaming?: boolean;
  serverStreaming?: boolean;
}
export interface FileDescriptor extends Element {
  package?: string;
  syntax?: string;
  edition?: string;
  dependency: string[];
  publicDependency: number[];
  weakDependency: number[];
  messageType: MessageDescriptor[];
  enumType: EnumDescriptor[];
  extension: FieldDescriptor[];
  service: (Element & { method: MethodDescriptor[] })[];
}

export const FIELD_NUMBER_MAX = 2 ** 29 - 1;
export const ENUM_NUMBER_MAX = 2 ** 31 - 1;

const definitions = JSON.stringify(createRequire(import.meta.url)('protobufjs/google/protobuf/descriptor.json'));
const standard = protobuf.Root.fromJSON(JSON.parse(definitions)).resolveAll();
const fileType = protobuf.Root.fromJSON(
  JSON.parse(definitions, (key, value) =>
    key === 'options' && 'id' in value ? { type: 'bytes', id: value.id } : value,
  ),
).lookupType('FileDescriptorProto');

/** @param kind such as `Field`. */
export const optionsType = (kind: string): protobuf.Type => standard.lookupType(`google.protobuf.${kind}Options`);

export const decodeDescriptor = (base64: string): FileDescriptor =>
  fileType.toObject(fileType.decode(Buffer.from(base64, 'base64')), { arrays: true, enums: String }) as FileDescriptor;

export const encodeDescriptor = (file: FileDescriptor): string =>
  Buffer.from(fileType.encode(fileType.fromObject(file)).finish()).toString('base64');

/** The scalar type as it is written, or the name of a message or enum. */
export const typeNameOf = ({ type = '', typeName }: FieldDescriptor): string =>
  typeName || type.slice('TYPE_'.length).toLowerCase();

export const camelCase = (name: string): string => name.replace(/_+(.?)/g, (_, next: string) => next.toUpperCase());

const ESCAPES: Readonly<Record<string, string>> = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

/** Decodes the inside of a string literal, which is also the form of a `bytes` default in a descriptor. */
export function unescapeBytes(text: string): Buffer {
  const asBytes = (part: string): string => Buffer.from(part).toString('latin1');
  const decode = (_all: string, code: string): string => {
    if (/^\d/.test(code)) return String.fromCharCode(Number.parseInt(code, 8) & 0xff);
    if (code.length === 1) return ESCAPES[code] ?? code;
    const number = Number.parseInt(code.slice(1), 16);
    return /^x/i.test(code) ? String.fromCharCode(number) : asBytes(String.fromCodePoint(number));
  };
  const sequence = /\\([0-7]{1,3}|[xX]\p{AHex}{1,2}|u\p{AHex}{4}|U\p{AHex}{8}|\D)/gu;
  return Buffer.from(asBytes(text).replace(sequence, decode), 'latin1');
}

export const escapeBytes = (bytes: Buffer): string =>
  bytes
    .toString('latin1')
    .replace(/[^ -~]|["\\]/g, (char) =>
      char === '"' || char === '\\' ? `\\${char}` : `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`,
    );
