/**
 * Decodes short ASCII strings that recur, such as the names of topics, clients and actors. A recent one is returned as the
 * same string, which needs no allocation and which maps find by its stored hash.
 */

export const RECENT_TEXT_BYTES_MAX = 128;
const recent = new Array<string>(4_096).fill('');

/** Returns null if a byte is not ASCII. */
export function readAscii(bytes: Uint8Array, at: number, length: number): string | null {
  let hash = 0;
  for (let index = at; index < at + length; index++) {
    const byte = bytes[index] as number;
    if (byte >= 0x80) return null;
    hash = (Math.imul(hash, 31) + byte) | 0;
  }
  const slot = hash & (recent.length - 1);
  const known = recent[slot] as string;
  if (known.length === length && isAt(known, bytes, at)) return known;
  const text = String.fromCharCode.apply(null, bytes.subarray(at, at + length) as unknown as number[]);
  if (length <= RECENT_TEXT_BYTES_MAX) recent[slot] = text;
  return text;
}

function isAt(text: string, bytes: Uint8Array, at: number): boolean {
  for (let index = 0; index < text.length; index++) if (text.charCodeAt(index) !== bytes[at + index]) return false;
  return true;
}
