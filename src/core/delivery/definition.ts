/** Decides changes to the definition of a named queue. */

import { failed, ok, type Result } from '../../model/faults.ts';
import { protectedQueue } from '../../model/operations/protection.ts';
import { jobQueueNameProblem } from '../../model/queues/job.ts';
import { keepSettingIn } from '../../model/queues/kept-jobs.ts';
import { deadLetterTopicOf, nativeSettings, needsIndex, type QueueDefinition } from '../../model/queues/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueSettings, wholeQueueSettingIn } from '../../model/queues/queue.ts';
import { queueLosses } from '../../model/queues/queue-losses.ts';
import { mergeQueueSettings } from '../../model/queues/queue-settings.ts';

export interface DefinitionChange extends Partial<Pick<QueueDefinition, 'settings' | 'share'>> {
  readonly create?: 'native' | 'share';
  readonly unset?: readonly string[];
}

const dropsExcess = ({ lengthMax, lengthBytesMax, overflow }: QueueSettings): boolean =>
  (lengthMax >= 0 || lengthBytesMax >= 0) && (overflow === 'drop-head' || overflow === 'drop-unsent');

export function redefine(current: QueueDefinition, change: DefinitionChange): Result<QueueDefinition> {
  const { name } = current;
  const isNew = current.kind === 'unused' && change.create !== undefined;
  const initial = isNew ? initialOf(name, change) : {};
  const settings = without({ ...initial.settings, ...current.settings, ...change.settings }, change.unset);
  const share = without({ ...initial.share, ...current.share, ...change.share }, change.unset);
  const kind = isNew ? (needsIndex(settings) ? 'indexed' : 'partition') : current.kind;
  if (current.kind !== 'unused' && settings.jobs && !current.settings.jobs)
    return failed('INVALID_SETTING', `queue ${name} exists and is not a job queue; delete it, or use another name`);
  if (keepSettingIn(settings) && !settings.jobs)
    return failed('INVALID_SETTING', `${keepSettingIn(settings)} needs a job queue, which ${name} is not`);
  if (kind === 'partition' && needsIndex(settings))
    return failed(
      'INVALID_SETTING',
      `${wholeQueueSettingIn(settings) ?? 'priorities and length limits'} must be set when queue ${name} is created`,
    );
  // Skipped messages count as consumed, so a joining worker must not replace the filter of the others.
  if (change.create !== undefined && !isNew && (settings.filter ?? '') !== (current.settings.filter ?? ''))
    return failed(
      'INVALID_SETTING',
      `queue ${name} has a different filter; alter the queue to change it for all workers`,
    );
  if (share.isolation === 'read_uncommitted' && (settings.ordered ?? 'none') !== 'none')
    return failed('INVALID_SETTING', `queue ${name} is ordered, so share.isolation.level must be read_committed`);
  const before = current.kind === 'unused' ? undefined : { ...QUEUE_DEFAULTS, ...current.settings };
  const checked = mergeQueueSettings(before, settings, kind !== 'partition');
  const [loss] = before?.protected && checked.ok ? queueLosses(before, checked.value) : [];
  if (loss !== undefined) return { ok: false, fault: protectedQueue(name, `no change may drop ${loss}`) };
  // The backlog of one key would make the queue drop the messages of the others.
  if (checked.ok && checked.value.keyConcurrencyMax > 0 && dropsExcess(checked.value))
    return failed(
      'INVALID_SETTING',
      `overflow must be reject-publish or reject-publish-dlx with keyConcurrencyMax and a length limit, got ${checked.value.overflow}`,
    );
  const unsuitable =
    checked.ok && checked.value.jobs
      ? (jobQueueNameProblem(name) ?? unsuitableForJobs(name, checked.value))
      : undefined;
  if (unsuitable !== undefined) return failed('INVALID_SETTING', `in job queue ${name}, ${unsuitable}`);
  return checked.ok ? ok({ name, kind, settings, share }) : checked;
}

/** These would let a job leave the queue without a final state. */
function unsuitableForJobs(name: string, settings: QueueSettings): string | undefined {
  const { filter, deadLetterTopic, deadLetterExpired, overflow } = settings;
  if (filter !== '') return 'filter must be empty';
  if (deadLetterTopic !== deadLetterTopicOf(name)) return `deadLetterTopic must be ${deadLetterTopicOf(name)}`;
  if (!deadLetterExpired) return 'deadLetterExpired must be true';
  return overflow === 'reject-publish' ? 'overflow must not be reject-publish; use reject-publish-dlx' : undefined;
}

function initialOf(name: string, { create, settings = {} }: DefinitionChange): DefinitionChange {
  if (create === 'share') return { share: { defaultIsolation: 'read_uncommitted' } };
  return { settings: nativeSettings(name, settings), share: { offsetReset: 'begin' } };
}

function without<T extends object>(values: T, names: readonly string[] = []): Partial<T> {
  return Object.fromEntries(Object.entries(values).filter(([name]) => !names.includes(name))) as Partial<T>;
}
