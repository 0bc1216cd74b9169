/** Sends requests to the parts of a named queue, and updates metadata documents. */

import type { Principal } from '../../../src/model/access/access.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { DocumentNamespace } from '../../../src/model/metadata/state-kinds.ts';
import type { QueueReport } from '../../../src/model/queues/queue.ts';
import type { QueueRequest } from '../../../src/requests/calls/queues.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import { askCatalog } from '../../messaging/ask-catalog.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { queueCall } from '../queues.ts';
import {
  allowanceOf,
  type Done,
  gatherWhole,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
  resultOf,
} from '../request-context.ts';

/** Time for the winner of a conflict to become visible on this shard. */
const CONFLICT_RETRY_MS = 20;

export function askQueue<R extends QueueRequest>(
  context: RequestContext,
  request: R,
  then: (reply: Result<ReplyOf<R['call']>>) => void,
): void {
  queueCall(context, request, (reply) => then(resultOf<R['call']>(reply)));
}

/** Calls `then` if all requests succeed; otherwise rejects the client's request. */
export function askQueues<R extends QueueRequest>(
  context: RequestContext,
  requests: readonly R[],
  done: Done,
  then: (replies: readonly ReplyOf<R['call']>[]) => void,
): void {
  const settle = gatherWhole(requests.length, done, then);
  for (const [index, request] of requests.entries()) askQueue(context, request, (reply) => settle(index, reply));
}

/** The parts of one native queue, or of all. */
export function* listParts(context: RequestContext, name?: string): Task<Result<readonly QueueReport[]>> {
  const request = { call: 'listQueues', brief: true, ...(name !== undefined && { name }) } as const;
  const listed = yield* wait<Result<ReplyOf<'listQueues'>>>((resume) => askQueue(context, request, resume));
  return listed.ok ? ok(listed.value.queues) : listed;
}

export const consumes = ({ queue, bindings }: QueueReport, topic: TopicId): boolean =>
  'topic' in queue ? queue.topic === topic : bindings.includes(topic);

/** The topics of each named queue. A deleted topic has no name. */
export function sourcesOf(
  { metadata }: RequestContext,
  parts: readonly QueueReport[],
): Map<string, (string | undefined)[]> {
  const topics = new Map<string, Set<TopicId>>();
  for (const { queue, bindings } of parts) {
    const own = topics.get(queue.name) ?? new Set();
    for (const topic of 'topic' in queue ? [queue.topic] : bindings) own.add(topic);
    topics.set(queue.name, own);
  }
  return new Map([...topics].map(([name, own]) => [name, [...own].map((topic) => metadata.topic(topic)?.name)]));
}

interface DocumentPlace {
  readonly namespace: DocumentNamespace;
  readonly key: string;
  readonly principal?: Principal;
}

/** {@link updateDocument} as a step of a task. */
export const documentStep = (
  context: RequestContext,
  place: DocumentPlace,
  decide: () => Result<object>,
): Task<Result<unknown>> =>
  wait((resume) =>
    updateDocument(
      context,
      place,
      decide,
      (refusal) => resume(resultOf(refusal)),
      () => resume(ok(null)),
    ),
  );

/** Writes the value that `decide` derives from the current metadata, and decides again after a concurrent write. */
export function updateDocument<T>(
  context: RequestContext,
  { namespace, key, principal }: DocumentPlace,
  decide: () => Result<T | null>,
  done: Done,
  then: (value: T | null) => void,
): void {
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const attempt = (): void => {
    const current = context.metadata.documents.get(namespace, key);
    const decided = decide();
    const json = decided.ok && decided.value !== null ? JSON.stringify(decided.value) : null;
    if (!decided.ok) refuse(done, decided.fault);
    else if (json === (current?.json ?? null)) then(decided.value);
    else {
      const writes = [{ key, json, ifVersion: current?.version ?? 0 }];
      const allowance = allowanceOf(context, principal);
      askCatalog(context.actor, { type: 'writeDocuments', namespace, writes, allowance }, deadline, (written) => {
        const retryAt = context.monotonic() + CONFLICT_RETRY_MS;
        if (written.ok) then(decided.value);
        else if (written.fault.code === 'VERSION_CONFLICT' && retryAt < deadline) context.actor.alarm(retryAt, attempt);
        else refuse(done, written.fault);
      });
    }
  };
  attempt();
}
