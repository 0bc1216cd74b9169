/** A node accepts connections a moment before it has loaded its metadata. Some requests must not be decided without it. */
import { fault } from '../../src/model/faults.ts';
import type { CallName } from '../../src/requests/request.ts';
import { type Done, type RequestContext, refuse } from './request-context.ts';

const LOAD_WAIT_MS_MAX = 5_000;
const LOAD_CHECK_MS = 20;

/** Without the metadata, nothing would seem to be protected, owned by a component, mirrored or kept for undo. */
export const NEEDS_METADATA: ReadonlySet<CallName> = new Set([
  ...(['undo', 'mirror', 'amqp', 'alterSettings', 'alterDefaults'] as const),
  ...(['deleteTopic', 'alterTopic', 'deleteRecords'] as const),
  ...(['deleteGroup', 'resetGroup', 'dropOffsets', 'commitOffsets'] as const),
  ...(['deleteQueue', 'purgeQueue', 'resetQueue', 'removeMessages', 'dropQueue'] as const),
]);

export function whenLoaded(context: RequestContext, done: Done, serve: () => void): void {
  const deadline = context.monotonic() + LOAD_WAIT_MS_MAX;
  const attempt = (): void => {
    const now = context.monotonic();
    if (context.metadata.loaded) serve();
    else if (now >= deadline) refuse(done, fault('UNAVAILABLE', 'the node is starting'));
    else context.actor.alarm(now + LOAD_CHECK_MS, attempt);
  };
  attempt();
}
