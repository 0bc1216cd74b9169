/** JSON that people write by hand: the line of a syntax error, and comments. */
import { createRequire } from 'node:module';
import { isJson } from './json.ts';

/** Only invalid JSON and comments need it. */
const jsonc = (): typeof import('jsonc-parser') => createRequire(import.meta.url)('jsonc-parser');

/** The line of the first syntax error, if there is one. The messages of `JSON.parse` often lack it, and quote secrets. */
export function jsonErrorLine(text: string, { allowsComments = false } = {}): number | undefined {
  if (isJson(text)) return undefined;
  const { visit } = jsonc();
  let first: number | undefined;
  try {
    visit(
      text,
      { onError: (_code, _at, _length, line) => (first ??= line + 1) },
      { disallowComments: !allowsComments },
    );
  } catch {
    // The parser is recursive, and the text nests too deep for the stack.
    first ??= 1;
  }
  return first;
}

/** @throws SyntaxError, which names the line but does not quote it. */
export function parseJsonFile(text: string): ReturnType<typeof JSON.parse> {
  try {
    return JSON.parse(text);
  } catch {
    throw new SyntaxError(`line ${jsonErrorLine(text)} is not valid JSON`);
  }
}

/** Check the text with {@link jsonErrorLine} first, because this also removes an unclosed comment. */
export const withoutComments = (text: string): string => (isJson(text) ? text : jsonc().stripComments(text));
