/** The catalog's decisions about mirrored topics: the changes that a mirror makes, and those that it keeps clients from. */

import type { Principal } from '../../model/access/principal.ts';
import { mapSameExchange, mapsExchange } from '../../model/amqp/mapping.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import type { Timestamp, TopicId } from '../../model/ids.ts';
import { type Mirror, mirrorNamed } from '../../model/mirror/documents.ts';
import { isReadOnly, isRewound, isStateTopic, type StoredLink, type TopicOrigin } from '../../model/mirror/link.ts';
import { prefixesOverlap } from '../../model/mqtt/mapping.ts';
import { withShortenings } from '../../model/operations/shortened-retention.ts';
import type { RetentionUndo } from '../../model/operations/undo.ts';
import { nextVersion } from '../../model/topics/mapping-starts.ts';
import {
  type ConfigTextChange,
  type OwnSettings,
  type Shortening,
  TOPIC_SETTING_NAMES,
  TOPIC_SETTINGS,
  type Topic,
  type TopicSettings,
} from '../../model/topics/topic.ts';
import { effectiveDefaults, namesOf, picked } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import { type CatalogChange, type CatalogDecision, decideChange, type TopicDefaults } from './decide.ts';
import { isOfActors } from './owned-topics.ts';
import { decideUndoStep, giveUp } from './undo.ts';

export type MirrorStep =
  /** Creates the copy, or updates it. */
  | {
      readonly action: 'follow';
      readonly link: StoredLink;
      readonly name: string;
      readonly partitions: number;
      readonly settings: Partial<TopicSettings>;
      readonly configText: ConfigTextChange;
      /** The source inherits these. So does the copy, where this cluster has the same default. */
      readonly inherited?: OwnSettings;
      /** A new copy gets those of these settings that this cluster can honour. */
      readonly storage?: Partial<TopicSettings>;
      readonly origin?: TopicOrigin;
      readonly mappedBy?: Principal;
      /** For a new copy. One that grows here notes that itself. */
      readonly grownAt?: Timestamp;
      /** For the duplicate of a copy. */
      readonly createdAt?: Timestamp;
    }
  /** Changes the state of a topic's link. Null removes the link. */
  | {
      readonly action: 'link';
      readonly topic: TopicId;
      readonly mirror: string;
      readonly link: StoredLink | null;
      readonly origin?: TopicOrigin;
    }
  /** The copy keeps what its source keeps for the undo of a shortened retention, with an entry of the same id. */
  | {
      readonly action: 'keep';
      readonly topic: TopicId;
      readonly mirror: string;
      readonly shortening: Shortening;
      readonly entry: RetentionUndo;
    }
  /** Moves the copy's start offsets, in either direction, and drops the shortenings that have `ended` at the source. */
  | {
      readonly action: 'hide';
      readonly topic: TopicId;
      readonly mirror: string;
      readonly starts: readonly number[];
      readonly ended: readonly string[];
    }
  /** A replacement gets the name of its frozen topic, which is deleted. */
  | { readonly action: 'takeOver'; readonly topic: TopicId; readonly mirror: string }
  | { readonly action: 'remove'; readonly topic: TopicId; readonly mirror: string };

export function decideMirrorStep(
  catalog: Catalog,
  step: MirrorStep,
  defaults: TopicDefaults,
  now: number,
): Result<CatalogDecision> {
  if (step.action === 'follow') return follow(catalog, step, defaults, now);
  const before = catalog.topicById(step.topic);
  if (before === undefined) return failed('UNKNOWN_TOPIC', `there is no topic with id ${step.topic}`);
  const { mirror: link, ...plain } = before;
  const freezes = step.action === 'link' && step.link?.state === 'reversing' && !isReadOnly(link);
  if (freezes ? !mayFreeze(catalog, step.link) : link?.id !== step.mirror)
    return failed('INVALID_REQUEST', `topic ${before.name} does not belong to the mirror`);
  if (step.action === 'takeOver') return takeOver(catalog, before);
  if (step.action === 'keep' || step.action === 'hide') return followShortening(catalog, before, step, defaults);
  if (step.action === 'remove') return ok({ records: [{ type: 'topicGone', id: before.id }], topic: before });
  return stored(
    nextVersion(before, {
      ...plain,
      ...(step.link && { mirror: step.link }),
      ...(step.origin && { origin: step.origin }),
    }),
  );
}

