/**
 * Begins and ends a rehearsal. The mirror is paused, each copy gets a complete replacement with its group offsets, and the
 * copies are then promoted by force. The saved state is adopted, but also kept. At the end, the state that rests on the
 * promoted topics is removed, and the replacements take over. Neither step needs the source.
 */

import { groupBy } from '../../../src/base/collections.ts';
import { quoteShort, someOf } from '../../../src/base/text.ts';
import { AUTH_NAMESPACE } from '../../../src/core/access/policy.ts';
import { groupOfPlugin } from '../../../src/model/components/components.ts';
import { SCHEMAS_NAMESPACE } from '../../../src/model/metadata/schemas.ts';
import type { DocumentNamespace } from '../../../src/model/metadata/state-kinds.ts';
import {
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
  mirrorNamed,
  type Rehearsal,
  readMirrorDocument,
} from '../../../src/model/mirror/documents.ts';
import { isReadOnly, type StoredLink } from '../../../src/model/mirror/link.ts';
import type { MirrorPromotion } from '../../../src/model/mirror/reports.ts';
import { matchesGlob, selectsTopic } from '../../../src/model/mirror/spec.ts';
import { adoptionOf, DEFINITIONS, TOPIC_ATTACHMENTS } from '../../../src/model/mirror/state.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { ARCHIVE_EDITS, editOf } from '../../../src/model/topics/archive.ts';
import { parseHead, REMOTE_NAMESPACES, type RemoteHead } from '../../../src/model/topics/remote.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { namesOf } from '../../../src/model/topics/topic-defaults.ts';
import type { Task } from '../../messaging/task.ts';
import { freshUuid } from '../../uuid.ts';
import { attempt, MirrorError, type MirrorHost, refusal } from '../host.ts';
import { measure } from '../local-log.ts';
import { storing } from '../manager/definitions.ts';
import { rangesOf } from '../manager/impact.ts';
import { previewPromotion, promote } from '../manager/promotion.ts';
import type { Run } from '../manager/runs.ts';
import type { Follow } from '../manager/settings.ts';
import type { MirrorSync } from '../manager/sync.ts';
import { restoreRegistry } from '../schemas/local.ts';
import { Side } from '../state/side.ts';
import { Survey, type Unit } from '../state/survey.ts';
import { duplicateOffsets } from './offsets.ts';
import {
  checkReplaceable,
  createReplacement,
  finishFilling,
  freeze,
  frozenOf,
  removeTopics,
  replacementsOf,
  takeOver,
  updateAttachment,
} from './replacements.ts';
import { SET_ASIDE_PATTERN } from './set-aside.ts';
import { duplicateRecords } from './shared-records.ts';

const TOPICS_AT_ONCE = 4;

export function checkNoRehearsal({ name, rehearsal }: Mirror): void {
  if (rehearsal !== undefined)
    throw refusal(
      `the mirror ${name} is in a rehearsal; end it first with "callboard mirror resume ${name}"`,
      'That brings back the copy as it was when the rehearsal began, and does not need the source.',
    );
}

function* update(host: MirrorHost, sync: MirrorSync, change: Pick<Mirror, 'state' | 'rehearsal'>): Task {
  const mirror = { ...(mirrorNamed(host.metadata.documents, sync.mirror.name) ?? sync.mirror), ...change };
  yield* host.write([storing(host, mirror.name)(mirror)]);
  sync.update(mirror);
}

// ---- the beginning

/** The mirror is paused for a rehearsal, but its topics are not writable, and no promotion will make them so. */
export function isHalfBegun(host: MirrorHost, mirror: Mirror): boolean {
  if (mirror.rehearsal === undefined || adoptionOf(host.metadata.documents)?.mirror === mirror.id) return false;
  const isUnpromoted = ({ mirror: link }: Topic): boolean => link?.state === 'copying' && link.replaces === undefined;
  return mirror.rehearsal.phase === 'preparing' || host.topicsOf(mirror).some(isUnpromoted);
}

