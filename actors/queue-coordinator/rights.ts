/**
 * The rights that connections cannot check, because only the coordinator knows a queue's bindings and recorded user, and
 * when a request has finished waiting.
 */

import { addDeclarer, denyIndirect, moveRights, onTopic, runAsOf } from '../../src/core/access/indirect.ts';
import { Review } from '../../src/core/access/review.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { CLUSTER, type Principal, type Right } from '../../src/model/access/access.ts';
import type { Findings, ReviewQuery } from '../../src/model/access/delegations.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { ROCKETMQ_RETRY_PREFIX } from '../../src/model/queues/named-queue.ts';
import type { QueueDeclaration, SingleQueueRequest } from '../../src/requests/calls/queues.ts';
import { rulesOf } from '../../src/requests/request.ts';
import { denyRead } from '../requests/request-guard.ts';
import type { QueueCoordinatorRequest } from './contract.ts';
import type { Moves, Queues, StateWriter } from './roles.ts';

/** A receiver that has lost the right must still hand its messages back. */
const actionOf = (request: SingleQueueRequest): Right['action'] | null =>
  request.call === 'settle' && request.settlements.every(({ action }) => action === 'release')
    ? null
    : (rulesOf(request).coordinatorNeeds ?? null);

/** Returns the reason if a request has lost its rights since its sender checked them. */
export type Recheck = () => Fault | null;

/** Only rules that are newer than the sender's count, so a coordinator whose metadata lags refuses no new user. */
export function recheckOf(engine: Queues, { ask, principal, rightsVersion }: QueueCoordinatorRequest): Recheck {
  if (rightsVersion === undefined || !('queue' in ask)) return () => null;
  const { security } = engine;
  // A login may be renewed during a long poll, so the connection checks its expiry when the messages arrive.
  const expiresAt =
    (ask.call === 'acquire' || ask.call === 'awaitJobs' ? undefined : principal?.expiresAt) ?? Number.POSITIVE_INFINITY;
  let allowedUnder = rightsVersion;
  return () => {
    const { version } = security;
    if (version <= allowedUnder && engine.now < expiresAt) return null;
    const denied = denyIndirect(security, principal, neededBy(engine, ask));
    if (denied === null) allowedUnder = Math.max(allowedUnder, version);
    // Retriable, because the client may be able to log in again.
    return denied && principal && security.revoked(principal) ? fault('UNAVAILABLE', denied.message) : denied;
  };
}

function neededBy({ state, security }: Queues, request: SingleQueueRequest): Right[] {
  const namesOf = (topics: readonly TopicId[]): string[] =>
    [...new Set(topics)].flatMap((topic) => security.topic(topic)?.name ?? []);
  if (request.call === 'enqueue')
    return namesOf(request.messages.map(({ topic }) => topic)).map((name) => onTopic('write', name));
  if (request.call === 'addJobs' || request.call === 'confirmJobs')
    return namesOf([request.topic]).map((name) => onTopic('write', name));
  const action = actionOf(request);
  if (action === null) return [];
  const ref = request.queue;
  if (!('topic' in ref) && ref.extension !== undefined) return [{ ...CLUSTER, action: 'alter' }];
  const queue = state.find(ref);
  const topics = 'topic' in ref ? [ref.topic] : queue === undefined ? [] : state.bindingsOf(queue);
  const isPop = request.call === 'acquire' && request.declare?.principal !== undefined;
  return [
    { action, type: 'group', name: ref.name },
    ...namesOf(topics).map((name) => onTopic('read', name, isPop && isRetryTopic(name))),
  ];
}

/** RocketMQ clients may read such a topic with the right on its group, which their connection checks. */
const isRetryTopic = (name: string): boolean => name.startsWith(ROCKETMQ_RETRY_PREFIX);

export function checkBoundTopics(
  { security, state }: Queues,
  queue: Queue,
  request: SingleQueueRequest,
  principal: Principal,
): Fault | null {
  if ('topic' in queue.ref || actionOf(request) === null) return null;
  for (const topic of state.bindingsOf(queue)) {
    const denied = denyRead(security, principal, topic);
    if (denied !== null) return denied;
  }
  return null;
}

const rightsOf = ({ security, state, client }: Queues, queue: Queue): Right[] =>
  moveRights(
    security,
    queue.ref.name,
    ('topic' in queue.ref ? [queue.ref.topic] : state.bindingsOf(queue)).map((topic) => client.topics.get(topic)?.name),
    queue.settings.deadLetterTopic,
  );

/** The user that a declaration records: one that creates the queue, changes its dead-letter topic or asks for the same one. */
export function declaringUser(
  engine: Moves,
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
export function reviewUsers(engine: Moves & StateWriter, query: ReviewQuery): Findings {
  const review = new Review(engine.security, query);
  for (const queue of engine.state.visible()) {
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
