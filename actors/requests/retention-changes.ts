/** Sends a change of topic settings or defaults to the catalog, with what only the partitions can tell about it. */
import { ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { id } from '../../src/model/ids.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { topicProtection } from '../../src/model/protection.ts';
import { isTiered, mayExpire, type Topic, type TopicSettings } from '../../src/model/topic.ts';
import { applyDefaults } from '../../src/model/topic-defaults.ts';
import { topicLosses } from '../../src/model/topic-losses.ts';
import { askCatalog, type CatalogCall, type CatalogReply } from '../messaging/ask-catalog.ts';
import { gatherEach } from '../messaging/gather.ts';
import { runTask, type Task, wait } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import { type Done, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

type SettingsCall = Extract<CatalogCall, { readonly type: 'alter' | 'alterDefaults' }>;
type Answer = 'changed' | 'defaults';
type Measured = Extract<PartitionResponse, { readonly type: 'measured' }>;
/** A topic as it is, and the settings that it would have. */
export type TopicChange = readonly [topic: Topic, after: TopicSettings];

/** A record that would expire within this time counts as deleted by the change. */
const SOON_MS = 3_600_000;

const ask = <Type extends Answer>(context: RequestContext, call: CatalogCall) =>
  wait<Result<CatalogReply<Type>>>((resume) =>
    askCatalog<Type>(context, call, context.monotonic() + RESPONSE_MS_MAX, resume),
  );

export function changeSettings<Type extends Answer>(
  context: RequestContext,
  call: SettingsCall,
  done: Done,
  then: (reply: CatalogReply<Type>) => void,
): void {
  runTask(submitSettings<Type>(context, call), (reply) => (reply.ok ? then(reply.value) : refuse(done, reply.fault)));
}

export function* submitSettings<Type extends Answer>(
  context: RequestContext,
  call: SettingsCall,
): Task<Result<CatalogReply<Type>>> {
  if (!supports(context.metadata.cluster, 'protection')) return yield* ask<Type>(context, call);
  const changes = yield* changesOf(context, call);
  if (!changes.ok) return changes;
  const guarded = changes.value.filter(
    ([topic, after]) =>
      topicProtection(context.metadata.documents, topic, '') !== null && topicLosses(topic.settings, after).length > 0,
  );
  let isHarmless = guarded.length > 0;
  for (const change of guarded) isHarmless &&= !(yield* deletesRecords(context, change));
  return yield* ask<Type>(context, { ...call, isHarmless });
}

function* changesOf(context: RequestContext, call: SettingsCall): Task<Result<TopicChange[]>> {
  const validated = yield* ask<Answer>(context, { ...call, validateOnly: true, isHarmless: true });
  if (!validated.ok) return validated;
  const reply = validated.value;
  if (reply.type === 'changed') {
    const before = context.metadata.topic(reply.topic.id);
    return ok(before === undefined ? [] : [[before, reply.topic.settings]]);
  }
  const topics = yield* wait<Result<readonly Topic[]>>((resume) => context.topics.list(resume));
  if (!topics.ok) return topics;
  return ok(topics.value.map((topic) => [topic, applyDefaults(topic, reply.changed ?? {}).settings]));
}

/** Also true if that cannot be determined. */
function* deletesRecords(context: RequestContext, [topic, after]: TopicChange): Task<boolean> {
  // A mirrored log starts where its source does.
  if (isReadOnly(topic.mirror)) return false;
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const partitions = yield* wait<(Measured | null)[]>((resume) =>
    gatherEach(
      topic.partitions,
      (log, then) =>
        void context.tracker.ask<PartitionRequest, Measured>(
          context.topics.addressOf(log),
          (request) => ({ type: 'measure', request, offset: id(0) }),
          (response) => then(response.type === 'measured' ? response : null),
          deadline,
        ),
      resume,
    ),
  );
  const { retentionMs, retentionBytes } = after;
  const otherLosses = topicLosses({ ...topic.settings, retentionMs, retentionBytes }, after);
  const isCountable = otherLosses.length === 0 && mayExpire(after) && !isTiered(after);
  const exceedsLimit = ({ timestamp, sizeBytes }: Measured): boolean =>
    (retentionMs >= 0 && (timestamp < 0 || context.now() + SOON_MS - timestamp >= retentionMs)) ||
    (retentionBytes >= 0 && sizeBytes >= retentionBytes);
  const isEmpty = ({ begin, end, sizeBytes }: Measured): boolean => begin >= end && sizeBytes === 0;
  return partitions.some((one) => one === null || (!isEmpty(one) && (!isCountable || exceedsLimit(one))));
}
