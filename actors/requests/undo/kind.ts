/** What each kind of undo entry provides, and the calls that the kinds share. */

import type { UndoStep } from '../../../src/core/catalog/undo.ts';
import { type Fault, fault, type Result } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { Impact } from '../../../src/model/operations/impact.ts';
import { type UndoEntry, undoEntries } from '../../../src/model/operations/undo.ts';
import type { Task } from '../../messaging/task.ts';
import { catalogStep, type RequestContext } from '../request-context.ts';

export interface UndoKind<Entry extends UndoEntry> {
  /** Why the user may not undo the action. Such a user neither sees the entry nor can forget it. */
  refusal(context: RequestContext, entry: Entry): Fault | null;
  /** Takes the action back, and then deletes the entry. It may be repeated at any point, and may run twice at once. */
  apply(context: RequestContext, entry: Entry, validateOnly: boolean): Task<Result<Impact>>;
}

export const keepMsOf = ({ settings }: Pick<RequestContext, 'settings'>): number => settings?.undoKeepMs() ?? 0;

/** Stores, replaces or gives up entries. Every shard knows the change when this returns. */
export const changeEntries = (context: RequestContext, step: UndoStep): Task<Result<unknown>> =>
  catalogStep(context, { type: 'undo', step });

/** Refuses an undo that needs a deleted topic which can still be brought back, because the entry would be used up for nothing. */
export function deletedTopicOf({ metadata }: RequestContext, topics: readonly TopicId[]): Fault | null {
  for (const entry of undoEntries(metadata.documents).values())
    if (entry.kind === 'topic' && topics.includes(entry.topic))
      return fault(
        'UNKNOWN_TOPIC',
        `a topic that this undo needs was deleted; first run "callboard undo apply ${entry.id}" or "callboard undo forget ${entry.id}"`,
      );
  return null;
}
