/** What a user says about a mirror, its validation, and the patterns that select topics and groups. */

import { parseHostPort } from '../../base/host-port.ts';
import { isRecord, tryParseJson } from '../../base/json.ts';
import { HIDDEN } from '../../base/printable.ts';
import { quoteShort } from '../../base/text.ts';
import { type Fault, failed, fault, ok, type Result } from '../faults.ts';
import { KIB, NAME_CHARS_MAX } from '../limits.ts';
import { isInternal } from '../topics/topic.ts';

export const MIRRORS_MAX = 16;
export const MIRROR_TOPICS_MAX = 4_000;
export const MIRROR_MECHANISMS = ['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN'] as const;
const SECRET_NAMES = ['user', 'password', 'ca', 'cert', 'key'];
const RATE_MIN = KIB;
const ADDRESSES_MAX = 32;
const PATTERNS_MAX = 1_000;
const TEXT_CHARS_MAX = KIB;
const PEM_CHARS_MAX = 32 * KIB;

export interface MirrorSpec {
  /** Bootstrap addresses of the source's Kafka listener, as `host:port`. */
  readonly from: readonly string[];
  /** Patterns in which `*` matches any text and `?` one character. Default: `*`. */
  readonly topics?: readonly string[];
  readonly exclude?: readonly string[];
  /** Patterns of the groups whose offsets are copied. Default: `*`. */
  readonly groups?: readonly string[];
  /** Connects with TLS. The members are PEM text. Without `ca`, the system's authorities are trusted. */
  readonly tls?: { readonly ca?: string; readonly cert?: string; readonly key?: string };
  /** Without `mechanism`, SCRAM is tried first, and PLAIN only over TLS or loopback. */
  readonly sasl?: {
    readonly user: string;
    readonly password: string;
    readonly mechanism?: (typeof MIRROR_MECHANISMS)[number];
  };
  /** Also copies the ACL rules of topics, groups and transactional ids. */
  readonly acls?: boolean;
  /** Also copies the schemas of a registry with Confluent's REST API. */
  readonly schemas?: { readonly url: string; readonly user?: string; readonly password?: string };
  /** Limit on the bytes per second that the whole cluster fetches; 0 is unlimited. */
  readonly bytesPerSecond?: number;
}

/** Returns what the value must be, if it is not. */
type Rule = (value: unknown, field: string) => string | null;

const must =
  (accepts: (value: unknown) => boolean, expected: string): Rule =>
  (value, field) =>
    accepts(value) ? null : `${field} must be ${expected}`;

const text = (charsMax: number): Rule =>
  must(
    (value) => typeof value === 'string' && value.length > 0 && value.length <= charsMax && !value.includes('\0'),
    `text of 1 to ${charsMax} characters`,
  );

const pem = must(
  (value) => typeof value === 'string' && value.length <= PEM_CHARS_MAX && value.includes('-----BEGIN '),
  `PEM text of at most ${PEM_CHARS_MAX} characters`,
);

const listOf =
  (least: number, most: number, accepts: (item: string) => boolean, expected: string): Rule =>
  (value, field) => {
    if (!Array.isArray(value) || value.length < least || value.length > most)
      return `${field} must be a list of ${least} to ${most} entries`;
    const wrong = value.findIndex((item) => typeof item !== 'string' || !accepts(item));
    // An address may have been written with a password in it.
    const shown = (typeof value[wrong] === 'string' ? value[wrong] : typeof value[wrong]).replace(/.*@/s, '…@');
    return wrong < 0 ? null : `${field} has ${quoteShort(shown)}; expected ${expected}`;
  };

const fields =
  (rules: Readonly<Record<string, Rule>>, required: readonly string[] = []): Rule =>
  (value, field) => {
    if (!isRecord(value)) return `${field || 'the options'} must be an object`;
    const prefix = field && `${field}.`;
    const missing = required.find((name) => !(name in value));
    if (missing !== undefined) return `${prefix}${missing} is missing`;
    for (const [name, member] of Object.entries(value)) {
      const problem = Object.hasOwn(rules, name)
        ? rules[name]?.(member, prefix + name)
        : `${quoteShort(prefix + name)} is unknown; expected ${Object.keys(rules).join(', ')}`;
      if (problem) return problem;
    }
    return null;
  };

