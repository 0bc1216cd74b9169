/** Share group types (KIP-932) that the coordinator and the request API have in common. */

import type { PartitionIndex, TopicId } from '../ids.ts';
import type { InspectedPartitions } from './group.ts';

export interface ShareHeartbeat {
  readonly group: string;
  readonly member: string;
  /** 0 to join, -1 to leave, otherwise the epoch from the last response. */
  readonly epoch: number;
  /** Null if unchanged. */
  readonly rack: string | null;
  readonly topics: readonly string[] | null;
}

export interface ShareMember {
  readonly member: string;
  readonly epoch: number;
  readonly client: string;
  readonly host: string;
  readonly rack: string | null;
  readonly topics: readonly string[];
}

export interface ShareGroupReport {
  readonly epoch: number;
  readonly members: readonly (ShareMember & { readonly assignment: readonly InspectedPartitions[] })[];
}

/** Session epochs with a meaning of their own. */
export const OPEN_SESSION = 0;
export const CLOSE_SESSION = -1;

interface TopicPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** What a ShareFetch or ShareAcknowledge does to its member's session. */
export interface SessionStep {
  readonly group: string;
  readonly member: string;
  readonly epoch: number;
  readonly fetches: boolean;
  readonly add: readonly TopicPartition[];
  readonly forget: readonly TopicPartition[];
  /** Changes nothing, and returns the partitions if the member's session still has this id. */
  readonly verifies?: number;
}

export type SessionOutcome =
  | {
      /** The session's partitions in order of preference, if the step fetches or closes. */
      readonly places: readonly TopicPartition[];
      /** The session's id, if the step fetches. */
      readonly id?: number;
      /** The forgotten partitions, or those of a replaced session. An earlier fetch may still wait for them. */
      readonly dropped?: readonly TopicPartition[];
    }
  | { readonly error: 'not found' | 'too large' }
  | { readonly error: 'wrong epoch'; readonly expected: number };
