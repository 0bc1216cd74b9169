/** Deletes an archive. The deletion is an edit of its logs, which becomes final once its undo entry is gone. */

import { AUTH_NAMESPACE } from '../../../src/core/access/policy.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import { findApp } from '../../../src/model/budgets/app.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { supports } from '../../../src/model/features.ts';
import { topicProtection } from '../../../src/model/operations/protection.ts';
import { type ArchiveUndo, undoEntry } from '../../../src/model/operations/undo.ts';
import {
  ARCHIVE_EDITS,
  type ArchiveUser,
  edited,
  editOf,
  isInherited,
  lengthOfLog,
  ownedFrom,
  storedArchive,
  WHOLE_LOG,
} from '../../../src/model/topics/archive.ts';
import type { RemoteHead } from '../../../src/model/topics/remote.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { catalogStep, handlerOf, type RequestContext } from '../request-context.ts';
import { changeEntries, keepMsOf } from '../undo/kind.ts';
import type { Destructions } from './sequence.ts';

const handler = handlerOf(deleteArchive);

/** A kept archive takes no room on a node. */
export const ARCHIVES = {
  deleteArchive: { check: handler, keeps: 'always', obstacle: () => null, apply: handler },
} satisfies Destructions;

function userOf({ principal, security, metadata }: RequestContext): ArchiveUser | null {
  const caller = principal?.();
  if (caller === undefined || security.authorize(caller, 'alter', CLUSTER) === null) return null;
  const isInTeam = (security.policy?.teamsOf(caller).length ?? 0) > 0;
  return { user: caller.user, isApp: isInTeam || findApp(metadata.documents, caller.user) !== undefined };
}

/** Finds the logs that the caller's deletion takes. */
function plan(context: RequestContext, name: string): Result<{ logs: RemoteHead[]; notes: string[] }> {
  const { metadata } = context;
  const { documents } = metadata;
  if (!supports(metadata.cluster, 'archiveEdits'))
    return failed('INVALID_REQUEST', 'an archive cannot be deleted yet; upgrade all nodes first');
  const live = metadata.topic(name);
  const refusal = live && topicProtection(documents, live, 'its archive cannot be deleted');
  if (refusal) return { ok: false, fault: refusal };
  const [user, edits] = [userOf(context), documents.list(ARCHIVE_EDITS)];
  const stored = storedArchive(documents, name);
  if (stored.length === 0) return failed('UNKNOWN_TOPIC', `topic ${name} has no archive`);
  const remaining = stored
    .map((head) => edited(head, edits))
    .filter((head) => lengthOfLog(head) > 0 || (isClosed(context, head) && head.begin < WHOLE_LOG));
  const logs = remaining.filter((head) => user === null || ownedFrom(head, live, user) <= head.begin);
  // A deletion takes a log from its beginning, and so would take what an earlier deletion still keeps.
  const earlier = edits.find(
    (edit) => undoEntry(documents, edit.key) && logs.some((head) => edited({ ...head, begin: 0 }, [edit]).begin > 0),
  )?.key;
  if (earlier !== undefined) return { ok: false, fault: stillKept(earlier) };
  const notes = [
    live?.settings.archive && 'The topic keeps its messages, and archives those that are not uploaded yet.',
    logs.length < remaining.length && "Logs with a former owner's messages stay; an administrator can delete them.",
    logs.some(isInherited) &&
      `The objects that a backup's cluster has written stay in the store, under archive/${name.slice(0, 100)}-PARTITION-ID, because that cluster may still use them.`,
    keepMsOf(context) === 0 && 'This cannot be undone.',
  ];
  return ok({ logs, notes: notes.filter((note) => typeof note === 'string') });
}

const stillKept = (id: string): Fault => ({
  ...fault('VERSION_CONFLICT', 'an earlier deletion of this archive can still be taken back'),
  hint: `First run "callboard undo apply ${id}" or "callboard undo forget ${id}".`,
});

/** No partition writes the log any more. */
const isClosed = ({ metadata }: RequestContext, head: RemoteHead): boolean =>
  isInherited(head) || metadata.storedTopic(head.topic) === undefined;

function* deleteArchive(
  context: RequestContext,
  { name, undo, validateOnly }: RequestOf<'deleteArchive'>,
): Task<Result<ReplyOf<'deleteArchive'>>> {
  const planned = plan(context, name);
  if (!planned.ok) return planned;
  const { logs, notes } = planned.value;
  const deleted = logs.reduce((sum, head) => sum + lengthOfLog(head), 0);
  const reply = ok({ call: 'deleteArchive', impact: { deleted, effects: [], notes } } as const);
  if (validateOnly || logs.length === 0) return reply;
  if (undo !== undefined) {
    if (undoEntry(context.metadata.documents, undo)) return failed('INVALID_REQUEST', `the undo id ${undo} is in use`);
    const user = context.security.enabled ? context.principal?.()?.user : undefined;
    const entry: ArchiveUndo = {
      ...{ kind: 'archive', id: undo, action: 'archive delete', subject: name, at: context.now() },
      ...{ ...(user && { user }), messages: deleted, bytes: 0 },
      rightsVersion: context.metadata.documents.version(AUTH_NAMESPACE),
    };
    const kept = yield* changeEntries(context, { action: 'keep', entry });
    if (!kept.ok) return kept;
  }
  const offsets = logs.map((head) => [head.partition, isClosed(context, head) ? WHOLE_LOG : head.end] as const);
  const writes = [{ ...editOf(undo ?? context.freshId(), 'begin', offsets), ifVersion: 0 }];
  const written = yield* catalogStep(context, { type: 'writeDocuments', namespace: ARCHIVE_EDITS, writes });
  return written.ok ? reply : written;
}