/** A rehearsal whose beginning a crash has interrupted is ended, so that the mirror copies again. */
export function* rehearse(host: MirrorHost, run: Run, sync: MirrorSync, dryRun = false): Task<MirrorPromotion> {
  const { name, state, rehearsal } = sync.mirror;
  if (rehearsal?.phase === 'ending') checkNoRehearsal(sync.mirror);
  const used = host
    .topicsOf(sync.mirror)
    .filter(({ mirror }) => mirror?.state !== 'copying' && mirror?.state !== 'aside');
  if (rehearsal === undefined && (state === 'promoted' || used.length > 0))
    throw refusal(
      `the mirror ${name} has topics that are promoted or being replaced: ${someOf(used.map((topic) => topic.name))}`,
      'Only a mirror whose topics all follow the source can be rehearsed.',
    );
  if (rehearsal?.phase !== 'running')
    yield* checkReplaceable(host, sync.copying, 'A rehearsal keeps both until it ends.');
  const note = `This is a rehearsal. Nothing is copied until "callboard mirror resume ${name}" ends it, which deletes all that it has written.`;
  const impact = { ...NO_IMPACT, notes: [note] };
  if (dryRun) return { ...(yield* previewPromotion(host, run, sync, { force: true })), impact };
  if (rehearsal?.phase !== 'running') {
    const failure = yield* attempt(prepare(host, run, sync));
    if (failure instanceof MirrorError) {
      yield* attempt(endRehearsal(host, sync, rehearsal === undefined ? state : 'copying'));
      throw failure;
    }
  }
  yield* host.map(sync.copying, ({ id: topic, mirror }) => {
    const link = { ...(mirror as StoredLink), isTrial: true } as const;
    return host.setLink(link.id, topic, link);
  });
  return { ...(yield* promote(host, run, sync, { force: true })), impact };
}

function* prepare(host: MirrorHost, run: Run, sync: MirrorSync): Task {
  const unfinished = yield* sync.finishPromotion();
  if (unfinished !== null) throw unfinished;
  const since = Math.floor(host.context.now());
  const lags = sync.copying.map((topic) => since - 1_000 * sync.lags.total(topic).lagSeconds);
  const rehearsal: Rehearsal = sync.mirror.rehearsal ?? {
    ...{ phase: 'preparing', since, copiedAt: Math.min(sync.state.at ?? since, ...lags) },
    lastTopic: [...host.client.topics.all()].reduce((last, { id }) => Math.max(last, id), 0),
  };
  yield* update(host, sync, { state: 'paused', rehearsal });
  yield* sync.settle();
  const { mirror, copying } = sync;
  function* duplicate(topic: Topic) {
    const replacement = yield* createReplacement(host, topic, duplicateOf(topic));
    yield* duplicateRecords(host, topic, replacement, run.proceed);
    yield* finishFilling(host, replacement);
    return [topic.id, replacement.id] as const;
  }
  const duplicates = new Map(yield* host.map(copying, duplicate, TOPICS_AT_ONCE));
  const occupied = yield* duplicateOffsets(host, mirror, duplicates);
  if (occupied.length > 0)
    throw refusal(
      `the groups ${someOf(occupied.map((group) => quoteShort(group)))} have members here, so their offsets in the copies cannot be saved`,
      'Nothing was changed. Stop these consumers, or pause these connectors, until the rehearsal has begun.',
    );
  const idle = (yield* ownUnits(host)).filter((unit) => topicsOf(host, unit).length === 0).map(({ key }) => key);
  const saved = [...documentsOf(host, mirror)].map(([place, json]) => ({
    key: mirrorKeys.beforeRehearsal(mirror.id, place),
    json,
  }));
  yield* forgetSaved(host, mirror);
  yield* host.write([...saved, { key: mirrorKeys.idleUnits(mirror.id), json: JSON.stringify(idle) }]);
  run.proceed('promoting the topics');
  yield* update(host, sync, { state: 'paused', rehearsal: { ...rehearsal, phase: 'running' } });
}

function duplicateOf({ name, partitions, settings, own = [], configText = {}, mirror, ...topic }: Topic): Follow {
  const { origin, mappedBy, grownAt, createdAt } = topic;
  return {
    ...{
      action: 'follow',
      link: mirror as StoredLink,
      name,
      partitions: partitions.length,
      settings,
      configText,
      createdAt,
    },
    inherited: namesOf(settings).filter((setting) => !own.includes(setting)),
    ...(origin && { origin }),
    ...(mappedBy && { mappedBy }),
    ...(grownAt && { grownAt }),
  };
}

// ---- the end

/** The topics that the rehearsal has promoted, and those that it has created under a name which the mirror selects. */
function rehearsedTopics(host: MirrorHost, mirror: Mirror): Topic[] {
  const { phase, lastTopic = Number.POSITIVE_INFINITY } = mirror.rehearsal ?? {};
  if (phase === 'preparing') return [];
  // Another mirror may have set records aside meanwhile.
  const isSelected = (name: string): boolean => selectsTopic(mirror, name) && !matchesGlob(SET_ASIDE_PATTERN, name);
  const names = new Set(replacementsOf(host, mirror).map((topic) => topic.mirror?.replaces?.name));
  return [...host.client.topics.all()].filter(({ id, name, mirror: link }) => {
    if (link === undefined) return id > lastTopic && (names.has(name) || isSelected(name));
    return link.id === mirror.id && (names.has(name) || link.isTrial || link.state === 'reversing');
  });
}

