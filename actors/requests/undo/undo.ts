/** Lists, applies and forgets the entries of what can be undone. */

import { quoteShort } from '../../../src/base/text.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { lifetimeOf, newUndoId, type UndoEntry, undoEntries, undoEntry } from '../../../src/model/operations/undo.ts';
import type { Undoable } from '../../../src/requests/calls/undo.ts';
import type { Reply, ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { handlerOf } from '../request-context.ts';
import { ARCHIVE_KIND } from './archives.ts';
import { changeEntries, keepMsOf, type UndoKind } from './kind.ts';
import { OFFSETS_KIND } from './offsets.ts';
import { QUEUE_KIND } from './queues.ts';
import { RETENTION_KIND } from './retention.ts';
import { TOPIC_KIND } from './topics.ts';

const KINDS: { readonly [Kind in UndoEntry['kind']]?: UndoKind<Extract<UndoEntry, { kind: Kind }>> } = {
  topic: TOPIC_KIND,
  retention: RETENTION_KIND,
  offsets: OFFSETS_KIND,
  queue: QUEUE_KIND,
  archive: ARCHIVE_KIND,
};

const kindOf = ({ kind }: UndoEntry) => KINDS[kind] as UndoKind<UndoEntry> | undefined;

export const undoCall = handlerOf(function* (context, request: RequestOf<'undo'>) {
  const keepMs = keepMsOf(context);
  const replyWith = (fields: Partial<ReplyOf<'undo'>>): Result<Reply> =>
    ok({ call: 'undo', keepMs, entries: [], ...fields });
  const { documents } = context.metadata;
  const { action, id, validateOnly = false } = request;
  if (action === 'offer') return replyWith(keepMs > 0 ? { offered: newUndoId(context.freshId()) } : {});
  const selected = id === undefined ? [...undoEntries(documents).values()] : [undoEntry(documents, id) ?? []].flat();
  const allowed = selected.filter((entry) => kindOf(entry)?.refusal(context, entry) === null);
  const entries = allowed.map((entry) => describe(entry, keepMs)).reverse();
  if (action === 'list') return replyWith({ entries });

  if (id === undefined) return failed('INVALID_REQUEST', `undo ${action} needs an id`);
  const [entry] = selected;
  const kind = entry && kindOf(entry);
  if (entry === undefined || kind === undefined) return { ok: false, fault: unknownEntry(id) };
  const refusal = kind.refusal(context, entry);
  if (refusal !== null) return { ok: false, fault: refusal };
  if (action === 'apply') {
    const impact = yield* kind.apply(context, entry, validateOnly);
    return impact.ok ? replyWith({ entries, impact: impact.value }) : impact;
  }
  if (entry.isApplying)
    return failed('INVALID_REQUEST', `the undo of ${id} has begun; finish it with "callboard undo apply ${id}"`);
  const forgotten = validateOnly ? ok(null) : yield* changeEntries(context, { action: 'forget', ids: [id] });
  return forgotten.ok ? replyWith({ entries, impact: { deleted: entry.messages, effects: [], notes: [] } }) : forgotten;
});

const unknownEntry = (id: string): Fault =>
  fault('UNKNOWN_UNDO', `nothing is kept under the id ${quoteShort(id)}; it was undone, forgotten or given up`);

function describe(entry: UndoEntry, keepMs: number): Undoable {
  const { id, action, subject, user, isApplying } = entry;
  const at = Math.floor(entry.at);
  return {
    id,
    action,
    subject,
    at,
    until: at + Math.floor(lifetimeOf(entry, keepMs)),
    ...(user !== undefined && { user }),
    messages: Math.round(entry.messages),
    bytes: Math.round(entry.bytes),
    ...(isApplying && { isApplying }),
  };
}
