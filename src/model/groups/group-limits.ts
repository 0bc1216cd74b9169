/** An operator's limits on a consumer group. Heartbeats tell each native consumer its share, which it then applies. */
import type { Documents } from '../metadata/documents.ts';

export const GROUP_LIMIT_DOCUMENTS = 'group-limits';
/** Every shard holds all limits in memory. */
export const LIMITED_GROUPS_MAX = 1_000;

/** -1 disables a rate limit. */
export interface GroupLimits {
  readonly paused: boolean;
  readonly messagesPerSecondMax: number;
  readonly bytesPerSecondMax: number;
}

/** The limits, and the number of members that divide the rates among them. */
export interface MemberLimits extends GroupLimits {
  readonly members: number;
}

export const NO_GROUP_LIMITS: GroupLimits = { paused: false, messagesPerSecondMax: -1, bytesPerSecondMax: -1 };

export function groupLimitsOf(documents: Documents, group: string): GroupLimits | undefined {
  const document = documents.get(GROUP_LIMIT_DOCUMENTS, group);
  return document && JSON.parse(document.json);
}
