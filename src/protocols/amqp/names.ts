/**
 * Routing keys and the names in tables are arbitrary bytes. In their text form, each byte that is not part of valid
 * UTF-8 is a private-use character, and so is each byte of such a character itself. The mapping is reversible, and keeps
 * the dots between the words of a key.
 */
const FIRST_ESCAPE = 0x10fe00;
const ESCAPE = /[\u{10FE80}-\u{10FEFF}]/u;
const DOUBTFUL = /[\uFFFD\u{10FE80}-\u{10FEFF}]/u;

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

export const hasRawBytes = (name: string): boolean => ESCAPE.test(name);

export function decodeName(bytes: Uint8Array): string {
  const plain = decoder.decode(bytes);
  if (!DOUBTFUL.test(plain)) return plain;
  let name = '';
  for (let at = 0; at < bytes.length; ) {
    const first = bytes[at] as number;
    const part = bytes.subarray(at, at + (first < 0x80 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4));
    const character = decoder.decode(part);
    const isValid = !hasRawBytes(character) && Buffer.from(character).equals(part);
    name += isValid ? character : String.fromCodePoint(FIRST_ESCAPE + first);
    at += isValid ? part.length : 1;
  }
  return name;
}

export function encodeName(name: string): Uint8Array {
  if (!hasRawBytes(name)) return Buffer.from(name);
  return Buffer.concat(
    Array.from(name, (character) =>
      hasRawBytes(character)
        ? Uint8Array.of((character.codePointAt(0) as number) - FIRST_ESCAPE)
        : Buffer.from(character),
    ),
  );
}
