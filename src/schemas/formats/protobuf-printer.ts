/** Writes a linked Protobuf schema as `.proto` text. Schemas with the same meaning get the same text. */
import { isUtf8 } from 'node:buffer';
import { appendTo } from '../../base/collections.ts';
import {
  camelCase,
  type Element,
  type EnumDescriptor,
  escapeBytes,
  type FieldDescriptor,
  type FileDescriptor,
  type MessageDescriptor,
  type Option,
  type OptionValue,
  optionsType,
  type Range,
  type Reserving,
  typeNameOf,
  unescapeBytes,
} from './protobuf-descriptor.ts';
import { mapEntryOf, type ProtobufFile } from './protobuf-file.ts';
import { formatReal, parseReal } from './protobuf-options.ts';

const block = (head: string, lines: readonly string[]): string[] => [
  `${head} {`,
  ...lines.map((line) => `  ${line}`),
  '}',
];
const byNumber = <T extends { number: number }>(items: readonly T[]): T[] =>
  items.toSorted((a, b) => a.number - b.number);

function quoted(bytes: Buffer): string {
  if (!isUtf8(bytes)) return `"${escapeBytes(bytes)}"`;
  return `"${bytes.toString().replace(/[\p{Cc}"\\\u2028\u2029]/gu, (char) => escapeBytes(Buffer.from(char)))}"`;
}

/** An option whose extension is not known has only a number, so it can only be a comment. */
const isUnknown = ({ path }: Option): boolean => /^\d/.test(path.join());
const comment = ({ path, value }: Option): string => `/* option ${path}: ${(value as Buffer).toString('hex')} */`;

function valueText(value: OptionValue): string {
  if (typeof value === 'string') return value;
  if (Buffer.isBuffer(value)) return quoted(value);
  const members = value.map((one) =>
    isUnknown(one) ? comment(one) : `${one.path.join().replace(/^\((.*)\)$/, '[$1]')}: ${valueText(one.value)}`,
  );
  return `{ ${members.join(' ')} }`;
}

function defaultText({ type, defaultValue = '' }: FieldDescriptor): string {
  if (type === 'TYPE_STRING') return quoted(Buffer.from(defaultValue));
  if (type === 'TYPE_BYTES') return quoted(unescapeBytes(defaultValue));
  const isReal = type === 'TYPE_FLOAT' || type === 'TYPE_DOUBLE';
  return isReal ? formatReal(parseReal(defaultValue), type === 'TYPE_FLOAT' ? 'float' : 'double') : defaultValue;
}

const rangeLines = (keyword: string, ranges: readonly Range[], endOffset: number): string[] =>
  ranges
    .toSorted((a, b) => a.start - b.start)
    .map(({ start, end }) => `${keyword} ${start}${end - endOffset === start ? '' : ` to ${end - endOffset}`};`);

/**
 * The messages of a scope, in order. A map or a group declares one with its field. Payloads name a nested message by
 * its position, so the messages that precede that one must be printed before the field.
 */
class Siblings {
  readonly #declaredBy = new Map<FieldDescriptor, MessageDescriptor>();
  readonly #all: readonly MessageDescriptor[];
  readonly #unprinted: Set<MessageDescriptor>;

