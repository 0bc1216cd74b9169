/** Serves the steps of `backup restore` that bring back consumers. */

import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import {
  queueReplacementRefusal,
  RESTORE_ACTION,
  RESTORED_FROM,
  type RestoredOffsets,
  type RestoredQueue,
  restoredFromText,
  standingOf,
} from '../../src/model/operations/restored-topics.ts';
import { type TopicUndo, undoEntries } from '../../src/model/operations/undo.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { ask, type Task } from '../messaging/task.ts';
import {
  type ConsumersStep,
  MIRRORS_HOME,
  type MirrorsRequest,
  type MirrorsResponse,
  mirrorsAddress,
} from '../mirror/contract.ts';
import { askAll, nameOf } from './backup-cut.ts';
import { queueCall } from './queues.ts';
import { handle, RESPONSE_MS_MAX, type RequestContext } from './request-context.ts';
import { TOPIC_KIND } from './undo/topics.ts';

export type StepResult = Result<Partial<ReplyOf<'restore'>>>;
type Handler = Task<StepResult>;

/** `adopt` applies the same rule while the queues are suspended. */
export function* checkQueue(context: RequestContext, { name, isIndexed, topics, isOptional }: RestoredQueue): Handler {
  const { metadata } = context;
  const listed = yield* handle(context, queueCall, { call: 'listQueues', name });
  if (!listed.ok) return listed;
  const topicName = (topic: TopicId) => metadata.topic(topic)?.name ?? [];
  // A queue without an index has separate parts in each topic, so those in the other topics can stay.
  const replaced = listed.value.queues.filter(
    ({ queue }) => isIndexed || !('topic' in queue) || topics.some((topic) => topic === topicName(queue.topic)),
  );
  const consumed = replaced.flatMap(({ queue, bindings }) => ('topic' in queue ? queue.topic : bindings));
  const others = consumed.flatMap(topicName).filter((topic) => !topics.includes(topic));
  if (isOptional && others.length > 0) {
    const note = `Queue ${name} is not restored, because it also consumes ${others[0]}. With --queues ${name}, it goes back in all its topics.`;
    return ok({ notes: [note] });
  }
  const refusal = replaced.length > 0 ? queueReplacementRefusal(metadata.documents, name, others) : null;
  return refusal === null ? ok({}) : { ok: false, fault: refusal };
}

export function* restoreOffsets(
  context: RequestContext,
  backup: string,
  all: readonly RestoredOffsets[],
  validateOnly: boolean,
): Handler {
  for (const one of all) {
    const refusal = one.rewinds ? yield* checkSkipped(context, one) : null;
    if (refusal !== null) return { ok: false, fault: refusal };
  }
  // Without offsets, the step only checks that the groups can be moved.
  const groups = validateOnly ? all.map((one) => ({ ...one, offsets: [] })) : all;
  return yield* forward(context, backup, { action: 'offsets', groups });
}

/** A component's restored state lacks all that follows its offsets, so those records must still exist. */
function* checkSkipped(context: RequestContext, { group, offsets }: RestoredOffsets): Task<Fault | null> {
  const needed = offsets.flatMap(({ topic, partition, offset, begin = 0 }) => {
    const log = context.metadata.topic(topic)?.partitions[partition];
    return log === undefined || offset < 0 ? [] : { topic, log, from: Math.max(offset, begin) };
  });
  const begins = new Map<PartitionId, number>();
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const unanswered = yield* askAll(context, needed, { type: 'find', at: 'begin' }, deadline, begins);
  const deletedIn = ({ log, from }: (typeof needed)[number]): number => (begins.get(log) ?? 0) - from;
  const short = needed.find((one) => deletedIn(one) > 0);
  if (short === undefined) return unanswered;
  return fault(
    'INVALID_REQUEST',
    `group ${group} would skip ${deletedIn(short)} offsets that were deleted from ${nameOf(context, short)} since the backup; choose a newer backup`,
  );
}

export function* forward({ metadata, actor, monotonic }: RequestContext, backup: string, step: ConsumersStep): Handler {
  const response = yield* ask<MirrorsRequest, MirrorsResponse>(
    actor,
    leaderAddress(metadata, MIRRORS_HOME, mirrorsAddress),
    { type: 'restore', backup, step },
    monotonic() + RESPONSE_MS_MAX,
  );
  if (response.type === 'refused') return { ok: false, fault: response.fault };
  const { job, result = '[]' } = response.reply;
  return ok(job === undefined ? { notes: JSON.parse(result) } : { job });
}

/** The entry under which the restored topic waits for its name. */
function entryOf({ metadata }: RequestContext, backup: string, source: Topic): TopicUndo | undefined {
  const origin = restoredFromText(backup, source.id);
  for (const entry of undoEntries(metadata.documents).values())
    if (entry.kind === 'topic' && entry.action === RESTORE_ACTION)
      if (metadata.storedTopic(entry.topic)?.configText?.[RESTORED_FROM] === origin) return entry;
  return undefined;
}

export function inspect(context: RequestContext, backup: string, topics: readonly Topic[]): StepResult {
  const { metadata } = context;
  const standings = topics.map((source) =>
    entryOf(context, backup, source) ? 'pending' : standingOf(metadata.topic(source.name), source, backup),
  );
  const notes = topics.flatMap(({ id, name, createdAt }) => {
    const stored = metadata.storedTopic(id);
    if (stored?.kept === undefined || stored.createdAt !== createdAt) return [];
    return `topic ${name}: the deleted topic is still kept, with what came after the backup; "callboard undo apply ${stored.kept}" is better than a restore, but after one it would add the records a second time`;
  });
  return ok({ standings, notes });
}

export function* takeNames(context: RequestContext, backup: string, topics: readonly Topic[]): Handler {
  for (const source of topics) {
    const entry = entryOf(context, backup, source);
    const applied = entry && (yield* TOPIC_KIND.apply(context, entry, false));
    if (applied?.ok === false) return applied;
    // This node may not have the metadata of the previous step yet.
    if (!applied && standingOf(context.metadata.topic(source.name), source, backup) !== 'restored')
      return failed('UNAVAILABLE', `the restored topic ${source.name} is not ready for its name`);
  }
  return ok({});
}
