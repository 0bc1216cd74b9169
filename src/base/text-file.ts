/** Decodes the text files that people write by hand: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes. */
import { isUtf8 } from 'node:buffer';
import { createRequire } from 'node:module';

export const NOT_UTF8 = 'is not valid UTF-8; save the file as UTF-8';

/** Loading takes 20 ms, and most starts read no text file. */
const encoding = (): typeof import('@exodus/bytes/encoding-lite.js') =>
  createRequire(import.meta.url)('@exodus/bytes/encoding-lite.js');

/** Counts from 1. */
export const lineAt = (text: string, position: number): number => text.slice(0, position).split(/\r\n?|\n/).length;

/**
 * @param name the file, if the caller does not name it in its own error.
 * @throws SyntaxError, which names the line but does not quote it.
 */
export function decodeText(bytes: Uint8Array, name?: string): string {
  const text = encoding().legacyHookDecode(bytes);
  // The decoder replaces invalid bytes with U+FFFD. UTF-16 without a mark, and UTF-32, come out with NULs.
  const at = text.search(isUtf8(bytes) ? /\0/ : /[\0\ufffd]/);
  if (at >= 0) throw new SyntaxError(`line ${lineAt(text, at)} ${name ? `of ${name} ` : ''}${NOT_UTF8}`);
  return text;
}

/** OpenSSL refuses a lone carriage return, and the byte order marks inside joined files. */
export const decodePem = (bytes: Uint8Array, name?: string): string =>
  decodeText(bytes, name).replace(/\r\n?/g, '\n').replaceAll('\ufeff', '');
