/** Reads the selected parts of a value in Avro's binary encoding. */
import {
  type Cursor,
  Decimal,
  type Decoded,
  EVERYTHING,
  type Members,
  type Selection,
  type Step,
  shortestFloat,
  within,
} from './cursor.ts';
import type { Layout, LayoutType, ScalarType } from './layout.ts';

/** A longer decimal stays bytes. This holds 76 digits. */
const DECIMAL_BYTES_MAX = 32;

export function readAvro(cursor: Cursor, { types, roots }: Layout, selection: Selection): Decoded {
  const root = roots[0] as number;
  // Confluent's serializers write a top-level `bytes` value without its length.
  if (cursor.at > 0 && types[root]?.kind === 'bytes') return cursor.bytes.subarray(cursor.at);
  const value = read(cursor, types, root, selection, 0);
  return cursor.at === cursor.bytes.length ? value : cursor.fail('more bytes after the Avro value');
}

function read(
  cursor: Cursor,
  types: Layout['types'],
  index: number,
  selection: Selection | undefined,
  depth: number,
): Decoded {
  cursor.count(depth);
  const type = types[index] as LayoutType;
  switch (type.kind) {
    case 'record': {
      const members: Members | null = selection ? new Map() : null;
      for (const field of type.fields) {
        const inner = within(selection, field.name);
        const member = read(cursor, types, field.type, inner, depth + 1);
        if (inner) members?.set(field.name, member);
      }
      return members;
    }
    case 'array':
    case 'map':
      return readBlocks(cursor, types, type, selection, depth);
    case 'union': {
      const branch = type.branches[Number(cursor.zigzag())] ?? cursor.fail('an unknown union branch');
      return read(cursor, types, branch, selection, depth);
    }
    case 'enum':
      return type.symbols[Number(cursor.zigzag())] ?? cursor.fail('an unknown enum symbol');
    default:
      return readScalar(cursor, type, selection !== undefined);
  }
}

function readBlocks(
  cursor: Cursor,
  types: Layout['types'],
  { kind, items }: LayoutType & { kind: 'array' | 'map' },
  selection: Selection | undefined,
  depth: number,
): Decoded {
  const built: Decoded[] | Members | null =
    selection === EVERYTHING && kind === 'array' ? [] : selection ? new Map() : null;
  let index = 0;
  for (let count = Number(cursor.zigzag()); count !== 0; count = Number(cursor.zigzag())) {
    // A negative count is followed by the block's size in bytes.
    if (count < 0) cursor.zigzag();
    for (let left = Math.abs(count); left > 0; left--) {
      const step: Step = kind === 'array' ? index++ : readText(cursor, built !== null);
      const inner = within(selection, step);
      const item = read(cursor, types, items, inner, depth + 1);
      if (Array.isArray(built)) built.push(item);
      else if (inner) built?.set(step, item);
    }
  }
  return built;
}

function readText(cursor: Cursor, isWanted: boolean): string {
  const start = cursor.skip(cursor.zigzag());
  return isWanted ? cursor.text(start, cursor.at) : '';
}

function readScalar(cursor: Cursor, { kind, size, logical }: ScalarType, isWanted: boolean): Decoded {
  switch (kind) {
    case 'null':
      return null;
    case 'boolean':
      return cursor.byte() !== 0;
    case 'int':
    case 'long':
      return cursor.zigzag();
    case 'float': {
      const float = cursor.word(4).getFloat32(0, true);
      return isWanted ? shortestFloat(float) : null;
    }
    case 'double':
      return cursor.word(8).getFloat64(0, true);
    case 'string':
      return readText(cursor, isWanted);
    default: {
      const start = cursor.skip(size ?? cursor.zigzag());
      if (!isWanted) return null;
      const bytes = cursor.bytes.subarray(start, cursor.at);
      if (logical?.name !== 'decimal' || bytes.length > DECIMAL_BYTES_MAX) return bytes;
      const unsigned = bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
      return new Decimal(BigInt.asIntN(8 * bytes.length, unsigned), logical.scale ?? 0);
    }
  }
}
