/** Reads a topic setting as people write it: with units, and under its own name or Kafka's. */
import { failed, ok, type Result } from './faults.ts';
import { didYouMean } from './nearest.ts';
import { TOPIC_SETTING_RULES, type TopicSettings } from './topic.ts';
import { parseQuantity, unitsHelp, unitsOf } from './units.ts';

type Name = keyof TopicSettings;

export const KAFKA_NAMES: ReadonlyMap<string, Name> = new Map([
  ['retention.ms', 'retentionMs'],
  ['retention.bytes', 'retentionBytes'],
  ['segment.bytes', 'segmentBytes'],
  ['segment.ms', 'segmentMs'],
  ['max.message.bytes', 'batchBytesMax'],
  ['flush.ms', 'flushIntervalMs'],
  ['cleanup.policy', 'cleanup'],
  ['delete.retention.ms', 'tombstoneRetentionMs'],
  ['min.compaction.lag.ms', 'compactionLagMsMin'],
  ['max.compaction.lag.ms', 'compactionLagMsMax'],
  ['min.cleanable.dirty.ratio', 'dirtyRatioMin'],
  ['compression.type', 'compression'],
  ['message.timestamp.type', 'timestamps'],
  ['message.timestamp.before.max.ms', 'timestampBeforeMsMax'],
  ['message.timestamp.after.max.ms', 'timestampAfterMsMax'],
  ['min.insync.replicas', 'minInsyncReplicas'],
  ['remote.storage.enable', 'tiered'],
  ['local.retention.ms', 'localRetentionMs'],
  ['local.retention.bytes', 'localRetentionBytes'],
]);
const KAFKA_VALUES = new Map([
  ['CreateTime', 'create'],
  ['LogAppendTime', 'append'],
  ['uncompressed', 'none'],
  ['delete,compact', 'compact,delete'],
]);

export const TOPIC_SETTING_NAMES = Object.keys(TOPIC_SETTING_RULES) as readonly Name[];

export function readTopicSetting(given: string, text: string): Result<readonly [Name, unknown]> {
  const name = KAFKA_NAMES.get(given) ?? TOPIC_SETTING_NAMES.find((known) => known === given);
  if (name === undefined) {
    const suggestion = didYouMean(given, TOPIC_SETTING_NAMES) || didYouMean(given, [...KAFKA_NAMES.keys()]);
    return failed('INVALID_NAME', `unknown topic setting ${JSON.stringify(given)}${suggestion}`);
  }
  const rule = TOPIC_SETTING_RULES[name];
  const units = unitsOf(name);
  const number = name === 'dirtyRatioMin' && text.trim() !== '' ? Number(text) : parseQuantity(text, units);
  const flag = [true, false].find((one) => String(one) === text);
  const value = [flag, number, text, KAFKA_VALUES.get(text)].find((one) => one !== undefined && rule.check(one));
  return value === undefined
    ? failed(
        'INVALID_SETTING',
        `${given} cannot be ${JSON.stringify(text)}; it must be ${rule.allowed}${unitsHelp(units)}`,
      )
    : ok([name, value]);
}
