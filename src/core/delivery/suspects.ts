/**
 * Keeps a message that crashes its consumer from taking other messages with it. A consumer that crashes loses all its leases,
 * so a message that has lost a lease may be innocent. With one delivery left, such a message is a suspect.
 *
 * A suspect is delivered on its own, with a **quiet time** on both sides: its consumer holds no message that it got within that
 * time, and gets no other until it has settled the suspect or that time has passed. The parts of a named queue do not know of
 * each other's leases, so `actors/requests/suspects.ts` asks the other parts to {@link makeWay}.
 */
import type { RecordOrigin } from '../../model/components/plugins.ts';
import type { Consumer } from './consumer.ts';
import type { Queue } from './queue.ts';
import { type LeasedSuspect, postponedLeases, type Slot } from './window.ts';

export type Client = Pick<Consumer, 'owner' | 'holder'>;

/** The quiet time is limited, or one crash could make the long jobs of a worker run one after the other. */
const QUIET_MS = { perLostLease: 10_000, max: 60_000 };
/** A pause ends after one to two of these periods, unless it is asked for again. */
export const PAUSE_MS = 500;

/** The holders whose connections are open, of those that have timed leases. */
export const connectedHolders = new WeakSet<RecordOrigin>();

export const isSuspect = (queue: Queue, { entry, deliveries, stalls }: Slot): boolean =>
  stalls > 0 && queue.isLastDelivery({ entry, deliveries: deliveries + 1 });

/**
 * It has no limit if a failure would discard the suspect. Otherwise it is 0 if the last holder is still connected, because that
 * one has not crashed. Some consumers retry a message by leaving it unsettled, and must not be stopped for it.
 */
export function quietMsOf({ settings }: Queue, { stalls, holder }: Slot): number {
  if (settings.deadLetterTopic === '' && settings.poison === 'dead-letter') return Number.MAX_SAFE_INTEGER;
  return holder && connectedHolders.has(holder) ? 0 : Math.min(QUIET_MS.max, stalls * QUIET_MS.perLostLease);
}

/** A RocketMQ consumer has a new owner for each request and a connection to each node, so only its address identifies it. */
function isHeldBy(slot: Slot, { owner, holder }: Client): boolean {
  if (slot.state !== 'leased' || postponedLeases.get(slot) === slot.leaseId) return false;
  if (slot.owner === owner || (holder !== undefined && slot.holder === holder)) return true;
  return holder?.protocol === 'rocketmq' && slot.holder?.address === holder.address;
}

/** The suspects that the client holds, as far as their quiet time lasts. */
export function suspectsOf(queue: Queue, client: Client, now: number): LeasedSuspect[] {
  const { window, suspects } = queue;
  const current = (suspects ?? []).filter(
    ({ slot, until }) => until > now && slot.state === 'leased' && window.get(slot.entry.position) === slot,
  );
  queue.suspects = current.length > 0 ? current : null;
  return current.filter(({ slot }) => isHeldBy(slot, client));
}

/** Whether the client holds a message that it has got after this time. A lease's id is the time at which it began. */
export function holdsSince({ window }: Queue, client: Client, since: number): boolean {
  for (const slot of window.counts.leased > 0 ? window.slots : [])
    if (slot.leaseId > since && isHeldBy(slot, client)) return true;
  return false;
}

/**
 * Called for a part of a named queue when the consumer is about to get a suspect of another part, or has got one. This part then
 * delivers only suspects to the consumer, until that has held nothing recent here for a moment. Returns whether it does now.
 */
export function makeWay(
  queue: Queue,
  client: Client,
  quietMs: number,
  now: number,
  after: (ms: number, run: (now: number) => void) => void,
): boolean {
  const { owner } = client;
  const isBusy = (at: number): boolean =>
    suspectsOf(queue, client, at).length > 0 || holdsSince(queue, client, at - quietMs);
  const paused = queue.pausedOwners ?? new Map<string, 'asked' | 'ending'>();
  const review = (at: number): void => {
    if (paused.get(owner) === 'asked' || isBusy(at)) {
      paused.set(owner, 'ending');
      after(PAUSE_MS, review);
    } else {
      paused.delete(owner);
      queue.wake();
    }
  };
  if (!paused.has(owner)) after(PAUSE_MS, review);
  queue.pausedOwners = paused.set(owner, 'asked');
  return isBusy(now);
}
