/**
 * Decides how many attempts a message gets. A dead letter lets the later messages of its key pass, so by default a message
 * is only given up if that loses no order, or if a caller learns of it.
 */
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Fault } from '../../model/faults.ts';
import { tickFailuresOf } from './alarm-set.ts';
import { awaitsReply } from './outputs.ts';
import type { KeyedTools } from './tools.ts';

const UNLIMITED = Number.POSITIVE_INFINITY;

/** True for an ask, and for the tick of a repeating alarm, whose next tick does the same work. */
export const mayBeGivenUp = (tools: KeyedTools, message: ReceivedMessage): boolean =>
  awaitsReply(tools, message) || tickFailuresOf(tools, message) !== undefined;

/** @param refusal set if a topic has refused the handler's output. A caller is told of a full topic, but not of a failover. */
export function attemptsMaxOf(tools: KeyedTools, message: ReceivedMessage, refusal?: Fault): number {
  const isFull = refusal?.code === 'QUEUE_FULL' || refusal?.code === 'DISK_FULL';
  if (isFull ? !awaitsReply(tools, message) : refusal?.retryable) return UNLIMITED;
  const isLimited = tools.behavior.retry?.deliveriesMax !== undefined || mayBeGivenUp(tools, message);
  return isLimited ? tools.plan.deliveriesMax : UNLIMITED;
}
