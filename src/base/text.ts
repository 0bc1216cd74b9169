/** String helpers. UTF-8 is encoded in place to avoid an allocation per string; a lone surrogate becomes U+FFFD. */

const encoder = new TextEncoder();

/** Bytes that `text` takes in UTF-8. */
export function utf8Bytes(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    if (unit < 0x800) bytes += 1;
    else bytes += 2;
    // A pair of surrogates is two units and four bytes.
    if (unit >= 0xd800 && unit < 0xdc00 && isLowSurrogate(text.charCodeAt(index + 1))) index++;
  }
  return bytes;
}

/** Writes `text` and returns the end position. `length` must equal {@link utf8Bytes} of the text. */
export function writeUtf8(bytes: Uint8Array, at: number, text: string, length: number): number {
  if (length === text.length) {
    for (let index = 0; index < length; index++) bytes[at + index] = text.charCodeAt(index);
  } else {
    encoder.encodeInto(text, bytes.subarray(at, at + length));
  }
  return at + length;
}

function isLowSurrogate(unit: number): boolean {
  return unit >= 0xdc00 && unit < 0xe000;
}

/**
 * 32-bit FNV-1a over UTF-16 code units, low byte first. It assigns state to internal partitions, so it must never
 * change.
 */
export function fnv1a(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    hash = Math.imul(hash ^ (unit & 0xff), 0x01000193);
    if (unit > 0xff) hash = Math.imul(hash ^ (unit >>> 8), 0x01000193);
  }
  return hash >>> 0;
}

/** Quotes client input for an error message, shortened to 40 characters. */
export function quoteShort(text: string): string {
  return JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}…` : text);
}

/** Lists the first items and counts the others, as in `a, b and 3 more`. */
export const someOf = (items: readonly string[], shownMax = 5): string =>
  items.slice(0, shownMax).join(', ') + (items.length > shownMax ? ` and ${items.length - shownMax} more` : '');

/** `String` for parsed JSON or YAML, where a member named `toString` would make `String` itself throw. */
export function stringOfInput(value: unknown): string {
  if (Array.isArray(value)) return value.map((item) => stringOfInput(item ?? '')).join();
  return typeof value === 'object' && value !== null ? '[object Object]' : String(value);
}
