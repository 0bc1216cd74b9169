/** A node accepts connections a moment before it has loaded its metadata. Some requests must not be decided without it. */
import { fault } from '../../src/model/faults.ts';
import { type Done, type RequestContext, refuse } from './request-context.ts';

const LOAD_WAIT_MS_MAX = 5_000;
const LOAD_CHECK_MS = 20;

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