const flag = must((value) => typeof value === 'boolean', 'true or false');
const idleMs = must((value) => typeof value === 'number' && value >= 0 && value <= 3_600_000, 'from 0 to 3600000');
const topicPatterns = (least: number): Rule =>
  listOf(
    least,
    PATTERNS_MAX,
    (pattern) => pattern.length <= NAME_CHARS_MAX && /^[\w.*?-]+$/.test(pattern) && !isInternal(pattern),
    'the name of a topic that is not internal, in which * matches any text and ? one character',
  );

const SPEC_RULES = {
  from: listOf(1, ADDRESSES_MAX, (address) => parseHostPort(address)?.port !== undefined, 'host:port'),
  topics: topicPatterns(1),
  exclude: topicPatterns(0),
  groups: listOf(0, PATTERNS_MAX, ({ length }) => length > 0 && length <= NAME_CHARS_MAX, 'a pattern of group names'),
  tls: fields({ ca: pem, cert: pem, key: pem }),
  sasl: fields(
    {
      user: text(TEXT_CHARS_MAX),
      password: text(TEXT_CHARS_MAX),
      mechanism: must((value) => MIRROR_MECHANISMS.includes(value as never), MIRROR_MECHANISMS.join(' or ')),
    },
    ['user', 'password'],
  ),
  acls: flag,
  schemas: (schemas, field) =>
    fields(
      {
        url: must(
          (value) => typeof value === 'string' && /^https?:\/\/[^\s@?#]{1,1000}$/.test(value) && URL.canParse(value),
          'an http or https URL without credentials or a query',
        ),
        user: text(TEXT_CHARS_MAX),
        password: text(TEXT_CHARS_MAX),
      },
      Object(schemas).password === undefined ? ['url'] : ['url', 'user'],
    )(schemas, field),
  bytesPerSecond: must(
    (value) => value === 0 || (Number.isSafeInteger(value) && (value as number) >= RATE_MIN),
    `0 or a whole number from ${RATE_MIN}`,
  ),
} satisfies Record<keyof MirrorSpec, Rule>;

export const SPEC_NAMES = Object.keys(SPEC_RULES);

const topicNames = listOf(1, MIRROR_TOPICS_MAX, ({ length }) => length <= NAME_CHARS_MAX, 'a pattern of topic names');

interface DryRun {
  /** Returns the impact, and changes nothing. */
  readonly dryRun?: boolean;
}

export interface MirrorOptions {
  readonly list: object;
  readonly status: object;
  readonly create: MirrorSpec;
  /**
   * The selection, `acls` and the rate are by default those of the mirror that the source has promoted. If that copied
   * schemas, `schemas` or `skipSchemas` is required. `discard` permits it to destroy messages that the source never got.
   */
  readonly reverse: MirrorSpec & { readonly discard?: boolean; readonly skipSchemas?: boolean } & DryRun;
  readonly alter: Partial<MirrorSpec>;
  readonly pause: object;
  /**
   * It also ends a rehearsal. With `skipMissing`, a partition that the source's retention has overtaken continues at the
   * source's start. With `rewind`, the records that the source lacks are set aside, and a promotion is taken back.
   */
  readonly resume: { readonly skipMissing?: boolean; readonly rewind?: boolean } & DryRun;
  readonly verify: { readonly topics?: readonly string[] };
  /** `idleMs` is how long the source must have taken no record: 5 s by default, and at most an hour. `trial` begins a rehearsal, which `resume` ends. */
  readonly promote: {
    readonly trial?: boolean;
    readonly topics?: readonly string[];
    readonly force?: boolean;
    readonly idleMs?: number;
  } & DryRun;
  /**
   * What happens to the topics that are not promoted: they become writable as they are, or are deleted.
   * `discard` keeps them without the copied state.
   */
  readonly delete: { readonly topics?: 'keep' | 'delete'; readonly discard?: boolean } & DryRun;
  /** Asks for the outcome of an earlier request. */
  readonly wait: object;
}
export type MirrorAction = keyof MirrorOptions;

const OPTION_RULES: Readonly<Record<MirrorAction, Rule>> = {
  list: fields({}),
  status: fields({}),
  create: fields(SPEC_RULES, ['from']),
  reverse: fields({ ...SPEC_RULES, discard: flag, skipSchemas: flag, dryRun: flag }, ['from']),
  alter: fields(SPEC_RULES),
  pause: fields({}),
  resume: fields({ skipMissing: flag, rewind: flag, dryRun: flag }),
  verify: fields({ topics: topicNames }),
  promote(value, field) {
    const { force, trial } = Object(value) as MirrorOptions['promote'];
    const absent = must(() => false, `absent with ${trial ? 'trial' : 'force'}`);
    return fields({
      topics: trial ? absent : topicNames,
      force: trial && force ? absent : flag,
      dryRun: flag,
      idleMs: force || trial ? absent : idleMs,
      trial: flag,
    })(value, field);
  },
  delete: fields({
    topics: must((value) => value === 'keep' || value === 'delete', '"keep" or "delete"'),
    discard: flag,
    dryRun: flag,
  }),
  wait: fields({}),
};

export const MIRROR_ACTIONS = Object.keys(OPTION_RULES) as MirrorAction[];

/** No message repeats a secret. */
export function parseMirrorOptions<A extends MirrorAction>(action: A, json: string): Result<MirrorOptions[A]> {
  const options = tryParseJson(json);
  if (options === undefined) return failed('INVALID_REQUEST', 'the options must be JSON');
  const problem = OPTION_RULES[action](options, '') ?? checkPairs(options as Partial<MirrorSpec>);
  return problem === null ? ok(options as MirrorOptions[A]) : failed('INVALID_REQUEST', problem);
}

export function isDryRun(action: MirrorAction, json: string): boolean {
  const options = parseMirrorOptions(action, json);
  return options.ok && (options.value as DryRun).dryRun === true;
}

/** Options that are invalid may have a secret anywhere. */
export function optionsWithoutSecrets(action: MirrorAction, json: string): string {
  const options = parseMirrorOptions(action, json);
  if (!options.ok) return HIDDEN;
  return JSON.stringify(options.value, (name, value) => (SECRET_NAMES.includes(name) ? HIDDEN : value));
}

function checkPairs({ tls, schemas, skipSchemas }: Partial<MirrorOptions['reverse']>): string | null {
  if (schemas && skipSchemas) return 'schemas and skipSchemas cannot be given together';
  if (!tls?.cert !== !tls?.key) return 'tls.cert and tls.key must be given together';
  return !schemas?.user === !schemas?.password ? null : 'schemas.user and schemas.password must be given together';
}

export function checkMirrorName(name: string): Fault | null {
  if (/^\w[\w.-]{0,63}$/.test(name)) return null;
  return fault(
    'INVALID_REQUEST',
    `the mirror name ${quoteShort(name)} must be 1 to 64 letters, digits, ".", "_" or "-"`,
  );
}

/** Takes time in proportion to the product of the lengths, whatever the pattern. */
export function matchesGlob(pattern: string, name: string): boolean {
  let at = 0;
  let star = -1;
  for (let index = 0, retry = 0; index < name.length; ) {
    if (pattern[at] === '*') [star, retry] = [at++, index];
    else if (pattern[at] === '?' || pattern[at] === name[index]) [at, index] = [at + 1, index + 1];
    else if (star < 0) return false;
    else [at, index] = [star + 1, ++retry];
  }
  return /^\**$/.test(pattern.slice(at));
}

export const matchesAny = (patterns: readonly string[], name: string): boolean =>
  patterns.some((pattern) => matchesGlob(pattern, name));

/** Tools keep their state in topics that start with an underscore, so only a pattern that does so selects them. */
export function selectsTopic({ topics = ['*'], exclude = [] }: Partial<MirrorSpec>, name: string): boolean {
  const patterns = name.startsWith('_') ? topics.filter((pattern) => pattern.startsWith('_')) : topics;
  return !isInternal(name) && matchesAny(patterns, name) && !matchesAny(exclude, name);
}
