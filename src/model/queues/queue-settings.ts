/** Validation of queue settings, and the retry delays that they define. */

import { quoteShort } from '../../base/text.ts';
import { compileFilter, FILTER_CHARS_MAX } from '../../filter/filter.ts';
import { failed, ok, type Result } from '../faults.ts';
import { checkName, isInternal } from '../topics/topic.ts';
import { type Backoff, QUEUE_DEFAULTS, type QueueSettings, wholeQueueSettingIn } from './queue.ts';

/** Longest lease and longest retry delay. */
export const LEASE_MS_MAX = 7 * 24 * 3_600_000;
/** Each unacked message costs about 200 bytes of heap. */
export const UNACKED_MAX = 100_000;
export const PRIORITY_MAX = 255;
const BACKOFF_STEPS_MAX = 64;

type Rule = readonly [allowed: string, check: (value: unknown) => boolean];

export const isIntegerIn = (value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): boolean =>
  Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max;

const integer = (min: number, max: number): Rule => [
  `a whole number from ${min} to ${max}`,
  (value) => isIntegerIn(value, min, max),
];
const limit = (min: number): Rule => [
  `-1 or a whole number of at least ${min}`,
  (value) => value === -1 || isIntegerIn(value, min),
];
const choice = (...values: unknown[]): Rule => [values.join(' or '), (value) => values.includes(value)];
const rate: Rule = [
  '-1 or a positive number',
  (value) => value === -1 || (Number.isFinite(value) && (value as number) > 0),
];

function isBackoff(value: unknown): boolean {
  const backoff = value as Backoff | null;
  const isDelay = (ms: unknown): boolean => isIntegerIn(ms, 0, LEASE_MS_MAX);
  if (backoff?.type === 'fixed') return isDelay(backoff.delayMs);
  if (backoff?.type === 'exponential')
    return isDelay(backoff.maxMs) && isIntegerIn(backoff.initialMs, 1, backoff.maxMs);
  if (backoff?.type !== 'list' || !Array.isArray(backoff.delaysMs)) return false;
  return isIntegerIn(backoff.delaysMs.length, 1, BACKOFF_STEPS_MAX) && backoff.delaysMs.every(isDelay);
}

const RULES: Record<keyof QueueSettings, Rule> = {
  leaseMs: integer(1, LEASE_MS_MAX),
  deliveriesMax: limit(1),
  unackedMax: integer(1, UNACKED_MAX),
  backoff: [
    `fixed (delayMs), exponential (initialMs up to maxMs) or a list (1 to ${BACKOFF_STEPS_MAX} delaysMs), with delays of at most ${LEASE_MS_MAX} ms`,
    isBackoff,
  ],
  deadLetterTopic: [
    'empty or a topic name',
    (value) => value === '' || (checkName('topic', value).ok && !isInternal(value as string)),
  ],
  deadLetterExpired: choice(true, false),
  messageTtlMs: limit(0),
  ordered: choice('none', 'key', 'all'),
  poison: choice('dead-letter', 'park', 'block'),
  paused: choice(true, false),
  protected: choice(true, false),
  messagesPerSecondMax: rate,
  bytesPerSecondMax: rate,
  singleActiveConsumer: choice(true, false),
  filter: [
    `at most ${FILTER_CHARS_MAX} characters`,
    (value) => typeof value === 'string' && value.length <= FILTER_CHARS_MAX,
  ],
  priorityMax: integer(0, PRIORITY_MAX),
  lengthMax: limit(0),
  lengthBytesMax: limit(0),
  overflow: choice('drop-head', 'drop-unsent', 'reject-publish', 'reject-publish-dlx'),
  concurrencyMax: limit(1),
  keyConcurrencyMax: limit(1),
  rateMax: limit(1),
  rateWindowMs: integer(1, LEASE_MS_MAX),
  jobs: choice(true, false),
  keepCompletedMax: limit(0),
  keepCompletedMs: limit(0),
  keepFailedMax: limit(0),
  keepFailedMs: limit(0),
};

export const allowedQueueValues = (name: keyof QueueSettings): string => RULES[name][0];

/**
 * Applies a change to a queue's settings. Returns `current` itself if nothing changes.
 * @param current undefined for a new queue.
 */
export function mergeQueueSettings(
  current: QueueSettings | undefined,
  change: Partial<QueueSettings>,
  indexed: boolean,
  reorders = false,
): Result<QueueSettings> {
  let merged = current ?? QUEUE_DEFAULTS;
  for (const [name, value] of Object.entries(change) as [keyof QueueSettings, unknown][]) {
    if (!Object.hasOwn(RULES, name))
      return failed(
        'INVALID_SETTING',
        `unknown queue setting ${quoteShort(name)}; known are ${Object.keys(RULES).join(', ')}`,
      );
    if (value === undefined || value === merged[name]) continue;
    const [allowed, check] = RULES[name];
    const text = JSON.stringify(value);
    if (!check(value)) return failed('INVALID_SETTING', `${name} must be ${allowed}, got ${text.slice(0, 80)}`);
    if (current !== undefined && ((name === 'ordered' && !reorders) || name === 'priorityMax' || name === 'jobs'))
      return failed('INVALID_SETTING', `${name} is ${current[name]} and cannot be changed; delete the queue first`);
    if (text !== JSON.stringify(merged[name])) merged = { ...merged, [name]: value };
  }
  if (!indexed && (merged.priorityMax > 0 || merged.lengthMax >= 0 || merged.lengthBytesMax >= 0))
    return failed('INVALID_SETTING', 'priorityMax, lengthMax and lengthBytesMax need an indexed queue');
  if (merged.priorityMax > 0 && merged.ordered !== 'none')
    return failed('INVALID_SETTING', 'an ordered queue cannot have priorities');
  if (!indexed && wholeQueueSettingIn(merged))
    return failed('INVALID_SETTING', `${wholeQueueSettingIn(merged)} needs an indexed queue`);
  if (merged.keyConcurrencyMax > 0 && merged.ordered !== 'none')
    return failed('INVALID_SETTING', 'an ordered queue cannot have keyConcurrencyMax');
  const filter = compileFilter(merged.filter === current?.filter ? '' : merged.filter);
  return filter.ok ? ok(merged) : failed('INVALID_SETTING', filter.fault.message);
}

/** The settings that differ from the defaults, which are therefore part of the storage format. */
export function overriddenSettings(settings: QueueSettings): Partial<QueueSettings> {
  return Object.fromEntries(
    Object.entries(settings).filter(([name, value]) => value !== QUEUE_DEFAULTS[name as keyof QueueSettings]),
  );
}

/**
 * The delay after a message's nth failed delivery. Exponential delays get up to 10% of jitter, at most 500 ms.
 * @param random from 0 to 1.
 */
export function retryDelayMs(backoff: Backoff, deliveries: number, random: number): number {
  if (backoff.type === 'fixed') return backoff.delayMs;
  if (backoff.type === 'list') return backoff.delaysMs[Math.min(deliveries, backoff.delaysMs.length) - 1] ?? 0;
  const delay = Math.min(backoff.maxMs, backoff.initialMs * 2 ** (deliveries - 1));
  return delay + Math.floor(random * Math.min(500, delay / 10));
}
