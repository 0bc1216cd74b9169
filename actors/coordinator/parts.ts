/** Types shared by the coordinator's request handlers. */

import type { Address } from '../../runtime/actor.ts';
import type { Groups } from '../../src/core/group/groups.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { GroupTopics } from './topics.ts';

export interface Incoming<Ask> {
  readonly request: number;
  readonly ask: Ask;
  readonly from: Address;
  readonly allowance?: Allowance | undefined;
}

/** A replay replaces these values, so handlers must not cache them. */
export interface CoordinatorState {
  readonly groups: Groups;
  readonly topics: GroupTopics;
  readonly metadata: ShardMetadata;
  /** The session clock, in ms. */
  readonly now: number;
  /** Timestamp for new commits, in Unix ms. Never before the process start, even if the clock is set back. */
  readonly committedAt: number;
}
