/** Sends a change of topic settings or defaults to the catalog, with what only the partitions can tell about it. */

import type { RetentionFacts } from '../../src/core/catalog/shortened-retention.ts';
import { canKeep } from '../../src/core/catalog/shortened-topics.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { topicProtection } from '../../src/model/operations/protection.ts';
import { RETENTION_SETTINGS, shortens } from '../../src/model/operations/shortened-retention.ts';
import { newUndoId, type RetentionUndo } from '../../src/model/operations/undo.ts';
import { archiveRetentionOf } from '../../src/model/topics/archive.ts';
import type { RemoteKind, Retention } from '../../src/model/topics/remote.ts';
import { isCompacted, isTiered, mayExpire, type Topic, type TopicSettings } from '../../src/model/topics/topic.ts';
import { applyDefaults, picked } from '../../src/model/topics/topic-defaults.ts';
import { archiveLosses, topicLosses } from '../../src/model/topics/topic-losses.ts';
import { waitsNowFor } from '../delivery/work.ts';
import type { CatalogCall, CatalogReply } from '../messaging/ask-catalog.ts';
import type { Task } from '../messaging/task.ts';
import { remoteExpiry } from './dependents/remote-expiry.ts';
import { ofRetention, type TopicChange } from './dependents/retention-impact.ts';
import { lengthOf, Survey } from './dependents/survey.ts';
import { checkKeyPlacement, type MeasuredLog, measureLogs } from './key-placement.ts';
import { allTopics, catalogStep, type RequestContext } from './request-context.ts';
import { keepMsOf } from './undo/kind.ts';

/** `undo` is the id that an operator wants the entry to get. */
type SettingsCall = Extract<CatalogCall, { readonly type: 'alter' | 'alterDefaults' }> & {
  readonly undo?: string;
  readonly final?: boolean | undefined;
};
type Answer = 'changed' | 'defaults';

/** A record that would expire within this time counts as deleted by the change. */
const SOON_MS = 3_600_000;

export function* submitSettings<Type extends Answer>(
  context: RequestContext,
  call: SettingsCall,
): Task<Result<CatalogReply<Type>>> {
  const changes = yield* changesOf(context, call);
  if (!changes.ok) return changes;
  for (const change of changes.value) {
    const refusal = yield* checkKeyPlacement(context, change, call.type === 'alter' ? call.partitions : undefined);
    if (refusal !== null) return { ok: false, fault: refusal };
  }
  const guarded = changes.value.filter(
    ([topic, after]) =>
      topicProtection(context.metadata.documents, topic, '') !== null && topicLosses(topic.settings, after).length > 0,
  );
  let isHarmless = guarded.length > 0;
  for (const change of guarded) isHarmless &&= !(yield* deletesRecords(context, change));
  const isReal = !call.validateOnly && (isHarmless || guarded.length === 0);
  const retention = isReal && { retention: yield* retentionFacts(context, call, changes.value) };
  return yield* catalogStep<Type>(context, { ...call, isHarmless, ...retention });
}

const isKept = ({ metadata }: RequestContext, [topic, after]: TopicChange): boolean =>
  shortens(topic.settings, after) && canKeep((name) => metadata.topic(name), topic, after);

/** A partition that does not answer is left out. It deletes nothing meanwhile either. */
function* retentionFacts(
  context: RequestContext,
  call: SettingsCall,
  changes: readonly TopicChange[],
): Task<RetentionFacts> {
  const kept = new Map(keepMsOf(context) > 0 && !call.final ? changes.filter((change) => isKept(context, change)) : []);
  const hiding = changes.filter(
    ([topic, after]) => after !== topic.settings && !isReadOnly(topic.mirror) && topic.shortened !== undefined,
  );
  const asked = new Map([...hiding, ...kept]);
  const topics = new Map([...asked.keys()].map((topic) => [topic.id, topic]));
  const partitions = yield* new Survey(context).measure(
    [...asked.keys()],
    (topic) => asked.get(topic) as TopicSettings,
  );
  const starts: Record<TopicId, [before: number[], after: number[]]> = {};
  for (const { topic: topicId, partition, begin, end, durable, expiry } of partitions) {
    const topic = topics.get(topicId) as Topic;
    const settings = kept.get(topic);
    const consumers = settings && waitsNowFor(context.metadata, { topic: topicId, index: partition }, settings);
    const expired =
      (consumers === 'none' && expiry?.segmentEnds.at(-1)) || (consumers === 'work' && expiry?.excessBefore) || 0;
    const start = Math.min(Math.max(begin, Math.min(expired, end)), durable);
    if (start === 0) continue;
    const [before, after] = starts[topicId] ?? [topic.partitions.map(() => 0), topic.partitions.map(() => 0)];
    [before[partition], after[partition]] = [Math.min(begin, start), start];
    starts[topicId] = [before, after];
  }
  const stored = partitions.filter(({ topic }) => kept.has(topics.get(topic) as Topic));
  if (kept.size === 0) return { starts };

  const { deleted, effects } = yield* ofRetention(context, new Survey(context), [...kept]);
  const user = context.principal?.()?.user;
  const defaults = call.type === 'alter' ? [] : RETENTION_SETTINGS.filter((name) => name in call.change.settings);
  const entry: RetentionUndo = {
    kind: 'retention',
    id: call.undo ?? newUndoId(context.freshId()),
    action: call.type === 'alter' ? 'topic alter' : 'config set',
    subject: call.type === 'alter' ? call.name : defaults.map((name) => `topics.${name}`).join(', '),
    at: context.now(),
    ...(user !== undefined && { user }),
    messages: deleted,
    bytes: stored.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) * Math.min(1, deleted / (lengthOf(stored) || 1)),
    dropped: effects.filter(({ dropped }) => dropped > 0),
  };
  return { entry, starts };
}

