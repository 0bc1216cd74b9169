/** What an administrator's review of the recorded users asks for and finds. */
import type { Principal } from './principal.ts';

/** `group`: a native queue or POP group. `queue`, `exchange`: AMQP's, with the bindings that lead to them. */
export const DELEGATION_TYPES = ['group', 'queue', 'exchange', 'mapping', 'delayed', 'mirror'] as const;

export interface DelegationReport {
  readonly type: (typeof DELEGATION_TYPES)[number];
  /** For `mapping` and `delayed`, the topic. */
  readonly name: string;
  /** Absent if no user is recorded. */
  readonly user?: string;
  /** Why the broker may not act for that user. */
  readonly refusal?: string;
}

export interface ReviewQuery {
  readonly type?: DelegationReport['type'];
  readonly name?: string;
  readonly ofUser?: string;
  readonly assign?: Principal | undefined;
  /** First ends the delayed and repeating messages of this user, so that a later user of the name has none. */
  readonly endUser?: string;
}

export interface Findings {
  readonly items: readonly DelegationReport[];
  /** The list was cut off. An assignment still covers all selected objects. */
  readonly more: boolean;
}
