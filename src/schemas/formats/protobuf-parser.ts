/**
 * Parses `.proto` text into the descriptor that protoc would produce, except that names and options are not resolved.
 * The parser of protobufjs refuses valid options, and keeps too little to recognize a file in its descriptor. What it
 * accepts beyond protoc is accepted here too, because stored schemas may rely on it.
 */
import protobuf from 'protobufjs';
import { DEPTH_MAX } from './format.ts';
import {
  camelCase,
  type Element,
  ENUM_NUMBER_MAX,
  type EnumDescriptor,
  escapeBytes,
  FIELD_NUMBER_MAX,
  type FieldDescriptor,
  type FileDescriptor,
  type MessageDescriptor,
  type MethodDescriptor,
  type Option,
  type OptionValue,
  type Range,
  type Reserving,
  unescapeBytes,
} from './protobuf-descriptor.ts';

const TOKEN =
  /\s+|\/\/.*|\/\*[\s\S]*?(?:\*\/|$)|("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\.?\d(?:[eE][+-]|[\w.])*|\w+|\S)/g;
const NAME = /^[A-Za-z_]\w*$/;
const LABELS = { optional: 'LABEL_OPTIONAL', required: 'LABEL_REQUIRED', repeated: 'LABEL_REPEATED' } as const;

/** Reads a decimal, octal or hexadecimal literal. @throws SyntaxError */
export function parseInteger(text: string): bigint {
  const magnitude = BigInt(text.replace(/^-/, '').replace(/^0(?=\d)/, '0o'));
  return text.startsWith('-') ? -magnitude : magnitude;
}

const newMessage = (name: string): MessageDescriptor => ({
  name,
  field: [],
  extension: [],
  nestedType: [],
  enumType: [],
  extensionRange: [],
  oneofDecl: [],
  reservedRange: [],
  reservedName: [],
});

const typed = (name: string): Pick<FieldDescriptor, 'type' | 'typeName'> =>
  Object.hasOwn(protobuf.types.basic, name) ? { type: `TYPE_${name.toUpperCase()}` } : { typeName: name };

class Tokens {
  readonly #text: string;
  readonly #tokens: RegExpExecArray[];
  #next = 0;

  constructor(text: string) {
    this.#text = text;
    this.#tokens = [...text.matchAll(TOKEN)].filter((match) => match[1] !== undefined);
  }

  /** Empty at the end of the text. */
  peek(ahead = 0): string {
    return this.#tokens[this.#next + ahead]?.[0] ?? '';
  }

  accept(token: string): boolean {
    if (this.peek() !== token) return false;
    this.#next++;
    return true;
  }

  expect(token: string): void {
    if (!this.accept(token)) this.fail(`"${token}"`);
  }

  take(pattern: RegExp, expected: string): string {
    const token = this.peek();
    if (!pattern.test(token)) this.fail(expected);
    this.#next++;
    return token;
  }

  fail(expected: string): never {
    const line = this.#text.slice(0, this.#tokens[this.#next]?.index).split('\n').length;
    throw new Error(`line ${line}: expected ${expected}, got ${this.peek().slice(0, 50) || 'the end of the text'}`);
  }

  name(): string {
    return this.take(NAME, 'a name');
  }

  dottedName(): string {
    let name = (this.accept('.') ? '.' : '') + this.name();
    while (this.accept('.')) name += `.${this.name()}`;
    return name;
  }

  integer(): number {
    const sign = this.accept('-') ? '-' : '';
    return Number(parseInteger(sign + this.take(/^(0[xX][\da-fA-F]+|0[0-7]*|[1-9]\d*)$/, 'an integer')));
  }

  get isAtString(): boolean {
    return /^["']./s.test(this.peek());
  }

  /** Adjacent literals are one string. */
  string(): Buffer {
    const parts: Buffer[] = [];
    do parts.push(unescapeBytes(this.take(/^["']./s, 'a string').slice(1, -1)));
    while (this.isAtString);
    return Buffer.concat(parts);
  }
}

class Parser {
  readonly #tokens: Tokens;
  readonly #file: FileDescriptor = {
    name: 'default',
    dependency: [],
    publicDependency: [],
    weakDependency: [],
    messageType: [],
    enumType: [],
    extension: [],
    service: [],
  };
  #depth = 0;

  constructor(text: string) {
    this.#tokens = new Tokens(text);
  }

  file(): FileDescriptor {
    const [tokens, file] = [this.#tokens, this.#file];
    while (tokens.peek() !== '') {
      if (tokens.accept(';') || this.#option(file) || this.#declaration(file, file.messageType)) continue;
      if (tokens.accept('service')) this.#service();
      else {
        this.#header();
        tokens.expect(';');
      }
    }
    return file;
  }

  #header(): void {
    const [tokens, file] = [this.#tokens, this.#file];
    const keyword = tokens.take(/^(syntax|edition|package|import)$/, 'a declaration');
    if (keyword === 'package') file.package = tokens.dottedName();
    else if (keyword === 'import') {
      if (tokens.accept('public')) file.publicDependency.push(file.dependency.length);
      else if (tokens.accept('weak')) file.weakDependency.push(file.dependency.length);
      file.dependency.push(String(tokens.string()));
    } else {
      tokens.expect('=');
      const version = tokens.take(/^.(proto2|proto3|2023).$/, '"proto2", "proto3" or the edition "2023"').slice(1, -1);
      if (version === '2023') Object.assign(file, { syntax: 'editions', edition: 'EDITION_2023' });
      else if (version === 'proto3') file.syntax = version;
    }
  }

  #nested<T>(parse: () => T): T {
    if (++this.#depth > DEPTH_MAX) this.#tokens.fail(`at most ${DEPTH_MAX} levels of nesting`);
    const result = parse();
    this.#depth--;
    return result;
  }

  /** Parses braces that hold options of `owner`, and other statements. */
  #block(owner: Element, statement: () => unknown): void {
    if (this.#tokens.accept(';')) return;
    this.#tokens.expect('{');
    this.#nested(() => {
      while (!this.#tokens.accept('}')) if (!this.#tokens.accept(';') && !this.#option(owner)) statement();
    });
  }

  /** Parses the semicolon or the block of options that ends a declaration. */
  #endOf<T extends Element>(element: T): T {
    if (this.#tokens.peek() !== '{') this.#tokens.expect(';');
    else this.#block(element, () => this.#tokens.fail('an option'));
    return element;
  }

  /** Parses what both a file and a message can hold. */
  #declaration(scope: FileDescriptor | MessageDescriptor, messages: MessageDescriptor[]): boolean {
    const tokens = this.#tokens;
    if (tokens.accept('message')) messages.push(this.#message(tokens.name()));
    else if (tokens.accept('enum')) scope.enumType.push(this.#enum());
    else if (tokens.accept('extend')) {
      const extendee = tokens.dottedName();
      this.#block({ name: extendee }, () => scope.extension.push({ ...this.#field(messages), extendee }));
    } else return false;
    return true;
  }

  #message(name: string): MessageDescriptor {
    const [tokens, message] = [this.#tokens, newMessage(name)];
    this.#block(message, () => {
      if (this.#declaration(message, message.nestedType)) return;
      if (tokens.accept('reserved')) this.#reserved(message, FIELD_NUMBER_MAX, 1);
      else if (tokens.accept('extensions')) {
        do message.extensionRange.push(this.#range(FIELD_NUMBER_MAX, 1));
        while (tokens.accept(','));
        this.#bracketedOptions();
        tokens.expect(';');
      } else if (tokens.accept('oneof')) {
        const oneof = { name: tokens.name() };
        const oneofIndex = message.oneofDecl.push(oneof) - 1;
        this.#block(oneof, () => message.field.push({ ...this.#field(message.nestedType, true), oneofIndex }));
      } else message.field.push(this.#field(message.nestedType));
    });
    for (const field of message.field)
      if (field.proto3Optional) field.oneofIndex = message.oneofDecl.push({ name: `_${field.name}` }) - 1;
    return message;
  }

  /** @param messages receives the message that a map or a group declares. */
  #field(messages: MessageDescriptor[], isInOneof = false): FieldDescriptor {
    const tokens = this.#tokens;
    if (tokens.peek() === 'map' && tokens.peek(1) === '<' && !isInOneof) return this.#mapField(messages);
    const { syntax } = this.#file;
    const allowed =
      syntax === undefined
        ? /^(optional|required|repeated)$/
        : syntax === 'proto3'
          ? /^(optional|repeated)$/
          : /^repeated$/;
    const hasLabel = !isInOneof && (syntax === undefined || Object.hasOwn(LABELS, tokens.peek()));
    const word = hasLabel
      ? (tokens.take(allowed, 'a field with a label that this syntax allows') as keyof typeof LABELS)
      : null;
    const label = LABELS[word ?? 'optional'];
    const type = tokens.dottedName();
    const field: FieldDescriptor = { ...this.#numbered(), label, ...typed(type) };
    if (word === 'optional' && syntax === 'proto3') field.proto3Optional = true;
    if (type === 'group' && tokens.peek() === '{') {
      messages.push(this.#message(field.name));
      Object.assign(field, { name: field.name.toLowerCase(), type: 'TYPE_GROUP', typeName: field.name });
    } else this.#endOf(field);
    return withPseudoOptions(field);
  }

  #mapField(messages: MessageDescriptor[]): FieldDescriptor {
    const tokens = this.#tokens;
    for (const token of ['map', '<']) tokens.expect(token);
    const key = tokens.take(/^([us]?int(32|64)|s?fixed(32|64)|bool|string)$/, 'an integer type, bool or string');
    tokens.expect(',');
    const value = tokens.dottedName();
    tokens.expect('>');
    const field = this.#endOf(this.#numbered());
    const entry = newMessage(`${camelCase(`_${field.name}`)}Entry`);
    entry.statements = [{ path: ['map_entry'], value: 'true' }];
    entry.field.push(
      { name: 'key', number: 1, label: 'LABEL_OPTIONAL', ...typed(key) },
      { name: 'value', number: 2, label: 'LABEL_OPTIONAL', ...typed(value) },
    );
    messages.push(entry);
    return withPseudoOptions({ ...field, label: 'LABEL_REPEATED', typeName: entry.name });
  }

  /** `name = 1 [options]` */
  #numbered(): Element & { number: number } {
    const name = this.#tokens.name();
    this.#tokens.expect('=');
    return { name, number: this.#tokens.integer(), statements: this.#bracketedOptions() };
  }

  #enum(): EnumDescriptor {
    const tokens = this.#tokens;
    const result: EnumDescriptor = { name: tokens.name(), value: [], reservedRange: [], reservedName: [] };
    this.#block(result, () => {
      if (tokens.accept('reserved')) return this.#reserved(result, ENUM_NUMBER_MAX, 0);
      result.value.push(this.#endOf(this.#numbered()));
    });
    return result;
  }

  #reserved(owner: Reserving, max: number, endOffset: number): void {
    const tokens = this.#tokens;
    do {
      if (tokens.isAtString) owner.reservedName.push(String(tokens.string()));
      else if (NAME.test(tokens.peek())) owner.reservedName.push(tokens.name());
      else owner.reservedRange.push(this.#range(max, endOffset));
    } while (tokens.accept(','));
    tokens.expect(';');
  }

  #range(max: number, endOffset: number): Range {
    const tokens = this.#tokens;
    const start = tokens.integer();
    if (!tokens.accept('to')) return { start, end: start + endOffset };
    const isOpen = ['max', 'Max', 'MAX'].some((word) => tokens.accept(word));
    return { start, end: (isOpen ? max : tokens.integer()) + endOffset };
  }

  #service(): void {
    const tokens = this.#tokens;
    const service = { name: tokens.name(), method: [] as MethodDescriptor[] };
    const parameter = (): [type: string, isStream: boolean] => {
      tokens.expect('(');
      const isStream = tokens.peek(1) !== ')' && tokens.accept('stream');
      const type = tokens.dottedName();
      tokens.expect(')');
      return [type, isStream];
    };
    this.#block(service, () => {
      if (this.#declaration(newMessage(''), [])) return;
      tokens.expect('rpc');
      const name = tokens.name();
      const [inputType, clientStreaming] = parameter();
      tokens.expect('returns');
      const [outputType, serverStreaming] = parameter();
      const method = { name, inputType, outputType, clientStreaming, serverStreaming };
      this.#endOf(method);
      service.method.push(method);
    });
    this.#file.service.push(service);
  }

  #option(owner: Element): boolean {
    if (!this.#tokens.accept('option')) return false;
    owner.statements ??= [];
    owner.statements.push(this.#assignment());
    this.#tokens.expect(';');
    return true;
  }

  #bracketedOptions(): Option[] {
    const options: Option[] = [];
    if (!this.#tokens.accept('[')) return options;
    do options.push(this.#assignment());
    while (this.#tokens.accept(','));
    this.#tokens.expect(']');
    return options;
  }

  #assignment(): Option {
    const path: string[] = [];
    do path.push(this.#optionName('(', ')'));
    while (this.#tokens.accept('.'));
    this.#tokens.expect('=');
    return { path, value: this.#value() };
  }

  #optionName(open: string, close: string): string {
    const tokens = this.#tokens;
    if (!tokens.accept(open)) return tokens.name();
    let name = tokens.dottedName();
    if (tokens.accept('/')) name += `/${tokens.dottedName()}`;
    tokens.expect(close);
    return `(${name})`;
  }

  #value(): OptionValue {
    const tokens = this.#tokens;
    if (tokens.isAtString) return tokens.string();
    if (tokens.accept('{')) return this.#nested(() => this.#messageValue('}'));
    if (tokens.accept('<')) return this.#nested(() => this.#messageValue('>'));
    const sign = tokens.accept('-') ? '-' : '';
    tokens.accept('+');
    return sign + (NAME.test(tokens.peek()) ? tokens.dottedName() : tokens.take(/^\.?\d/, 'a value'));
  }

  /** Protobuf's text format. A list stands for one field per item. */
  #messageValue(close: string): Option[] {
    const tokens = this.#tokens;
    const fields: Option[] = [];
    while (!tokens.accept(close)) {
      const path = [this.#optionName('[', ']')];
      tokens.accept(':');
      if (!tokens.accept('[')) fields.push({ path, value: this.#value() });
      else if (!tokens.accept(']')) {
        do fields.push({ path, value: this.#value() });
        while (tokens.accept(','));
        tokens.expect(']');
      }
      if (!tokens.accept(',')) tokens.accept(';');
    }
    return fields;
  }
}

/** `default` and `json_name` are written like options, but are members of the field's descriptor. */
function withPseudoOptions(field: FieldDescriptor): FieldDescriptor {
  const statements = (field.statements ?? []).filter(({ path, value }) => {
    const name = path.join('.');
    if (Array.isArray(value) || (name !== 'default' && name !== 'json_name')) return true;
    if (name === 'json_name') field.jsonName = String(value);
    else if (Buffer.isBuffer(value))
      field.defaultValue = field.type === 'TYPE_BYTES' ? escapeBytes(value) : String(value);
    else
      field.defaultValue = String(
        /^-?0([xX][\da-fA-F]+|[0-7]+)$/.test(String(value)) ? parseInteger(String(value)) : value,
      );
    return false;
  });
  return { ...field, statements };
}

export const parseProtoText = (text: string): FileDescriptor => new Parser(text).file();
