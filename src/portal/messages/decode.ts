/** Text views of a message's bytes. */
import { isJson } from '../../base/json.ts';

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const latin1 = (bytes: Uint8Array): string => Array.from(bytes, (byte) => String.fromCharCode(byte)).join('');

export const bytesOf = (value: string, encoding?: string): Uint8Array =>
  encoding === 'base64' ? Uint8Array.from(atob(value), (char) => char.charCodeAt(0)) : new TextEncoder().encode(value);

export const base64 = (bytes: Uint8Array): string => btoa(latin1(bytes));

const INDENT_MAX = 32;

/** Changes only white space. Parsing and printing would round large integers. */
export function indentJson(json: string): string {
  if (!isJson(json)) return json;
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '}' || token === ']') {
      depth--;
      return newline() + token;
    }
    if (token === '{' || token === '[') depth++;
    else if (token !== ',') return token === ':' ? ': ' : token.trim();
    return token + newline();
  });
}

function hexDump(bytes: Uint8Array): string {
  const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, '0');
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.subarray(at, at + 16);
    lines.push(
      `${hex(at, 6)}  ${Array.from(line, (byte) => hex(byte, 2))
        .join(' ')
        .padEnd(48)} ${latin1(line).replace(/[^ -~]/g, '.')}`,
    );
  }
  return lines.join('\n');
}

export const DECODERS: Readonly<Record<string, (bytes: Uint8Array) => string>> = {
  JSON: (bytes) => indentJson(text(bytes)),
  Text: text,
  Hex: hexDump,
  Base64: base64,
};
