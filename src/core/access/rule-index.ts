/**
 * Finds the rules that may cover a name, so that the others are never tried. It decides nothing: it may return a rule too
 * many, but never one too few, and `rules.ts` tries what it returns.
 *
 * Each rule has a key, which consists of its addresses, type, effect and name, with marks in place of wildcards and
 * placeholders. The keys are sorted, so those with a common start form a range, and a search walks the ranges like the nodes
 * of a trie. Unlike a trie, this takes no memory for each level of a name.
 */

import { parseRange, rangeKey } from '../../base/address-range.ts';
import { type LoginRule, RESOURCE_TYPES, type Resource, type ResourceType } from '../../model/access/access.ts';
import { isWildcard } from '../../model/mqtt/overlap.ts';
import { PLACEHOLDER, ROOT_VHOST, type Subject, valuesOf } from './rules.ts';

/** A scope selects rules by their address. The other scopes are the keys of address ranges. */
export const EVERY_ADDRESS = '*';
/** Has every rule that names an address or a range. */
export const SOME_ADDRESS = '?';

/** The marks are control characters, which no rule's name has, and which sort before every other character. */
const MARK = {
  end: '\0',
  /** Anything may follow. */
  open: '\x01',
  anyLevel: '\x02',
  /** Precedes an MQTT level that has a placeholder. */
  filledLevel: '\x03',
  user: '\x04',
  client: '\x05',
} as const;

/** In an MQTT rule, such a value can stand for more than itself. */
const UNUSUAL_VALUE = /^$|^[$*]|[+#/\p{Cc}]/u;

type Effect = LoginRule['effect'];
export type Rule = LoginRule & { readonly address?: string };
/** The scopes in which to look for the rules of each effect. */
export type Scopes = Readonly<Record<Effect, readonly string[]>>;

const EFFECTS = ['allow', 'deny'] as const;

const kindOf = (type: ResourceType, effect: Effect): string =>
  String.fromCharCode((effect === 'allow' ? 0x61 : 0x41) + RESOURCE_TYPES.indexOf(type));

const withMarks = (text: string): string =>
  text.replace(PLACEHOLDER, (placeholder) => (placeholder.includes('u') ? MARK.user : MARK.client));

/** An MQTT level includes its slash, so that `a/#` is found for the name `a`. */
function patternOf({ type, name, prefix }: LoginRule): string {
  if (type === 'cluster' || (name === '*' && !prefix)) return MARK.open;
  if (type !== 'mqtt') return (type === 'mqttClient' ? withMarks(name) : name) + (prefix ? MARK.open : MARK.end);
  const levels = name.split('/').map((level) => {
    if (isWildcard(level)) return level === '+' ? MARK.anyLevel : '';
    const marked = withMarks(level);
    return marked === level ? level : MARK.filledLevel + marked;
  });
  return levels.join('/') + (prefix || name.endsWith('#') ? MARK.open : `/${MARK.end}`);
}

export class RuleIndex<Indexed extends Rule> {
  /** The sizes of the rules' address ranges. */
  readonly hostBits: readonly bigint[];
  readonly #rules: readonly Indexed[];
  readonly #keys: readonly string[];
  /** For each key, the position of its rule. */
  readonly #positions: readonly number[];

  constructor(rules: readonly Indexed[]) {
    const hostBits = new Set<bigint>();
    const entries: { key: string; position: number }[] = [];
    for (const [position, rule] of rules.entries()) {
      const { address = EVERY_ADDRESS } = rule;
      const range = address === EVERY_ADDRESS ? null : parseRange(address);
      const scopes = [address === EVERY_ADDRESS ? EVERY_ADDRESS : SOME_ADDRESS];
      if (range !== null) {
        hostBits.add(range.hostBits);
        scopes.push(rangeKey(range.address, range.hostBits));
      }
      // Joining makes a flat string, which is smaller than a concatenation.
      for (const scope of scopes)
        entries.push({ key: [scope, kindOf(rule.type, rule.effect), patternOf(rule)].join(''), position });
    }
    entries.sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)));
    this.hostBits = [...hostBits];
    this.#rules = rules;
    this.#keys = entries.map(({ key }) => key);
    this.#positions = entries.map(({ position }) => position);
  }

  /** The rules that may cover the resource, or for `partly` a part of it, in their original order. */
  candidates(scopes: Scopes, subject: Subject, { type, name, partly }: Resource): Indexed[] {
    const search = new Search(this.#keys, subject, type === 'mqtt');
    for (const effect of EFFECTS)
      for (const scope of scopes[effect]) {
        const head = scope + kindOf(type, effect);
        // An allow rule must cover all names of a filter, but a deny rule only one.
        search.run(head, type === 'mqtt' ? `${name}/` : name, effect === 'deny' || partly === true);
        if ((type === 'queue' || type === 'exchange') && name[0] !== '/') search.run(head, ROOT_VHOST + name, false);
      }
    return this.#rulesAt(search.found);
  }

  /** The rules of a type whose name starts with the text, which has no wildcard or placeholder. */
  startingWith(scopes: Scopes, type: ResourceType, text: string): Indexed[] {
    const found: number[] = [];
    for (const effect of EFFECTS)
      for (const scope of scopes[effect]) {
        const [from, to] = rangeOf(this.#keys, scope + kindOf(type, effect) + text);
        for (let index = from; index < to; index++) found.push(index);
      }
    return this.#rulesAt(found);
  }

  #rulesAt(found: readonly number[]): Indexed[] {
    const positions = found.map((index) => this.#positions[index] as number).sort((a, b) => a - b);
    return positions.map((position) => this.#rules[position] as Indexed);
  }
}

/** The first key in the range whose character at `depth` is at least `code`. The keys agree before `depth`. */
function lowerBound(keys: readonly string[], from: number, to: number, depth: number, code: number): number {
  let [low, high] = [from, to];
  // Most characters are the same in all keys of the range.
  if (low === high || (keys[low] as string).charCodeAt(depth) >= code) return low;
  if ((keys[high - 1] as string).charCodeAt(depth) < code) return high;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] as string).charCodeAt(depth) < code) low = middle + 1;
    else high = middle;
  }
  return low;
}

