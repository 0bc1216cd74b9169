/** Requests, responses and notifications of a shard's metadata cache. */
import type { Address } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { PartitionConfiguration } from '../partition/contract.ts';

export type MetadataRequest =
  /** → `resolved`, once the cache is loaded. Subscribes the sender to `topicChanged` and `topicGone` for this topic. */
  | { readonly type: 'resolve'; readonly request: number; readonly topic: string | TopicId; readonly create: boolean }
  /** → `topics` */
  | { readonly type: 'list'; readonly request: number }
  /** → `topics`. Subscribes the sender to changes of all topics, including new ones. */
  | { readonly type: 'follow'; readonly request: number }
  /** Sent by a starting partition → `configure` or `gone`, repeated whenever its topic changes. */
  | { readonly type: 'whoAmI'; readonly partition: PartitionId };

export type MetadataResponse =
  | { readonly type: 'resolved'; readonly request: number; readonly topic: Topic }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault }
  | { readonly type: 'topics'; readonly request: number; readonly topics: readonly Topic[] }
  | { readonly type: 'topicChanged'; readonly topic: Topic }
  | { readonly type: 'topicGone'; readonly topic: TopicId; readonly name: string }
  | PartitionConfiguration;

export const metadataCacheAddress = (node: Address['node'], shard: number): Address<MetadataRequest> => ({
  node,
  name: `metadata-cache/${shard}`,
  incarnation: 0,
});
