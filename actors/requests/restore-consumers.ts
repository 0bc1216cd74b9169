/** Serves the steps of `backup restore` that bring back consumers. */

import { isTopic } from '../../src/core/catalog/restore-checks.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import {
  RESTORE_ACTION,
  RESTORED_FROM,
  restoredFromText,
  standingOf,
} from '../../src/model/operations/restored-topics.ts';
import { type TopicUndo, undoEntries } from '../../src/model/operations/undo.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { restoredOffsets, restoredState } from '../../src/requests/shapes/restored-state.ts';
import { ValidationContext } from '../../src/requests/shapes/shape.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { ask, type Task } from '../messaging/task.ts';
import {
  type ConsumersStep,
  MIRRORS_HOME,
  type MirrorsRequest,
  type MirrorsResponse,
  mirrorsAddress,
} from '../mirror/contract.ts';
import { RESPONSE_MS_MAX, type RequestContext } from './request-context.ts';
import { TOPIC_KIND } from './undo/topics.ts';

type Handler = Task<Result<Partial<ReplyOf<'restore'>>>>;

export function* restoreConsumers(
  context: RequestContext,
  { action, id }: RequestOf<'restore'>,
  records: unknown[],
): Handler {
  if (action === 'offsets' || action === 'adopt') {
    const validation = new ValidationContext(false);
    const groups = action === 'offsets' ? restoredOffsets.read(records, validation) : undefined;
    const state = action === 'adopt' ? restoredState.read(records[0], validation) : undefined;
    if (groups) return yield* forward(context, id, { action: 'offsets', groups });
    return state ? yield* forward(context, id, { action: 'adopt', state }) : { ok: false, fault: validation.fault() };
  }
  const topics: Topic[] = records.map((record) => Object(record).topic);
  if (!topics.every(isTopic)) return failed('INVALID_REQUEST', 'the raw bytes must be records of topics');
  return action === 'inspect' ? ok(inspect(context, id, topics)) : yield* takeNames(context, id, topics);
}

function* forward({ metadata, actor, monotonic }: RequestContext, backup: string, step: ConsumersStep): Handler {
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

function inspect(context: RequestContext, backup: string, topics: readonly Topic[]): Partial<ReplyOf<'restore'>> {
  const { metadata } = context;
  const standings = topics.map((source) =>
    entryOf(context, backup, source) ? 'pending' : standingOf(metadata.topic(source.name), source, backup),
  );
  const notes = topics.flatMap(({ id, name, createdAt }) => {
    const stored = metadata.storedTopic(id);
    if (stored?.kept === undefined || stored.createdAt !== createdAt) return [];
    return `topic ${name}: the deleted topic is still kept, with what came after the backup; "callboard undo apply ${stored.kept}" is better than a restore, but after one it would add the records a second time`;
  });
  return { standings, notes };
}

function* takeNames(context: RequestContext, backup: string, topics: readonly Topic[]): Handler {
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
