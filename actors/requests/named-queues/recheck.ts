/** The last step of a `receive`: withholds the messages for which the client has ceased to qualify during its wait. */
import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { ReceivedPart } from '../../../src/requests/calls/named-queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { gather } from '../../messaging/gather.ts';
import type { RequestContext } from '../request-context.ts';
import { askQueue } from './parts.ts';
import { verifySession } from './share-session.ts';

const CLOSING = fault('SHUTTING_DOWN', 'the connection is being closed');

export function recheck(
  context: RequestContext,
  { name, owner, session }: RequestOf<'receive'>,
  received: readonly ReceivedPart[],
  then: (parts: Result<ReceivedPart[]>) => void,
): void {
  const finish = (sessionFault: Fault | null, isWanted: (part: ReceivedPart) => boolean): void => {
    if (context.isClosing?.()) {
      // The response lets the connection end, and with it a release that waits for a moving coordinator.
      const released = gather<null>(received.length, () => then({ ok: false, fault: CLOSING }));
      for (const [index, part] of received.entries()) release(context, part, () => released(index, null));
      return;
    }
    const refusal = denyGroup(context, name, received) ?? sessionFault;
    const parts = received.flatMap((part) => {
      const isKept = refusal === null && isWanted(part);
      const denied = isKept ? denyTopics(context, part) : null;
      if (isKept && denied === null) return part;
      release(context, part);
      return denied === null ? [] : { queue: part.queue, messages: [], fault: denied };
    });
    then(refusal === null ? ok(parts) : { ok: false, fault: refusal });
  };
  if (session === undefined || context.isClosing?.()) finish(null, () => true);
  else
    verifySession(context, { group: name, member: owner, verifies: session }, (places) => {
      const keys = new Set(places.ok ? places.value.map(({ topic, partition }) => `${topic}/${partition}`) : []);
      finish(
        places.ok ? null : places.fault,
        ({ queue }) => 'topic' in queue && keys.has(`${queue.topic}/${queue.partition}`),
      );
    });
}

/** Returns messages that the client will not get, without counting the delivery. */
export function release(
  context: RequestContext,
  { queue, leases = [] }: Pick<ReceivedPart, 'queue' | 'leases'>,
  done = (): void => {},
): void {
  const settlements = leases.map(({ first, last, leaseId }) => ({ first, last, leaseId, action: 'release' as const }));
  if (settlements.length > 0) askQueue(context, { call: 'settle', queue, settlements }, done);
  else done();
}

function denyGroup(context: RequestContext, name: string, parts: readonly ReceivedPart[]): Fault | null {
  const principal = context.principal?.();
  if (principal === undefined) return null;
  const revoked = context.security.revoked(principal);
  // Retriable, because the client may be able to log in again.
  if (revoked !== null) return fault('UNAVAILABLE', revoked.message);
  // A coordinator on another node may have the new rules first.
  const reported = parts.find((part) => part.fault?.code === 'GROUP_DENIED')?.fault;
  return reported ?? context.security.authorize(principal, 'read', { type: 'group', name });
}

function denyTopics(context: RequestContext, { queue, messages }: ReceivedPart): Fault | null {
  let checked: TopicId | undefined;
  for (const { topic } of 'topic' in queue ? [queue] : messages) {
    const denied = topic === checked ? null : context.denyRead?.(topic);
    if (denied) return denied;
    checked = topic;
  }
  return null;
}
