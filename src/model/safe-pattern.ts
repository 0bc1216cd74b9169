/** Compiles regular expressions from users that are matched against short names, and refuses those that could backtrack for long. */

import { quoteShort } from '../base/text.ts';
import { failed, ok, type Result } from './faults.ts';

const CHARS_MAX = 1_000;
/** A repetition can try every length of a name, and a pattern without ^ every start. */
const NAME_CHARS = 256;
/** Three such factors and a few alternatives. The worst name then takes about 0.1 s. */
const WAYS_MAX = 8 * NAME_CHARS ** 3;
const TOKEN = /\\.|\[(?:\\.|[^\]\\])*\]|\((?:\?(?:[:=!]|<[=!]|<\w+>))?|(?:[*+?]|\{\d+(?:,\d*)?\})\??|./gs;
/** Backreferences, and what means something else in PCRE. */
const FOREIGN = /^\\[1-9kGQEhHRKpPe]|^\[.*\[:/;

/** The ways in which a group can match: those of its earlier alternatives, and of the one that is being read. */
interface Group {
  earlier: number;
  current: number;
  /** The index of its first token. */
  readonly start: number;
}

const POSIX_CLASSES: Readonly<Record<string, string>> = {
  alpha: 'A-Za-z',
  digit: '0-9',
  alnum: 'A-Za-z0-9',
  lower: 'a-z',
  upper: 'A-Z',
  xdigit: '0-9A-Fa-f',
  word: '\\w',
  space: '\\s',
};
const ANCHORS: Readonly<Record<string, string>> = { '\\A': '^', '\\Z': '$', '\\z': '$' };

/** Also takes PCRE's leading `(?i)`, anchors and POSIX classes. @throws SyntaxError */
export function compilePattern(pattern: string): RegExp {
  const source = pattern
    .replace(/^\(\?i\)/, '')
    .replace(
      /\\.|\[:(\w+):\]/gs,
      (part, name = '') => (Object.hasOwn(POSIX_CLASSES, name) ? POSIX_CLASSES[name] : ANCHORS[part]) ?? part,
    );
  return new RegExp(source, pattern.startsWith('(?i)') ? 'i' : '');
}

const isRepeat = (token: string): boolean => /^([*+]|\{\d)/.test(token);
const literalOf = (token = ''): string | undefined => /^(?:\\(\W)|([^\\.^$|()[*+?{]))$/.exec(token)?.slice(1).join('');

/** Whether the next character always decides how a repeated group goes on, as in `(\w+\.)+` and `(ab|c)*`. */
function isUnambiguous(body: readonly string[]): boolean {
  if (body.some((token) => /^[(?^$]|^\\[bB]|^\{/.test(token))) return false;
  const repeats = body.flatMap((token, at) => (isRepeat(token) ? at : []));
  if (repeats.length === 0) {
    const firsts = [body[0], ...body.filter((_, at) => body[at - 1] === '|'), ...(body.at(-1) === '|' ? [''] : [])];
    const chars = firsts.map((token) => literalOf(token)?.toLowerCase());
    return !chars.includes(undefined) && new Set(chars).size === chars.length;
  }
  const [at = 0] = repeats;
  const follower = body.length > 2 ? literalOf(body[(at + 1) % body.length]) : undefined;
  if (repeats.length > 1 || body.includes('|') || follower === undefined) return false;
  return !new RegExp(body[at - 1] as string, 'i').test(follower);
}

function problemOf(pattern: string): string | null {
  const groups: Group[] = [{ earlier: 0, current: 1, start: 0 }];
  const tokens = pattern.match(TOKEN) ?? [];
  for (const [at, token] of tokens.entries()) {
    const group = groups.at(-1) as Group;
    if (FOREIGN.test(token)) return `${token} is not supported`;
    if (isRepeat(token)) group.current *= NAME_CHARS;
    else if (token[0] === '?') group.current *= 2;
    else if (token === '|') Object.assign(group, { earlier: group.earlier + group.current, current: 1 });
    else if (token[0] === '(') groups.push({ earlier: 0, current: 1, start: at + 1 });
    else if (token === ')') {
      const ways = group.earlier + (groups.pop() as Group).current;
      if (!isRepeat(tokens[at + 1] ?? '')) (groups.at(-1) as Group).current *= ways;
      else if (ways > 1 && !isUnambiguous(tokens.slice(group.start, at)))
        return 'a repeated group could match the same text in several ways';
    }
  }
  const [{ earlier, current }] = groups as [Group];
  const starts = pattern.startsWith('^') && earlier === 0 ? 1 : NAME_CHARS;
  return starts * (earlier + current) > WAYS_MAX ? 'it has too many repetitions and alternatives' : null;
}

export function safePattern(pattern: string): Result<RegExp> {
  const refuse = (why: string) =>
    failed('INVALID_PATTERN', `the pattern ${quoteShort(pattern)} is not accepted: ${why}`);
  if (pattern.length > CHARS_MAX) return refuse(`it exceeds ${CHARS_MAX} characters`);
  try {
    const compiled = compilePattern(pattern);
    const problem = problemOf(compiled.source);
    return problem === null ? ok(compiled) : refuse(problem);
  } catch (error) {
    return refuse((error as Error).message.replace(/^.*: /, ''));
  }
}
