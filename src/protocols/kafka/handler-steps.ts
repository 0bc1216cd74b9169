/**
 * Helpers for Kafka request handlers. A handler is a generator that yields arrays of internal requests, which may run
 * concurrently, and is resumed with their replies in the same order.
 */
import type { Result } from '../../model/faults.ts';
import type { CallName, Reply, ReplyOf, Request } from '../../requests/request.ts';

/** A handler step that issues internal requests and returns an `S`. */
export type HandlerSteps<S> = Generator<readonly Request[], S, readonly Reply[]>;

/** The part of a handler's generator that the session drives. */
export type Steps = Pick<HandlerSteps<unknown>, 'next'>;

/** Converts a reply to a `Result`, turning a `refused` reply into its fault. */
export function resultOf<C extends CallName>(_call: C, reply: Reply | undefined): Result<ReplyOf<C>> {
  if (reply?.call === 'refused') return { ok: false, fault: reply.fault };
  return { ok: true, value: reply as ReplyOf<C> };
}

/** Issues a single internal request. */
export function* ask<C extends CallName>(
  request: Extract<Request, { readonly call: C }>,
): HandlerSteps<Result<ReplyOf<C>>> {
  const [reply] = yield [request];
  return resultOf<C>(request.call as C, reply);
}

/** Issues one internal request for each item, concurrently, and pairs the items with their results. */
export function* askEach<Item, R extends Request>(
  items: readonly Item[],
  requestOf: (item: Item) => R,
): HandlerSteps<[Item, Result<ReplyOf<R['call']>>][]> {
  const requests = items.map(requestOf);
  const replies = yield requests;
  const results = requests.map(({ call }, index) => resultOf<R['call']>(call, replies[index]));
  return zip(items, results);
}

/** Pairs each item with the result at the same index. There must be one result for each item. */
export const zip = <Item, T>(items: readonly Item[], results: readonly T[]): [Item, T][] =>
  items.map((item, index) => [item, results[index] as T]);
