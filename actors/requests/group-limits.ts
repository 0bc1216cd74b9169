/** Stores the pauses and rate limits of consumer groups, and deletes them with their groups. */

import { groupLimitRefusal } from '../../src/model/components/ownership.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import {
  GROUP_LIMIT_DOCUMENTS,
  type GroupLimits,
  groupLimitsOf,
  LIMITED_GROUPS_MAX,
  NO_GROUP_LIMITS,
} from '../../src/model/groups/group-limits.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { documentStep, updateDocument } from './named-queues/parts.ts';
import { allowanceOf, type Done, NO_HOLDS, type RequestContext } from './request-context.ts';

const placeOf = (group: string) => ({ namespace: GROUP_LIMIT_DOCUMENTS, key: group }) as const;

/** @param listGroups answers a request for all groups. */
export function limitGroup(
  context: RequestContext,
  { call, group, ...change }: RequestOf<'limitGroup'>,
  listGroups: (done: Done) => void,
  done: Done,
): void {
  const { documents } = context.metadata;
  const checkRoom = () => documents.checkCount(GROUP_LIMIT_DOCUMENTS, group, LIMITED_GROUPS_MAX, allowanceOf(context));
  const merge = (): Result<GroupLimits | null> => {
    const limits = { ...NO_GROUP_LIMITS, ...groupLimitsOf(documents, group), ...change };
    if (limits.messagesPerSecondMax === 0 || limits.bytesPerSecondMax === 0)
      return failed('INVALID_SETTING', 'a rate limit is 0; expected at least 1, or -1 for none');
    if (!limits.paused && limits.messagesPerSecondMax < 0 && limits.bytesPerSecondMax < 0) return ok(null);
    const owned = groupLimitRefusal(documents, group);
    return owned === null ? ok(limits) : { ok: false, fault: owned };
  };
  const decide = (): Result<GroupLimits | null> => {
    const limits = merge();
    const full = limits.ok && limits.value !== null ? checkRoom() : null;
    return full === null ? limits : { ok: false, fault: full };
  };
  const store = (): void =>
    updateDocument(context, placeOf(group), decide, done, (limits) =>
      done({ call, ...(limits ?? NO_GROUP_LIMITS) }, NO_HOLDS),
    );
  if (merge().ok && !decide().ok) makeRoom(context, listGroups, store);
  else store();
}

/**
 * A group can be limited before it exists, and keeps its limits when its offsets expire. So such limits go only when their
 * room is needed: the oldest first, and rate limits before pauses.
 */
function makeRoom(context: RequestContext, listGroups: (done: Done) => void, then: () => void): void {
  listGroups((reply) => {
    if (reply?.call !== 'groups') return then();
    const existing = new Set(reply.groups.map(({ group }) => group));
    const { documents } = context.metadata;
    const all = documents.list(GROUP_LIMIT_DOCUMENTS);
    const isPaused = (group: string): number => Number(groupLimitsOf(documents, group)?.paused);
    // Below the limit of the cluster, it is the user's share that is full.
    const [oldest] = all
      .filter(
        ({ key, user }) =>
          !existing.has(key) && (all.length >= LIMITED_GROUPS_MAX || user === allowanceOf(context)?.user),
      )
      .sort((a, b) => isPaused(a.key) - isPaused(b.key) || a.version - b.version);
    if (oldest === undefined) then();
    else deleteGroupLimits(context, oldest.key, then);
  });
}

/** Limits that cannot be deleted now do not fail the request, because they make room later. */
export function deleteGroupLimits(context: RequestContext, group: string, then: () => void): void {
  updateDocument(context, placeOf(group), () => ok(null), then, then);
}

/** For an undo. Limits that were set since the deletion stay. */
export const restoreGroupLimits = (context: RequestContext, group: string, limits: GroupLimits) =>
  documentStep(context, placeOf(group), () => ok(groupLimitsOf(context.metadata.documents, group) ?? limits));
