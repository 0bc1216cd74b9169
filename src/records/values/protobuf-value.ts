/** Reads the selected parts of a Protobuf message. Unknown fields and groups are skipped. */
import {
  type Cursor,
  type Decoded,
  EVERYTHING,
  type Members,
  narrow,
  type Selection,
  shortestFloat,
  within,
} from './cursor.ts';
import type { Layout, LayoutField, LayoutType, RecordType } from './layout.ts';

const [VARINT, FIXED_64, LENGTH_DELIMITED, START_GROUP, END_GROUP, FIXED_32] = [0, 1, 2, 3, 4, 5];
const WIRE_TYPES: Partial<Record<LayoutType['kind'], number>> = {
  ...{
    double: FIXED_64,
    fixed64: FIXED_64,
    sfixed64: FIXED_64,
    float: FIXED_32,
    fixed32: FIXED_32,
    sfixed32: FIXED_32,
  },
  ...{ string: LENGTH_DELIMITED, bytes: LENGTH_DELIMITED, record: LENGTH_DELIMITED, map: LENGTH_DELIMITED },
};
/** Under this key, a partly built array keeps its length. */
const LENGTH = -1;

/** By number and by name. */
const indexes = new WeakMap<RecordType, ReadonlyMap<number | string | undefined, LayoutField>>();

function fieldsOf(type: RecordType) {
  const known = indexes.get(type);
  if (known !== undefined) return known;
  const index = new Map(type.fields.flatMap((field) => [field.number, field.name].map((key) => [key, field] as const)));
  indexes.set(type, index);
  return index;
}

/** Reads Confluent's message indexes: a count, then one index per nesting level. None mean the first message. */
export function readMessageType(cursor: Cursor, { types, roots }: Layout): number {
  let candidates = roots;
  let found = roots[0];
  for (let left = cursor.at === 0 ? 0 : Number(cursor.zigzag()); left !== 0 && found !== undefined; left--) {
    found = candidates[Number(cursor.zigzag())];
    candidates = (types[found ?? -1] as RecordType | undefined)?.nested ?? [];
  }
  return found ?? cursor.fail('an unknown message index');
}

export function readProtobuf(cursor: Cursor, layout: Layout, selection: Selection): Decoded {
  const type = layout.types[readMessageType(cursor, layout)] as RecordType;
  return new MessageReader(cursor, layout).message(type, cursor.bytes.length, selection, 0);
}

class MessageReader {
  readonly #cursor: Cursor;
  readonly #types: Layout['types'];

  constructor(cursor: Cursor, { types }: Layout) {
    this.#cursor = cursor;
    this.#types = types;
  }

  /** A message that occurs twice is merged into its `earlier` occurrence. */
  message(type: RecordType, end: number, selection: Selection, depth: number, earlier?: Decoded): Members {
    const cursor = this.#cursor;
    const fields = fieldsOf(type);
    const members = earlier instanceof Map ? earlier : this.#defaults(type, selection, depth);
    let oneofs: Map<string, string> | undefined;
    while (cursor.at < end) {
      cursor.count(depth);
      const tag = Number(cursor.varint());
      const field = fields.get(Math.floor(tag / 8));
      if (field?.oneof !== undefined) {
        const rival = oneofs?.get(field.oneof);
        if (rival !== undefined && rival !== field.name) members.delete(rival);
        oneofs = (oneofs ?? new Map()).set(field.oneof, field.name);
      }
      const inner = field && within(selection, field.name);
      if (field === undefined || inner === undefined || tag % 8 === START_GROUP) this.#skip(tag, depth);
      else members.set(field.name, this.#field(field.type, tag % 8, inner, depth + 1, members.get(field.name)));
    }
    return cursor.at === end ? members : cursor.fail('a field that is longer than its message');
  }

  #defaults(type: RecordType, selection: Selection, depth: number): Members {
    const members: Members = new Map();
    for (const field of selection === EVERYTHING ? type.fields : selection.keys()) {
      this.#cursor.count(depth);
      const {
        name = '',
        type: index = 0,
        implicit,
      } = typeof field === 'object' ? field : (fieldsOf(type).get(`${field}`) ?? {});
      if (implicit) members.set(name, this.#zero(index, selection));
    }
    return members;
  }

  #zero(index: number, selection: Selection): Decoded {
    const type = this.#types[index] as LayoutType;
    switch (type.kind) {
      case 'array':
        return selection === EVERYTHING ? [] : new Map();
      case 'map':
      case 'record':
        return new Map();
      case 'enum':
        return type.symbols[0] ?? 0;
      case 'string':
        return '';
      case 'bytes':
        return new Uint8Array(0);
      default:
        return type.kind === 'boolean' ? false : 0;
    }
  }

