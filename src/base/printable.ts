/** Makes text from clients and settings safe to show in logs and terminals. */

/** Control characters, line separators, and the characters that reorder text (Unicode TR 9). */
const UNSAFE = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;
const SHORT_ESCAPES: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const escaped = (char: string): string =>
  SHORT_ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Escapes what could start a line or send a command to a terminal. Compact JSON keeps its meaning. */
export const printable = (text: string): string => text.replace(UNSAFE, escaped);

/** Like {@link printable}, for text whose line feeds and tabs are its layout. */
export const printableLines = (text: string): string =>
  text.replace(UNSAFE, (char) => (char === '\n' || char === '\t' ? char : escaped(char)));

/** Escapes only the characters that reorder text, for pages. */
export const withoutReordering = (text: string): string => text.replace(/[\u202a-\u202e\u2066-\u2069]/g, escaped);

/** Quotes a word for a command line that someone will copy. */
export const shellWord = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

export const HIDDEN = '(hidden)';

/** Hides the credentials, query and fragment of a URL, even of one that is malformed. Other text is unchanged. */
export function hideUrlSecrets(text: string): string {
  const start = /:\/\/|^(?=[^\s/@:]*:(?!\/\/)\S*@)/.exec(text);
  if (start === null) return text;
  const restAt = start.index + start[0].length;
  const rest = text.slice(restAt);
  const [loginEnd, queryAt] = [rest.lastIndexOf('@'), rest.search(/[?#]/)];
  // Either the password contains a question mark or the query an at sign.
  if (queryAt >= 0 && queryAt < loginEnd) return text.slice(0, restAt) + HIDDEN;
  const location = rest.slice(loginEnd + 1, queryAt < 0 ? undefined : queryAt);
  return `${text.slice(0, restAt)}${loginEnd < 0 ? '' : `${HIDDEN}@`}${location}${queryAt < 0 ? '' : `?${HIDDEN}`}`;
}
