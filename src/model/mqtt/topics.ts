/** MQTT topic names and filters (section 4.7), and the `$` prefixes that select a kind of subscription. */

/** Bounds the depth of the subscription trie, and the work of matching one name. */
export const LEVELS_MAX = 256;

/** Bits of the Subscription Options byte (section 3.8.3.1). */
export const OPTION = {
  qos: 0x03,
  noLocal: 0x04,
  retainAsPublished: 0x08,
  retainedIfNew: 0x10,
  noRetained: 0x20,
} as const;

export const isSystemName = (text: string): boolean => text === '$SYS' || text.startsWith('$SYS/');

/** A bridge reports its state under `$SYS/broker/connection/ID/state`. Only the broker writes the rest of `$SYS`. */
export const isReadOnlyName = (text: string): boolean =>
  isSystemName(text) && !/^\$SYS\/broker\/connection\/[^/]+\/state$/.test(text);

/**
 * Control characters and noncharacters (section 1.5.4). A receiver may treat a packet with one as malformed, so a
 * single message could keep its subscribers offline (section 5.4.9).
 */
export const DISALLOWED_CHARACTER = /[\p{Cc}\p{Noncharacter_Code_Point}]/u;

export const hasWildcard = (text: string): boolean => text.includes('+') || text.includes('#');

export const isTooDeep = (text: string): boolean =>
  text.length >= LEVELS_MAX && text.split('/', LEVELS_MAX + 1).length > LEVELS_MAX;

export const isTopicName = (text: string): boolean =>
  text !== '' && !hasWildcard(text) && !DISALLOWED_CHARACTER.test(text) && !isTooDeep(text);

/** A wildcard fills a whole level, and `#` only the last [MQTT-4.7.1-1] [MQTT-4.7.1-2]. */
export const isFilter = (text: string): boolean => text !== '' && !/[^/][+#]|\+[^/]|#./s.test(text);

export function filterMatches(filter: string, name: string): boolean {
  if (name[0] === '$' && filter[0] !== '$') return false;
  const wanted = filter.split('/');
  const levels = name.split('/');
  for (const [index, level] of wanted.entries()) {
    if (level === '#') return true;
    if (index >= levels.length || (level !== '+' && level !== levels[index])) return false;
  }
  return wanted.length === levels.length;
}

export interface ParsedFilter {
  readonly kind: 'plain' | 'shared' | 'exclusive';
  /** Such as `$share/workers/`; empty for a plain subscription. */
  readonly prefix: string;
  readonly filter: string;
}

/** Splits off `$share/<name>/`, `$queue/` or `$exclusive/`. Returns null if the text is not a valid subscription. */
export function parseFilter(text: string): ParsedFilter | null {
  const prefix = /^\$(?:share\/[^/+#]+|queue|exclusive)\//.exec(text)?.[0] ?? '';
  const filter = text.slice(prefix.length);
  if (!isFilter(filter) || (prefix === '' && text.startsWith('$share/'))) return null;
  return { kind: prefix === '' ? 'plain' : prefix === '$exclusive/' ? 'exclusive' : 'shared', prefix, filter };
}
