/** Reads the selected parts of a JSON text (RFC 8259), and checks all of it. */
import { type Cursor, type Decoded, EVERYTHING, type Members, narrow, type Selection, within } from './cursor.ts';

const [QUOTE, BACKSLASH, COMMA, COLON, MINUS, PLUS, DOT, ZERO] = Array.from('"\\,:-+.0', (char) => char.charCodeAt(0));
const [OPEN_OBJECT, CLOSE_OBJECT, OPEN_ARRAY, CLOSE_ARRAY] = Array.from('{}[]', (char) => char.charCodeAt(0));
const WORDS = new Map(([true, false, null] as const).map((value) => [String(value).charCodeAt(0), value]));
const ESCAPES = new Set(Array.from('"\\/bfnrt', (char) => char.charCodeAt(0)));
/** Longer integers become doubles, because parsing a bigint takes more than linear time. */
const INTEGER_CHARS_MAX = 64;

export function readJson(cursor: Cursor, selection: Selection): Decoded {
  // A parser may ignore a byte order mark (RFC 8259, section 8.1).
  const { bytes, at } = cursor;
  if (bytes[at] === 0xef && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf) cursor.at += 3;
  const value = readItem(cursor, selection, 0);
  return peek(cursor) === undefined ? value : cursor.fail('more text after the JSON value');
}

/** The members of a JSON object, each as it is spelled. */
export function memberTexts(cursor: Cursor): Map<string, string> {
  const members = new Map<string, string>();
  expect(cursor, OPEN_OBJECT);
  while (peek(cursor) === QUOTE) {
    const name = readString(cursor, true);
    expect(cursor, COLON);
    const start = cursor.at;
    readItem(cursor, undefined, 1);
    members.set(name, cursor.text(start, cursor.at).trim());
    accept(cursor, COMMA);
  }
  return members;
}

/** Skips white space. */
function peek(cursor: Cursor): number | undefined {
  for (; ; cursor.at++) {
    const byte = cursor.bytes[cursor.at];
    if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return byte;
  }
}

function accept(cursor: Cursor, byte: number | undefined): boolean {
  if (peek(cursor) !== byte) return false;
  cursor.at++;
  return true;
}

function expect(cursor: Cursor, byte: number | undefined): void {
  if (!accept(cursor, byte)) cursor.fail('invalid JSON');
}

function readItem(cursor: Cursor, selection: Selection | undefined, depth: number): Decoded {
  cursor.count(depth);
  const first = peek(cursor);
  if (first === QUOTE) return readString(cursor, selection !== undefined);
  if (first === OPEN_OBJECT) return readObject(cursor, selection, depth);
  if (first === OPEN_ARRAY) return readArray(cursor, selection, depth);
  const word = first !== undefined && first > 0x39 ? WORDS.get(first) : undefined;
  if (word === undefined) return readNumber(cursor, selection !== undefined);
  for (const char of String(word)) if (cursor.byte() !== char.charCodeAt(0)) cursor.fail('invalid JSON');
  return word;
}

function readObject(cursor: Cursor, selection: Selection | undefined, depth: number): Decoded {
  const members: Members | null = selection ? new Map() : null;
  cursor.at++;
  if (accept(cursor, CLOSE_OBJECT)) return members;
  do {
    if (peek(cursor) !== QUOTE) cursor.fail('invalid JSON');
    const name = readString(cursor, members !== null);
    expect(cursor, COLON);
    const inner = within(selection, name);
    const member = readItem(cursor, inner, depth + 1);
    if (inner) members?.set(name, member);
  } while (accept(cursor, COMMA));
  expect(cursor, CLOSE_OBJECT);
  return members;
}

function readArray(cursor: Cursor, selection: Selection | undefined, depth: number): Decoded {
  const items: Decoded[] | Members | null = selection === EVERYTHING ? [] : selection ? new Map() : null;
  cursor.at++;
  if (accept(cursor, CLOSE_ARRAY)) return items;
  let index = 0;
  do {
    const inner = within(selection, index);
    const item = readItem(cursor, inner, depth + 1);
    if (Array.isArray(items)) items.push(item);
    else if (inner) items?.set(index, item);
    index++;
  } while (accept(cursor, COMMA));
  expect(cursor, CLOSE_ARRAY);
  return items;
}

function readString(cursor: Cursor, isWanted: boolean): string {
  const start = ++cursor.at;
  let hasEscapes = false;
  for (let byte = cursor.byte(); byte !== QUOTE; byte = cursor.byte()) {
    if (byte < 0x20) cursor.fail('a control character in a JSON string');
    if (byte !== BACKSLASH) continue;
    hasEscapes = true;
    const escaped = cursor.byte();
    if (ESCAPES.has(escaped)) continue;
    if (escaped !== 0x75 || !/^[\da-f]{4}$/i.test(cursor.text(cursor.skip(4), cursor.at)))
      cursor.fail('an invalid escape in a JSON string');
  }
  if (!isWanted) return '';
  return hasEscapes ? JSON.parse(cursor.text(start - 1, cursor.at)) : cursor.text(start, cursor.at - 1);
}

function skipDigits(cursor: Cursor): void {
  const { bytes, at: start } = cursor;
  while ((bytes[cursor.at] ?? 0) >= 0x30 && (bytes[cursor.at] ?? 0) <= 0x39) cursor.at++;
  if (cursor.at === start) cursor.fail('invalid JSON');
}

function readNumber(cursor: Cursor, isWanted: boolean): Decoded {
  const { bytes, at: start } = cursor;
  if (bytes[cursor.at] === MINUS) cursor.at++;
  if (bytes[cursor.at] === ZERO) cursor.at++;
  else skipDigits(cursor);
  const integerEnd = cursor.at;
  if (bytes[cursor.at] === DOT) {
    cursor.at++;
    skipDigits(cursor);
  }
  if (((bytes[cursor.at] ?? 0) | 0x20) === 0x65) {
    if (bytes[++cursor.at] === PLUS || bytes[cursor.at] === MINUS) cursor.at++;
    skipDigits(cursor);
  }
  if (!isWanted) return null;
  const text = cursor.text(start, cursor.at);
  if (cursor.keepsDigits) return text;
  const isLong = cursor.at === integerEnd && text.length > 15 && text.length <= INTEGER_CHARS_MAX;
  return isLong ? narrow(BigInt(text)) : Number(text);
}