/** Where a shortened retention can be taken back, says which losses cannot. */
export function finalityNotes(context: RequestContext, changes: readonly TopicChange[]): string[] {
  const losses = changes.flatMap(([topic, after]) => {
    if (isReadOnly(topic.mirror)) return archiveLosses(topic.settings, after);
    const retention = picked(
      after,
      RETENTION_SETTINGS.filter((name) => name !== 'cleanup' || !isCompacted(after)),
    );
    return topicLosses({ ...topic.settings, ...(isKept(context, [topic, after]) && retention) }, after);
  });
  return keepMsOf(context) > 0 ? [...new Set(losses)].map((loss) => `The deletion of ${loss} cannot be undone.`) : [];
}

function* changesOf(context: RequestContext, call: SettingsCall): Task<Result<TopicChange[]>> {
  const validated = yield* catalogStep<Answer>(context, { ...call, validateOnly: true, isHarmless: true });
  if (!validated.ok) return validated;
  const reply = validated.value;
  if (reply.type === 'changed') {
    const before = context.metadata.topic(reply.topic.id);
    return ok(before === undefined ? [] : [[before, reply.topic.settings]]);
  }
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  return ok(topics.value.map((topic) => [topic, applyDefaults(topic, reply.changed ?? {}).settings]));
}

/** Also true if that cannot be determined. */
function* deletesRecords(context: RequestContext, [topic, after]: TopicChange): Task<boolean> {
  const shortensArchive = archiveLosses(topic.settings, after).length > 0;
  // A mirrored log starts where its source does.
  if (isReadOnly(topic.mirror) && !shortensArchive) return false;
  const partitions = yield* measureLogs(context, topic.partitions);
  if (!partitions.ok) return true;
  const filled = partitions.value.filter(({ begin, end, sizeBytes }) => begin < end || sizeBytes > 0);
  const localBytes = filled.reduce((most, { sizeBytes }) => Math.max(most, sizeBytes), 0);
  /** The local records may all be uploaded within that time. */
  function* exceedsInStore(kind: RemoteKind, { retentionMs: ms, retentionBytes: bytes }: Retention): Task<boolean> {
    if (filled.length > 0 && ((ms >= 0 && ms <= SOON_MS) || (bytes >= 0 && bytes <= localBytes))) return true;
    const soon = (limit: number, margin: number): number => (limit < 0 ? limit : Math.max(0, limit - margin));
    const limits = { retentionMs: soon(ms, SOON_MS), retentionBytes: soon(bytes, localBytes) };
    const expired = yield* remoteExpiry(context, topic.partitions, kind, limits);
    return !expired.ok || expired.value > 0;
  }
  if (shortensArchive && (yield* exceedsInStore('archive', archiveRetentionOf(after)))) return true;

  const before = { ...topic.settings, ...picked(after, ['archiveRetentionMs', 'archiveRetentionBytes']) };
  if (isReadOnly(topic.mirror) || filled.length === 0 || topicLosses(before, after).length === 0) return false;
  const { retentionMs, retentionBytes } = after;
  if (topicLosses({ ...before, retentionMs, retentionBytes }, after).length > 0 || !mayExpire(after)) return true;
  const exceedsLimit = ({ timestamp, sizeBytes }: MeasuredLog): boolean =>
    (retentionMs >= 0 && (timestamp < 0 || context.now() + SOON_MS - timestamp >= retentionMs)) ||
    (retentionBytes >= 0 && sizeBytes >= retentionBytes);
  if (!isTiered(after)) return filled.some(exceedsLimit);
  return filled.some((one) => one.sizeBytes > 0 && exceedsLimit(one)) || (yield* exceedsInStore('tier', after));
}
