/** The rights that a request needs, and shorthands for the common cases. */
import { type Action, CLUSTER, type ResourceType } from '../model/access/access.ts';
import type { TopicId } from '../model/ids.ts';
import type { QueueRef } from '../model/queues/queue.ts';

export interface Need {
  readonly action: Action;
  readonly type: ResourceType;
  /** A topic may be given by id. */
  readonly name: string | TopicId;
}

export const need = (action: Action, type: ResourceType, name: string | TopicId): Need => ({ action, type, name });

const NO_NEEDS: readonly Need[] = [];
export const loginOnly = (): readonly Need[] => NO_NEEDS;

export const onCluster = (action: Action) => (): Need[] => [need(action, 'cluster', CLUSTER.name)];
export const onTopic = (action: Action) => (r: { readonly name: string }) => [need(action, 'topic', r.name)];
export const onTopicId = (action: Action) => (r: { readonly topic: TopicId }) => [need(action, 'topic', r.topic)];
export const onGroup = (action: Action) => (r: { readonly group: string }) => [need(action, 'group', r.group)];
export const onTransaction = (action: Action) => (r: { readonly transaction: string }) => [
  need(action, 'transaction', r.transaction),
];
export const onTopics = (action: Action, partitions: readonly { readonly topic: TopicId }[]): Need[] =>
  partitions.map(({ topic }) => need(action, 'topic', topic));

/** A member of a group needs to see the topics to which it subscribes. */
export const asSubscriber = (r: { readonly group: string; readonly topics?: readonly string[] | null }): Need[] => [
  need('read', 'group', r.group),
  ...(r.topics ?? []).map((name) => need('describe', 'topic', name)),
];

/** A native queue is the group of the same name. The queues of a protocol are authorized by that protocol. */
export const onQueue =
  (action: Action) =>
  ({ queue }: { readonly queue: QueueRef }): Need[] => {
    if (!('topic' in queue))
      return queue.extension === undefined ? [need(action, 'group', queue.name)] : onCluster('alter')();
    return [need(action, 'group', queue.name), need(action === 'describe' ? action : 'read', 'topic', queue.topic)];
  };

/** For a topic to which a request makes the broker move messages. */
export const onTarget = (topic: string | undefined): Need[] => (topic ? [need('write', 'topic', topic)] : []);

/** Tells whether the client has a right. The action defaults to `describe`. */
export type May = (type: ResourceType, name: string | TopicId, action?: Action) => boolean;

/** A list of groups or queues shows all of them to a client that may describe the cluster. */
export const maySeeGroup = (may: May, name: string): boolean => may('group', name) || may('cluster', CLUSTER.name);