export function* rehearsalImpact(host: MirrorHost, mirror: Mirror): Task<Impact> {
  const topics = rehearsedTopics(host, mirror);
  const written = yield* host.map(topics, function* (topic) {
    const copiedTo = isReadOnly(topic.mirror) && !topic.origin?.copiedTo ? null : (topic.origin?.copiedTo ?? []);
    const ranges = copiedTo === null || (topic.mirror && !topic.origin) ? [] : yield* rangesOf(host, topic);
    return ranges.map((range, index) => (range ? range.end - Math.max(range.begin, copiedTo?.[index] ?? 0) : 0));
  });
  const created = topics.filter((topic) => topic.mirror === undefined).map(({ name }) => name);
  const notes = [
    'Ends the rehearsal, and undoes what it has done to records, offsets, queues, sessions, delayed messages, schemas and the state of plugins.',
    ...(created.length > 0
      ? [`Deletes the topics that were created during the rehearsal: ${someOf(created, 20)}.`]
      : []),
  ];
  return { deleted: written.flat().reduce((sum, count) => sum + Math.max(0, count), 0), effects: [], notes };
}

/** Every step can be repeated after a crash. */
export function* endRehearsal(host: MirrorHost, sync: MirrorSync, state: Mirror['state'] = 'copying'): Task {
  const { rehearsal } = sync.mirror;
  if (rehearsal === undefined) return;
  if (rehearsal.phase === 'preparing') yield* removeTopics(host, sync.mirror, replacementsOf(host, sync.mirror));
  else {
    const unfinished = yield* sync.finishPromotion();
    if (unfinished !== null) yield* sync.abandonPromotion();
    yield* update(host, sync, { state: 'paused', rehearsal: { ...rehearsal, phase: 'ending' } });
    yield* undo(host, sync);
  }
  yield* update(host, sync, { state, rehearsal: undefined });
  yield* forgetSaved(host, sync.mirror);
}

function* undo(host: MirrorHost, sync: MirrorSync): Task {
  const { mirror } = sync;
  const { documents } = host.metadata;
  const thawed = rehearsedTopics(host, mirror).filter((topic) => topic.mirror?.state !== 'reversing');
  yield* host.map(thawed, (topic) => freeze(host, mirror, topic, ''));
  const frozen = new Set(frozenOf(host, mirror).map(({ id }) => id));
  const idle = readMirrorDocument<string[]>(documents, mirrorKeys.idleUnits(mirror.id)) ?? [];
  const isRehearsed = (unit: Unit): boolean => {
    const topics = topicsOf(host, unit);
    return topics.length > 0 ? topics.every(({ id }) => frozen.has(id)) : !idle.includes(unit.key);
  };
  // Delayed messages end with their topic.
  const units = (yield* ownUnits(host)).filter(({ kind }) => kind !== 'schedule');
  const kept = units.filter((unit) => !isRehearsed(unit));
  yield* sync.discardState(units.filter(isRehearsed));
  const replacements = replacementsOf(host, mirror);
  yield* sync.state.carryOver(new Map(replacements.map(({ id, mirror: link }) => [link?.replaces?.topic ?? id, id])));
  for (const { partitions, mirror: link } of replacements)
    for (const [index, old] of host.metadata.topic(link?.replaces?.topic ?? '')?.partitions.entries() ?? [])
      if (partitions[index] !== undefined) sync.lags.of(partitions[index]).currentAt = sync.lags.of(old).currentAt;
  yield* cutArchives(host, mirror, replacements);
  yield* takeOver(host, mirror, replacements);
  yield* removeTopics(host, mirror, frozenOf(host, mirror));
  yield* restoreDocuments(host, mirror, kept);
  yield* host.map(host.topicsOf(mirror), (topic) => updateAttachment(host, topic));
  const carried = mirrorDocumentsUnder(documents, mirrorKeys.subscription(mirror.id));
  yield* host.write([
    ...carried.map(({ key }) => ({ key, json: 'false' })),
    { key: mirrorKeys.promotion(mirror.id), json: null },
  ]);
}

