/** Sends requests to the parts of a named queue, and updates metadata documents. */

import type { Principal } from '../../../src/model/access/access.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { DocumentNamespace } from '../../../src/model/metadata/state-kinds.ts';
import type { QueueReport } from '../../../src/model/queues/queue.ts';
import type { QueueRequest } from '../../../src/requests/calls/queues.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { queueCall } from '../queues.ts';
import {
  allOk,
  allowanceOf,
  catalogStep,
  handle,
  pause,
  RESPONSE_MS_MAX,
  type RequestContext,
  resultOf,
  together,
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

/** Sends the requests at the same time, and fails if any of them does. */
export function* askQueues(context: RequestContext, requests: readonly QueueRequest[]): Task<Result<unknown>> {
  return allOk(yield* together(requests.map((request) => handle(context, queueCall, request))));
}

/** The parts of one native queue, or of all. */
export function* listParts(context: RequestContext, name?: string): Task<Result<readonly QueueReport[]>> {
  const request = { call: 'listQueues', brief: true, ...(name !== undefined && { name }) } as const;
  const listed = yield* handle(context, queueCall, request);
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

/** Writes the value that `decide` derives from the current metadata, and decides again after a concurrent write. */
export function* updateDocument<T>(
  context: RequestContext,
  { namespace, key, principal }: DocumentPlace,
  decide: () => Result<T | null>,
): Task<Result<T | null>> {
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  for (;;) {
    const current = context.metadata.documents.get(namespace, key);
    const decided = decide();
    if (!decided.ok) return decided;
    const json = decided.value === null ? null : JSON.stringify(decided.value);
    if (json === (current?.json ?? null)) return decided;
    const writes = [{ key, json, ifVersion: current?.version ?? 0 }];
    const allowance = allowanceOf(context, principal);
    const written = yield* catalogStep(context, { type: 'writeDocuments', namespace, writes, allowance }, deadline);
    if (written.ok) return decided;
    if (written.fault.code !== 'VERSION_CONFLICT' || context.monotonic() + CONFLICT_RETRY_MS >= deadline)
      return written;
    yield* pause(context, CONFLICT_RETRY_MS);
  }
}