  #field(index: number, wireType: number, selection: Selection, depth: number, earlier?: Decoded): Decoded {
    const type = this.#types[index] as LayoutType;
    if (type.kind === 'array') return this.#items(type.items, wireType, selection, depth, earlier as Members);
    if (wireType !== (WIRE_TYPES[type.kind] ?? VARINT)) this.#cursor.fail(`wire type ${wireType} for a ${type.kind}`);
    if (type.kind === 'record') return this.message(type, this.#end(), selection, depth, earlier);
    if (type.kind === 'map') return this.#entry(type, selection, depth, earlier as Members);
    return this.#scalar(type);
  }

  #items(index: number, wireType: number, selection: Selection, depth: number, items: Members | Decoded[]): Decoded {
    const cursor = this.#cursor;
    const itemWireType = WIRE_TYPES[(this.#types[index] as LayoutType).kind] ?? VARINT;
    const isPacked = wireType === LENGTH_DELIMITED && itemWireType !== LENGTH_DELIMITED;
    const end = isPacked ? this.#end() : cursor.at + 1;
    const actual = isPacked ? itemWireType : wireType;
    while (cursor.at < end) {
      cursor.count(depth);
      if (Array.isArray(items)) {
        items.push(this.#field(index, actual, selection, depth));
        continue;
      }
      const position = (items.get(LENGTH) ?? 0) as number;
      const inner = selection.get(position);
      if (inner) items.set(position, this.#field(index, actual, inner, depth));
      else this.#skip(8 + actual, depth);
      items.set(LENGTH, position + 1);
    }
    return items;
  }

  /** The key may follow the value, so the value is read in a second step. */
  #entry(
    { keys = 0, items }: LayoutType & { kind: 'map' },
    selection: Selection,
    depth: number,
    map: Members,
  ): Members {
    const cursor = this.#cursor;
    const end = this.#end();
    let key = this.#zero(keys, selection);
    let value: { at: number; wireType: number } | undefined;
    while (cursor.at < end) {
      const tag = Number(cursor.varint());
      if (tag >> 3 === 2) value = { at: cursor.at, wireType: tag % 8 };
      if (tag >> 3 === 1) key = this.#field(keys, tag % 8, selection, depth);
      else this.#skip(tag, depth);
    }
    const inner = within(selection, String(key));
    if (inner && value) cursor.at = value.at;
    if (inner)
      map.set(String(key), value ? this.#field(items, value.wireType, inner, depth) : this.#zero(items, inner));
    cursor.at = end;
    return map;
  }

  #scalar(type: LayoutType): Decoded {
    const cursor = this.#cursor;
    switch (type.kind) {
      case 'string':
        return cursor.text(cursor.skip(cursor.varint()), cursor.at);
      case 'bytes':
        return cursor.bytes.subarray(cursor.skip(cursor.varint()), cursor.at);
      case 'float':
        return shortestFloat(cursor.word(4).getFloat32(0, true));
      case 'double':
        return cursor.word(8).getFloat64(0, true);
      case 'fixed32':
        return cursor.word(4).getUint32(0, true);
      case 'sfixed32':
        return cursor.word(4).getInt32(0, true);
      case 'fixed64':
        return narrow(cursor.word(8).getBigUint64(0, true));
      case 'sfixed64':
        return narrow(cursor.word(8).getBigInt64(0, true));
      case 'sint32':
      case 'sint64':
        return cursor.zigzag();
      default:
        return integerOf(type, cursor.varint());
    }
  }

  /** Reads a length, and returns the position at which it ends. */
  #end(): number {
    const cursor = this.#cursor;
    const start = cursor.skip(cursor.varint());
    const end = cursor.at;
    cursor.at = start;
    return end;
  }

  #skip(tag: number, depth: number): void {
    const cursor = this.#cursor;
    const wireType = tag % 8;
    if (tag < 8) cursor.fail('field number 0');
    else if (wireType === VARINT) cursor.varint();
    else if (wireType === LENGTH_DELIMITED) cursor.skip(cursor.varint());
    else if (wireType === FIXED_32 || wireType === FIXED_64) cursor.skip(wireType === FIXED_32 ? 4 : 8);
    else if (wireType !== START_GROUP) cursor.fail(`wire type ${wireType}`);
    else
      for (let inner = Number(cursor.varint()); inner % 8 !== END_GROUP; inner = Number(cursor.varint())) {
        cursor.count(depth + 1);
        this.#skip(inner, depth + 1);
      }
  }
}

function integerOf(type: LayoutType, varint: number | bigint): Decoded {
  if (type.kind === 'boolean') return Number(varint) !== 0;
  if (type.kind === 'uint64' || type.kind === 'long')
    return typeof varint === 'number' ? varint : narrow(type.kind === 'long' ? BigInt.asIntN(64, varint) : varint);
  const low = typeof varint === 'number' ? varint : Number(BigInt.asUintN(32, varint));
  if (type.kind === 'enum') return type.symbols[low | 0] ?? low | 0;
  return type.kind === 'uint32' ? low >>> 0 : low | 0;
}
