/** Keeps a definition's secrets out of what is shown. */
import { HIDDEN } from '../base/printable.ts';

/** Replacing a shorter text would garble messages, and so reveal it. */
const SECRET_CHARS_MIN = 3;
/** A shorter part of a path or query is hidden only where it appears with the rest, or if its name suggests a secret. */
const PART_CHARS_MIN = 6;
const WORD_CHARS_MAX = 11;
const URL_PARTS = /^([a-z][\w+.-]*:\/\/)(?:(.*)@)?([^/?#]*)([^?#]*)(?:[?#](.*))?$/is;
const SECRET_PARAMETER = /pass|secret|token|key|sig|auth|code/i;

/** A word such as `events` is left in place, because it may also be part of an error. */
const isLikelyKey = (segment: string): boolean =>
  segment.length > WORD_CHARS_MAX || (segment.length >= PART_CHARS_MIN && /[^a-z-]/.test(segment));

/** Text with an invalid escape is returned as it is. */
export function percentDecoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Hides the login and the query. The path of a web address is hidden too, because that of a webhook is its key. */
export function withoutUrlSecrets(text: string): string {
  const [, scheme, login, host, path = '', query] = URL_PARTS.exec(text) ?? [];
  if (scheme === undefined) return text;
  // Either the password contains a question mark or the query an at sign.
  if (/[?#]/.test(login ?? '') || (/^http/i.test(scheme) && login?.includes('/'))) return scheme + HIDDEN;
  const shownPath = /^http/i.test(scheme) && path.length > 1 ? `/${HIDDEN}` : path;
  return `${scheme}${login === undefined ? '' : `${HIDDEN}@`}${host}${shownPath}${query === undefined ? '' : `?${HIDDEN}`}`;
}

export class Secrets {
  readonly #replacements = new Map<string, string>();
  #pattern: RegExp | undefined;

  add(secret: string, shown = HIDDEN): void {
    const spellings = [
      secret,
      percentDecoded(secret),
      encodeURIComponent(secret.toWellFormed()),
      JSON.stringify(secret).slice(1, -1),
    ];
    for (const text of spellings) if (text.length >= SECRET_CHARS_MIN) this.#replacements.set(text, shown);
    this.#pattern = undefined;
  }

  /** Text that is no URL has none. */
  addPartsOf(url: string): void {
    const [, scheme, login = '', , path = '', query = ''] = URL_PARTS.exec(url) ?? [];
    if (scheme === undefined) return;
    this.add(login.slice(login.indexOf(':') + 1));
    if (login !== '')
      this.add(Buffer.from(percentDecoded(login.includes(':') ? login : `${login}:`)).toString('base64'));
    const isWeb = /^http/i.test(scheme);
    if (isWeb) for (const part of [path, ...path.split('/').filter(isLikelyKey)]) this.add(part);
    this.add(query);
    for (const parameter of query.split(/[&#]/)) {
      const value = parameter.slice(parameter.indexOf('=') + 1);
      const isSecret = SECRET_PARAMETER.test(parameter.split('=')[0] as string);
      if (isWeb) this.add(parameter);
      if (isSecret || value.length >= (isWeb ? PART_CHARS_MIN : WORD_CHARS_MAX + 1))
        for (const spelling of [value, value.replaceAll('+', ' ')]) this.add(spelling);
    }
    // The request has the URL in its normal form.
    if (isWeb && URL.canParse(url) && new URL(url).href !== url) this.addPartsOf(new URL(url).href);
  }

  include(other: Secrets): void {
    for (const [text, shown] of other.#replacements) this.#replacements.set(text, shown);
    this.#pattern = undefined;
  }

  scrub(text: string): string {
    if (this.#replacements.size === 0) return text;
    this.#pattern ??= new RegExp(
      [...this.#replacements.keys()]
        .sort((one, other) => other.length - one.length)
        .map((secret) => secret.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&'))
        .join('|'),
      'g',
    );
    return text.replace(this.#pattern, (secret) => this.#replacements.get(secret) ?? HIDDEN);
  }

  /** A failed connection to a host with several addresses has its reasons only in `errors`. */
  describe(error: unknown): string {
    const first = error instanceof AggregateError && error.message === '' ? error.errors[0] : error;
    return this.scrub(first instanceof Error ? first.message || first.name : String(first));
  }
}
