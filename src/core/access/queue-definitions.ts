/** Applies the rule for indirect access to the dead-letter settings of a named queue. */
import type { Principal, Security } from '../../model/access/access.ts';
import { ok, type Result } from '../../model/faults.ts';
import { resultsTopicOf } from '../../model/queues/job.ts';
import { KEEP_NAMES } from '../../model/queues/kept-jobs.ts';
import { deadLetterTopicOf, type QueueDefinition } from '../../model/queues/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueSettings } from '../../model/queues/queue.ts';
import { addDeclarer, denyIndirect, moveRights, runAsOf } from './indirect.ts';

export interface Redefinition {
  readonly current: QueueDefinition;
  readonly next: QueueDefinition;
  /** What the request has asked for. */
  readonly change: { readonly create?: 'native' | 'share'; readonly settings?: Partial<QueueSettings> };
}

/** The settings that choose the dead-letter topic, send messages there that no worker has failed on, or remove them. */
const DEAD_LETTER_SETTINGS = [
  'deadLetterTopic',
  'deadLetterExpired',
  'messageTtlMs',
  'leaseMs',
  'lengthMax',
  'lengthBytesMax',
  'overflow',
  ...KEEP_NAMES,
] as const;

/**
 * Checks a change of the dead-letter settings, and records its user. The user who chose the dead-letter topic stays
 * until that changes. Users who ask for the same topic are recorded beside it.
 * @param sources the topics of the queue.
 */
export function delegate(
  security: Security,
  principal: Principal | undefined,
  { current, next, change }: Redefinition,
  sources: readonly (string | undefined)[],
): Result<QueueDefinition> {
  const target = next.settings.deadLetterTopic;
  if (!target) return ok(next);
  const caller = runAsOf(security, principal);
  const results = next.settings.jobs ? moveRights(security, next.name, [], resultsTopicOf(next.name)) : [];
  const rights = moveRights(security, next.name, sources, target);
  // Workers create queues without asking for the default topic, so a missing allow rule only parks their dead letters.
  const isDefault = change.settings?.deadLetterTopic === undefined && target === deadLetterTopicOf(next.name);
  const needed = rights.map((right) => (isDefault && right.action === 'write' ? { ...right, implied: true } : right));
  const refusal = changesDeadLetters(current, next) ? denyIndirect(security, caller, [...needed, ...results]) : null;
  if (refusal !== null) return { ok: false, fault: refusal };
  const joins =
    asksForSameTarget({ current, next, change }) && denyIndirect(security, caller, [...rights, ...results]) === null;
  const declarers = joins
    ? addDeclarer(security, current.runAs, caller, [...moveRights(security, next.name, [], target), ...results])
    : undefined;
  const runAs = target === current.settings.deadLetterTopic ? (declarers ?? current.runAs) : caller;
  return ok(runAs === undefined ? next : { ...next, runAs });
}

/** Whether {@link delegate} depends on the topics that the queue already has. */
export const needsSources = (security: Security, redefinition: Redefinition): boolean =>
  changesDeadLetters(redefinition.current, redefinition.next) || isAbandoned(security, redefinition);

const changesDeadLetters = ({ settings: before }: QueueDefinition, { settings: after }: QueueDefinition): boolean =>
  DEAD_LETTER_SETTINGS.some((name) => (before[name] ?? QUEUE_DEFAULTS[name]) !== (after[name] ?? QUEUE_DEFAULTS[name]));

function asksForSameTarget({ current: { name, settings }, change }: Redefinition): boolean {
  const asked = change.settings?.deadLetterTopic ?? (change.create === 'native' ? deadLetterTopicOf(name) : undefined);
  return asked !== undefined && asked === settings.deadLetterTopic;
}

function isAbandoned(security: Security, redefinition: Redefinition): boolean {
  const { name, settings, runAs } = redefinition.current;
  if (runAs === undefined || !asksForSameTarget(redefinition)) return false;
  return denyIndirect(security, runAs, moveRights(security, name, [], settings.deadLetterTopic ?? '')) !== null;
}
