/** Takes the deletion of an archive back, by removing the edit that hides its records. */

import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import { fault, ok } from '../../../src/model/faults.ts';
import { NO_IMPACT } from '../../../src/model/operations/impact.ts';
import type { ArchiveUndo } from '../../../src/model/operations/undo.ts';
import { ARCHIVE_EDITS } from '../../../src/model/topics/archive.ts';
import { catalogStep } from '../request-context.ts';
import { changeEntries, type UndoKind } from './kind.ts';

export const ARCHIVE_KIND: UndoKind<ArchiveUndo> = {
  refusal({ principal, security, metadata }, { subject: name, user, rightsVersion }) {
    const caller = principal?.();
    if (caller === undefined || security.authorize(caller, 'alter', CLUSTER) === null) return null;
    const account = metadata.documents.get(AUTH_NAMESPACE, documentKeys.user(caller.user));
    return caller.user === user && (account?.version ?? 0) <= rightsVersion
      ? security.authorize(caller, 'delete', { type: 'topic', name })
      : fault('TOPIC_DENIED', 'only an administrator or the user who has deleted the archive can take that back');
  },

  *apply(context, entry, validateOnly) {
    if (validateOnly) return ok(NO_IMPACT);
    // From here on, the entry cannot expire and make the deletion final.
    const begun = yield* changeEntries(context, { action: 'update', entry: { ...entry, isApplying: true } });
    if (!begun.ok) return begun;
    const writes = [{ key: entry.id, json: null }];
    const removed = yield* catalogStep(context, { type: 'writeDocuments', namespace: ARCHIVE_EDITS, writes });
    if (!removed.ok) return removed;
    const ended = yield* changeEntries(context, { action: 'forget', ids: [entry.id], force: true });
    return ended.ok ? ok(NO_IMPACT) : ended;
  },
};
