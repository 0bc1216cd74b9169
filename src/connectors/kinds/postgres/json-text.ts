/** Takes valid JSON text apart and puts it together. Parsing it would round numbers and reorder members. */

/** The JSON text of each member of an object, by name. */
export type Members = Map<string, string>;

const [QUOTE, COMMA, COLON, BACKSLASH] = [0x22, 0x2c, 0x3a, 0x5c];
/** Setting this bit turns a square bracket into a curly one. */
const [CURLY_BIT, OPEN, CLOSE] = [0x20, 0x7b, 0x7d];

function closingQuote(json: string, opening: number): number {
  for (let at = json.indexOf('"', opening + 1); at > 0; at = json.indexOf('"', at + 1)) {
    let escapes = 0;
    while (json.charCodeAt(at - escapes - 1) === BACKSLASH) escapes++;
    if (escapes % 2 === 0) return at;
  }
  return json.length;
}

/** The items of an array, or the alternating names and values of an object. */
export function partsOf(json: string): string[] {
  const parts: string[] = [];
  for (let at = 1, from = 1, depth = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) at = closingQuote(json, at);
    else if ((code | CURLY_BIT) === OPEN) depth++;
    else if ((code | CURLY_BIT) === CLOSE ? --depth < 0 : depth === 0 && (code === COMMA || code === COLON)) {
      parts.push(json.slice(from, at).trim());
      from = at + 1;
    }
  }
  return parts[0] === '' ? [] : parts;
}

/** The content of a string, or any other value as it is written. */
export function textOf(json: string): string {
  if (json[0] !== '"') return json;
  return json.includes('\\') ? JSON.parse(json) : json.slice(1, -1);
}

/** A value that is not an object has no members. A name that is `expected` at its place need not be hashed again. */
export function membersOf(json = 'null', expected: readonly string[] = []): Members {
  const parts = json[0] === '{' ? partsOf(json) : [];
  const members: Members = new Map();
  for (let at = 0; at < parts.length; at += 2) {
    const name = textOf(parts[at] as string);
    const known = expected[at >> 1];
    members.set(name === known ? known : name, parts[at + 1] as string);
  }
  return members;
}

export const jsonOf = (members: Iterable<readonly [string, string]>): string =>
  `{${Array.from(members, ([name, json]) => `${JSON.stringify(name)}:${json}`).join()}}`;
