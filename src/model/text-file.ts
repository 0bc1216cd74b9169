/** Decodes the text files that people write by hand: UTF-8, or UTF-16, which is what Windows PowerShell writes. */

/** A lone surrogate, which no decoder produces, so it differs from a replacement character in a valid file. */
const MARK = '\udfff';
export const UNDECODED = /\p{Cs}/u;
export const NOT_UTF8 = 'is not valid UTF-8; save the file as UTF-8';

/** Without a byte order mark, UTF-16 shows in the zeros of its first two characters. */
function encodingOf([first, second, third, fourth]: Uint8Array): string {
  if ((first === 0xff && second === 0xfe) || (second === 0 && fourth === 0)) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || (first === 0 && third === 0) ? 'utf-16be' : 'utf-8';
}

/** For formats with comments, where any byte is harmless. The caller must refuse {@link UNDECODED} elsewhere. */
export function decodeTextFile(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
    // UTF-32 looks like UTF-16 with zeros.
    return encoding === 'utf-8' ? text : text.replaceAll('\0', MARK);
  } catch {
    return new TextDecoder(encoding).decode(bytes).replaceAll('\ufffd', MARK);
  }
}

/** Counts from 1. */
export function lineAt(text: string, position: number): number {
  let line = 1;
  for (let at = 0; at < position; at++) if (text[at] === '\n' || (text[at] === '\r' && text[at + 1] !== '\n')) line++;
  return line;
}

/** @throws SyntaxError, which names the line but does not quote it. */
export function decodeStrictly(bytes: Uint8Array): string {
  const text = decodeTextFile(bytes);
  const at = text.search(UNDECODED);
  if (at >= 0) throw new SyntaxError(`line ${lineAt(text, at)} ${NOT_UTF8}`);
  return text;
}

/** OpenSSL ignores the text around the blocks, and refuses other bytes in them. Joined files may have several marks. */
export const decodePem = (bytes: Uint8Array): string =>
  decodeTextFile(bytes).replace(/\r\n?/g, '\n').replaceAll('\ufeff', '');
