/** The messages of a shard's batcher. */
import type { Address } from '../../runtime/actor.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';

/** → `published`, once every message is committed or has failed. Replies to different requests may be reordered. */
export interface BatcherRequest {
  readonly type: 'publish';
  readonly request: number;
  readonly messages: readonly NewMessage[];
  /** Schemas apply to these messages, but interceptors do not. */
  readonly fromPlugin?: true;
}

export interface BatcherResponse {
  readonly type: 'published';
  readonly request: number;
  readonly outcomes: readonly PublishOutcome[];
}

export const batcherAddress = (node: Address['node'], shard: number): Address<BatcherRequest> => ({
  node,
  name: `batcher/${shard}`,
  incarnation: 0,
});
