/** Share group types (KIP-932) that the coordinator and the request API have in common. */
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
