/** The rights that connections cannot check, because only the coordinator knows a queue's bindings and recorded user. */

import { addDeclarer, moveRights, runAsOf } from '../../src/access/indirect.ts';
import { Review } from '../../src/access/review.ts';
import type { Queue } from '../../src/delivery/queue.ts';
import type { Principal, Right } from '../../src/model/access.ts';
import type { Findings, ReviewQuery } from '../../src/model/delegations.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { QueueDeclaration, SingleQueueRequest } from '../../src/requests/queues.ts';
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

const rightsOf = ({ security, state, client }: Engine, queue: Queue): Right[] =>
  moveRights(
    security,
    queue.ref.name,
    ('topic' in queue.ref ? [queue.ref.topic] : state.bindingsOf(queue)).map((topic) => client.topics.get(topic)?.name),
    queue.settings.deadLetterTopic,
  );

/** The user that a declaration records: one that creates the queue, changes its dead-letter topic or asks for the same one. */
export function declaringUser(
  engine: Engine,
  queue: Queue | undefined,
  { settings }: QueueDeclaration,
  principal: Principal | undefined,
): Principal | undefined {
  const { security, deadLetters } = engine;
  const target = settings?.deadLetterTopic;
  if (queue === undefined || (target !== undefined && target !== queue.settings.deadLetterTopic))
    return runAsOf(security, principal);
  if (!target || deadLetters.definitionOf(queue) !== undefined) return undefined;
  return addDeclarer(security, queue.runAs, runAsOf(security, principal), rightsOf(engine, queue));
}

/** Named queues are left out, because their definitions hold their users. */
export function reviewUsers(engine: Engine, query: ReviewQuery): Findings {
  const review = new Review(engine.security, query);
  for (const queue of engine.state.queues.values()) {
    if (
      queue.extension !== undefined ||
      queue.settings.deadLetterTopic === '' ||
      engine.deadLetters.definitionOf(queue)
    )
      continue;
    const runAs = review.visit('group', queue.ref.name, queue.runAs, rightsOf(engine, queue));
    if (runAs !== undefined) engine.declare(queue.ref, {}, { runAs });
  }
  for (const extension of engine.extensions.values()) extension.review?.(review);
  return review.findings;
}
