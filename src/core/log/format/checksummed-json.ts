/** Format of small metadata files: one line of JSON, then its CRC-32C as a line of eight hex digits. */
import type { Crc32c } from '../../../base/crc.ts';

/** Length of the checksum line. */
export const CHECK_BYTES = 9;
const NEWLINE = 0x0a;

export function encodeChecked(value: unknown, crc32c: Crc32c): Uint8Array {
  const line = new TextEncoder().encode(`${JSON.stringify(value)}\n`);
  const bytes = new Uint8Array(line.length + CHECK_BYTES);
  bytes.set(line);
  new TextEncoder().encodeInto(checkOf(line, crc32c), bytes.subarray(line.length));
  return bytes;
}

/** Returns the value, or an error message if the bytes are corrupt or truncated. */
export function decodeChecked(bytes: Uint8Array, crc32c: Crc32c): { readonly value: unknown } | string {
  const lineEnd = bytes.length - CHECK_BYTES;
  if (lineEnd <= 0 || bytes[lineEnd - 1] !== NEWLINE || bytes[bytes.length - 1] !== NEWLINE) return 'it is truncated';
  const line = bytes.subarray(0, lineEnd);
  if (new TextDecoder().decode(bytes.subarray(lineEnd)) !== checkOf(line, crc32c)) return 'checksum mismatch';
  return { value: JSON.parse(new TextDecoder().decode(line)) };
}

function checkOf(line: Uint8Array, crc32c: Crc32c): string {
  return `${crc32c(line)
    .toString(16)
    .padStart(CHECK_BYTES - 1, '0')}\n`;
}
