/**
 * Helpers for Kafka request handlers. A handler is a generator that yields arrays of internal requests, which may run
 * concurrently, and is resumed with their replies in the same order.
 */
import type { Result } from '../../model/faults.ts';
import type { Reply, Request } from '../../requests/request.ts';

/** A handler step that issues internal requests and returns an `S`. */
export type HandlerSteps<S> = Generator<readonly Request[], S, readonly Reply[]>;

/** The part of a handler's generator that the session drives. */
export type Steps = Pick<HandlerSteps<unknown>, 'next'>;

type CallName = Request['call'];

/** The successful reply type of call `C`. */
export type ReplyTo<C extends CallName> = Extract<Reply, { readonly call: C }>;

/** Converts a reply to a `Result`, turning a `refused` reply into its fault. */
export function resultOf<C extends CallName>(_call: C, reply: Reply | undefined): Result<ReplyTo<C>> {
  if (reply?.call === 'refused') return { ok: false, fault: reply.fault };
  return { ok: true, value: reply as ReplyTo<C> };
}

/** Issues a single internal request. */
export function* ask<C extends CallName>(
  request: Extract<Request, { readonly call: C }>,
): HandlerSteps<Result<ReplyTo<C>>> {
  const [reply] = yield [request];
  return resultOf<C>(request.call as C, reply);
}
