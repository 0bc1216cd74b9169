/** Lists, applies and forgets the entries of what can be undone. */

import { quoteShort } from '../../../src/base/text.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { RESTORE_ACTION } from '../../../src/model/operations/restored-topics.ts';
import {
  type GivenUp,
  givenUpEntries,
  lifetimeOf,
  type Merge,
  newUndoId,
  type UndoBase,
  type UndoEntry,
  undoEntries,
  undoEntry,
} from '../../../src/model/operations/undo.ts';
import type { Undoable } from '../../../src/requests/calls/undo.ts';
import type { Reply, ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { handlerOf, type RequestContext } from '../request-context.ts';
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
  const lost = givenUpEntries(documents).filter((one) => (id ?? one.id) === one.id && maySee(context, one));
  const givenUp = lost.map((one) => ({ ...describe(one, keepMs), reason: one.reason })).reverse();
  if (action === 'list') return replyWith({ entries, givenUp });

  if (id === undefined) return failed('INVALID_REQUEST', `undo ${action} needs an id`);
  const [entry] = selected;
  const kind = entry && kindOf(entry);
  if (lost[0] !== undefined && action === 'forget') {
    const forgotten = validateOnly ? ok(null) : yield* changeEntries(context, { action: 'forget', ids: [id] });
    return forgotten.ok ? replyWith({ entries: [describe(lost[0], keepMs)] }) : forgotten;
  }
  if (lost[0] !== undefined) return failed('UNKNOWN_UNDO', `${id} was given up, because ${lost[0].reason}`);
  if (entry === undefined || kind === undefined) return { ok: false, fault: unknownEntry(id) };
  const refusal = kind.refusal(context, entry);
  if (refusal !== null) return { ok: false, fault: refusal };
  if (action === 'apply') {
    const impact = yield* kind.apply(context, entry, validateOnly);
    return impact.ok ? replyWith({ entries, impact: impact.value }) : impact;
  }
  if (entry.isApplying && entry.action === RESTORE_ACTION)
    return failed('INVALID_REQUEST', `the undo of ${id} has begun; finish it with "callboard undo apply ${id}"`);
  const forgotten = validateOnly
    ? ok(null)
    : yield* changeEntries(context, { action: 'forget', ids: [id], force: true });
  return forgotten.ok ? replyWith({ entries, impact: { deleted: entry.messages, effects: [], notes: [] } }) : forgotten;
});

const unknownEntry = (id: string): Fault =>
  fault('UNKNOWN_UNDO', `nothing is kept under the id ${quoteShort(id)}; it was undone, forgotten or given up`);

/** What an entry has kept is gone, so the rights on that no longer tell who may know of it. */
function maySee({ security, principal }: RequestContext, { user }: GivenUp): boolean {
  const caller = principal?.();
  return caller === undefined || caller.user === user || security.authorize(caller, 'alter', CLUSTER) === null;
}

function progressOf({ copied, total, waitsFor, failure }: Merge): NonNullable<Undoable['progress']> {
  const reason = failure?.message ?? waitsFor;
  return { copied, total, ...(reason !== undefined && { waitsFor: reason }) };
}

function describe(entry: UndoBase & { readonly merge?: Merge }, keepMs: number): Undoable {
  const { id, action, subject, user, isApplying, merge } = entry;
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
    ...(merge && { progress: progressOf(merge) }),
  };
}
