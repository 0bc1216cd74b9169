/** The commands that begin a rewind, and that promote a mirror whose topics are being replaced. */

import { someOf } from '../../../src/base/text.ts';
import { holdOf, type Mirror, mirrorKeys, stopOf } from '../../../src/model/mirror/documents.ts';
import { isRewound } from '../../../src/model/mirror/link.ts';
import type { MirrorPromotion, PromotedTopic } from '../../../src/model/mirror/reports.ts';
import type { MirrorOptions } from '../../../src/model/mirror/spec.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { messagesText } from '../../../src/model/operations/impact-text.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { liftHold, placeHold } from '../hold.ts';
import { type MirrorHost, refusal } from '../host.ts';
import { kafkaIdOf, sourceSettings } from '../kafka/administration.ts';
import { isSameTopic, type SourceTopic } from '../kafka/source.ts';
import { contact, resumeMirror, storing } from '../manager/definitions.ts';
import { namesOf, rangesOf } from '../manager/impact.ts';
import { promote } from '../manager/promotion.ts';
import type { Run } from '../manager/runs.ts';
import type { MirrorSync } from '../manager/sync.ts';
import type { Inspection } from '../manager/verification.ts';
import { SchemaCopy } from '../schemas/copy.ts';
import { checkReplaceable, freeze, frozenOf } from './replacements.ts';
import { endReplacement, isComplete } from './reversal.ts';
import { type Tail, tailsOf } from './shared-records.ts';

interface Compared {
  readonly topic: Topic;
  readonly found: SourceTopic;
  readonly tails: readonly Tail[];
}

const TOPICS_AT_ONCE = 4;
const PROMOTE = 'Nothing was changed. If the source has lost its data, promote this copy with --force.';
const LACKS =
  'This cluster lacks all that the other side has written to the kept topics: records, offsets and state. That is not counted.';

/** Freezes the topics that have records which the source lacks, or all topics of a promoted mirror. */
export function* rewind(host: MirrorHost, run: Run, sync: MirrorSync, options: MirrorOptions['resume']): Task<Impact> {
  const unfinished = yield* sync.finishPromotion();
  if (unfinished !== null) throw unfinished;
  const { mirror } = sync;
  const write = storing(host, mirror.name);
  run.proceed('connecting to the source');
  // A source that was restored from a backup is another cluster.
  const { source, described } = yield* contact(host, mirror.from, host.secretsOf(mirror), null);
  const cluster = source.cluster ?? '';
  let rewound: Compared[];
  try {
    if (cluster === host.cluster) throw refusal(`${someOf(mirror.from)} is this cluster`, 'Nothing was changed.');
    rewound = yield* topicsToRewind({ host, source, proceed: run.proceed }, mirror, described);
  } finally {
    source.close();
  }
  const topics = rewound.map(({ topic }) => topic);
  const schemas = SchemaCopy.of(host, mirror);
  if (schemas !== null) yield* schemas.checkIds();
  yield* checkReplaceable(host, topics, 'Free disk space first.');
  const impact = rewindImpact(host, mirror, rewound);
  if (options.dryRun) return impact;
  yield* run.commit();
  // The saved state must stay that of the frozen copies for as long as a promotion may need them.
  if (topics.some((topic) => topic.mirror?.state === 'copying'))
    yield* placeHold(host, mirror, 'a rewind is setting aside the records that the source lacks');
  yield* sync.settle();
  yield* host.map(rewound, ({ topic, found }) => freeze(host, mirror, topic, found.id));
  const resumed = { ...mirror, cluster, state: 'copying' } as const;
  yield* host.write([
    write(resumed),
    ...(mirror.state === 'promoted' ? [{ key: mirrorKeys.promotion(mirror.id), json: null }] : []),
  ]);
  if (frozenOf(host, mirror).length === 0) yield* liftHold(host, mirror);
  yield* resumeMirror(host, resumed, options);
  return impact;
}

