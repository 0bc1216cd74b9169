/**
 * Work on all the queues or bindings of a virtual host, spread over turns so that other clients are served meanwhile.
 *
 * After a crash in the middle of applying a policy, a `reconfiguring` record tells the successor to go on.
 */
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

export const ITEMS_PER_STEP = 500;

/**
 * Takes the first step at once. Each further one waits for a commit, so the records do not pile up.
 * @param work yields after each item.
 */
export function inSteps(host: ExtensionHost, work: Iterator<unknown>, done?: () => void): void {
  let left = ITEMS_PER_STEP;
  while (left > 0 && !work.next().done) left--;
  if (left > 0) done?.();
  else host.whenCommitted(() => inSteps(host, work, done));
}
