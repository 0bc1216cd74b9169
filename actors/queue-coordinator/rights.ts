/** The topic rights of indexed queues. Connections cannot check them, because only the coordinator knows the bindings. */
import type { Queue } from '../../src/delivery/queue.ts';
import type { Principal } from '../../src/model/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { SingleQueueRequest } from '../../src/requests/queues.ts';
import { denyRead } from '../requests/request-guard.ts';
import { securityOf } from '../requests/security.ts';
import type { Engine } from './engine.ts';

/** The requests that reveal, move or discard messages. On a partition queue they need the same right. */
const READING_CALLS: ReadonlySet<SingleQueueRequest['call']> = new Set([
  'acquire',
  'consume',
  'credit',
  'settle',
  'peekQueue',
  'removeMessages',
  'unparkQueue',
  'purgeQueue',
] as const);

export function checkBoundTopics(
  { init, state }: Engine,
  queue: Queue,
  request: SingleQueueRequest,
  principal: Principal,
): Fault | null {
  const security = securityOf(init);
  if (security === undefined || 'topic' in queue.ref || !READING_CALLS.has(request.call)) return null;
  // A receiver that has lost the right must still hand its messages back.
  if (request.call === 'settle' && request.settlements.every(({ action }) => action === 'release')) return null;
  for (const topic of state.bindingsOf(queue)) {
    const denied = denyRead(security, principal, topic);
    if (denied !== null) return denied;
  }
  return null;
}
