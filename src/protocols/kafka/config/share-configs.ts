/** Maps Kafka's share group configs to the definition of the queue of the same name. */
import { failed, ok, type Result } from '../../../model/faults.ts';
import {
  isolationOf,
  type QueueDefinition,
  SHARE_DEFAULTS,
  type ShareSettings,
} from '../../../model/queues/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueSettings } from '../../../model/queues/queue.ts';
import type { RequestOf } from '../../../requests/request.ts';
import { configTypes } from './config-values.ts';
import { type ConfigEntry, configSources, type DescribedConfig } from './configs.ts';

interface ShareConfig {
  readonly setting: keyof QueueSettings | keyof ShareSettings;
  readonly type: DescribedConfig['type'];
  readonly about: string;
  readonly allowed: string;
  /** Returns undefined for an invalid value. */
  parse(text: string): string | number | undefined;
  show(value: unknown): string;
}

const integer = (setting: ShareConfig['setting'], min: number, max: number, about: string): ShareConfig => ({
  setting,
  about,
  type: configTypes.int,
  allowed: `a whole number from ${min} to ${max}`,
  parse: (text) => (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max ? Number(text) : undefined),
  show: String,
});

const DURATION =
  /^by_duration:P(?=.)(?:(\d{1,5})D)?(?:T(?=.)(?:(\d{1,6})H)?(?:(\d{1,8})M)?(?:(\d{1,10}(?:\.\d{1,9})?)S)?)?$/i;

function parseOffsetReset(text: string): ShareSettings['offsetReset'] | undefined {
  if (text === 'earliest' || text === 'latest') return text === 'earliest' ? 'begin' : 'end';
  const match = DURATION.exec(text);
  if (match === null) return undefined;
  return [86_400_000, 3_600_000, 60_000, 1_000].reduce(
    (sum, ms, index) => sum + Math.round(ms * Number(match[index + 1] ?? 0)),
    0,
  );
}

const CONFIGS = new Map<string, ShareConfig>(
  Object.entries({
    'share.auto.offset.reset': {
      setting: 'offsetReset',
      type: configTypes.string,
      about: 'Where a share group starts in a partition.',
      allowed: 'earliest, latest or by_duration:PnDTnHnMnS',
      parse: parseOffsetReset,
      show: (value) =>
        typeof value === 'number' ? `by_duration:PT${value / 1_000}S` : value === 'begin' ? 'earliest' : 'latest',
    },
    'share.isolation.level': {
      setting: 'isolation',
      type: configTypes.string,
      about: 'Whether a share group gets the records of open and aborted transactions.',
      allowed: 'read_committed or read_uncommitted',
      parse: (text) => (text === 'read_committed' || text === 'read_uncommitted' ? text : undefined),
      show: String,
    },
    'share.record.lock.duration.ms': integer('leaseMs', 1_000, 3_600_000, 'How long an acquired record stays locked.'),
    'share.delivery.count.limit': integer('deliveriesMax', 1, 32_767, 'Delivery attempts per record.'),
    'share.partition.max.record.locks': integer('unackedMax', 1, 100_000, 'Unacknowledged records per partition.'),
    'share.session.timeout.ms': integer('sessionMs', 20_000, 1_800_000, 'Session timeout for share consumers.'),
    'share.heartbeat.interval.ms': integer('heartbeatMs', 100, 15_000, 'Heartbeat interval for share consumers.'),
    'errors.deadletterqueue.topic.name': {
      setting: 'deadLetterTopic',
      type: configTypes.string,
      about: 'Topic for the rejected records of a share group. If empty, they are discarded.',
      allowed: 'a topic name',
      parse: String,
      show: String,
    },
  } satisfies Record<string, ShareConfig>),
);

/** Switches of Kafka for what a share group here always does. */
const ALWAYS_ON = new Map([
  ['share.renew.acknowledge.enable', 'A share consumer can always renew its record locks.'],
  ['errors.deadletterqueue.copy.record.enable', 'A dead letter always has the key and the value of its record.'],
]);

export const shareConfigNames: readonly string[] = [...CONFIGS.keys(), ...ALWAYS_ON.keys()];

export const hasShareConfigs = (definition: QueueDefinition): boolean =>
  showShareConfigs(definition).some(({ source }) => source === configSources.group);

export function showShareConfigs(definition: QueueDefinition): DescribedConfig[] {
  const own = { ...definition.settings, ...definition.share };
  const values = { ...QUEUE_DEFAULTS, ...SHARE_DEFAULTS, ...own, isolation: isolationOf(definition) };
  const { offsetResetText = '' } = values;
  const isTextCurrent = parseOffsetReset(offsetResetText) === values.offsetReset;
  const stored = [...CONFIGS].map(([name, { setting, type, about, show }]) => ({
    name,
    type,
    about,
    value: setting === 'offsetReset' && isTextCurrent ? offsetResetText : show(values[setting]),
    source: setting in own ? configSources.group : configSources.byDefault,
  }));
  const alwaysOn = { type: configTypes.boolean, value: 'true', source: configSources.byDefault };
  return [...stored, ...Array.from(ALWAYS_ON, ([name, about]) => ({ name, about, ...alwaysOn }))];
}

/** Converts the share configs among `given`. Returns null if there are none. */
export function shareChangeOf(group: string, given: readonly ConfigEntry[]): Result<RequestOf<'defineQueue'> | null> {
  for (const { name, value } of given)
    if (ALWAYS_ON.has(name) && value !== null && value.trim().toLowerCase() !== 'true')
      return failed('INVALID_SETTING', `${name} must be true, not ${JSON.stringify(value)}. ${ALWAYS_ON.get(name)}`);
  if (!given.some(({ name }) => CONFIGS.has(name))) return ok(null);
  const [settings, share] = [{}, {}];
  const unset: string[] = [];
  for (const { name, value: text } of given) {
    const config = CONFIGS.get(name);
    if (config === undefined) continue;
    const value = text === null ? null : config.parse(text.trim());
    if (value === undefined) return failed('INVALID_SETTING', `${name} must be ${config.allowed}`);
    if (value === null) unset.push(config.setting);
    else Object.assign(config.setting in QUEUE_DEFAULTS ? settings : share, { [config.setting]: value });
    if (config.setting !== 'offsetReset') continue;
    if (typeof value === 'number') Object.assign(share, { offsetResetText: text?.trim() });
    else unset.push('offsetResetText');
  }
  return ok({ call: 'defineQueue', name: group, settings, share, unset });
}
