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
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Task } from '../messaging/task.ts';
import { updateDocument } from './named-queues/parts.ts';
import { allowanceOf, type RequestContext, type Serving } from './request-context.ts';

const placeOf = (group: string) => ({ namespace: GROUP_LIMIT_DOCUMENTS, key: group }) as const;

type GroupList = Task<Result<ReplyOf<'groups'>>>;

/** @param listGroups runs only if room is needed. */
export function* limitGroup(
  context: RequestContext,
  { call, group, ...change }: RequestOf<'limitGroup'>,
  listGroups: GroupList,
): Serving {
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
  if (merge().ok && !decide().ok) yield* makeRoom(context, listGroups);
  const stored = yield* updateDocument(context, placeOf(group), decide);
  return stored.ok ? ok({ call, ...(stored.value ?? NO_GROUP_LIMITS) }) : stored;
}

/**
 * A group can be limited before it exists, and keeps its limits when its offsets expire. So such limits go only when their
 * room is needed: the oldest first, and rate limits before pauses.
 */
function* makeRoom(context: RequestContext, listGroups: GroupList): Task {
  const listed = yield* listGroups;
  if (!listed.ok) return;
  const existing = new Set(listed.value.groups.map(({ group }) => group));
  const { documents } = context.metadata;
  const all = documents.list(GROUP_LIMIT_DOCUMENTS);
  const isPaused = (group: string): number => Number(groupLimitsOf(documents, group)?.paused);
  // Below the limit of the cluster, it is the user's share that is full.
  const [oldest] = all
    .filter(({ key }) => !existing.has(key))
    .filter(({ user }) => all.length >= LIMITED_GROUPS_MAX || user === allowanceOf(context)?.user)
    .sort((a, b) => isPaused(a.key) - isPaused(b.key) || a.version - b.version);
  if (oldest !== undefined) yield* deleteGroupLimits(context, oldest.key);
}

/** Limits that cannot be deleted now do not fail the request, because they make room later. */
export function* deleteGroupLimits(context: RequestContext, group: string): Task {
  yield* updateDocument(context, placeOf(group), () => ok(null));
}

/** For an undo. Limits that were set since the deletion stay. */
export const restoreGroupLimits = (context: RequestContext, group: string, limits: GroupLimits) =>
  updateDocument(context, placeOf(group), () => ok(groupLimitsOf(context.metadata.documents, group) ?? limits));
