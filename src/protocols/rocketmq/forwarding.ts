/** A consumer forwards a message with the properties that it arrived with, including instructions that were carried out. */
import type { RocketMessage } from './records.ts';

const DELAYS = ['TIMER_DELAY_SEC', 'TIMER_DELAY_MS'];

/** The property that records a delivered message's elapsed delays. RocketMQ's TIMER_OUT_MS has the same purpose. */
export function spentTimerOf({ properties }: RocketMessage): { TIMER_SPENT: string } | undefined {
  if (!DELAYS.some((name) => properties.has(name))) return undefined;
  return { TIMER_SPENT: DELAYS.map((name) => properties.get(name)).join() };
}

/**
 * Deletes the delays that the sender has left unchanged, and the mark of another producer's transaction. A transactional
 * producer puts its own group into PGROUP. The system flags do not help, because clients derive them from TRAN_MSG.
 */
export function dropSpentInstructions({ properties }: RocketMessage, producerGroup: string): void {
  const spent = properties.get('TIMER_SPENT')?.split(',', DELAYS.length);
  for (const [index, name] of DELAYS.entries()) if (properties.get(name) === spent?.[index]) properties.delete(name);
  // A transaction of a gRPC producer has no PGROUP. Only a message that has been delivered has CLUSTER.
  const isForwarded = properties.has('PGROUP') ? properties.get('PGROUP') !== producerGroup : properties.has('CLUSTER');
  if (isForwarded) properties.delete('TRAN_MSG');
}