function* topicsToRewind(
  inspection: Inspection,
  mirror: Mirror,
  described: ReadonlyMap<string, SourceTopic>,
): Task<Compared[]> {
  const { host, source } = inspection;
  const state = mirror.state === 'promoted' ? 'promoted' : 'copying';
  const own = host.topicsOf(mirror).filter(({ mirror: link }) => link?.state === state && !link.replaces);
  const topics = own.filter(({ name }) => described.get(name)?.partitions.length);
  const settings = yield* sourceSettings(
    source,
    topics.map(({ name }) => name),
  );
  const reversed = topics.filter(({ name, id }) => {
    const given = settings.get(name);
    return typeof given === 'object' && given.link?.endsWith(kafkaIdOf(host.cluster, id));
  });
  if (reversed.length > 0)
    throw refusal(
      `the source has been reversed, and has copied ${namesOf(reversed)} from this cluster`,
      'Promote it, and run "callboard mirror reverse" here.',
    );
  function* compare(topic: Topic): Task<Compared> {
    const found = described.get(topic.name) as SourceTopic;
    return { topic, found, tails: yield* tailsOf(inspection, topic, found, { copiedTo: topic.origin?.copiedTo }) };
  }
  const compared = yield* host.map(topics, compare, TOPICS_AT_ONCE);
  const isBegun = frozenOf(host, mirror).length > 0;
  const sharesRecords = compared.some(({ tails }) => tails.some(({ from, begin }) => from > begin));
  if (source.cluster !== mirror.cluster && !sharesRecords && !isBegun)
    throw refusal(`${someOf(mirror.from)} is another cluster, which has none of the copied records`, PROMOTE);
  return compared.filter(
    ({ topic, found, tails }) =>
      state === 'promoted' ||
      !isSameTopic(found.id, topic) ||
      tails.some(({ partition, from, to }) => from < to || hasDiverged(host, mirror, topic, partition)),
  );
}

const hasDiverged = ({ metadata }: MirrorHost, mirror: Mirror, { id }: Topic, partition: number): boolean =>
  stopOf(metadata.documents, mirror.id, id, partition)?.cause === 'diverged';

function rewindImpact(host: MirrorHost, mirror: Mirror, rewound: readonly Compared[]): Impact {
  const offsets = rewound.flatMap(({ tails }) => tails).reduce((sum, { from, to }) => sum + to - from, 0);
  const isHeld = holdOf(host.metadata.documents, mirror.id) !== undefined;
  const notes = [
    rewound.length > 0
      ? `Replaces ${namesOf(rewound.map(({ topic }) => topic))} with read-only copies from the source.`
      : 'No topic has records that the source lacks.',
    offsets > 0 &&
      `Up to ${messagesText(offsets)} that the source lacks move to set-aside topics, out of their consumers' reach.`,
    (isHeld || rewound.length > 0) &&
      "The source's group offsets, queues, sessions and delayed messages replace this cluster's. Delayed messages that only this cluster has are destroyed.",
  ];
  return { ...NO_IMPACT, notes: notes.filter((note) => note !== false) };
}

/** A forced promotion keeps the frozen topics, unless their replacements are complete. */
export function* promoteFrozen(
  host: MirrorHost,
  run: Run,
  sync: MirrorSync,
  options: MirrorOptions['promote'],
): Task<MirrorPromotion> {
  const frozen = frozenOf(host, sync.mirror);
  const noteOn = (topics: readonly Topic[]): string[] =>
    topics.length > 0
      ? [`${namesOf(topics)} had not been replaced yet, and keep the records, offsets and state that they had before.`]
      : [];
  if (options.dryRun) {
    const kept = isComplete(host, sync.mirror) ? [] : frozen;
    const reversed = kept.filter(({ mirror }) => !isRewound(mirror));
    const impact = { ...NO_IMPACT, notes: [...noteOn(kept), ...(reversed.length > 0 ? [LACKS] : [])] };
    return { topics: yield* asTheyAre(host, frozen), complete: false, sourceSeenAt: sync.seenAt, notes: [], impact };
  }
  yield* run.commit();
  yield* endReplacement(host, sync);
  const kept = frozen.filter(({ id }) => host.metadata.topic(id) !== undefined);
  const promotion = yield* promote(host, run, sync, options);
  const writable = kept.filter(({ name }) => !promotion.topics.some(({ topic }) => topic === name));
  const copies = kept.filter((topic) => !writable.includes(topic));
  if (writable.length === 0) return { ...promotion, notes: [...noteOn(copies), ...promotion.notes] };
  // If no copy was promoted, the promotion's report describes only the discarded replacements.
  const rest = promotion.topics.length > 0 ? promotion : { sourceSeenAt: sync.seenAt, notes: [], impact: NO_IMPACT };
  return {
    ...rest,
    topics: [...promotion.topics, ...(yield* asTheyAre(host, writable))],
    abandoned: writable.map(({ name }) => name),
    complete: false,
    notes: [...noteOn(copies), ...rest.notes],
    impact: { ...NO_IMPACT, notes: [LACKS, ...(rest.impact?.notes ?? [])] },
  };
}

const asTheyAre = (host: MirrorHost, topics: readonly Topic[]): Task<PromotedTopic[]> =>
  host.map(topics, function* (topic) {
    const ranges = yield* rangesOf(host, topic);
    const partitions = ranges.map((range, partition) => ({ partition, end: range?.end ?? 0, sourceEnd: null }));
    return { topic: topic.name, partitions, missing: 0 };
  });
