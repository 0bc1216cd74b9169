/**
 * Request and reply between actors. The kernel numbers a request, holds it in order while the target's mailbox is full,
 * and completes it exactly once: with the reply, or with `refused` when its deadline passes or its target goes down.
 *
 * A callback never runs behind the actor's back. The actor gets a {@link Continuation} in `receive`, and runs it.
 * Once an actor has asked, every message on its reply lane with a positive `request` is taken for such a reply.
 */

import type { HeapBudget } from '../src/model/budgets/heap-account.ts';
import { type Fault, fault, MOVED } from '../src/model/faults.ts';
import type { Address, Down, Message } from './message.ts';

/** Carries the correlation number shared by a request and its reply. */
export interface Numbered {
  readonly request: number;
}
/** A request before the kernel has given it a number. */
export type Unnumbered<Request> = Request extends Numbered ? Omit<Request, 'request'> : never;
export interface Refused extends Numbered {
  readonly type: 'refused';
  readonly fault: Fault;
}
/** Any reply message. */
export interface Answer extends Message, Numbered {
  /** The request stays open for further replies. See actors/messaging/credit.ts. */
  readonly continues?: boolean;
}

/**
 * A callback that an actor gets as a message, to continue after a reply, I/O or a timer. It saves a message type for each
 * step of a sequence such as open, write, fsync. Never sent to another actor.
 */
export interface Continuation extends Message {
  readonly type: 'resume';
  /** The reply that `run` passes on. An actor that discards the continuation must release its `arenaRef`. */
  readonly answer?: Answer;
  run(): void;
}

export interface Asker {
  /**
   * Sends a request, and watches its target, so the actor also gets the target's `down`, before the refusals that follow from it.
   * @param to a function is called for each attempt, so that a retry finds the present leader.
   * @param message gets its number here, and must not be changed afterwards.
   * @param then called in a later message; once, unless the reply `continues`.
   * @param deadline in monotonic ms.
   * @param retryMs repeats the request this long after a retryable refusal, if that is before the deadline. Not for a message with an arena reference.
   * @returns the request's number, for {@link forget} and {@link fail}.
   */
  ask<To extends Message, Reply extends Answer>(
    to: Address<To> | (() => Address<To>),
    message: Unnumbered<To>,
    then: (reply: Reply | Refused) => void,
    deadline: number,
    retryMs?: number,
  ): number;
  /**
   * Sends a one-way message, in order with the requests. It is held while the mailbox is full, and dropped if a watched target goes down.
   * @param left called once the message is sent or dropped.
   */
  tell<To extends Message>(to: Address<To>, message: To, left?: () => void): void;
  /** Calls `run` at a monotonic time. Alarms share one timer, and unlike a timer, a forgotten alarm never fires. */
  alarm(at: number, run: () => void): number;
  /** Cancels a request or an alarm without calling back. A late reply is discarded. */
  forget(request: number): void;
  /** Calls a pending request back with this fault at once. A late reply is discarded. */
  fail(request: number, why: Fault): void;
  readonly asks: OpenAsks;
}

/** What an actor that exists by the thousand, such as a connection, needs to bound the memory of its requests. */
export interface OpenAsks {
  /** Limits the idle targets that stay watched, together with those of the other actors that share the budget. */
  budget: HeapBudget | undefined;
  /** Raises the limit on those targets, for an actor that keeps returning to this many. */
  regularTargets: number;
  /** No request, alarm or held message is pending. */
  readonly idle: boolean;
  /** Watches the targets of held one-way messages, so that those are dropped if the target is or goes down. */
  watchHeld(): void;
  /** Frees all memory, including the settings above. Requires {@link idle}. */
  rest(): void;
}

/** The fault of a request whose target has terminated. */
export function downFault({ address, reason }: Down): Fault {
  if (reason === 'moved') return MOVED;
  const what = reason === 'unreachable' ? `node ${address.node} is unreachable` : reason;
  return fault('UNAVAILABLE', `${address.name}: ${what}`);
}

/** The fault of a request that has timed out, before or after it was sent. */
export function lateFault(sent: boolean, name: string): Fault {
  return sent
    ? fault('TIMED_OUT', `${name} did not respond in time`)
    : fault('OVERLOADED', `the mailbox of ${name} stayed full until the request timed out`);
}
