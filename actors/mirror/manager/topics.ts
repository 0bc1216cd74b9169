/** Decides what each of the source's topics needs here: a new copy, a change, a reversal, or nothing. */

import { STORE_SOURCE } from '../../../src/model/components/plugins.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import { isReadOnly, isRewound, type MirrorLink, type TopicOrigin } from '../../../src/model/mirror/link.ts';
import type { MirrorProblem } from '../../../src/model/mirror/reports.ts';
import { MIRROR_TOPICS_MAX, matchesAny, selectsTopic } from '../../../src/model/mirror/spec.ts';
import type { TopicFacts } from '../../../src/model/mirror/state.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import { namesOf } from '../../../src/model/topics/topic-defaults.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { bypassOf } from '../interceptors.ts';
import { kafkaIdOf, type SourceSettings, sourceSettings } from '../kafka/administration.ts';
import { isSameTopic, type Source, type SourceTopic } from '../kafka/source.ts';
import { hasOwnCommits } from './groups.ts';
import { type Follow, withFacts } from './settings.ts';

export interface TopicPlan {
  readonly follows: Follow[];
  /** Local topics that the source has promoted, or that a rewind has frozen, each with the step that creates its copy. */
  readonly reversals: {
    readonly topic: Topic;
    readonly promoted: SourceTopic;
    readonly step: Follow;
    readonly adoptedTo: TopicOrigin['adoptedTo'];
    readonly adopted: TopicOrigin['adopted'];
    readonly copiedTo: TopicOrigin['copiedTo'];
    /** Absent in a rewind, where the promotion was this side's and so says nothing about the source's records. */
    readonly lastChecksums?: TopicOrigin['lastChecksums'];
    readonly promotedAt: TopicOrigin['promotedAt'];
  }[];
  readonly facts: TopicFacts[];
  isCallboard: boolean;
  readonly problems: MirrorProblem[];
  readonly notes: string[];
}

export const REHEARSING = 'the source has promoted its copy only for a rehearsal, which "mirror resume" ends there';

/** The state of the source's topic, such as `promoted`, if that is a copy of the local one. */
export function relationOf(host: MirrorHost, topic: Topic, { link, facts }: SourceSettings): string | undefined {
  const [state, sourceTopic] = link?.split(' ') ?? [];
  const isRestored = facts?.origin?.topic === topic.id && facts.origin.createdAt === topic.createdAt;
  return sourceTopic === kafkaIdOf(host.cluster, topic.id) || isRestored ? state : undefined;
}

export function* planTopics(
  host: MirrorHost,
  source: Source,
  mirror: Mirror,
  described: ReadonlyMap<string, SourceTopic>,
): Task<TopicPlan> {
  const plan: TopicPlan = { follows: [], reversals: [], facts: [], isCallboard: false, problems: [], notes: [] };
  const linkOf = (name: string): MirrorLink | undefined => {
    const link = host.metadata.topic(name)?.mirror;
    return link?.id === mirror.id ? link : undefined;
  };
  const selected = [...described.values()]
    .filter(({ name }) => (linkOf(name) ? isReadOnly(linkOf(name)) : selectsTopic(mirror, name)))
    .filter(({ partitions }) => partitions.length > 0)
    .sort((one, other) => Number(!linkOf(one.name)) - Number(!linkOf(other.name)));
  if (selected.splice(MIRROR_TOPICS_MAX).length > 0)
    plan.problems.push({
      cause: 'conflict',
      message: `more than ${MIRROR_TOPICS_MAX} topics match; use several mirrors`,
    });
  const configs = yield* sourceSettings(
    source,
    selected.map(({ name }) => name),
  );
  const waiting = yield* waitingPlugins(host, mirror, configs.values());
  for (const group of waiting)
    plan.notes.push(`${group} runs at the source, so here it reads the mirrored topics only after their promotion`);
  for (const found of selected) {
    const settings = configs.get(found.name) ?? 'no response';
    if (typeof settings !== 'string') planTopic(plan, host, mirror, found, settings, waiting);
    else plan.problems.push({ cause: 'source', topic: found.name, message: `cannot read its settings: ${settings}` });
  }
  const own = host.topicsOf(mirror);
  for (const { name, mirror: link } of own)
    if (isReadOnly(link) && link.state !== 'aside' && !described.has(name))
      plan.problems.push({
        cause: 'deleted',
        topic: name,
        message: 'the source no longer shows the topic; the copy is kept',
      });
  if (selected.length + own.length === 0) plan.notes.push('no topic of the source matches yet');
  return plan;
}

/** A plugin that both sites run would do its work twice. One that already reads the copies here continues. */
function* waitingPlugins(host: MirrorHost, mirror: Mirror, all: Iterable<SourceSettings | string>): Task<Set<string>> {
  const groups = new Set([...all].flatMap((given) => (typeof given !== 'string' && given.facts?.consumers) || []));
  const known = new Set(host.topicsOf(mirror).flatMap(({ origin }) => origin?.consumers ?? []));
  for (const group of groups)
    if (
      !matchesAny(mirror.groups ?? ['*'], group) ||
      (!known.has(group) && (yield* hasOwnCommits(host, mirror, group)))
    )
      groups.delete(group);
  return groups;
}