/** Removes the rehearsal's records from the archives. The replacements still end where those records begin. */
function* cutArchives(host: MirrorHost, mirror: Mirror, replacements: readonly Topic[]): Task {
  const { metadata, context } = host;
  const { lastTopic = Number.POSITIVE_INFINITY } = mirror.rehearsal ?? {};
  const byReplaced = new Map(replacements.map((topic) => [topic.mirror?.replaces?.topic, topic]));
  const frozen = new Set(frozenOf(host, mirror).map(({ id }) => id));
  const isRehearsed = ({ topic, topicName }: RemoteHead): boolean =>
    byReplaced.has(topic) ||
    (topic > lastTopic && (metadata.topic(topic) ? frozen.has(topic) : selectsTopic(mirror, topicName)));
  const heads = metadata.documents.list(REMOTE_NAMESPACES.archive).map(parseHead).filter(isRehearsed);
  const offsets = yield* host.map(heads, function* ({ topic, index, partition }) {
    const log = byReplaced.get(topic)?.partitions[index];
    return [partition, log === undefined ? 0 : (yield* measure(host, log)).end] as const;
  });
  if (offsets.length > 0) yield* host.write([editOf(freshUuid(context.random), 'cutAt', offsets)], ARCHIVE_EDITS);
}

function* ownUnits(host: MirrorHost): Task<Unit[]> {
  return [...(yield* Survey.of(yield* Side.own(host))).units.values()];
}

/** MQTT and a virtual host rest on their main topic. */
function topicsOf({ init: { mqtt, amqp }, metadata }: MirrorHost, { kind, name, topics }: Unit): Topic[] {
  const all = kind === 'mqtt' ? [mqtt.topic] : kind === 'vhost' ? [amqp.topicOf(name)[0]] : [...topics];
  return all.flatMap((topic) => metadata.topic(topic) ?? []);
}

// ---- documents

/** The documents that a promotion or the clients of a rehearsal may change, by the JSON of their namespace and key. */
function documentsOf({ metadata }: MirrorHost, mirror: Mirror): Map<string, string> {
  const prefixes = new Map<string, string>([...Object.values(DEFINITIONS), ...Object.values(TOPIC_ATTACHMENTS)]);
  // Otherwise the registry is this cluster's own, and its new ids must not be issued a second time.
  if (mirror.schemasUrl !== null) prefixes.set(SCHEMAS_NAMESPACE, '');
  const found = new Map<string, string>();
  for (const { namespace, written } of metadata.documents.snapshot()) {
    const isOfPlugin = ['plugin-state/', `plugin-start/${groupOfPlugin('')}`].some((start) =>
      namespace.startsWith(start),
    );
    const prefix = isOfPlugin ? '' : prefixes.get(namespace);
    for (const { key, json } of prefix === undefined ? [] : written) {
      const isForeign = namespace === AUTH_NAMESPACE && !selectsTopic(mirror, key.slice(prefix?.length));
      if (key.startsWith(prefix ?? '') && !isForeign) found.set(JSON.stringify([namespace, key]), json);
    }
  }
  return found;
}

/** @param kept the units that outlast the rehearsal, and keep their present definitions. */
function* restoreDocuments(host: MirrorHost, mirror: Mirror, kept: readonly Unit[]): Task {
  const prefix = mirrorKeys.beforeRehearsal(mirror.id);
  const saved = mirrorDocumentsUnder(host.metadata.documents, prefix);
  const [before, now] = [
    new Map(saved.map(({ key, json }) => [key.slice(prefix.length), json])),
    documentsOf(host, mirror),
  ];
  const inUse = new Set(
    kept.map(({ kind, name }) => {
      const [namespace, start] = kind === 'vhost' ? DEFINITIONS.vhost : DEFINITIONS.queue;
      return JSON.stringify([namespace, start + name]);
    }),
  );
  const changes = [...new Set([...before.keys(), ...now.keys()])]
    .filter((place) => before.get(place) !== now.get(place) && !(inUse.has(place) && now.has(place)))
    .map((place) => {
      const [namespace, key] = JSON.parse(place) as [DocumentNamespace, string];
      return { namespace, write: { key, json: before.get(place) ?? null } };
    });
  for (const [namespace, all] of groupBy(changes, (change) => change.namespace)) {
    const writes = all.map(({ write }) => write);
    yield* namespace === SCHEMAS_NAMESPACE ? restoreRegistry(host, writes) : host.write(writes, namespace);
  }
}

function* forgetSaved(host: MirrorHost, { id }: Mirror): Task {
  const saved = mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.beforeRehearsal(id));
  yield* host.write([...saved.map(({ key }) => key), mirrorKeys.idleUnits(id)].map((key) => ({ key, json: null })));
}
