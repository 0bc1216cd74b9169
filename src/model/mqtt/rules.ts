/** Topic rewrite rules and automatic subscriptions, as the settings spell them. */
import { filterMatches, isFilter, OPTION, parseFilter } from './topics.ts';

export interface RewriteRule {
  readonly action: 'publish' | 'subscribe' | 'all';
  readonly filter: string;
  readonly template: string;
}

export interface AutoSubscription {
  readonly template: string;
  readonly options: number;
}

/** The values of the placeholders in a template. */
export type Placeholders = Readonly<Record<'clientid' | 'username' | 'host', string>>;

const PLACEHOLDER = /\$(?:\{(clientid|username|host)\}|([1-9]))/g;
const SAMPLE: Placeholders = { clientid: 'c', username: 'u', host: 'h' };
const OPTION_WORDS = new Map([
  ['qos=0', 0],
  ['qos=1', 1],
  ['qos=2', 2],
  ['no-local', OPTION.noLocal],
  ['retain-as-published', OPTION.retainAsPublished],
  ['retained-if-new', OPTION.retainedIfNew],
  ['no-retained', OPTION.noRetained],
]);

/** Returns null if a value is empty or is not a single level, since a client could otherwise reach others' topics. */
export function expand(template: string, values: Placeholders, captures: readonly string[] = []): string | null {
  let isValid = true;
  const text = template.replace(PLACEHOLDER, (_all, name: keyof Placeholders | undefined, index: string) => {
    const value = name === undefined ? captures[Number(index) - 1] : /^[^/+#$][^/+#]*$/.exec(values[name])?.[0];
    isValid &&= value !== undefined;
    return value ?? '';
  });
  return isValid ? text : null;
}

function isTemplate(template: string, captures: number): boolean {
  const sample = expand(template, SAMPLE, Array(captures).fill('x'));
  return sample !== null && !sample.includes('${') && parseFilter(sample) !== null;
}

/** Parses `[publish|subscribe] FILTER => TEMPLATE`. */
export function parseRewriteRule(text: string): RewriteRule | null {
  const [, action = 'all', filter = '', template = ''] =
    /^(?:(publish|subscribe) +)?(\S+) +=> +(\S+)$/.exec(text) ?? [];
  if (!isFilter(filter) || !isTemplate(template, filter.match(/[+#]/g)?.length ?? 0)) return null;
  return { action: action as RewriteRule['action'], filter, template };
}

/** Parses `TEMPLATE [OPTION]...`. */
export function parseAutoSubscription(text: string): AutoSubscription | null {
  const [template = '', ...words] = text.split(/ +/);
  if (!isTemplate(template, 0) || !words.every((word) => OPTION_WORDS.has(word))) return null;
  const options = words.reduce((bits, word) => bits | (OPTION_WORDS.get(word) ?? 0), 0);
  return (options & OPTION.qos) === 3 || options >> 4 === 3 ? null : { template, options };
}

/** Applies the first rule that matches; `$1` to `$9` stand for what its wildcards matched. See {@link expand}. */
export function rewrite(
  rules: readonly RewriteRule[],
  action: 'publish' | 'subscribe',
  text: string,
  values: Placeholders,
): string | null {
  const rule = rules.find((one) => (one.action === 'all' || one.action === action) && filterMatches(one.filter, text));
  if (rule === undefined) return text;
  const levels = text.split('/');
  const captures = rule.filter
    .split('/')
    .flatMap((level, at) => (level === '+' ? [levels[at] ?? ''] : level === '#' ? [levels.slice(at).join('/')] : []));
  return expand(rule.template, values, captures);
}
