/** Groups dead letters whose errors differ only in an id or a number. */

export const CAUSE_CHARS_MAX = 400;

const UUID = /\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/gi;
/** Also a date, a decimal or an address, whose parts would otherwise count as several words. */
const WORD = /[a-z0-9]+(?:(?<=\d)[-.:,](?=\d)[a-z0-9]+)*/gi;
/** Errors with different HTTP statuses need different repairs. */
const BEFORE_STATUS = /\b(?:http|status|status code|answered|responded|responded with|returned):? $/i;

/** The reason and the first line of the error, with `#` for each word that has a digit. */
export function causeOf({ reason, error }: { readonly reason: string; readonly error: string }): string {
  const [line = ''] = error
    .slice(0, 4 * CAUSE_CHARS_MAX)
    .trim()
    .split(/[\r\n]/, 1);
  const general = line.replace(UUID, '#').replace(WORD, (word, at: number, text: string) => {
    const isStatus = /^[1-5]\d\d$/.test(word) && BEFORE_STATUS.test(text.slice(Math.max(0, at - 20), at));
    return isStatus || !/\d/.test(word) ? word : '#';
  });
  const cause = general === '' ? reason : `${reason}: ${general.replace(/(?<![\w#])-#/g, '#')}`;
  // A cause is sent in URLs, which cannot hold half of a surrogate pair.
  return cause.slice(0, CAUSE_CHARS_MAX).replace(/\p{Cs}/gu, '') || 'unknown';
}