  constructor(messages: readonly MessageDescriptor[], fields: readonly FieldDescriptor[]) {
    this.#all = messages;
    this.#unprinted = new Set(messages);
    for (const field of fields) {
      const isGroup = field.type === 'TYPE_GROUP';
      const declared = isGroup
        ? messages.find(({ name }) => field.typeName?.endsWith(`.${name}`))
        : mapEntryOf(field, messages);
      if (declared !== undefined && this.#unprinted.delete(declared)) this.#declaredBy.set(field, declared);
    }
  }

  declaredBy(field: FieldDescriptor): MessageDescriptor | undefined {
    return this.#declaredBy.get(field);
  }

  /** Exchanges the places of the declarations that declare messages, so that those keep their order. */
  inOrder<T extends readonly [unknown, FieldDescriptor[]]>(declarations: readonly T[]): T[] {
    const positionOf = ([, fields]: T): number =>
      Math.min(...fields.flatMap((field) => this.declaredBy(field) ?? []).map((one) => this.#all.indexOf(one)));
    const declares = (one: T): boolean => Number.isFinite(positionOf(one));
    const sorted = declarations.filter(declares).sort((a, b) => positionOf(a) - positionOf(b));
    return declarations.map((one) => (declares(one) ? (sorted.shift() as T) : one));
  }

  /** Returns the messages to print before the field, or without one all that are left. */
  take(field?: FieldDescriptor): MessageDescriptor[] {
    const declared = field && this.declaredBy(field);
    if (field && !declared) return [];
    return this.#all.slice(0, declared && this.#all.indexOf(declared)).filter((one) => this.#unprinted.delete(one));
  }
}

class Printer {
  readonly #file: FileDescriptor;
  readonly #codec: ProtobufFile['codec'];

  constructor({ descriptor, codec }: ProtobufFile) {
    this.#file = descriptor;
    this.#codec = codec;
  }

  file(): string[] {
    const file = this.#file;
    const imports = file.dependency.map((name, index) => {
      const kind = file.publicDependency.includes(index)
        ? 'public '
        : file.weakDependency.includes(index)
          ? 'weak '
          : '';
      return `import ${kind}${quoted(Buffer.from(name))};`;
    });
    const services = file.service.flatMap((service) => {
      const methods = service.method.flatMap((method) => {
        const input = `${method.clientStreaming ? 'stream ' : ''}${method.inputType}`;
        const output = `${method.serverStreaming ? 'stream ' : ''}${method.outputType}`;
        return block(`rpc ${method.name}(${input}) returns (${output})`, this.#optionLines(method, 'Method'));
      });
      return block(`service ${service.name}`, [...this.#optionLines(service, 'Service'), ...methods]);
    });
    return [
      file.edition ? `edition = "${file.edition.slice('EDITION_'.length)}";` : `syntax = "${file.syntax || 'proto2'}";`,
      ...(file.package ? [`package ${file.package};`] : []),
      ...imports.sort(),
      ...this.#optionLines(file, 'File'),
      ...this.#scope(file, new Siblings(file.messageType, file.extension)),
      ...services,
    ];
  }

  #options({ options, statements = [] }: Element, kind: string): { known: string[]; comments: string[] } {
    const all = [...(options ? this.#codec.decode(optionsType(kind), options) : []), ...statements];
    return {
      known: all.filter((one) => !isUnknown(one)).map(({ path, value }) => `${path.join('.')} = ${valueText(value)}`),
      comments: all.filter(isUnknown).map(comment),
    };
  }

  #optionLines(element: Element, kind: string): string[] {
    const { known, comments } = this.#options(element, kind);
    return [...known.map((option) => `option ${option};`), ...comments];
  }

  /** `name = 1 [options]` */
  #numbered(name: string, element: Element & { number: number }, kind: string, pseudoOptions: string[] = []): string {
    const { known, comments } = this.#options(element, kind);
    const options = [...pseudoOptions, ...known];
    return [name, '=', element.number, ...(options.length > 0 ? [`[${options.join(', ')}]`] : []), ...comments].join(
      ' ',
    );
  }

  #reservedLines({ reservedRange, reservedName }: Reserving, endOffset: number): string[] {
    const names = reservedName
      .toSorted()
      .map((name) => `reserved ${this.#file.edition ? name : quoted(Buffer.from(name))};`);
    return [...rangeLines('reserved', reservedRange, endOffset), ...names];
  }

  #scope({ enumType, extension }: FileDescriptor | MessageDescriptor, siblings: Siblings): string[] {
    const extensions = byNumber(extension).flatMap((field) =>
      this.#fields([field], siblings, `extend ${field.extendee}`),
    );
    const enums = enumType.toSorted((a, b) => (a.name < b.name ? -1 : 1)).flatMap((one) => this.#enum(one));
    return [...extensions, ...this.#messages(siblings.take()), ...enums];
  }

  #messages(messages: readonly MessageDescriptor[]): string[] {
    return messages.flatMap((message) => block(`message ${message.name}`, this.#messageBody(message)));
  }

  #messageBody(message: MessageDescriptor): string[] {
    const siblings = new Siblings(message.nestedType, [...message.field, ...message.extension]);
    const declarations = new Map<Element, FieldDescriptor[]>();
    for (const field of byNumber(message.field)) {
      const owner = (!field.proto3Optional && message.oneofDecl[field.oneofIndex ?? -1]) || field;
      appendTo(declarations, owner, field);
    }
    const fields = siblings
      .inOrder([...declarations])
      .flatMap(([owner, members]) =>
        owner === members[0]
          ? this.#fields(members, siblings, null)
          : this.#fields(members, siblings, `oneof ${owner.name}`, this.#optionLines(owner, 'Oneof')),
      );
    return [
      ...this.#optionLines(message, 'Message'),
      ...this.#reservedLines(message, 1),
      ...rangeLines('extensions', message.extensionRange, 1),
      ...fields,
      ...this.#scope(message, siblings),
    ];
  }

  /** @param head opens the `oneof` or `extend` block around the fields. */
  #fields(
    fields: readonly FieldDescriptor[],
    siblings: Siblings,
    head: string | null,
    optionLines: string[] = [],
  ): string[] {
    const before = fields.flatMap((field) => siblings.take(field));
    const lines = fields.flatMap((field) => this.#field(field, siblings.declaredBy(field)));
    return [...this.#messages(before), ...(head === null ? lines : block(head, [...optionLines, ...lines]))];
  }

  #field(field: FieldDescriptor, declared: MessageDescriptor | undefined): string[] {
    const { name, label = 'LABEL_OPTIONAL', jsonName = camelCase(name), oneofIndex, proto3Optional } = field;
    const pseudoOptions = [
      ...(field.defaultValue === undefined ? [] : [`default = ${defaultText(field)}`]),
      ...(jsonName === camelCase(name) ? [] : [`json_name = ${quoted(Buffer.from(jsonName))}`]),
    ];
    const isProto2 = (this.#file.syntax || 'proto2') === 'proto2';
    const hasLabel =
      label === 'LABEL_REPEATED' || (proto3Optional && !field.extendee) || (isProto2 && oneofIndex === undefined);
    const prefix = hasLabel ? `${label.slice('LABEL_'.length).toLowerCase()} ` : '';
    if (declared !== undefined && field.type === 'TYPE_GROUP')
      return block(
        `${prefix}group ${this.#numbered(declared.name, field, 'Field', pseudoOptions)}`,
        this.#messageBody(declared),
      );
    const type = declared ? `map<${declared.field.map(typeNameOf).join(', ')}>` : prefix + typeNameOf(field);
    return [`${type} ${this.#numbered(name, field, 'Field', pseudoOptions)};`];
  }

  /** The first value is the default, so it keeps its place. */
  #enum(descriptor: EnumDescriptor): string[] {
    const values = [...descriptor.value.slice(0, 1), ...byNumber(descriptor.value.slice(1))];
    return block(`enum ${descriptor.name}`, [
      ...this.#optionLines(descriptor, 'Enum'),
      ...this.#reservedLines(descriptor, 0),
      ...values.map((value) => `${this.#numbered(value.name, value, 'EnumValue')};`),
    ]);
  }
}

export const printProtobuf = (file: ProtobufFile): string => `${new Printer(file).file().join('\n')}\n`;
