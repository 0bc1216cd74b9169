/**
 * What a running component owns changes only through it. It keeps its offsets and its state in memory, so it would
 * overwrite a change from outside, or work against it. Each refusal names the command that makes the change safe.
 */

import { type Fault, type FaultCode, fault } from '../faults.ts';
import type { Documents } from '../metadata/documents.ts';
import { retryTopicOf } from '../queues/named-queue.ts';
import {
  type Component,
  componentsOf,
  consumesTopic,
  mayBeOwned,
  startCommandOf,
  stopCommandOf,
  titleOf,
} from './components.ts';

/** The commands are in the message, because Kafka's clients and the HTTP API's callers may not show the hint. */
export const whileRunning = (code: FaultCode, subject: string, owner: Component): Fault => ({
  ...fault(code, `${subject} belongs to the running ${titleOf(owner)}; first run "${stopCommandOf(owner)}"`),
  hint: `After the change, continue with "${startCommandOf(owner)}".`,
});

/** For a reset, a deletion, a commit or a new member. */
export function groupRefusal(documents: Documents, group: string, code: FaultCode): Fault | null {
  const owner = componentsOf(documents).ownerOfGroup(group);
  return owner?.isEnabled ? whileRunning(code, `group ${group}`, owner) : null;
}

/**
 * For a write to a topic, or a deletion of its records.
 * @param transaction the writer's transactional id. A component writes its state under ids that start with its group.
 */
export function stateRefusal(documents: Documents, topic: string, transaction = ''): Fault | null {
  const owner = mayBeOwned(topic) ? componentsOf(documents).ownerOfState(topic) : undefined;
  if (!owner?.isEnabled || transaction === owner.group || transaction.startsWith(`${owner.group}/`)) return null;
  return whileRunning('TOPIC_DENIED', `topic ${topic}`, owner);
}

const RESET_MARK = 'callboard.reset=';

/**
 * The metadata for an offset that an operator commits. A connector whose target stores offsets itself must tell such an
 * offset from one that merely lags after a crash or a restore. Its own next commit removes the mark.
 */
export const resetMetadata = (documents: Documents, group: string, now: number): string =>
  componentsOf(documents).declaredFor(group)?.kind === 'connector' ? `${RESET_MARK}${Math.floor(now)}` : '';

/** When the offset with this metadata was set by an operator. */
export const resetTimeOf = (metadata = ''): number | undefined =>
  (metadata.startsWith(RESET_MARK) && Number(metadata.slice(RESET_MARK.length))) || undefined;

/** A component follows neither the pause of a group nor its rate limits. */
export function groupLimitRefusal(documents: Documents, group: string): Fault | null {
  const owner = componentsOf(documents).ownerOfGroup(group);
  if (owner === undefined) return null;
  return {
    ...fault('INVALID_REQUEST', `group ${group} belongs to the ${titleOf(owner)}, which takes no limits of a group`),
    hint: owner.isEnabled ? `To stop it, run "${stopCommandOf(owner)}".` : 'It is stopped already.',
  };
}

/** For a redrive, which resolves the dead letters that it moves. */
export function unreadRefusal(documents: Documents, topic: string): Fault | null {
  const suffix = retryTopicOf('');
  if (!topic.endsWith(suffix)) return null;
  const former = componentsOf(documents).declaredFor(topic.slice(0, -suffix.length));
  if (former === undefined || (consumesTopic(former, topic) && !former.isAbsent)) return null;
  const reason = former.isRemoved ? 'has been removed' : former.isAbsent ? 'is on no live node' : 'consumes no topics';
  return {
    ...fault('INVALID_REQUEST', `nothing reads ${topic}, because the ${titleOf(former)} ${reason}`),
    hint: `Bring the ${titleOf(former)} back first, or redrive to another topic with "--to TOPIC".`,
  };
}
