/** Translates the regular expression of a RabbitMQ permission into names and prefixes. The result never covers more. */

export interface NameSet {
  readonly name: string;
  readonly prefix: boolean;
}

export interface Translation {
  readonly allowed: readonly NameSet[];
  readonly excepted: readonly NameSet[];
  /** False if the pattern also matches names that the result leaves out. */
  readonly isExact: boolean;
}

/** A literal character, or one of the marks below. */
type Part = string | symbol;
type Variant = readonly Part[];

const START = Symbol('^');
const END = Symbol('$');
const ANY = Symbol('.*');
const SOME = Symbol('.+');

const VARIANTS_MAX = 64;
const PATTERN_CHARS_MAX = 2_000;
const TOKEN = /\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\((?:\?:)?|\.[*+]\??|(?:[*+?]|\{[\d,]+\})[?+]?|./gsu;
/** Options, lookarounds, quoting and escapes with arguments change the meaning of what follows them. */
const OPAQUE = /\((?:\?(?!:)|\*)|\\[\dcgkopxEKNPQ]|\[:/;
/** RabbitMQ matches bytes, so a quantifier or a class takes a character beyond ASCII apart. */
const SPLITS_CHARACTER = /\P{ASCII}[*+?{]|\[[^\]]*\P{ASCII}/u;
const EXCEPTION = /^\^\(\?!(.+)\)(?:\.\*\$?)?$/;
const NOTHING: Translation = { allowed: [], excepted: [], isExact: false };

/** Expands a pattern into the sequences that it can match. What it cannot expand, it leaves out. */
class Expansion {
  isExact = true;
  readonly #tokens: string[];

  constructor(pattern: string) {
    this.#tokens = (pattern.match(TOKEN) ?? []).reverse();
  }

  alternatives(): Variant[] {
    const variants = this.#sequence();
    while (this.#tokens.pop() === '|') variants.push(...this.#sequence());
    return this.#limited(variants);
  }

  #sequence(): Variant[] {
    let variants: Variant[] = [[]];
    while (![undefined, '|', ')'].includes(this.#tokens.at(-1))) {
      const choices = this.#repeated(this.#atom(this.#tokens.pop() as string));
      variants = this.#limited(variants.flatMap((head) => choices.map((tail) => [...head, ...tail])));
    }
    return variants;
  }

  #atom(token: string): Variant[] {
    if (token[0] === '(') return this.alternatives();
    if (token === '^' || token === '$') return [[token === '^' ? START : END]];
    if (/^\.[*+]/.test(token)) return [[token[1] === '*' ? ANY : SOME]];
    if (token === '.') return this.#fewer([['.']]);
    if (/^\[[^\]\\^-][^\]\\-]*-?\]$/.test(token)) return [...new Set(token.slice(1, -1))].map((char) => [char]);
    if (/^\\\W$/.test(token)) return [[token.slice(1)]];
    return [...token].length === 1 ? [[token]] : this.#fewer([]);
  }

  #repeated(choices: Variant[]): Variant[] {
    if (!/^([*+?]|\{.)/.test(this.#tokens.at(-1) ?? '')) return choices;
    const quantifier = this.#tokens.pop();
    if (quantifier === '?') return [[], ...choices];
    if (quantifier === '*') return this.#fewer([[], ...choices]);
    return this.#fewer(
      quantifier === '+' && !choices.flat().includes(ANY) && !choices.flat().includes(SOME) ? choices : [],
    );
  }

  #limited(variants: Variant[]): Variant[] {
    return variants.length > VARIANTS_MAX ? this.#fewer(variants.slice(0, VARIANTS_MAX)) : variants;
  }

  #fewer(variants: Variant[]): Variant[] {
    this.isExact = false;
    return variants;
  }
}

const covers = (set: NameSet, { name, prefix }: NameSet): boolean =>
  set.prefix ? name.startsWith(set.name) : !prefix && name === set.name;

/** RabbitMQ searches the whole name for a pattern without `^`, and a rule can only match at the start. */
function translateVariant(variant: Variant): Translation {
  const isAnchored = variant[0] === START && variant[1] !== ANY;
  const parts = variant.slice(variant[0] === START ? 1 : 0);
  while (parts[0] === ANY && parts.length > 1 && parts[1] !== END) parts.shift();
  const length = parts.findIndex((part) => typeof part !== 'string');
  const name = (length < 0 ? parts : parts.slice(0, length)).join('');
  const tail = length < 0 ? [] : parts.slice(length);
  const isOpen = tail[0] === ANY || tail[0] === SOME;
  if (tail.length > (isOpen ? 2 : 1) || (tail.length > Number(isOpen) && tail.at(-1) !== END)) return NOTHING;
  const prefix = isOpen || tail.length === 0;
  return {
    allowed: prefix || name !== '' ? [{ name, prefix }] : [],
    excepted: tail[0] === SOME && name !== '' ? [{ name, prefix: false }] : [],
    isExact: isAnchored || (name === '' && prefix),
  };
}

function translatePlain(pattern: string): Translation {
  if (OPAQUE.test(pattern) || SPLITS_CHARACTER.test(pattern)) return NOTHING;
  const expansion = new Expansion(pattern);
  const all = expansion.alternatives().map(translateVariant);
  const sets = [...new Map(all.flatMap(({ allowed }) => allowed).map((set) => [JSON.stringify(set), set])).values()];
  const isAllowedElsewhere = (set: NameSet): boolean =>
    all.some(({ allowed, excepted }) => allowed.some((one) => covers(one, set)) && excepted[0]?.name !== set.name);
  const allowed = sets.filter((set) => !sets.some((other) => other !== set && covers(other, set)));
  const excepted = all.flatMap((one) => one.excepted).filter((set) => !isAllowedElsewhere(set));
  const coversAll = allowed.some(({ name }) => name === '') && excepted.length === 0;
  return { allowed, excepted, isExact: coversAll || (expansion.isExact && all.every(({ isExact }) => isExact)) };
}

export function isPattern(pattern: string): boolean {
  try {
    return pattern.length <= PATTERN_CHARS_MAX && new RegExp(pattern) !== null;
  } catch {
    return false;
  }
}

export function translate(pattern: string): Translation {
  if (pattern === '') return { ...NOTHING, isExact: true };
  if (!isPattern(pattern)) return NOTHING;
  const [, exception] = EXCEPTION.exec(pattern) ?? [];
  if (exception === undefined) return translatePlain(pattern);
  if (!isPattern(exception)) return NOTHING;
  const { allowed, excepted, isExact } = translatePlain(`^(?:${exception})`);
  return isExact && excepted.length === 0
    ? { allowed: [{ name: '', prefix: true }], excepted: allowed, isExact }
    : NOTHING;
}
