/** Reviews the recorded users of mappings, mirrors, named queues, and the objects of the queue coordinators and schedulers. */

import { MIRROR_RIGHTS, mappingRights, moveRights } from '../../src/core/access/indirect.ts';
import { Review } from '../../src/core/access/review.ts';
import { isUserName, USER_NAME_RULE } from '../../src/core/access/rules.ts';
import type { Principal, Security } from '../../src/model/access.ts';
import type { Findings, ReviewQuery } from '../../src/model/delegations.ts';
import { failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { mirrorKeys, mirrorNamed, mirrorsOf } from '../../src/model/mirror/documents.ts';
import { MIRROR_DOCUMENTS } from '../../src/model/mirror/link.ts';
import { definitionOf, QUEUE_DOCUMENTS } from '../../src/model/named-queue.ts';
import type { QueueReport } from '../../src/model/queue.ts';
import type { DocumentNamespace } from '../../src/model/state-kinds.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { DelegationsRequest } from '../../src/requests/delegations.ts';
import type { CountScheduledReply } from '../../src/requests/scheduling.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import { REVIEW_COMMAND } from '../queue-coordinator/contract.ts';
import { SCHEDULERS } from '../scheduler/contract.ts';
import { askCoordinator } from './ask-queue-coordinator.ts';
import { askQueues, sourcesOf, updateDocument } from './named-queues/parts.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';
import { askScheduler } from './scheduling.ts';

/** Ends by calling `next`, with what it has found elsewhere. */
type Step = (next: (result: Result<Findings | null>) => void) => void;

export function delegations(
  context: RequestContext,
  { call, assign: user, ...selection }: DelegationsRequest,
  done: Done,
): void {
  const { security } = context;
  if (!security.enabled) refuse(done, fault('INVALID_REQUEST', 'users are recorded only while auth.enabled is on'));
  else if (user !== undefined && selection.ofUser !== undefined)
    refuse(done, fault('INVALID_REQUEST', 'ofUser cannot be used with assign'));
  else if (user !== undefined && !isUserName(user)) refuse(done, fault('INVALID_REQUEST', USER_NAME_RULE));
  else {
    const account = user !== undefined && security.policy?.accounts.has(user);
    const assign: Principal | undefined =
      user === undefined ? undefined : { user, address: '', ...(account && { account }) };
    const review = new Review(security, { ...selection, assign });
    context.topics.list((topics) => {
      if (!topics.ok) return refuse(done, topics.fault);
      askQueues(context, [{ call: 'listQueues' }], done, (lists) => {
        const steps = [
          ...actorSteps(context, review.query),
          ...mappingSteps(context, review, topics.value),
          ...mirrorSteps(context, review),
          ...definitionSteps(
            context,
            security,
            review,
            lists.flatMap(({ queues }) => queues),
          ),
        ];
        const next: Parameters<Step>[0] = (result) => {
          if (!result.ok) return refuse(done, result.fault);
          if (result.value !== null) review.add(result.value);
          const step = steps.pop();
          if (step === undefined) done({ call, ...review.findings }, NO_HOLDS);
          else step(next);
        };
        next(ok(null));
      });
    });
  }
}

function* actorSteps(context: RequestContext, review: ReviewQuery): Generator<Step> {
  for (const log of queueLogsInUse(context.metadata))
    yield (next) =>
      askCoordinator(
        context,
        log,
        { call: 'queueCommand', extension: REVIEW_COMMAND, scope: '', command: review },
        (reply) => next(reply.ok ? ok((reply.value as { result: Findings }).result) : reply),
      );
  for (const log of SCHEDULERS)
    yield (next) =>
      askScheduler(context, log, { call: 'countScheduled', review }, (reply) =>
        next(reply.ok ? ok((reply.value as CountScheduledReply).findings ?? null) : reply),
      );
}

function* mappingSteps(context: RequestContext, review: Review, topics: readonly Topic[]): Generator<Step> {
  for (const { name, settings, mappedBy: current } of topics) {
    const rights = mappingRights(settings);
    const mappedBy = rights.length === 0 ? undefined : review.visit('mapping', name, current, rights);
    if (mappedBy === undefined) continue;
    const alter = { type: 'alter', name, settings: {}, mappedBy } as const;
    yield (next) =>
      askCatalog<'changed'>(context.actor, alter, context.monotonic() + RESPONSE_MS_MAX, (changed) =>
        next(changed.ok ? ok(null) : changed),
      );
  }
}

function* definitionSteps(
  context: RequestContext,
  security: Security,
  review: Review,
  parts: readonly QueueReport[],
): Generator<Step> {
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
    yield documentStep(context, QUEUE_DOCUMENTS, key, decide);
  }
}

/** A promoted mirror does nothing any more, so it needs no user. */
function* mirrorSteps(context: RequestContext, review: Review): Generator<Step> {
  const { documents } = context.metadata;
  for (const { name, id, state, runAs: before } of mirrorsOf(documents)) {
    const runAs = state !== 'promoted' && review.visit('mirror', name, before, MIRROR_RIGHTS);
    if (!runAs) continue;
    yield documentStep(context, MIRROR_DOCUMENTS, mirrorKeys.mirror(name), () => {
      const current = mirrorNamed(documents, name);
      return current?.id === id
        ? ok({ ...current, runAs })
        : failed('VERSION_CONFLICT', `mirror ${name} has changed meanwhile; repeat the assignment`);
    });
  }
}

function documentStep(
  context: RequestContext,
  namespace: DocumentNamespace,
  key: string,
  decide: () => Result<object>,
): Step {
  return (next) => {
    const refused: Done = (reply) => next(reply?.call === 'refused' ? { ok: false, fault: reply.fault } : ok(null));
    // The change may already be in place, and thousands of synchronous steps would overflow the stack.
    updateDocument(context, { namespace, key }, decide, refused, () =>
      context.actor.alarm(context.monotonic(), () => next(ok(null))),
    );
  };
}