function planTopic(
  plan: TopicPlan,
  host: MirrorHost,
  mirror: Mirror,
  found: SourceTopic,
  given: SourceSettings,
  waiting: ReadonlySet<string>,
): void {
  const { name } = found;
  const { settings, configText, facts } = given;
  const link = { name: mirror.name, id: mirror.id, state: 'copying', sourceTopic: found.id } as const;
  const plain: Follow = { action: 'follow', link, name, partitions: found.partitions.length, settings, configText };
  const topic = host.metadata.topic(name);
  const state = topic?.mirror?.id === mirror.id ? topic.mirror.state : null;
  const problem = (cause: MirrorProblem['cause'], message: string): void =>
    void plan.problems.push({ cause, topic: name, message });
  if (facts && kafkaIdOf(mirror.cluster, facts.id) !== found.id) {
    problem('source', 'it is being recreated');
    return;
  }
  const consumers = facts?.consumers?.filter((group) => waiting.has(group)) ?? [];
  const step = facts ? withFacts(plain, { ...facts, consumers }, state === 'copying' ? topic : undefined) : plain;
  const isMoot = (meant?: Partial<TopicSettings>): boolean =>
    meant !== undefined && (facts !== undefined || (topic !== undefined && hasSettings(topic, meant)));
  plan.isCallboard ||= given.isCallboard;
  if (facts) plan.facts.push(facts);
  for (const note of given.notes) if (!isMoot(given.noted.get(note))) plan.notes.push(`topic ${name}: ${note}`);
  const bypass = bypassOf(host, name, facts?.interceptors);
  if (topic === undefined && bypass !== null) problem('conflict', bypass);
  else if (topic === undefined) plan.follows.push(step);
  else if (state === 'copying') {
    if (bypass !== null) plan.notes.push(`the source's topic ${name}: ${bypass}`);
    if (!isSameTopic(found.id, topic))
      problem('recreated', 'the source has deleted the topic and created another of the same name');
    else if (isOutdated(topic, step))
      plan.follows.push({ ...step, partitions: Math.max(step.partitions, topic.partitions.length) });
  } else if (state === 'reversing' && isRewound(topic.mirror)) {
    const { copiedTo, promotedAt, hasReturned } = topic.origin ?? {};
    // The queues and sessions of a promotion that is taken back are outdated.
    const isOutdated = hasReturned || topic.mirror?.previous?.state === 'promoted';
    const returned = isOutdated && step.origin && { origin: { ...step.origin, hasReturned: true } };
    const unadopted = { adoptedTo: undefined, adopted: undefined };
    plan.reversals.push({ topic, promoted: found, ...unadopted, copiedTo, promotedAt, step: { ...step, ...returned } });
  } else if (state === null || state === 'reversing') {
    const relation = relationOf(host, topic, given);
    const isPromoted = relation === 'promoted';
    const { adoptedTo, adopted, copiedTo, lastChecksums, promotedAt } = facts?.origin ?? {};
    const returned = adoptedTo && step.origin && { origin: { ...step.origin, hasReturned: true } };
    if (isPromoted && mirror.reverses && (state !== null || !isReadOnly(topic.mirror)))
      plan.reversals.push({
        topic,
        promoted: found,
        adoptedTo,
        adopted,
        copiedTo,
        lastChecksums,
        promotedAt,
        step: { ...step, ...returned },
      });
    else if (relation === 'rehearsing') problem('conflict', REHEARSING);
    else if (relation !== undefined)
      problem(
        'conflict',
        `the source's topic is a copy of this one${isPromoted ? '; use "mirror reverse"' : ' that is not promoted'}`,
      );
    else
      problem(
        'conflict',
        `a topic of the same name exists here${mirror.reverses ? ', and the source was not promoted from it' : ''}`,
      );
  }
}

const hasSettings = (topic: Topic, settings: Partial<TopicSettings>): boolean =>
  Object.entries(settings).every(([name, value]) => topic.settings[name as keyof TopicSettings] === value);

const isOutdated = (
  topic: Topic,
  { partitions, settings, configText, inherited, origin = topic.origin, mappedBy = topic.mappedBy }: Follow,
): boolean =>
  partitions > topic.partitions.length ||
  !hasSettings(topic, settings) ||
  (configText[STORE_SOURCE] ?? topic.configText?.[STORE_SOURCE]) !== topic.configText?.[STORE_SOURCE] ||
  namesOf(settings).some((name) => inherited?.includes(name) === false && !topic.own?.includes(name)) ||
  JSON.stringify([origin, mappedBy]) !== JSON.stringify([topic.origin, topic.mappedBy]);