const stored = (topic: Topic): Result<CatalogDecision> => ok({ records: [{ type: 'topic', topic }], topic });

function mirrorOf({ shared }: Catalog, { name, id }: StoredLink): Mirror | undefined {
  const mirror = mirrorNamed(shared.documents, name);
  return mirror?.id === id ? mirror : undefined;
}

function mayFreeze(catalog: Catalog, link: StoredLink): boolean {
  const mirror = mirrorOf(catalog, link);
  return (
    mirror !== undefined && (mirror.state === 'copying' || mirror.rehearsal?.phase === 'ending' || isRewound(link))
  );
}

function mayFollow(catalog: Catalog, link: StoredLink): boolean {
  const mirror = mirrorOf(catalog, link);
  return mirror?.state === 'copying' || (link.replaces !== undefined && mirror?.rehearsal?.phase === 'preparing');
}

function followShortening(
  catalog: Catalog,
  before: Topic,
  step: MirrorStep & { action: 'keep' | 'hide' },
  defaults: TopicDefaults,
): Result<CatalogDecision> {
  if (before.mirror?.state !== 'copying') return failed('INVALID_REQUEST', `topic ${before.name} is no longer a copy`);
  const { shortened = [], hiddenBefore } = before;
  if (step.action === 'keep') {
    const keeps = (defaults.undoKeepMs ?? 0) > 0;
    const entry = keeps ? decideUndoStep(catalog, { action: 'keep', entry: step.entry }) : ok([]);
    const others = shortened.filter(({ undo }) => undo !== step.shortening.undo);
    const topic = nextVersion(before, withShortenings(before, [...others, step.shortening], hiddenBefore));
    return entry.ok ? ok({ records: [...entry.value, { type: 'topic', topic }], topic }) : entry;
  }
  const remaining = shortened.filter(({ undo }) => !step.ended.includes(undo));
  const topic = nextVersion(before, withShortenings(before, remaining, step.starts));
  const isShared = (id: string): boolean =>
    [...catalog.topics()].some((other) => other !== before && other.shortened?.some(({ undo }) => undo === id));
  return ok({
    records: [
      { type: 'topic', topic },
      ...giveUp(
        catalog,
        step.ended.filter((id) => !isShared(id)),
      ),
    ],
    topic,
  });
}

export const mappingsClash = (wanted: TopicSettings, other: TopicSettings): boolean =>
  (Boolean(wanted.mqttPrefix) && prefixesOverlap(wanted.mqttPrefix ?? '', other.mqttPrefix ?? '')) ||
  (mapsExchange(wanted) && mapSameExchange(wanted, other));

function takeOver(catalog: Catalog, hidden: Topic): Result<CatalogDecision> {
  const { replaces, ...link } = hidden.mirror as StoredLink;
  if (replaces === undefined) return ok({ records: [], topic: hidden });
  const { name, withheld } = replaces;
  const frozen = catalog.topic(name);
  if (frozen !== undefined && (frozen.mirror?.id !== link.id || frozen.mirror.state !== 'reversing'))
    return failed('TOPIC_EXISTS', `a topic ${name} that the mirror has not frozen exists here`);
  const wanted = { ...hidden.settings, ...withheld };
  // The mirror reports a mapping that another topic has taken meanwhile when it next updates the copy.
  const isTaken = [...catalog.topics()].some((other) => other !== frozen && mappingsClash(wanted, other.settings));
  const applied = isTaken ? picked(wanted, withheld.archive ? ['archive'] : []) : withheld;
  const own = [...new Set([...(hidden.own ?? []), ...namesOf(applied)])];
  const topic = nextVersion(hidden, {
    ...hidden,
    name,
    mirror: link,
    settings: { ...hidden.settings, ...applied },
    own,
  });
  const gone = frozen === undefined ? [] : [{ type: 'topicGone', id: frozen.id } as const];
  return ok({ records: [...gone, { type: 'topic', topic }], topic });
}

