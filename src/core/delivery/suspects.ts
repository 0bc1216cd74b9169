/**
 * Keeps a message that crashes its consumer from taking other messages with it. A consumer that crashes loses all its leases,
 * so a message that has lost a lease may be innocent. With one delivery left, such a message is a suspect.
 *
 * A suspect is delivered on its own, and a consumer works on only one at a time. A queue that would discard the suspect is
 * stricter: the consumer holds no other message of that queue meanwhile. The parts of a named queue do not know of each
 * other's leases, so `actors/requests/suspects.ts` asks the other parts to {@link makeWay} for a suspect.
 */
import type { Consumer } from './consumer.ts';
import type { Queue } from './queue.ts';
import type { Slot } from './window.ts';

export type Client = Pick<Consumer, 'owner' | 'holder' | 'reportsStarts'>;

/** A pause lasts at least this long, so that a consumer which takes its messages in order begins the suspect first. */
const PAUSE_MS = 500;

/** A job must have lost two leases, or one crash would make the long jobs of a worker run one after the other. */
export const isSuspect = (queue: Queue, { entry, deliveries, stalls }: Slot): boolean =>
  stalls > (queue.settings.jobs ? 1 : 0) && queue.isLastDelivery({ entry, deliveries: deliveries + 1 });

const discards = ({ settings }: Queue): boolean => settings.deadLetterTopic === '' && settings.poison === 'dead-letter';

/** A native worker is exempt, because it loses attempts only for the handlers that it has chosen to run side by side. */
export const isStrict = (queue: Queue, consumer: Client): boolean => discards(queue) && !consumer.reportsStarts;

/** A RocketMQ consumer has a new owner for each request and a connection to each node, so only its address identifies it. */
function isHeldBy(slot: Slot, { owner, holder }: Client): boolean {
  if (slot.state !== 'leased') return false;
  if (slot.owner === owner || (holder !== undefined && slot.holder === holder)) return true;
  return holder?.protocol === 'rocketmq' && slot.holder?.address === holder.address;
}

function leasedSuspects(queue: Queue): readonly Slot[] {
  const leased = queue.suspects?.filter(
    (slot) => slot.state === 'leased' && queue.window.get(slot.entry.position) === slot,
  );
  queue.suspects = leased?.length ? leased : null;
  return leased ?? [];
}

export const holdsSuspect = (queue: Queue, client: Client): boolean =>
  queue.suspects !== null && leasedSuspects(queue).some((slot) => isHeldBy(slot, client));

export function holdsAny(queue: Queue, client: Client): boolean {
  for (const slot of queue.window.counts.leased > 0 ? queue.window.slots : []) if (isHeldBy(slot, client)) return true;
  return false;
}

/**
 * A connection that has outlived the suspect's last lease did not crash. Some consumers retry a message by leaving it
 * unsettled, and would get only one last attempt per lease if they had to wait for each other.
 */
export const hasOutlived = (queue: Queue, { holder }: Client, suspect: Slot): boolean =>
  holder !== undefined && suspect.holder === holder && !discards(queue);

export function noteSuspect(queue: Queue, slot: Slot): void {
  queue.suspects = [...leasedSuspects(queue), slot];
}

/**
 * Called for a part of a named queue when the consumer is about to get a suspect of another part. Returns whether the suspect
 * must wait. In a strict queue, this part delivers only suspects to the consumer until it has held nothing here for a moment.
 */
export function makeWay(queue: Queue, client: Client, after: (ms: number, run: () => void) => void): boolean {
  if (!isStrict(queue, client)) return holdsSuspect(queue, client);
  const { owner } = client;
  const paused = queue.pausedOwners ?? new Map<string, 'asked' | 'ending'>();
  const review = (): void => {
    if (paused.get(owner) === 'asked' || holdsAny(queue, client)) {
      paused.set(owner, 'ending');
      after(PAUSE_MS, review);
    } else {
      paused.delete(owner);
      queue.wake();
    }
  };
  if (!paused.has(owner)) after(PAUSE_MS, review);
  queue.pausedOwners = paused.set(owner, 'asked');
  return holdsAny(queue, client);
}
