/** Reviews the recorded users of mappings, mirrors, named queues, and the objects of the queue coordinators and schedulers. */

import { MIRROR_RIGHTS, mappingRights, moveRights } from '../../src/core/access/indirect.ts';
import { Review } from '../../src/core/access/review.ts';
import { isUserName, USER_NAME_RULE } from '../../src/core/access/rules.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { Findings, ReviewQuery } from '../../src/model/access/delegations.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { mirrorKeys, mirrorNamed, mirrorsOf } from '../../src/model/mirror/documents.ts';
import { MIRROR_DOCUMENTS } from '../../src/model/mirror/link.ts';
import { definitionOf, QUEUE_DOCUMENTS } from '../../src/model/queues/named-queue.ts';
import type { QueueReport } from '../../src/model/queues/queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { type Task, wait } from '../messaging/task.ts';
import { REVIEW_COMMAND } from '../queue-coordinator/contract.ts';
import { SCHEDULERS } from '../scheduler/contract.ts';
import { askCommand } from './ask-queue-coordinator.ts';
import { sourcesOf, updateDocument } from './named-queues/parts.ts';
import { queueCall } from './queues.ts';
import { allTopics, catalogStep, handle, handlerOf, type RequestContext } from './request-context.ts';
import { askScheduler } from './scheduling.ts';

/** Returns what it has found elsewhere. */
type Step = Task<Result<Findings | null>>;

export const delegations = handlerOf(function* (context, request: RequestOf<'delegations'>) {
  const { security } = context;
  const { call, assign: user, ...selection } = request;
  if (!security.enabled) return failed('INVALID_REQUEST', 'users are recorded only while auth.enabled is on');
  if (user !== undefined && selection.ofUser !== undefined)
    return failed('INVALID_REQUEST', 'ofUser cannot be used with assign');
  if (user !== undefined && !isUserName(user)) return failed('INVALID_REQUEST', USER_NAME_RULE);
  const account = user !== undefined && security.policy?.accounts.has(user);
  const assign: Principal | undefined =
    user === undefined ? undefined : { user, address: '', ...(account && { account }) };
  const review = new Review(security, { ...selection, assign });
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  const listed = yield* handle(context, queueCall, { call: 'listQueues' });
  if (!listed.ok) return listed;
  const steps = [
    ...actorSteps(context, review.query),
    ...mappingSteps(context, review, topics.value),
    ...mirrorSteps(context, review),
    ...definitionSteps(context, review, listed.value.queues),
  ];
  for (const step of steps.reverse()) {
    const result = yield* step;
    if (!result.ok) return result;
    if (result.value !== null) review.add(result.value);
  }
  return ok({ call, ...review.findings });
});

/** A change, which has no findings of its own. It starts with its step, so that its timeout counts from then. */
function* changeStep(change: () => Task<Result<unknown>>): Step {
  const changed = yield* change();
  return changed.ok ? ok(null) : changed;
}

function* actorSteps(context: RequestContext, review: ReviewQuery): Generator<Step> {
  for (const log of queueLogsInUse(context.metadata))
    yield askCommand(context, log, { extension: REVIEW_COMMAND, scope: '', command: review });
  for (const log of SCHEDULERS)
    yield wait((next) =>
      askScheduler(context, log, { call: 'countScheduled', review }, (reply) =>
        next(reply.ok ? ok((reply.value as ReplyOf<'countScheduled'>).findings ?? null) : reply),
      ),
    );
}

function* mappingSteps(context: RequestContext, review: Review, topics: readonly Topic[]): Generator<Step> {
  for (const { name, settings, mappedBy: current } of topics) {
    const rights = mappingRights(settings);
    const mappedBy = rights.length === 0 ? undefined : review.visit('mapping', name, current, rights);
    if (mappedBy !== undefined)
      yield changeStep(() => catalogStep(context, { type: 'alter', name, settings: {}, mappedBy }));
  }
}

function* definitionSteps(context: RequestContext, review: Review, parts: readonly QueueReport[]): Generator<Step> {
  const { security } = context;
  const sources = sourcesOf(context, parts);
  for (const { key } of context.metadata.documents.list(QUEUE_DOCUMENTS)) {
    const before = definitionOf(context.metadata.documents, key);
    const target = before.settings.deadLetterTopic;
    const runAs =
      target && review.visit('group', key, before.runAs, moveRights(security, key, sources.get(key) ?? [], target));
    if (!runAs) continue;
    const decide = () => {
      const current = definitionOf(context.metadata.documents, key);
      return current.settings.deadLetterTopic === target
        ? ok({ ...current, runAs })
        : failed('VERSION_CONFLICT', `queue ${key} has changed meanwhile; repeat the assignment`);
    };
    yield changeStep(() => updateDocument(context, { namespace: QUEUE_DOCUMENTS, key }, decide));
  }
}

/** A promoted mirror does nothing any more, so it needs no user. */
function* mirrorSteps(context: RequestContext, review: Review): Generator<Step> {
  const { documents } = context.metadata;
  for (const { name, id, state, runAs: before } of mirrorsOf(documents)) {
    const runAs = state !== 'promoted' && review.visit('mirror', name, before, MIRROR_RIGHTS);
    if (!runAs) continue;
    const decide = () => {
      const current = mirrorNamed(documents, name);
      return current?.id === id
        ? ok({ ...current, runAs })
        : failed('VERSION_CONFLICT', `mirror ${name} has changed meanwhile; repeat the assignment`);
    };
    const place = { namespace: MIRROR_DOCUMENTS, key: mirrorKeys.mirror(name) } as const;
    yield changeStep(() => updateDocument(context, place, decide));
  }
}
