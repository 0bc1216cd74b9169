/** The messages of a shard's batcher. */

import type { Address } from '../../runtime/actor.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';

/** For each message, why its publisher may no longer write it. */
export type Denials = readonly (Fault | null)[];

export interface PublishGuard {
  /** Called in the batcher's turn, if the rules have changed while messages waited there. It must change no state. */
  denials(): Denials;
}

/** → `published`, once every message is committed or has failed. Replies to different requests may be reordered. */
export interface BatcherRequest {
  readonly type: 'publish';
  readonly request: number;
  readonly messages: readonly NewMessage[];
  /** The publisher of the messages that name none. */
  readonly origin?: RecordOrigin | undefined;
  readonly guard?: PublishGuard | undefined;
  /** These are all the messages of the sender's turn, so the batcher need not wait for more. */
  readonly isGathered?: boolean;
  /** Schemas apply to these messages, but interceptors do not. */
  readonly fromPlugin?: true;
  /** Only applies interceptors and schemas → `intercepted`. For callers that append the messages themselves. */
  readonly interceptOnly?: true;
}

export interface BatcherResponse {
  readonly type: 'published';
  readonly request: number;
  readonly outcomes: readonly PublishOutcome[];
}

export interface Intercepted {
  readonly type: 'intercepted';
  readonly request: number;
  readonly results: readonly Result<NewMessage>[];
}

export const batcherAddress = (node: Address['node'], shard: number): Address<BatcherRequest> => ({
  node,
  name: `batcher/${shard}`,
  incarnation: 0,
});
