/** Avro schemas: checks and decodes payloads in the binary encoding. */
import { isUtf8 } from 'node:buffer';
import { stringifyExact } from '../../base/json.ts';
import { type LayoutType, numberTypes } from '../../records/values/layout.ts';
import { compareAvro } from './avro-compatibility.ts';
import { type AvroType, nameOf, parseAvro } from './avro-schema.ts';
import { DEPTH_MAX, describeProblem, locateProblem, type SchemaFormat } from './format.ts';

/** Values such as null take no bytes, so the payload's size alone does not limit their number. */
const VALUES_PER_BYTE_MAX = 16;
const EMPTY_VALUES_MAX = 10_000;
/** A decoded value takes memory, unlike one that is only checked. */
const DECODED_VALUES_MAX = 1_000_000;

/** Reads the encodings that all types are made of, and throws if they are invalid. */
class Reader {
  readonly bytes: Buffer;
  position = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  take(length: number): Buffer {
    const left = this.bytes.length - this.position;
    if (length < 0 || length > left) throw new Error(`its length is ${length}, and ${left} bytes are left`);
    this.position += length;
    return this.bytes.subarray(this.position - length, this.position);
  }

  byte(): number {
    const byte = this.bytes[this.position++];
    if (byte === undefined) throw new Error('the message ends too early');
    return byte;
  }

  /** A zigzag varint. Approximate above 2^52, which no valid length or index reaches. */
  long(): number {
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.byte();
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
    throw new Error('the number is longer than 10 bytes');
  }

  /** Returns the digits as a string if a double cannot hold them. */
  exactLong(): number | string {
    const start = this.position;
    this.long();
    const bytes = this.bytes.subarray(start, this.position);
    const zigzag = bytes.reduceRight((sum, byte) => (sum << 7n) | BigInt(byte & 0x7f), 0n);
    const value = (zigzag >> 1n) ^ -(zigzag & 1n);
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  }

  string(): Buffer {
    const bytes = this.take(this.long());
    if (!isUtf8(bytes)) throw new Error('the string is not UTF-8');
    return bytes;
  }

  choice<T>(choices: readonly T[], what: string): T {
    const index = this.long();
    const choice = choices[index];
    if (choice === undefined) throw new Error(`${what} is ${index}; expected 0 to ${choices.length - 1}`);
    return choice;
  }

  blocks(item: (index: number) => void): void {
    let index = 0;
    for (let count = this.long(); count !== 0; count = this.long()) {
      // A negative count is followed by the block's size in bytes.
      if (count < 0) this.long();

      for (let left = Math.abs(count); left > 0; left--) item(index++);
    }
  }
}

/** Checks a payload without building its value. */
function checkValue(reader: Reader, root: AvroType, path: (string | number)[], valuesMax: number): void {
  let valuesLeft = valuesMax;

  function check(type: AvroType): unknown {
    switch (type.kind) {
      case 'record':
        for (const field of type.fields) member(field.name, field.type);
        return;
      case 'array':
        return reader.blocks((index) => member(index, type.items));
      case 'map':
        return reader.blocks(() => member(reader.string().toString(), type.items));
      case 'union':
        return check(reader.choice(type.branches, 'union branch'));
      case 'boolean':
        if (reader.byte() > 1) throw new Error('a boolean must be 0 or 1');
        return;
      case 'int': {
        const value = reader.long();
        if (value !== (value | 0)) throw new Error(`${value} does not fit an int`);
        return;
      }
      case 'long':
        return reader.long();
      default:
        return readPlain(reader, type);
    }
  }

  function member(name: string | number, type: AvroType): void {
    if (path.push(name) > DEPTH_MAX) throw new Error(`nested more than ${DEPTH_MAX} levels deep`);
    if (--valuesLeft < 0) throw new Error('the message has too many values');
    check(type);
    path.pop();
  }

  check(root);
}

/** Reads a type that the checker and the decoder treat alike. Text and bytes are returned as views. */
function readPlain(reader: Reader, type: AvroType): Buffer | string | number | null {
  switch (type.kind) {
    case 'enum':
      return reader.choice(type.symbols, 'enum symbol');
    case 'fixed':
      return reader.take(type.size);
    case 'bytes':
      return reader.take(reader.long());
    case 'string':
      return reader.string();
    case 'float':
      return reader.take(4).readFloatLE();
    case 'double':
      return reader.take(8).readDoubleLE();
    default:
      return null;
  }
}

/** Returns Avro's JSON encoding of a payload that has been checked. */
function decodeValue(reader: Reader, type: AvroType): unknown {
  switch (type.kind) {
    case 'record':
      return Object.fromEntries(type.fields.map((field) => [field.name, decodeValue(reader, field.type)]));
    case 'array': {
      const items: unknown[] = [];
      reader.blocks(() => items.push(decodeValue(reader, type.items)));
      return items;
    }
    case 'map': {
      const entries: [string, unknown][] = [];
      reader.blocks(() => entries.push([reader.string().toString(), decodeValue(reader, type.items)]));
      return Object.fromEntries(entries);
    }
    case 'union': {
      const branch = reader.choice(type.branches, 'union branch');
      return branch.kind === 'null' ? null : { [nameOf(branch)]: decodeValue(reader, branch) };
    }
    case 'boolean':
      return reader.byte() === 1;
    case 'int':
    case 'long':
      return reader.exactLong();
    default: {
      const value = readPlain(reader, type);
      // JSON has no NaN or infinity.
      if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
      return Buffer.isBuffer(value) ? value.toString(type.kind === 'string' ? 'utf8' : 'latin1') : value;
    }
  }
}

function checkPayload(type: AvroType, payload: Buffer, valuesMax = Number.POSITIVE_INFINITY): string | null {
  return locateProblem((path) => {
    const reader = new Reader(payload);
    checkValue(reader, type, path, Math.min(valuesMax, VALUES_PER_BYTE_MAX * payload.length + EMPTY_VALUES_MAX));
    if (reader.position < payload.length) throw new Error(`${payload.length - reader.position} bytes follow the value`);
  });
}

function layoutType(type: AvroType, indexOf: (type: AvroType) => number): LayoutType {
  switch (type.kind) {
    case 'record':
      return {
        kind: 'record',
        name: type.name,
        fields: type.fields.map((field) => ({ name: field.name, type: indexOf(field.type) })),
      };
    case 'array':
    case 'map':
      return { kind: type.kind, items: indexOf(type.items) };
    case 'union':
      return { kind: 'union', branches: type.branches.map(indexOf) };
    case 'enum':
      return { kind: 'enum', symbols: type.symbols };
    default:
      return type;
  }
}

export const format: SchemaFormat = {
  check: (source) => void parseAvro(source),
  canonical: (source) => stringifyExact(parseAvro(source).canonical, true),
  compile(source) {
    const { type } = parseAvro(source);
    // Confluent's serializers write a top-level `bytes` value without its length.
    return (payload, framed) => (framed && type.kind === 'bytes' ? null : checkPayload(type, payload));
  },
  decode(source, payload) {
    const { type } = parseAvro(source);
    if (type.kind === 'bytes') return payload.toString('latin1');
    const problem = checkPayload(type, payload, DECODED_VALUES_MAX);
    if (problem !== null) throw new Error(problem);
    return decodeValue(new Reader(payload), type);
  },
  layout: (source) => numberTypes(layoutType)('AVRO', [parseAvro(source).type]),
  incompatibilities: (reader, writer) =>
    compareAvro(parseAvro(reader).type, parseAvro(writer).type).map(({ path, text }) => describeProblem(path, text)),
};
