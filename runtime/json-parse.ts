/**
 * Works around a fault of `JSON.parse` in Node 23, 25, 24 before 24.22.1, and 26 before 26.12.1 (nodejs/node#63785). V8
 * compares the raw text of a key with the keys of earlier objects, so once it has seen the key `\`, it reads the key
 * `"\n"` as `\` too. No flag turns that off, but a key without escapes is always read correctly.
 */

type Parse = typeof JSON.parse;

const [, probe] = ['{"probe":0,"\\\\":0}', '{"probe":0,"\\n":0}'].map((text) => JSON.parse(text));
let isRepaired = false;
const hasFault = !Object.hasOwn(probe, '\n');

/** Replaces `JSON.parse` in this thread, if it has the fault. */
export function repairJsonParse(): void {
  if (hasFault && !isRepaired) JSON.parse = withPlainKeys(JSON.parse, crypto.randomUUID());
  isRepaired = true;
}

/** The same as a script, for a realm of `node:vm`. */
export const jsonRepairScript = (): string =>
  hasFault ? `JSON.parse = (${withPlainKeys})(JSON.parse, '${crypto.randomUUID()}');` : '';

/**
 * Its source also runs in other realms, so it uses nothing but the language's own globals.
 * @param mark starts the aliases of keys, so no text may have it.
 */
export function withPlainKeys(parse: Parse, mark: string): Parse {
  const colon = /\s*:/y;
  const aliasOf = (key: string): string => mark + key.replace(/\W/g, (char) => `<${char.charCodeAt(0)}>`);
  const keyOf = (name: string): string =>
    name.startsWith(mark) ? name.slice(mark.length).replace(/<(\d+)>/g, (_, code) => String.fromCharCode(code)) : name;

  /** Replaces each key that needs an escape by an alias that does not. */
  function aliased(text: string): string {
    let [result, copied] = ['', 0];
    for (let at = text.indexOf('"'); at >= 0; at = text.indexOf('"', at)) {
      const start = at++;
      while (text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
      const literal = text.slice(start, ++at);
      colon.lastIndex = at;
      if (!colon.test(text) || !literal.includes('\\')) continue;
      const key: string = parse(literal);
      const name = JSON.stringify(key).includes('\\') ? aliasOf(key) : key;
      result += `${text.slice(copied, start)}"${name}"`;
      copied = at;
    }
    return result + text.slice(copied);
  }

  return (given, reviver) => {
    const text = `${given}`;
    if (!text.includes('\\')) return parse(text, reviver);
    // This also throws for invalid text, with the right position.
    const value = parse(text);
    const plain = aliased(text);
    if (plain === text) return reviver === undefined ? value : parse(text, reviver);
    return parse(plain, function (name, member, ...context) {
      const hasAlias =
        typeof member === 'object' &&
        member !== null &&
        !Array.isArray(member) &&
        Object.keys(member).some((key) => key.startsWith(mark));
      const restored = hasAlias
        ? Object.fromEntries(Object.entries(member).map(([key, one]) => [keyOf(key), one]))
        : member;
      return typeof reviver === 'function' ? reviver.call(this, keyOf(name), restored, ...context) : restored;
    });
  };
}
