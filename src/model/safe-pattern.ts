/** Compiles regular expressions from users that are matched against short names, and refuses those that could backtrack for long. */
import { failed, ok, type Result } from './faults.ts';
import { quoteShort } from './text.ts';

const CHARS_MAX = 1_000;
/** A repetition can try every length of a name, and a pattern without ^ every start. */
const NAME_CHARS = 256;
/** Three such factors and a few alternatives. The worst name then takes about 0.1 s. */
const WAYS_MAX = 8 * NAME_CHARS ** 3;
const TOKEN = /\\.|\[(?:\\.|[^\]\\])*\]|\((?:\?(?:[:=!]|<[=!]|<\w+>))?|(?:[*+?]|\{\d+(?:,\d*)?\})\??|./gs;
/** Backreferences, and what means something else in PCRE. */
const FOREIGN = /^\\[1-9kAZzGQEhHRKpPe]|^\[.*\[:/;

/** The ways in which a group can match: those of its earlier alternatives, and of the one that is being read. */
interface Group {
  earlier: number;
  current: number;
}

function problemOf(pattern: string): string | null {
  const groups: Group[] = [{ earlier: 0, current: 1 }];
  let waysOfLast = 1;
  for (const [token] of pattern.matchAll(TOKEN)) {
    const group = groups.at(-1) as Group;
    const isRepeat = /^([*+]|\{\d)/.test(token);
    if (FOREIGN.test(token)) return `${token} is not supported`;
    if (isRepeat && waysOfLast > 1) return 'a repeated group must not contain a repetition or alternatives';
    waysOfLast = 1;
    if (isRepeat) group.current *= NAME_CHARS;
    else if (token[0] === '?') group.current *= 2;
    else if (token === '|') Object.assign(group, { earlier: group.earlier + group.current, current: 1 });
    else if (token[0] === '(') groups.push({ earlier: 0, current: 1 });
    else if (token === ')') {
      waysOfLast = group.earlier + (groups.pop() as Group).current;
      (groups.at(-1) as Group).current *= waysOfLast;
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
    const compiled = new RegExp(pattern);
    const problem = problemOf(pattern);
    return problem === null ? ok(compiled) : refuse(problem);
  } catch (error) {
    return refuse((error as Error).message.replace(/^.*: /, ''));
  }
}
