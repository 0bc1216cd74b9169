/** Gives a reversal the options of the mirror that the other side has promoted, which is called the first mirror. */
import { groupBy } from '../../../src/base/collections.ts';
import type { Selection } from '../../../src/model/mirror/documents.ts';
import { type MirrorSpec, matchesAny, matchesGlob, selectsTopic } from '../../../src/model/mirror/spec.ts';
import type { TopicFacts } from '../../../src/model/mirror/state.ts';
import type { Task } from '../../messaging/task.ts';
import { type MirrorHost, refusal, sourceError } from '../host.ts';
import { sourceSettings } from '../kafka/administration.ts';
import { topicFacts } from '../kafka/callboard.ts';
import type { Source, SourceTopic } from '../kafka/source.ts';
import { SET_ASIDE_PATTERN } from '../replacement/set-aside.ts';
import { REHEARSING, relationOf } from './topics.ts';

type Options = Pick<MirrorSpec, 'topics' | 'exclude' | 'groups' | 'acls' | 'bytesPerSecond'>;

export interface Inherited {
  readonly spec: Options;
  /** The topics that must be mirrored, if the operator has not selected any. */
  readonly required: readonly string[] | undefined;
  readonly hadRules: boolean;
  readonly notes: readonly string[];
}

const UNKNOWN =
  'The promoted side does not show what its mirror copied. Schemas and ACL rules are copied only with --schemas and --acls.';

const union = (lists: readonly (readonly string[] | undefined)[]): string[] => [
  ...new Set(lists.flatMap((list) => list ?? [])),
];

const isTexts = (list: unknown): boolean => Array.isArray(list) && list.every((item) => typeof item === 'string');

/** An option that is given has precedence. @param decidesSchemas the operator has named a registry, or wants none. */
export function* inheritedSpec(
  host: MirrorHost,
  source: Source,
  described: ReadonlyMap<string, SourceTopic>,
  given: Options,
  decidesSchemas: boolean,
): Task<Inherited> {
  const candidates = [...described.keys()].filter((name) => !given.topics || selectsTopic(given, name));
  const [promoted, others] = [new Map<string, TopicFacts | undefined>(), [] as TopicFacts[]];
  for (const [name, settings] of yield* sourceSettings(source, candidates)) {
    if (typeof settings === 'string') continue;
    const topic = host.metadata.topic(name);
    const relation = topic && relationOf(host, topic, settings);
    if (relation === 'rehearsing') throw refusal(REHEARSING, 'Nothing was changed. Only a real promotion is reversed.');
    if (relation === 'promoted') promoted.set(name, settings.facts);
    else if (settings.facts !== undefined) others.push(settings.facts);
  }
  const required = given.topics ? undefined : [...promoted.keys()];
  const firsts = yield* selectionsOf(source, [...promoted]);
  if (firsts === null)
    return { spec: required ? { topics: required } : {}, required, hadRules: false, notes: [UNKNOWN] };
  if (!decidesSchemas && firsts.some(({ hasSchemas }) => hasSchemas))
    throw refusal(
      "the first mirror copied schemas, so the reverse needs the promoted side's registry: add --schemas http://HOST:7680/registry",
      'Nothing was changed. Add --schemas-user if that registry needs a login, or --skip-schemas to do without its schemas.',
    );
  const hadRules = firsts.some(({ acls }) => acls);
  const { groups = union(firsts.map((first) => first.groups)), acls = hadRules } = given;
  const { bytesPerSecond = Math.max(...firsts.map((first) => first.bytesPerSecond ?? 0)) } = given;
  const selection = required && topicsOf(firsts, promoted, others, given);
  const spec = { ...selection, groups, acls, bytesPerSecond };
  const { topics = [], exclude = [] } = { ...given, ...selection };
  const except = exclude.length > 0 ? ` except ${exclude.join(', ')}` : '';
  const rest = `${groups.length > 0 ? `the groups ${groups.join(', ')}` : 'no groups'}, and ${acls ? '' : 'no '}ACL rules`;
  return { spec, required, hadRules, notes: [`It copies the topics ${topics.join(', ')}${except}, ${rest}.`] };
}

/** One for each mirror that the topics were promoted from. Null if any is unknown. */
function* selectionsOf(source: Source, promoted: [string, TopicFacts | undefined][]): Task<Selection[] | null> {
  const names = [...groupBy(promoted, ([, facts]) => facts?.mirror?.id).values()].map(([first]) => first?.[0] ?? '');
  const selections = ((yield* topicFacts(source, names)) ?? []).flatMap(({ selection }) => selection ?? []);
  for (const { topics, exclude, groups, bytesPerSecond } of selections)
    if (![topics, exclude, groups].every(isTexts) || !Number.isSafeInteger(bytesPerSecond))
      throw sourceError('the source sent a malformed description of its mirror');
  return selections.length > 0 && selections.length === names.length ? selections : null;
}

/** The patterns also select the topics that were created since the promotion, but not the promoted side's older ones. */
function topicsOf(
  firsts: readonly Selection[],
  promoted: ReadonlyMap<string, TopicFacts | undefined>,
  others: readonly TopicFacts[],
  given: Options,
): Options {
  const names = [...promoted.keys()];
  const patterns = {
    topics: union(firsts.map(({ topics }) => topics)),
    exclude: union(firsts.map((one) => one.exclude)),
  };
  const promotedAt = Math.min(...[...promoted.values()].map((facts) => facts?.origin?.promotedAt ?? 0));
  const isExact = firsts.every(({ hasEnded }) => hasEnded) && names.every((name) => selectsTopic(patterns, name));
  if (!isExact || promotedAt === 0) return { topics: names };
  const isOwn = ({ createdAt, mirror }: TopicFacts): boolean => createdAt < promotedAt || mirror !== undefined;
  const own = others.flatMap((facts) => (isOwn(facts) && selectsTopic(patterns, facts.name) ? facts.name : []));
  const aside = names.some((name) => matchesGlob(SET_ASIDE_PATTERN, name)) ? [] : [SET_ASIDE_PATTERN];
  const older = own.filter((name) => !matchesAny(aside, name));
  return { topics: patterns.topics, exclude: union([patterns.exclude, given.exclude, aside, older]) };
}
