/**
 * Expires committed offsets (KIP-211), and deletes groups that have neither members nor offsets. Retention counts from
 * the commit or from when the group was found empty, whichever is later. In a group with members, only offsets of
 * unsubscribed topics expire. Only Kafka's groups and those of components expire with unread messages.
 */

import type { Component } from '../../../model/components/components.ts';
import { CONSUMER } from '../classic/member.ts';
import type { Steps } from '../consumer/heartbeat.ts';
import type { Group } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { type PartitionKey, packPartitions, topicOf } from '../partition-sets.ts';
import { hasResults, isWanted } from './component-offsets.ts';

/** Maximum number of partitions in one `dropped` record. */
const PARTITIONS_PER_RECORD_MAX = 5_000;

/**
 * @param at Unix time in ms.
 * @param owner the component that was declared for the group, whose offsets last as long as it needs them.
 * @param mayHaveUnread whether the group would skip messages in a partition if it lost its expired offset there.
 */
export function* expire(
  groups: Groups,
  topics: Topics,
  group: Group,
  at: number,
  retentionMs: number,
  expiryTime = at,
  owner?: Component,
  mayHaveUnread: (key: PartitionKey) => boolean = () => true,
): Steps {
  const vacant = groups.vacant(group.name);
  // An empty group survives the scan that first finds it, so that clients have time to describe or delete it.
  const wasEmpty = group.emptiedAt !== null;
  if (vacant && !wasEmpty) yield { group: group.name, type: 'emptied', at };
  const since = vacant ? (group.emptiedAt ?? at) : 0;
  const old: PartitionKey[] = [];
  if (expiryTime - since >= retentionMs)
    for (const [key, committed] of group.offsets)
      if (
        expiryTime - committed.at >= retentionMs &&
        !group.pending.has(key) &&
        !(owner && isKeptFor(owner, topics, key, expiryTime - retentionMs)) &&
        (vacant || isUnread(groups, topics, group, key))
      )
        old.push(key);
  // Each is asked about, so that the caller learns of all partitions at once.
  if (!group.isKafka && owner === undefined && old.filter(mayHaveUnread).length > 0) return null;
  for (let from = 0; from < old.length; from += PARTITIONS_PER_RECORD_MAX)
    yield {
      group: group.name,
      type: 'dropped',
      places: packPartitions(old.slice(from, from + PARTITIONS_PER_RECORD_MAX)),
    };
  if (wasEmpty && groups.forgettable(group.name)) yield { group: group.name, type: 'deleted' };
  return null;
}

function isKeptFor(owner: Component, topics: Topics, key: PartitionKey, expiredAt: number): boolean {
  const topic = topics.byId(topicOf(key))?.name;
  return topic !== undefined && (isWanted(owner, topic, expiredAt) || hasResults(owner, topic, topics));
}

/** True if no member subscribes to the topic. False during a classic rebalance, when subscriptions are unknown. */
function isUnread(groups: Groups, topics: Topics, group: Group, key: PartitionKey): boolean {
  if (group.members.size > 0) return !group.topics.has(topicOf(key));
  const classicGroup = groups.classicGroups.get(group.name);
  if (classicGroup?.phase !== 'stable' || classicGroup.protocolType !== CONSUMER) return false;
  const name = topics.byId(topicOf(key))?.name;
  return name === undefined || !classicGroup.subscribes(name);
}

/** Bounds the size of the log write that one eviction causes. */
const EVICTIONS_MAX = 1_000;

/** At the group or memory limit, deletes the oldest groups without members or offsets so that they do not block new ones. */
export function* evictUnused(groups: Groups, isShareFull = false): Steps {
  if (!isShareFull && !groups.full && !groups.atMemoryLimit) return null;
  let evicted = 0;
  for (const { name } of groups.unused) {
    if (!groups.forgettable(name)) continue;
    yield { group: name, type: 'deleted' };
    if (++evicted === EVICTIONS_MAX) break;
  }
  return null;
}
