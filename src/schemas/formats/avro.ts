/**
 * Avro schemas. avsc parses and resolves them. Payloads are walked here, because its decoder names no field in errors
 * and refuses valid longs above 2^53.
 */
import { isUtf8 } from 'node:buffer';
import avro from 'avsc';
import { DEPTH_MAX, locateProblem, type SchemaFormat, type SchemaSource } from './format.ts';

const { types } = avro;

/** Values such as null take no bytes, so the payload's size alone does not limit their number. */
const VALUES_PER_BYTE_MAX = 16;
const EMPTY_VALUES_MAX = 10_000;
const FIXED_SIZES: Readonly<Record<string, number>> = { null: 0, float: 4, double: 8 };

function parse({ text, references }: SchemaSource): avro.Type {
  const options = { registry: {}, wrapUnions: true, noAnonymousTypes: true };
  for (const reference of references) avro.Type.forSchema(JSON.parse(reference.text), options);
  return avro.Type.forSchema(JSON.parse(text), options);
}

class PayloadWalker {
  readonly #bytes: Buffer;
  readonly #path: (string | number)[];
  #valuesLeft: number;
  position = 0;

  constructor(bytes: Buffer, path: (string | number)[]) {
    this.#bytes = bytes;
    this.#path = path;
    this.#valuesLeft = VALUES_PER_BYTE_MAX * bytes.length + EMPTY_VALUES_MAX;
  }

  value(type: avro.Type): void {
    if (type instanceof types.RecordType) for (const field of type.fields) this.#member(field.name, field.type);
    else if (type instanceof types.ArrayType) this.#blocks((index) => this.#member(index, type.itemsType));
    else if (type instanceof types.MapType)
      this.#blocks(() => this.#member(this.#string().toString(), type.valuesType as avro.Type));
    else if (type instanceof types.WrappedUnionType) this.value(this.#choice(type.types, 'union branch'));
    else if (type instanceof types.EnumType) this.#choice(type.symbols, 'enum symbol');
    else if (type instanceof types.FixedType) this.#take(type.size);
    else this.#primitive(type.typeName);
  }

  #primitive(name: string): void {
    if (name === 'string') this.#string();
    else if (name === 'bytes') this.#take(this.#long());
    else if (name === 'long') this.#long();
    else if (name === 'int') {
      const value = this.#long();
      if (value !== (value | 0)) throw new Error(`${value} does not fit an int`);
    } else if (name === 'boolean') {
      if (this.#byte() > 1) throw new Error('a boolean must be 0 or 1');
    } else this.#take(FIXED_SIZES[name] as number);
  }

  #member(name: string | number, type: avro.Type): void {
    if (this.#path.push(name) > DEPTH_MAX) throw new Error(`nested more than ${DEPTH_MAX} levels deep`);
    if (--this.#valuesLeft < 0) throw new Error('the message has too many values for its size');
    this.value(type);
    this.#path.pop();
  }

  #blocks(item: (index: number) => void): void {
    let index = 0;
    for (let count = this.#long(); count !== 0; count = this.#long()) {
      // A negative count is followed by the block's size in bytes.
      if (count < 0) this.#long();

      for (let left = Math.abs(count); left > 0; left--) item(index++);
    }
  }

  #choice<T>(choices: readonly T[], what: string): T {
    const index = this.#long();
    const choice = choices[index];
    if (choice === undefined) throw new Error(`${what} is ${index}; expected 0 to ${choices.length - 1}`);
    return choice;
  }

  #string(): Buffer {
    const bytes = this.#take(this.#long());
    if (!isUtf8(bytes)) throw new Error('the string is not UTF-8');
    return bytes;
  }

  #take(length: number): Buffer {
    const left = this.#bytes.length - this.position;
    if (length < 0 || length > left) throw new Error(`its length is ${length}, and ${left} bytes are left`);
    this.position += length;
    return this.#bytes.subarray(this.position - length, this.position);
  }

  #byte(): number {
    const byte = this.#bytes[this.position++];
    if (byte === undefined) throw new Error('the message ends too early');
    return byte;
  }

  /** A zigzag varint. Approximate above 2^53, which no valid length or index reaches. */
  #long(): number {
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#byte();
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
    throw new Error('the number is longer than 10 bytes');
  }
}

export const format: SchemaFormat = {
  compile(source) {
    const type = parse(source);
    // Confluent's serializers write a top-level `bytes` value without its length.
    const isRaw = type.typeName === 'bytes';
    return (payload, framed) =>
      locateProblem((path) => {
        if (framed && isRaw) return;
        const walker = new PayloadWalker(payload, path);
        walker.value(type);
        if (walker.position < payload.length)
          throw new Error(`${payload.length - walker.position} bytes follow the value`);
      });
  },
  decode(source, payload) {
    const type = parse(source);
    if (type.typeName === 'bytes') return payload.toString('latin1');
    // avsc trusts item counts.
    new PayloadWalker(payload, []).value(type);
    return JSON.parse(type.toString(type.fromBuffer(payload)));
  },
  incompatibilities(reader, writer) {
    const problem = locateProblem(() => parse(reader).createResolver(parse(writer)));
    return problem === null ? [] : [problem];
  },
};
