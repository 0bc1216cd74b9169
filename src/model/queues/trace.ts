/** Where a stored message is now, for each group, queue and session that should get it. */

import type { RecordOrigin } from '../components/plugins.ts';
import type { PublishedMessage } from '../message.ts';

/** In place of an extension's name: the command is a {@link TracedMessage}, and goes to every queue coordinator. */
export const TRACE_COMMAND = 'trace';

/** Only a filter reads the value. It goes to every coordinator, so it is left out if it is larger than this. */
export const TRACED_VALUE_BYTES_MAX = 65_536;
export type TracedMessage = Omit<PublishedMessage, 'value'> & Partial<Pick<PublishedMessage, 'value'>>;

export type TraceState =
  | 'waiting'
  | 'delayed'
  | 'leased'
  | 'retrying'
  | 'parked'
  | 'acknowledged'
  | 'expired'
  | 'dead-lettered'
  | 'dropped'
  | 'skipped'
  | 'unknown';

export interface Recipient {
  readonly kind: 'group' | 'queue' | 'amqp-queue' | 'amqp-exchange' | 'mqtt-session' | 'mqtt-shared';
  readonly name: string;
  readonly vhost?: string;
}

export interface Whereabouts {
  readonly state: TraceState;
  /** For `unknown`: the states that the message may be in. */
  readonly possible?: readonly TraceState[];
  /** Why it has this state, if that is not obvious. */
  readonly reason?: string;
  readonly deliveries?: number;
  /** The client that has the lease. Absent if the lease is older than the coordinator. */
  readonly holder?: RecordOrigin;
  /** The end of the lease or delay, in Unix ms. */
  readonly until?: number;
  /** The error text of the latest attempt. */
  readonly error?: string;
}

export interface QueueTrace extends Recipient, Whereabouts {
  /** Set if the queue has finished the message, and may have moved it there. */
  readonly deadLetterTopic?: string;
}

export interface CoordinatorTraces {
  readonly traces: readonly QueueTrace[];
  /** False if a coordinator did not answer, or has more recipients than it reports. */
  readonly complete: boolean;
}

/** The one state that is left, or `unknown`. */
export function oneOfStates(possible: readonly TraceState[]): Pick<Whereabouts, 'state' | 'possible'> {
  return possible.length === 1 ? { state: possible[0] as TraceState } : { state: 'unknown', possible };
}