function rangeOf(keys: readonly string[], start: string): [from: number, to: number] {
  let [from, to] = [0, keys.length];
  for (let depth = 0; depth < start.length && from < to; depth++) {
    from = lowerBound(keys, from, to, depth, start.charCodeAt(depth));
    to = lowerBound(keys, from, to, depth, start.charCodeAt(depth) + 1);
  }
  return [from, to];
}

/** In its methods, the keys from `from` to below `to` agree before `depth`, and match the name before `at`. */
class Search {
  /** Indexes of keys. */
  readonly found: number[] = [];
  readonly #keys: readonly string[];
  readonly #subject: Subject;
  readonly #isMqtt: boolean;
  #name = '';
  #expandsWildcards = false;

  constructor(keys: readonly string[], subject: Subject, isMqtt: boolean) {
    this.#keys = keys;
    this.#subject = subject;
    this.#isMqtt = isMqtt;
  }

  /** @param expandsWildcards a wildcard in the name matches every level of a key. */
  run(head: string, name: string, expandsWildcards: boolean): void {
    const [from, to] = rangeOf(this.#keys, head);
    this.#name = name;
    this.#expandsWildcards = expandsWildcards && this.#isMqtt;
    this.#walk(from, to, head.length, 0);
  }

  #walk(first: number, last: number, firstDepth: number, firstAt: number): void {
    const keys = this.#keys;
    let [from, to] = [first, last];
    for (let depth = firstDepth, at = firstAt; from < to; depth++, at++) {
      const wildcard = this.#wildcardAt(at);
      if (wildcard !== undefined) {
        if (wildcard === '#') this.#take(from, to);
        else this.#skipLevel(from, to, depth, at + 2);
        return;
      }
      while (from < to && ((keys[from] as string)[depth] as string) <= MARK.client) {
        const end = this.#endOfBranch(from, to, depth);
        this.#followMark(from, end, depth, at);
        from = end;
      }
      if (at === this.#name.length) return;
      from = lowerBound(keys, from, to, depth, this.#name.charCodeAt(at));
      to = lowerBound(keys, from, to, depth, this.#name.charCodeAt(at) + 1);
    }
  }

  #followMark(from: number, to: number, depth: number, at: number): void {
    const name = this.#name;
    const mark = (this.#keys[from] as string)[depth];
    if (this.#endsSearch(mark) || (mark === MARK.end && at === name.length)) this.#take(from, to);
    else if (mark === MARK.filledLevel) this.#walk(from, to, depth + 1, at);
    else if (mark === MARK.anyLevel && at < name.length) this.#walk(from, to, depth + 1, name.indexOf('/', at));
    else if (mark === MARK.user || mark === MARK.client) {
      const value = valuesOf(this.#subject)[mark === MARK.user ? 'user' : 'client'];
      if (value !== undefined && name.startsWith(value, at)) this.#walk(from, to, depth + 1, at + value.length);
    }
  }

  /** Passes over the present level of every key, and continues with the name at `next`. */
  #skipLevel(first: number, to: number, depth: number, next: number): void {
    for (let from = first; from < to; ) {
      const end = this.#endOfBranch(from, to, depth);
      const character = (this.#keys[from] as string)[depth];
      if (this.#endsSearch(character)) this.#take(from, end);
      else if (character === '/') this.#walk(from, end, depth + 1, next);
      else if (character !== MARK.end) this.#skipLevel(from, end, depth + 1, next);
      from = end;
    }
  }

  /** Whether the keys with this mark may match, whatever follows. */
  #endsSearch(mark: string | undefined): boolean {
    if (mark !== MARK.filledLevel) return mark === MARK.open;
    const { user, client = user } = this.#subject;
    return UNUSUAL_VALUE.test(user) || UNUSUAL_VALUE.test(client);
  }

  #wildcardAt(at: number): string | undefined {
    const name = this.#name;
    const isLevel = this.#expandsWildcards && name[at + 1] === '/' && (at === 0 || name[at - 1] === '/');
    return isLevel && isWildcard(name[at]) ? name[at] : undefined;
  }

  #endOfBranch(from: number, to: number, depth: number): number {
    return lowerBound(this.#keys, from, to, depth, (this.#keys[from] as string).charCodeAt(depth) + 1);
  }

  #take(from: number, to: number): void {
    for (let index = from; index < to; index++) this.found.push(index);
  }
}
