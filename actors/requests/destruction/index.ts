/** The steps of every destructive call. */
import type { DestructiveCallName, RequestOf } from '../../../src/requests/request.ts';
import { runTask } from '../../messaging/task.ts';
import { type Done, type RequestContext, respondTo } from '../request-context.ts';
import { ADMINISTRATION } from './administration.ts';
import { GROUPS } from './groups.ts';
import { PROTOCOLS } from './protocols.ts';
import { QUEUES } from './queues.ts';
import { type Destruction, destroy } from './sequence.ts';
import { TOPICS } from './topics.ts';

const DESTRUCTIONS: { readonly [Call in DestructiveCallName]: Destruction<Call> } = {
  ...ADMINISTRATION,
  ...GROUPS,
  ...PROTOCOLS,
  ...QUEUES,
  ...TOPICS,
};

export function destructiveCall(context: RequestContext, request: RequestOf<DestructiveCallName>, done: Done): void {
  const steps = DESTRUCTIONS[request.call] as Destruction<DestructiveCallName>;
  runTask(destroy(context, request, steps), respondTo(done));
}
