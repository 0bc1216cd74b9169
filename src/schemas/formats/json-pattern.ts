/** Compiles the regular expressions of JSON Schemas, which are often written for Java or Python. */

/** Outside Unicode mode, JavaScript would take these escapes for plain letters. */
const MISREAD_ESCAPE = /^(?:[^\\]|\\.)*?\\(?:(?![bBcdDfknrsStuvwWx])[a-zA-Z]|u\{)/s;

/** @throws SyntaxError */
export function compilePattern(pattern: string): RegExp {
  const [prefix = '', flags = ''] = /^\(\?([ims]+)\)/.exec(pattern) ?? [];
  // Unicode mode refuses a backslash that is not needed, as in `\-` or `\:`.
  const source = pattern.slice(prefix.length).replace(/\\(.)/gsu, (escaped, char: string) => {
    if (char === 'A') return '^';
    if (char === 'z' || char === 'Z') return '$';
    return /[a-z\d]/i.test(char) ? escaped : `\\u{${char.codePointAt(0)?.toString(16)}}`;
  });
  try {
    return new RegExp(source, `${flags}u`);
  } catch (error) {
    // It also refuses a lone brace and a range such as `[\w-.]`.
    if (MISREAD_ESCAPE.test(pattern)) throw error;
    return new RegExp(pattern.slice(prefix.length), flags);
  }
}
