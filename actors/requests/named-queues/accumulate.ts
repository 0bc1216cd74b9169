/** Repeats a `receive` until it has the minimum of bytes that a share consumer has asked for (`fetch.min.bytes`). */
import { isRedelivery } from '../../../src/model/queues/queue.ts';
import type { ReceivedPart } from '../../../src/requests/calls/named-queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { RequestContext } from '../request-context.ts';
import { release } from './recheck.ts';

/** The leases of the collected records are already running, so the consumer must be left most of their time. */
const LEASE_SHARE_MAX = 0.1;

type Respond = (parts: ReceivedPart[]) => void;

const bytesOf = (parts: readonly ReceivedPart[]): number =>
  parts.flatMap(({ batches = [] }) => batches).reduce((sum, { length }) => sum + length, 0);

const messagesOf = (parts: readonly ReceivedPart[]): number =>
  parts.flatMap(({ leases = [] }) => leases).reduce((sum, { first, last }) => sum + last - first + 1, 0);

/** Such a part is not combined with others, because its last attempt must come alone if it has crashed the consumer. */
export const hasRedelivery = ({ leases = [] }: Pick<ReceivedPart, 'leases'>): boolean => leases.some(isRedelivery);

/** Responds with the parts of all rounds, among which a partition can occur more than once. */
export function accumulate(
  context: RequestContext,
  request: RequestOf<'receive'>,
  leaseMs: number,
  receiveOnce: (request: RequestOf<'receive'>, then: Respond) => void,
  respond: Respond,
): void {
  const collected: ReceivedPart[] = [];
  let { bytesMin = 0, bytesMax, messagesMax } = request;
  let endsAt = context.monotonic() + request.waitMs;
  const collect: Respond = (parts) => {
    const bytes = bytesOf(parts);
    if (collected.length > 0 && (bytes > bytesMax || parts.some(hasRedelivery))) {
      for (const part of parts) release(context, part);
      respond(collected);
      return;
    }
    // An error would hide the records of an earlier round. If it lasts, the next request gets it.
    collected.push(...(collected.length === 0 ? parts : parts.filter(({ fault }) => fault === undefined)));
    bytesMin -= bytes;
    bytesMax -= bytes;
    messagesMax -= messagesOf(parts);
    const now = context.monotonic();
    endsAt = Math.min(endsAt, now + leaseMs * LEASE_SHARE_MAX);
    const waitMs = Math.floor(endsAt - now);
    const hasEnded = bytes === 0 || parts.some((part) => part.fault !== undefined || hasRedelivery(part));
    if (hasEnded || Math.min(bytesMin, bytesMax, messagesMax, waitMs) <= 0) respond(collected);
    else receiveOnce({ ...request, bytesMax, messagesMax, waitMs }, collect);
  };
  receiveOnce(request, collect);
}
