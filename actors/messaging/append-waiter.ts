/** An append that awaits its acknowledgement, from the partition or from the journal. */
import type { Address } from '../../runtime/actor.ts';
import type { Offset } from '../../src/model/ids.ts';

export interface Waiter {
  readonly from: Address;
  readonly request: number;
  readonly base: Offset;
  readonly next: Offset;
  /** Set for transaction markers. The coordinator never resends an acknowledged marker, so it must be durable first. */
  readonly durably: boolean;
  /** Set for acks=leader, which does not wait for other replicas. */
  readonly locally?: boolean;
}