function follow(
  catalog: Catalog,
  {
    link,
    storage = {},
    inherited = [],
    origin,
    grownAt,
    createdAt,
    action: _,
    ...given
  }: MirrorStep & { action: 'follow' },
  defaults: TopicDefaults,
  now: number,
): Result<CatalogDecision> {
  if (!mayFollow(catalog, link)) return failed('INVALID_REQUEST', `the mirror ${link.name} is not copying`);
  const inForce = effectiveDefaults(defaults.settings, catalog.defaults);
  const byDefault = inherited.filter((name) => (given.settings[name] ?? inForce[name]) === inForce[name]);
  const own = namesOf(given.settings).filter((name) => !byDefault.includes(name));
  const change = { ...given, settings: picked(given.settings, own) };
  const before = catalog.topic(change.name);
  const state = before?.mirror?.id === link.id ? before.mirror.state : undefined;
  if (before !== undefined && state === link.state) {
    // Keyed actors have added the partitions at the source, and their move is copied too.
    const growth = isOfActors(before) && { growsFrom: before.partitions.length };
    const altered = decideChange(catalog, { type: 'alter', ...change, ...growth, byDefault }, defaults, now);
    return altered.ok && origin ? stored(nextVersion(before, { ...altered.value.topic, origin })) : altered;
  }
  if (before !== undefined)
    return failed('TOPIC_EXISTS', `a topic ${change.name} that is not this mirror's copy exists here`);
  const settings = { ...honourable(catalog, storage, defaults), ...change.settings };
  const isOwn = link.state === 'aside' && isStateTopic(change.name);
  const create = { type: 'create', onDemand: false, isOwn, ...change, settings } as const;
  const created = decideChange(catalog, create, defaults, now);
  if (!created.ok) return created;
  const times = { ...(grownAt && { grownAt }), ...(createdAt && { createdAt }) };
  return stored({ ...withShortenings(created.value.topic, []), mirror: link, ...(origin && { origin }), ...times });
}

/** A copy is written to disk, so that it survives a restart of this cluster while the source is lost. */
function honourable(
  { shared }: Catalog,
  storage: Partial<TopicSettings>,
  defaults: TopicDefaults,
): Partial<TopicSettings> {
  const nodes = Math.max(1, shared.cluster.members.filter(({ state }) => state === 'active').length);
  const fits = (name: keyof TopicSettings): boolean => {
    if (name === 'replicas' || name === 'minInsyncReplicas') return (storage[name] ?? 0) <= nodes;
    if (name === 'engine') return storage.engine === 'local';
    return (name !== 'tiered' && name !== 'archive') || defaults.hasRemoteStore === true;
  };
  return picked(storage, namesOf(storage).filter(fits));
}

/** Returns the reason if a client must not make this change to a mirrored topic. */
export function checkClientChange(catalog: Catalog, change: CatalogChange, after: Topic): Fault | null {
  const before = catalog.topic(change.name);
  const link = before?.mirror;
  if (before === undefined || !isReadOnly(link)) return null;
  const refusal = (what: string, remedy: string): Fault => ({
    ...fault('INVALID_REQUEST', `topic ${before.name} follows the mirror ${link.name}, so ${what}`),
    hint: remedy,
  });
  const isCopying = mirrorNamed(catalog.shared.documents, link.name)?.state === 'copying';
  if (change.type === 'remove')
    return isCopying
      ? refusal('it cannot be deleted', `Pause the mirror first: "callboard mirror pause ${link.name}".`)
      : null;
  const changed =
    after.partitions.length > before.partitions.length
      ? 'partitions'
      : TOPIC_SETTING_NAMES.find(
          (name) =>
            (TOPIC_SETTINGS[name].mirrored === 'always' || before.origin?.followed.includes(name)) &&
            (name !== 'protected' || isCopying) &&
            after.settings[name] !== before.settings[name],
        );
  return changed ? refusal(`${changed} cannot be changed`, 'Change it at the source, or promote the topic.') : null;
}
